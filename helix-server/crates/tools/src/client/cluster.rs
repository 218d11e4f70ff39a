//! A cluster: its nodes, and which of them answers a request.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fmt;
use std::ops::RangeInclusive;
use std::time::Duration;

use futures_util::future::join_all;
use helix_kafka::wire::guard::responses::Guarded;
use helix_platform::config::HostPort;
use helix_platform::ops::conditions::STUCK_TAG;
use helix_platform::ops::reports::transactions::shell_word;
use helix_platform::ordered::CollectOrdered;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_cluster_response::DescribeClusterBroker;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{
    ApiVersionsResponse, DescribeClusterRequest, FindCoordinatorRequest, MetadataRequest, MetadataResponse,
    TopicName,
};
use kafka_protocol::protocol::StrBytes;

use super::connection::Connection;
use super::connection::settings::Settings;
use super::error::{ClientError, check};
use super::retry::Retry;

/// How long [`Cluster::each`] waits for a node.
const BRIEF_TIMEOUT: Duration = Duration::from_secs(5);

/// What has a coordinator.
#[derive(Debug, Clone, Copy)]
pub(super) enum Key<'a> {
    Group(&'a str),
    Transaction(&'a str),
}

impl fmt::Display for Key<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Group(group) => write!(f, "group {group}"),
            Self::Transaction(id) => write!(f, "transaction {}", shell_word(id)),
        }
    }
}

/// Connections to a cluster, and its nodes as of the last metadata.
pub(crate) struct Cluster {
    settings: Settings,
    nodes: BTreeMap<i32, HostPort>,
    controller: i32,
    /// The connection of [`Self::any`]. At first it goes to one of the addresses that the user gave.
    first: Option<Connection>,
    /// The node that has just made a change. The others may not know of it yet.
    changed_by: Option<i32>,
    open: HashMap<i32, Connection>,
    /// Nodes that have let [`Self::each`] wait in vain.
    silent: BTreeSet<i32>,
}

/// Converts a text for a request.
pub(crate) fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

/// Converts the name of a topic for a request.
pub(crate) fn topic_name(name: &str) -> TopicName {
    TopicName(text(name))
}

impl Cluster {
    /// Connects to the first address that answers, and asks for the nodes.
    pub(crate) async fn connect(settings: Settings) -> Result<Self, ClientError> {
        let (nodes, controller) = (BTreeMap::new(), -1);
        let mut cluster = Self {
            settings,
            nodes,
            controller,
            first: None,
            changed_by: None,
            open: HashMap::new(),
            silent: BTreeSet::new(),
        };
        cluster.metadata(Some(&[])).await?;
        Ok(cluster)
    }

    /// Connects to the first broker that answers: one of the user's addresses, or else a known node.
    async fn bootstrap(&self) -> Result<Connection, ClientError> {
        let mut errors = Vec::new();
        let given = &self.settings.bootstrap;
        for address in given.iter().chain(self.nodes.values().filter(|node| !given.contains(node))) {
            match Connection::open(address, &self.settings).await {
                Ok(connection) => return Ok(connection),
                // The other brokers want the same.
                Err(error @ (ClientError::Usage(_) | ClientError::Refused { .. })) => return Err(error),
                Err(error) => errors.push(error),
            }
        }
        if errors.len() > 1 {
            let all: String = errors.iter().map(|error| format!("\n  {error}")).collect();
            return Err(ClientError::Connect { address: "any broker".to_owned(), reason: all });
        }
        Err(errors.pop().unwrap_or_else(|| ClientError::Usage("there is no address".to_owned())))
    }

    /// Sends a request that every node can answer, and that may be sent twice.
    pub(crate) async fn any<R: Guarded>(
        &mut self,
        request: &R,
        versions: RangeInclusive<i16>,
    ) -> Result<R::Response, ClientError> {
        if let Some(informed) = self.changed_by.take().and_then(|node| self.open.remove(&node)) {
            self.first = Some(informed);
        }
        loop {
            let (mut connection, is_old) = match self.first.take() {
                Some(connection) => (connection, true),
                None => (self.bootstrap().await?, false),
            };
            match connection.call(request, versions.clone()).await {
                // The node has ended the connection since its last answer, as one does that is cut off.
                Err(ClientError::Broken { .. }) if is_old => {}
                outcome => return outcome.inspect(|_| self.first = Some(connection)),
            }
        }
    }

