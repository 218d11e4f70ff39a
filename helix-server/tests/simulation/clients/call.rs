//! Calls from clients to nodes. Responses take time, and some never arrive. All pauses are in simulated time,
//! so they cost no real time.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use futures_util::future::BoxFuture;
use helix_api::handlers::{Outcome, Services};
use helix_api::net::direct::DirectClient;
use helix_platform::security::listener::ListenerSecurity;
use helix_platform::watch;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{ApiKey, MetadataRequest, MetadataResponse, TopicName};
use kafka_protocol::protocol::{Decodable, Encodable, StrBytes};
use parking_lot::Mutex;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use uuid::Uuid;

use super::stream::Stream;
use crate::network::Place;
use crate::process::Process;
use crate::witness::{Path, Witness};

/// The Kafka port of a process.
pub(crate) struct Port {
    pub(crate) services: Arc<Services>,
    pub(crate) security: Arc<ListenerSecurity>,
    pub(crate) process: Arc<Process>,
    pub(crate) stop: watch::Receiver<bool>,
}

/// The port of a node while it accepts clients.
pub(crate) type Endpoint = watch::Sender<Option<Arc<Port>>>;

/// How long a client waits for a response.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);
const METADATA_VERSION: i16 = 12;
/// Other late requests would undo later ones of their client, in Kafka too.
const MAY_BE_LATE: [ApiKey; 5] = [
    ApiKey::Produce,
    ApiKey::AddPartitionsToTxn,
    ApiKey::AddOffsetsToTxn,
    ApiKey::TxnOffsetCommit,
    ApiKey::EndTxn,
];

/// The nodes as clients see them.
#[derive(Clone)]
pub(crate) struct Nodes {
    endpoints: Arc<Vec<Endpoint>>,
    random: Arc<Mutex<SmallRng>>,
    calls: Arc<AtomicU64>,
    /// Whether some connections are streams.
    has_streams: bool,
    /// The rack that the client id names. Only streams have a client id.
    rack: Option<char>,
    /// No connection is cut, and no response is lost.
    is_reliable: bool,
    witness: Arc<Witness>,
}

/// The way of requests to a node.
enum Way {
    /// Straight to the handlers.
    Direct(DirectClient),
    /// Through the node's connection code.
    Stream(Stream),
}

/// A connection to a node.
pub(crate) struct Connection {
    way: Way,
    endpoint: Endpoint,
    port: Arc<Port>,
    nodes: Nodes,
    /// The process at the other end. While this exists, no other process has its address.
    pub(crate) process: Weak<Services>,
}

/// A response in flight; `None` if it never arrives.
pub(crate) type PendingResponse<T> = BoxFuture<'static, Option<T>>;

impl Nodes {
    pub(crate) fn new(seed: u64, endpoints: Vec<Endpoint>, has_streams: bool, witness: Arc<Witness>) -> Self {
        let random = Arc::new(Mutex::new(SmallRng::seed_from_u64(seed)));
        let (endpoints, calls) = (Arc::new(endpoints), Arc::default());
        Self { endpoints, random, calls, has_streams, rack: None, is_reliable: false, witness }
    }

    /// The nodes as a client sees them that names its rack. Metadata may call a follower the leader.
    pub(crate) fn in_rack(&self, rack: char) -> Self {
        Self { rack: Some(rack), ..self.clone() }
    }

    pub(crate) fn reliable(&self) -> Self {
        Self { is_reliable: true, ..self.clone() }
    }

    fn is_cut_now(&self) -> bool {
        !self.is_reliable && self.random(|random| random.random_ratio(1, 40))
    }

    /// Number of requests so far.
    pub(crate) fn calls(&self) -> u64 {
        self.calls.load(Ordering::Relaxed)
    }

    pub(crate) fn witness(&self) -> &Witness {
        &self.witness
    }

    pub(crate) fn random<T>(&self, draw: impl FnOnce(&mut SmallRng) -> T) -> T {
        draw(&mut self.random.lock())
    }

    /// The nodes that accept clients now.
    pub(crate) fn services(&self) -> Vec<Arc<Services>> {
        self.endpoints.iter().filter_map(|endpoint| Some(Arc::clone(&endpoint.get()?.services))).collect()
    }

    /// Connects to a node, if it accepts clients.
    pub(crate) fn connect(&self, place: Place) -> Option<Connection> {
        let endpoint = self.endpoints.get(place)?;
        let port = endpoint.get()?;
        let way = if let Some(rack) = self.rack {
            Way::Stream(Stream::connect(&port, format!("simulated,helix_rack={rack}").into()))
        } else if self.has_streams && self.random(RngExt::random) {
            Way::Stream(Stream::connect(&port, "simulated".into()))
        } else {
            Way::Direct(DirectClient::new(Arc::clone(&port.services)))
        };
        let process = Arc::downgrade(&port.services);
        Some(Connection { way, endpoint: endpoint.clone(), port, nodes: self.clone(), process })
    }

    /// Connects to any node that accepts clients.
    pub(crate) fn connect_to_any(&self) -> Option<Connection> {
        let first = self.random(|random| random.random_range(0..self.endpoints.len()));
        (0..self.endpoints.len()).find_map(|next| self.connect((first + next) % self.endpoints.len()))
    }

