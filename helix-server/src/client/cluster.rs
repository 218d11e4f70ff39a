//! A cluster: its nodes, and which of them answers a request.

use std::collections::{BTreeMap, HashMap};
use std::ops::RangeInclusive;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{
    ApiVersionsResponse, FindCoordinatorRequest, MetadataRequest, MetadataResponse, TopicName,
};
use kafka_protocol::protocol::{Request, StrBytes};

use super::connection::Connection;
use super::error::{ClientError, check};
use super::retry::Retry;
use super::settings::Settings;
use crate::config::HostPort;

/// Connections to a cluster, and its nodes as of the last metadata.
pub(crate) struct Cluster {
    settings: Settings,
    nodes: BTreeMap<i32, HostPort>,
    controller: i32,
    /// A connection to one of the addresses that the user gave.
    first: Option<Connection>,
    open: HashMap<i32, Connection>,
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
        let mut cluster = Self { settings, nodes, controller, first: None, open: HashMap::new() };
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
    pub(crate) async fn any<R: Request>(
        &mut self,
        request: &R,
        versions: RangeInclusive<i16>,
    ) -> Result<R::Response, ClientError> {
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
    pub(crate) async fn node<R: Request>(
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

    /// The connection to a node, which the caller gives back with [`Self::give_back`] unless it fails.
    pub(super) async fn take(&mut self, node: i32) -> Result<Connection, ClientError> {
        if let Some(connection) = self.open.remove(&node) {
            return Ok(connection);
        }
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
    pub(crate) async fn controller<R: Request>(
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
                    _ => return Ok(response),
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
        let response = self.any(&request, 4..=9).await?;
        let nodes = response.brokers.iter().filter_map(|broker| {
            let port = u16::try_from(broker.port).ok()?;
            Some((broker.node_id.0, HostPort::new(broker.host.as_str(), port)))
        });
        let nodes: BTreeMap<i32, HostPort> = nodes.collect();
        // A node may have come back at another address.
        self.open.retain(|node, _| self.nodes.get(node) == nodes.get(node));
        self.nodes = nodes;
        self.controller = response.controller_id.0;
        Ok(response)
    }

    /// The node that coordinates a group.
    pub(crate) async fn coordinator(&mut self, group: &str) -> Result<i32, ClientError> {
        let request = FindCoordinatorRequest::default().with_key(text(group));
        let mut retry = Retry::new();
        loop {
            let response = self.any(&request, 0..=3).await?;
            let what = format!("group {group}");
            let Err(error) = check(&what, response.error_code, response.error_message.as_ref()) else {
                let port = u16::try_from(response.port).unwrap_or_default();
                self.nodes.insert(response.node_id.0, HostPort::new(response.host.as_str(), port));
                return Ok(response.node_id.0);
            };
            let is_retriable = error.is_retriable();
            retry.after(error, is_retriable).await?;
        }
    }

    /// Sends a request to the coordinator of a group, again if the group moves to another one.
    pub(crate) async fn group<R: Request>(
        &mut self,
        group: &str,
        request: &R,
        versions: RangeInclusive<i16>,
        code: impl Fn(&R::Response) -> i16,
    ) -> Result<R::Response, ClientError> {
        let mut retry = Retry::new();
        loop {
            let node = self.coordinator(group).await?;
            let error = match self.node(node, request, versions.clone()).await {
                Ok(response) => match check(&format!("group {group}"), code(&response), None) {
                    Err(error) if error.is_retriable() => error,
                    _ => return Ok(response),
                },
                Err(error) => error,
            };
            let is_retriable = error.is_retriable();
            retry.after(error, is_retriable).await?;
        }
    }
}