    /// Sends a request to one node.
    pub(crate) async fn node<R: Guarded>(
        &mut self,
        node: i32,
        request: &R,
        versions: RangeInclusive<i16>,
    ) -> Result<R::Response, ClientError> {
        let mut connection = self.take(node).await?;
        let response = connection.call(request, versions).await?;
        self.open.insert(node, connection);
        Ok(response)
    }

    /// Sends these nodes a request each, all at once. It waits only briefly, and only once, for a silent
    /// node.
    pub(crate) async fn each<R: Guarded>(
        &mut self,
        requests: Vec<(i32, R)>,
        versions: RangeInclusive<i16>,
    ) -> Vec<(i32, Result<R::Response, ClientError>)> {
        let open: Vec<_> = requests.iter().map(|(node, _)| self.open.remove(node)).collect();
        let ask = async |((node, request), open): (&(i32, R), Option<Connection>)| {
            let call = async {
                let mut connection = match open {
                    Some(connection) => connection,
                    None => self.connect_to(*node).await?,
                };
                connection.call(request, versions.clone()).await.map(|response| (connection, response))
            };
            match self.silent.contains(node) {
                true => (*node, None),
                false => (*node, tokio::time::timeout(BRIEF_TIMEOUT, call).await.ok()),
            }
        };
        let outcomes = join_all(requests.iter().zip(open).map(ask)).await;
        let responses = outcomes.into_iter().map(|(node, outcome)| {
            let outcome = outcome.unwrap_or_else(|| {
                self.silent.insert(node);
                let message = format!("node {node} has not responded in {} seconds", BRIEF_TIMEOUT.as_secs());
                Err(ClientError::Refused { error: ResponseError::RequestTimedOut, message })
            });
            let response = outcome.map(|(connection, response)| {
                self.give_back(node, connection);
                response
            });
            (node, response)
        });
        responses.collect()
    }

    /// The connection to a node, which the caller gives back with [`Self::give_back`] unless it fails.
    pub(super) async fn take(&mut self, node: i32) -> Result<Connection, ClientError> {
        match self.open.remove(&node) {
            Some(connection) => Ok(connection),
            None => self.connect_to(node).await,
        }
    }

    async fn connect_to(&self, node: i32) -> Result<Connection, ClientError> {
        let address = self.nodes.get(&node).ok_or_else(|| ClientError::Refused {
            error: ResponseError::LeaderNotAvailable,
            message: format!("node {node} is not available"),
        })?;
        Connection::open(address, &self.settings).await.map_err(|error| match error {
            ClientError::Connect { address, reason } => {
                let reason = format!("{reason} (the cluster gives this address for node {node})");
                ClientError::Connect { address, reason }
            }
            other => other,
        })
    }

    /// Keeps a connection for the next request to this node.
    pub(super) fn give_back(&mut self, node: i32, connection: Connection) {
        self.open.insert(node, connection);
    }

    /// Sends a request to the controller, again if another node has become the controller.
    pub(crate) async fn controller<R: Guarded>(
        &mut self,
        request: &R,
        versions: RangeInclusive<i16>,
        code: impl Fn(&R::Response) -> i16,
    ) -> Result<R::Response, ClientError> {
        let mut retry = Retry::new();
        loop {
            let error = match self.node(self.controller, request, versions.clone()).await {
                Ok(response) => match check("the controller", code(&response), None) {
                    Err(error) if error.is_retriable() => error,
                    _ => {
                        self.changed_by = Some(self.controller);
                        return Ok(response);
                    }
                },
                Err(error) => error,
            };
            let is_retriable = error.is_retriable();
            retry.after(error, is_retriable).await?;
            self.metadata(Some(&[])).await?;
        }
    }

    /// The nodes with their addresses.
    pub(crate) fn nodes(&self) -> &BTreeMap<i32, HostPort> {
        &self.nodes
    }