    /// Connects to the leader of a partition, if there is one and it accepts clients.
    pub(crate) async fn connect_to_leader(&self, topic: &str, partition: i32) -> Option<Connection> {
        let metadata = self.metadata(topic).await?;
        let topic = metadata.topics.first()?;
        let found = topic.partitions.iter().find(|found| found.partition_index == partition)?;
        let place = Place::try_from(found.leader_id.0 - 1).ok()?;
        self.connect(place)
    }

    pub(crate) async fn topic_id(&self, topic: &str) -> Option<Uuid> {
        Some(self.metadata(topic).await?.topics.first()?.topic_id).filter(|id| !id.is_nil())
    }

    async fn metadata(&self, topic: &str) -> Option<MetadataResponse> {
        let topic = MetadataRequestTopic::default().with_name(Some(topic_name(topic)));
        let request =
            MetadataRequest::default().with_topics(Some(vec![topic])).with_allow_auto_topic_creation(false);
        self.connect_to_any()?.ask(ApiKey::Metadata, METADATA_VERSION, &request).await
    }

    /// The time that a message takes between a client and a node.
    fn delay(&self) -> Duration {
        Duration::from_millis(self.random(|random| random.random_range(0..6_u64).saturating_sub(3)))
    }
}

impl Connection {
    /// Sends a request and waits for the response.
    pub(crate) async fn ask<T: Decodable + Send + 'static>(
        &self,
        key: ApiKey,
        version: i16,
        request: &impl Encodable,
    ) -> Option<T> {
        self.send(key, version, request).await?.await
    }

    /// Sends a request. Requests of one connection arrive in the order in which they are sent.
    pub(crate) async fn send<T: Decodable + Send + 'static>(
        &self,
        key: ApiKey,
        version: i16,
        request: &impl Encodable,
    ) -> Option<PendingResponse<T>> {
        let mut body = BytesMut::new();
        request.encode(&mut body, version).expect("the request fits its version");
        self.nodes.calls.fetch_add(1, Ordering::Relaxed);
        // The delay of the request.
        tokio::time::sleep(self.nodes.delay()).await;
        let response = self.while_it_lives(self.start(key, version, body.freeze())).await??;
        let (nodes, endpoint, port) = (self.nodes.clone(), self.endpoint.clone(), Arc::clone(&self.port));
        Some(Box::pin(async move {
            let response = while_it_lives(&endpoint, &port, response).await??;
            // The delay of the response.
            tokio::time::sleep(nodes.delay()).await;
            // Some responses are lost with their connection.
            if !nodes.is_reliable && nodes.random(|random| random.random_range(0..300)) == 0 {
                return None;
            }
            Some(decode(key, version, response))
        }))
    }

    /// Returns once the node has the request. The response begins with its header.
    async fn start(&self, key: ApiKey, version: i16, body: Bytes) -> Option<PendingResponse<Bytes>> {
        match &self.way {
            Way::Direct(client) => {
                let process = Arc::clone(&self.port.process);
                let outcome = process.run(client.request(key, version, body)).await?;
                Some(Box::pin(async move {
                    let Outcome::Response(response) = process.run(outcome).await else { return None };
                    Some(Bytes::from(response.chunks.concat()))
                }))
            }
            Way::Stream(stream) if self.nodes.is_cut_now() => {
                let (share, late_ms) =
                    self.nodes.random(|random| (random.random_range(0.0..2.0), random.random_range(0..3000)));
                let is_late = MAY_BE_LATE.contains(&key) && share >= 1.0;
                self.nodes.witness.reach(if is_late { Path::LateRequest } else { Path::ConnectionCut });
                let delay = Duration::from_millis(if is_late { late_ms } else { 0 });
                stream.cut(key, version, &body, share, delay).await;
                None
            }
            Way::Stream(stream) => stream.send(key, version, &body).await,
        }
    }

    /// Runs work of the node's process that is no Kafka request.
    pub(crate) async fn inside<T, F: Future<Output = Option<T>> + Send>(
        &self,
        work: impl FnOnce(Arc<Services>) -> F,
    ) -> Option<T> {
        self.while_it_lives(self.port.process.run(work(Arc::clone(&self.port.services)))).await?
    }

    async fn while_it_lives<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        while_it_lives(&self.endpoint, &self.port, work).await
    }
}

/// Waits for the work, until its process has ended or the client gives up.
async fn while_it_lives<T>(
    endpoint: &Endpoint,
    port: &Arc<Port>,
    work: impl Future<Output = T>,
) -> Option<T> {
    let mut endpoint = endpoint.subscribe();
    let same = |now: &Option<Arc<Port>>| now.as_ref().is_some_and(|now| Arc::ptr_eq(now, port));
    if !same(&endpoint.get()) {
        return None;
    }
    tokio::select! {
        biased;
        _ = endpoint.wait_for(|now| !same(now)) => None,
        done = tokio::time::timeout(REQUEST_TIMEOUT, work) => done.ok(),
    }
}

fn decode<T: Decodable>(key: ApiKey, version: i16, mut bytes: Bytes) -> T {
    bytes.advance(4);
    if key.response_header_version(version) >= 1 {
        bytes.advance(1);
    }
    T::decode(&mut bytes, version).expect("nodes respond in the version of the request")
}

pub(crate) fn topic_name(name: &str) -> TopicName {
    TopicName(StrBytes::from_string(name.to_owned()))
}
