//! The row in which many clients send the same request at once, for each API in turn.
//!
//! The APIs are those that the broker lists. Helix must list none that `storm_requests` lacks.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use kafka_protocol::messages::{ApiKey, ApiVersionsRequest, ApiVersionsResponse, CreateTopicsResponse};

use super::clusters::Clusters;
use super::error::CompareError;
use super::figures::{ALONE_LONGEST_MS, Figures, LONGEST_MS, TYPICAL_LONGEST_MS};
use super::probe;
use super::storm_requests::{self, PARTITIONS_PER_TOPIC, encode};
use super::system::System;
use crate::client::ClusterClient;
use crate::connection::BlockingConnection;
use crate::wire;

const DEADLINE: Duration = Duration::from_secs(300);
/// Kafka's controller refuses a request that needs more than 10,000 records.
const TOPICS_PER_REQUEST: usize = 200;
const PARTITIONS_PER_CLIENT: usize = 100;
/// A storm lasts one of so many parts of the time of other rows, and at least until each client has a response.
const TIME_PARTS: u32 = 20;
const BETWEEN_RECORDS: Duration = Duration::from_millis(4);

pub(super) fn storm(clusters: &mut Clusters, system: System) -> Result<Figures, CompareError> {
    let (info, scale) = (clusters.three_nodes(system)?, clusters.scale());
    let addresses: Vec<String> = info.bootstrap.split(',').map(str::to_owned).collect();
    let count = scale.partitions / PARTITIONS_PER_TOPIC.unsigned_abs();
    let topics: Vec<String> = (0..count).map(|number| format!("storm-{number}")).collect();
    let is_first = clusters.stormed.insert(system);
    if is_first {
        create(&addresses, &topics)?;
    }
    let mut producer = SmallProducer::start(clusters, &info.bootstrap, &addresses)?;
    let requests = requests(&addresses[0], system, &topics)?;
    let clients = (scale.partitions as usize / PARTITIONS_PER_CLIENT).max(addresses.len());
    let storm = Storm {
        addresses: addresses.iter().cycle().take(clients).collect(),
        lasts: scale.measured / TIME_PARTS,
    };
    let mut measure = |(api, request): &(ApiKey, Bytes)| {
        producer
            .longest_wait_during(|| storm.send(request))
            .map_err(CompareError::io(format!("a storm of {api:?}")))
    };
    if is_first && system == System::Kafka {
        // This round lets the JVM compile the code.
        requests.iter().try_for_each(|request| measure(request).map(drop))?;
    }
    let mut waits_ms = requests.iter().map(measure).collect::<Result<Vec<f64>, _>>()?;
    let mut figures = Figures::default();
    for ((api, _), wait_ms) in requests.iter().zip(&waits_ms) {
        figures = figures.with(format!("{LONGEST_MS} beside {api:?}"), *wait_ms);
    }
    let alone = producer.longest_wait_during(|| {
        std::thread::sleep(storm.lasts);
        Ok(())
    });
    waits_ms.sort_by(f64::total_cmp);
    Ok(figures
        .with(ALONE_LONGEST_MS, alone.map_err(CompareError::io("writing alone"))?)
        .with_known(TYPICAL_LONGEST_MS, waits_ms.get(waits_ms.len() / 2).copied())
        .with_known(LONGEST_MS, waits_ms.last().copied()))
}

fn connect(address: &str) -> io::Result<BlockingConnection> {
    BlockingConnection::open(address, DEADLINE, DEADLINE)
}

/// Returns when all partitions are writable.
fn create(addresses: &[String], topics: &[String]) -> Result<(), CompareError> {
    for part in topics.chunks(TOPICS_PER_REQUEST) {
        let request = storm_requests::creation(part).with_timeout_ms(DEADLINE.as_millis() as i32);
        let call = || {
            let response = connect(&addresses[0])?.call(&encode(7, &request)?)?;
            wire::decode_response::<CreateTopicsResponse>(ApiKey::CreateTopics, 7, 0, response)
        };
        let created = call().map_err(CompareError::io("creating topics"))?;
        if let Some(refused) = created.topics.iter().find(|topic| topic.error_code != 0) {
            return Err(CompareError::Invalid(format!("a topic was refused: {refused:?}")));
        }
    }
    let partitions = PARTITIONS_PER_TOPIC.unsigned_abs();
    topics.iter().try_for_each(|topic| probe::write_to_all(addresses, topic, partitions, DEADLINE))
}