    /// Remembers the address of a node until the next metadata.
    pub(crate) fn add_node(&mut self, node: i32, address: HostPort) {
        self.nodes.insert(node, address);
    }

    /// The nodes that the cluster counts as down. Older brokers don't tell.
    pub(crate) async fn fenced(&mut self) -> Vec<DescribeClusterBroker> {
        let request = DescribeClusterRequest::default().with_include_fenced_brokers(true);
        let brokers = self.any(&request, 2..=2).await.map(|response| response.brokers).unwrap_or_default();
        brokers.into_iter().filter(|broker| broker.is_fenced).collect()
    }

    /// Names them, if there are any: `nodes 2 and 3 are down`.
    pub(crate) async fn down_nodes(&mut self) -> Option<String> {
        let ids: Vec<String> =
            self.fenced().await.iter().map(|broker| broker.broker_id.0.to_string()).collect();
        Some(match ids.split_last()? {
            (only, []) => format!("node {only} is down"),
            (last, others) => format!("nodes {} and {last} are down", others.join(", ")),
        })
    }

    /// The node that changes the metadata.
    pub(crate) fn controller_id(&self) -> i32 {
        self.controller
    }

    /// What the first broker says about its versions and features.
    pub(crate) fn about(&self) -> Option<&ApiVersionsResponse> {
        self.first.as_ref().map(Connection::about)
    }

    /// Asks for the nodes and for these topics, or for all topics.
    pub(crate) async fn metadata(
        &mut self,
        topics: Option<&[String]>,
    ) -> Result<MetadataResponse, ClientError> {
        let wanted = topics.map(|topics| {
            let named = |topic: &String| MetadataRequestTopic::default().with_name(Some(topic_name(topic)));
            topics.iter().map(named).collect()
        });
        let request = MetadataRequest::default().with_topics(wanted).with_allow_auto_topic_creation(false);
        let request = request.with_unknown_tagged_field(STUCK_TAG, Default::default());
        let response = self.ask_metadata(&request).await?;
        if !response.unknown_tagged_fields.contains_key(&STUCK_TAG) {
            return Ok(response);
        }
        self.first = Some(self.connect_to(self.controller).await?);
        self.ask_metadata(&request).await
    }

    async fn ask_metadata(&mut self, request: &MetadataRequest) -> Result<MetadataResponse, ClientError> {
        let response = self.any(request, 4..=9).await?;
        let nodes = response.brokers.iter().filter_map(|broker| {
            let port = u16::try_from(broker.port).ok()?;
            Some((broker.node_id.0, HostPort::new(broker.host.as_str(), port)))
        });
        let nodes: BTreeMap<i32, HostPort> = nodes.collect_map();
        // A node may have come back at another address.
        self.open.retain(|node, _| self.nodes.get(node) == nodes.get(node));
        self.nodes = nodes;
        self.controller = response.controller_id.0;
        Ok(response)
    }

    /// The node that coordinates a key.
    async fn coordinator(&mut self, key: Key<'_>) -> Result<i32, ClientError> {
        let (name, key_type, oldest_version) = match key {
            Key::Group(group) => (group, 0, 0),
            Key::Transaction(id) => (id, 1, 1),
        };
        let request = FindCoordinatorRequest::default().with_key(text(name)).with_key_type(key_type);
        let (mut retry, election) = (Retry::new(), Retry::brief());
        loop {
            let response = self.any(&request, oldest_version..=3).await?;
            let Err(error) = check(&key.to_string(), response.error_code, response.error_message.as_ref())
            else {
                let port = u16::try_from(response.port).unwrap_or_default();
                self.add_node(response.node_id.0, HostPort::new(response.host.as_str(), port));
                return Ok(response.node_id.0);
            };
            if election.is_over()
                && error.kafka_error() == Some(ResponseError::CoordinatorNotAvailable)
                && let Some(down) = self.down_nodes().await
            {
                return Err(ClientError::Unavailable(format!(
                    "{key}: its coordinator is not available while {down}"
                )));
            }
            let is_retriable = error.is_retriable();
            retry.after(error, is_retriable).await?;
        }
    }

    /// Sends a request to the coordinator of a group, again if the group moves to another one.
    pub(crate) async fn group<R: Guarded>(
        &mut self,
        group: &str,
        request: &R,
        versions: RangeInclusive<i16>,
        code: impl Fn(&R::Response) -> i16,
    ) -> Result<R::Response, ClientError> {
        Ok(self.coordinated(Key::Group(group), request, versions, code).await?.1)
    }

    /// The same for any key, with the node that has responded.
    pub(super) async fn coordinated<R: Guarded>(
        &mut self,
        key: Key<'_>,
        request: &R,
        versions: RangeInclusive<i16>,
        code: impl Fn(&R::Response) -> i16,
    ) -> Result<(i32, R::Response), ClientError> {
        let is_temporary = |error: &ClientError| {
            error.is_retriable() || error.kafka_error() == Some(ResponseError::ConcurrentTransactions)
        };
        let mut retry = Retry::new();
        loop {
            let node = self.coordinator(key).await?;
            let error = match self.node(node, request, versions.clone()).await {
                Ok(response) => match check(&key.to_string(), code(&response), None) {
                    Err(error) if is_temporary(&error) => error,
                    _ => return Ok((node, response)),
                },
                Err(error) => error,
            };
            let is_retriable = is_temporary(&error);
            retry.after(error, is_retriable).await?;
        }
    }
}

#[cfg(test)]
pub(super) mod tests {
    use kafka_protocol::messages::api_versions_response::ApiVersion;
    use kafka_protocol::messages::metadata_response::MetadataResponseBroker;
    use kafka_protocol::messages::{ApiKey, ApiVersionsResponse, BrokerId};
    use kafka_protocol::protocol::Encodable;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::{TcpListener, TcpStream};

    use super::*;

    /// Responds to one client after the other with this metadata.
    pub(crate) async fn serve(listener: TcpListener, metadata: MetadataResponse) {
        loop {
            respond(listener.accept().await.unwrap().0, &metadata).await;
        }
    }

    async fn respond(mut client: TcpStream, metadata: &MetadataResponse) {
        let served = [(ApiKey::Metadata, 4), (ApiKey::ApiVersions, 3)]
            .map(|(key, version)| ApiVersion::default().with_api_key(key as i16).with_max_version(version));
        let versions = ApiVersionsResponse::default().with_api_keys(served.into());
        while let Ok(bytes) = client.read_u32().await {
            let mut request = vec![0; bytes as usize];
            client.read_exact(&mut request).await.unwrap();
            let mut response = request[4..8].to_vec();
            if request[1] == ApiKey::Metadata as u8 {
                metadata.encode(&mut response, 4).unwrap();
            } else {
                versions.encode(&mut response, 3).unwrap();
            }
            client.write_u32(response.len() as u32).await.unwrap();
            client.write_all(&response).await.unwrap();
        }
    }

    #[tokio::test]
    async fn after_a_change_the_node_that_made_it_is_asked() {
        let listen = async || TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (lagging, controller) = (listen().await, listen().await);
        let bootstrap = vec![HostPort::new("127.0.0.1", lagging.local_addr().unwrap().port())];
        let node = MetadataResponseBroker::default()
            .with_node_id(BrokerId(1))
            .with_host(text("127.0.0.1"))
            .with_port(controller.local_addr().unwrap().port().into());
        let metadata = MetadataResponse::default().with_brokers(vec![node]).with_controller_id(BrokerId(1));
        tokio::spawn(serve(lagging, metadata.clone().with_cluster_id(Some(text("old")))));
        tokio::spawn(serve(controller, metadata.with_cluster_id(Some(text("new")))));

        let mut cluster = Cluster::connect(Settings { bootstrap, tls: None, login: None }).await.unwrap();
        assert_eq!(cluster.metadata(None).await.unwrap().cluster_id, Some(text("old")));
        cluster.controller(&MetadataRequest::default(), 4..=4, |_| 0).await.unwrap();
        for _ in 0..2 {
            assert_eq!(cluster.metadata(None).await.unwrap().cluster_id, Some(text("new")));
        }
    }
}