/// The request for each API that the broker serves.
fn requests(address: &str, system: System, topics: &[String]) -> Result<Vec<(ApiKey, Bytes)>, CompareError> {
    let call = || {
        let response = connect(address)?.call(&encode(2, &ApiVersionsRequest::default())?)?;
        wire::decode_response::<ApiVersionsResponse>(ApiKey::ApiVersions, 2, 0, response)
    };
    let mut requests = Vec::new();
    for served in call().map_err(CompareError::io("asking for the APIs"))?.api_keys {
        // An unknown key has no storm, which the match below reports for Helix.
        let api = ApiKey::try_from(served.api_key).ok();
        match api.and_then(|api| Some((api, storm_requests::request(api, topics)?))) {
            Some((api, request)) => {
                requests.push((api, request.map_err(CompareError::io(format!("{api:?}")))?));
            }
            None if system == System::Helix => {
                let key = served.api_key;
                return Err(CompareError::Invalid(format!(
                    "API {key} has no storm: add it to storm_requests.rs"
                )));
            }
            None => {}
        }
    }
    Ok(requests)
}

struct Storm<'a> {
    /// One for each client.
    addresses: Vec<&'a String>,
    lasts: Duration,
}

impl Storm<'_> {
    /// All clients send the request, and then take their responses, again and again.
    fn send(&self, request: &[u8]) -> io::Result<()> {
        let mut clients = self.addresses.iter().map(|it| connect(it)).collect::<io::Result<Vec<_>>>()?;
        let started = Instant::now();
        while started.elapsed() < self.lasts {
            clients.iter_mut().try_for_each(|client| client.send(request))?;
            for client in &mut clients {
                client.receive()?.ok_or_else(|| io::Error::other("the broker closed the connection"))?;
            }
        }
        Ok(())
    }
}

/// Writes one small record at a time to a partition with three replicas.
struct SmallProducer {
    leader: BlockingConnection,
    request: Bytes,
}

impl SmallProducer {
    fn start(clusters: &mut Clusters, bootstrap: &str, addresses: &[String]) -> Result<Self, CompareError> {
        let topic = clusters.topic(1, &[]);
        ClusterClient::new(bootstrap)?.create_topic(&topic, DEADLINE)?;
        probe::write_to_all(addresses, &topic.name, 1, DEADLINE)?;
        let open = || {
            let led = probe::fetch_leaders(&addresses[0], &topic.name)?;
            let leader =
                led.into_iter().find_map(|it| it.leader).ok_or_else(|| io::Error::other("no leader"))?;
            let request = wire::produce_request(&topic.name, &[0], &wire::records(1, 16, 1)?)?;
            Ok(Self { leader: connect(&leader)?, request })
        };
        open().map_err(CompareError::io("starting the small producer"))
    }

    /// The longest time that a record has waited for its acknowledgement meanwhile, in milliseconds.
    fn longest_wait_during(&mut self, load: impl FnOnce() -> io::Result<()>) -> io::Result<f64> {
        let has_ended = AtomicBool::new(false);
        std::thread::scope(|scope| {
            let writing = scope.spawn(|| self.write_until(&has_ended));
            let loaded = load();
            has_ended.store(true, Ordering::Relaxed);
            loaded.and(writing.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
        })
    }

    /// An error fails the row, so no storm may cause an election.
    fn write_until(&mut self, has_ended: &AtomicBool) -> io::Result<f64> {
        let mut longest = Duration::ZERO;
        while longest.is_zero() || !has_ended.load(Ordering::Relaxed) {
            let sent = Instant::now();
            match wire::produce_error(self.leader.call(&self.request)?, 0)? {
                0 => longest = longest.max(sent.elapsed()),
                code => return Err(io::Error::other(format!("the small producer got error {code}"))),
            }
            std::thread::sleep(BETWEEN_RECORDS);
        }
        Ok(longest.as_secs_f64() * 1000.0)
    }
}
