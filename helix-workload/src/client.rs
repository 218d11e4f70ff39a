//! Metadata requests and the management of topics.

use std::time::Duration;

use rdkafka::ClientConfig;
use rdkafka::admin::{
    AdminClient, AdminOptions, NewPartitions, NewTopic, ResourceSpecifier, TopicReplication,
};
use rdkafka::client::DefaultClientContext;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::error::{KafkaError, RDKafkaErrorCode};

use crate::bootstrap::{self, Unreachable};
use crate::wait::{self, TimedOut};

/// How long one request may take before it is sent again.
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// How long some brokers may not know a new topic.
const TOPIC_PROPAGATION_TIME: Duration = Duration::from_secs(1);

/// How long a cluster may take to respond at all.
const FIRST_RESPONSE_TIMEOUT: Duration = Duration::from_secs(15);

/// librdkafka needs a group id even to read assigned partitions; no client joins this group.
const READER_GROUP: &str = "helix-workload";

/// A topic to create.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicSpec {
    /// Its name.
    pub name: String,
    /// The number of partitions.
    pub partitions: u32,
    /// The number of replicas of each partition; `None` uses the cluster's default.
    pub replication_factor: Option<u32>,
    /// Topic configurations.
    pub settings: Vec<(String, String)>,
}

impl TopicSpec {
    /// A topic with the cluster's default configurations.
    pub fn new(name: &str, partitions: u32, replication_factor: Option<u32>) -> Self {
        Self { name: name.to_owned(), partitions, replication_factor, settings: Vec::new() }
    }
}

/// The leader and the replicas of a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PartitionLeader {
    /// The partition.
    pub partition: i32,
    /// The id of the leader; -1 if there is none.
    pub leader: i32,
    /// The node that should lead: that of the first replica.
    pub preferred_leader: i32,
    /// The number of replicas.
    pub replicas: usize,
    /// The number of replicas in sync.
    pub in_sync: usize,
}

/// The brokers of a cluster and the partitions of one topic.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ClusterView {
    /// The ids of the brokers.
    pub brokers: Vec<i32>,
    /// In order; empty if the topic is unknown.
    pub partitions: Vec<PartitionLeader>,
}

/// A request to the cluster failed.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    /// The client library reported an error.
    #[error("{operation}: {source}; is a broker listening on {bootstrap}?")]
    Kafka {
        /// The operation.
        operation: String,
        /// The bootstrap addresses.
        bootstrap: String,
        /// The error of the library.
        source: Box<KafkaError>,
    },
    /// The cluster returned an error.
    #[error("{operation}: the cluster returned {code}")]
    Refused {
        /// The operation.
        operation: String,
        /// The error code.
        code: RDKafkaErrorCode,
    },
    /// The topic does not exist.
    #[error(
        "there is no topic {topic} at {bootstrap}: check its name, or create it with `helix-workload produce --topic {topic}`"
    )]
    UnknownTopic {
        /// The name of the topic.
        topic: String,
        /// The bootstrap addresses.
        bootstrap: String,
    },
    /// No broker listens at the bootstrap addresses.
    #[error(transparent)]
    Unreachable(#[from] Unreachable),
    /// An operation took too long.
    #[error(transparent)]
    TimedOut(#[from] TimedOut),
}

/// A client for the metadata and topics of one cluster.
pub struct ClusterClient {
    bootstrap: String,
    metadata: BaseConsumer,
    admin: AdminClient<DefaultClientContext>,
}

impl ClusterClient {
    /// Creates a client without connecting it.
    pub fn new(bootstrap: &str) -> Result<Self, ClientError> {
        let failed = |source| ClientError::Kafka {
            operation: "preparing the client".into(),
            bootstrap: bootstrap.to_owned(),
            source: Box::new(source),
        };
        Ok(Self {
            bootstrap: bootstrap.to_owned(),
            metadata: reader_config(bootstrap).create().map_err(failed)?,
            admin: ClientConfig::new().set("bootstrap.servers", bootstrap).create().map_err(failed)?,
        })
    }

    /// Creates a client for a cluster that should be running already.
    ///
    /// # Errors
    /// If no broker listens at these addresses; this fails at once instead of retrying.
    pub fn connect(bootstrap: &str) -> Result<Self, ClientError> {
        bootstrap::check(bootstrap)?;
        Self::new(bootstrap)
    }

    /// The bootstrap addresses.
    pub fn bootstrap(&self) -> &str {
        &self.bootstrap
    }

    /// The ids of the brokers. The request names no topic, so it can't create one.
    pub fn brokers(&self) -> Result<Vec<i32>, ClientError> {
        // An admin client names no topic in its metadata requests; librdkafka then asks for no topic or for
        // all.
        let metadata = self
            .admin
            .inner()
            .fetch_metadata(None, REQUEST_TIMEOUT)
            .map_err(|source| self.failed("listing the brokers", source))?;
        Ok(metadata.brokers().iter().map(rdkafka::metadata::MetadataBroker::id).collect())
    }

    /// The names of all topics.
    pub fn topics(&self) -> Result<Vec<String>, ClientError> {
        let metadata = self.metadata.fetch_metadata(None, REQUEST_TIMEOUT);
        let metadata = metadata.map_err(|source| self.failed("listing the topics", source))?;
        Ok(metadata.topics().iter().map(|topic| topic.name().to_owned()).collect())
    }

    /// The brokers, and the leaders of the partitions of `topic`.
    pub fn view(&self, topic: &str) -> Result<ClusterView, ClientError> {
        let metadata = self
            .metadata
            .fetch_metadata(Some(topic), REQUEST_TIMEOUT)
            .map_err(|source| self.failed(format!("finding the leaders of {topic}"), source))?;
        let mut view = ClusterView {
            brokers: metadata.brokers().iter().map(rdkafka::metadata::MetadataBroker::id).collect(),
            partitions: Vec::new(),
        };
        for partition in metadata.topics().iter().flat_map(|topic| topic.partitions()) {
            view.partitions.push(PartitionLeader {
                partition: partition.id(),
                leader: partition.leader(),
                preferred_leader: partition.replicas().first().copied().unwrap_or(-1),
                replicas: partition.replicas().len(),
                in_sync: partition.isr().len(),
            });
        }
        view.partitions.sort_by_key(|one| one.partition);
        Ok(view)
    }

    /// The first offset of a partition and the one after its last, from its leader. Follows a change of leader.
    pub fn watermarks(&self, topic: &str, partition: i32) -> Result<(u64, u64), ClientError> {
        use RDKafkaErrorCode::{LeaderNotAvailable, NotLeaderForPartition, OffsetNotAvailable};
        let response =
            wait::until(format!("a leader of {topic}-{partition}"), FIRST_RESPONSE_TIMEOUT, || {
                match self.metadata.fetch_watermarks(topic, partition, REQUEST_TIMEOUT) {
                    Err(KafkaError::MetadataFetch(
                        code @ (LeaderNotAvailable | NotLeaderForPartition | OffsetNotAvailable),
                    )) => {
                        // librdkafka would ask the same node again.
                        self.view(topic).map_err(|error| error.to_string())?;
                        Err(code.to_string())
                    }
                    response => Ok(response),
                }
            })?;
        let (low, high) = response
            .map_err(|source| self.failed(format!("listing the offsets of {topic}-{partition}"), source))?;
        Ok((u64::try_from(low).unwrap_or(0), u64::try_from(high).unwrap_or(0)))
    }

    /// Creates the topic unless it exists, and waits until all of its partitions have leaders.
    pub fn ensure_topic(&self, spec: &TopicSpec, deadline: Duration) -> Result<ClusterView, ClientError> {
        let view = wait::until("a response from the cluster", deadline.min(FIRST_RESPONSE_TIMEOUT), || {
            self.view(&spec.name).map_err(|error| error.to_string())
        })?;
        if view.partitions.is_empty() {
            self.create_topic(spec, deadline)?;
        }
        self.await_leaders(&spec.name, deadline)
    }

    /// Checks that the topic exists, so that the requests that follow do not wait for it until they time out.
    ///
    /// # Errors
    /// If the cluster does not know it.
    pub fn require_topic(&self, topic: &str) -> Result<(), ClientError> {
        let known =
            wait::until(format!("topic {topic}"), TOPIC_PROPAGATION_TIME, || match self.view(topic) {
                Ok(view) if view.partitions.is_empty() => Err("it is unknown".to_owned()),
                // An error is not conclusive: the caller waits for the leaders next, and waits longer for a
                // cluster that does not respond.
                _ => Ok(()),
            });
        known.map_err(|_| ClientError::UnknownTopic {
            topic: topic.to_owned(),
            bootstrap: self.bootstrap.clone(),
        })
    }

    /// Whether the topic is compacted. False if the cluster does not say.
    pub fn is_compacted(&self, topic: &str) -> bool {
        let options = AdminOptions::new().request_timeout(Some(REQUEST_TIMEOUT));
        let described = block_on(self.admin.describe_configs(&[ResourceSpecifier::Topic(topic)], &options));
        let policy = described.ok().and_then(|responses| {
            let configs = responses.into_iter().next()?.ok()?;
            configs.get("cleanup.policy")?.value.clone()
        });
        policy.is_some_and(|policy| policy.contains("compact"))
    }

    /// Waits until every partition of the topic has a leader.
    pub fn await_leaders(&self, topic: &str, deadline: Duration) -> Result<ClusterView, ClientError> {
        let view = wait::until(format!("leaders of all partitions of {topic}"), deadline, || {
            let view = self.view(topic).map_err(|error| error.to_string())?;
            let led = view.partitions.iter().filter(|one| one.leader >= 0).count();
            if led == view.partitions.len() && led > 0 {
                return Ok(view);
            }
            Err(format!("{led} of {} partitions have a leader", view.partitions.len()))
        })?;
        Ok(view)
    }

    /// Waits until all replicas of the topic are in sync.
    pub fn await_in_sync(&self, topic: &str, deadline: Duration) -> Result<ClusterView, ClientError> {
        let view = wait::until(format!("all replicas of {topic} to be in sync"), deadline, || {
            let view = self.view(topic).map_err(|error| error.to_string())?;
            let behind: Vec<i32> = view
                .partitions
                .iter()
                .filter(|one| one.leader < 0 || one.in_sync < one.replicas)
                .map(|one| one.partition)
                .collect();
            if behind.is_empty() && !view.partitions.is_empty() {
                return Ok(view);
            }
            Err(format!("partitions {behind:?} are not in sync"))
        })?;
        Ok(view)
    }

    /// Deletes a topic; it is not an error if it does not exist.
    pub fn delete_topic(&self, topic: &str) -> Result<(), ClientError> {
        let options = AdminOptions::new().operation_timeout(Some(REQUEST_TIMEOUT));
        let operation = format!("deleting topic {topic}");
        let responses = block_on(self.admin.delete_topics(&[topic], &options))
            .map_err(|source| self.failed(operation.clone(), source))?;
        first_refusal(responses, &operation, &[RDKafkaErrorCode::UnknownTopicOrPartition])
    }

    /// Creates a topic; it is not an error if it exists.
    pub fn create_topic(&self, spec: &TopicSpec, deadline: Duration) -> Result<(), ClientError> {
        let replication =
            spec.replication_factor.map_or(-1, |copies| i32::try_from(copies).unwrap_or(i32::MAX));
        let partitions = i32::try_from(spec.partitions).unwrap_or(i32::MAX);
        let topic = spec.settings.iter().fold(
            NewTopic::new(&spec.name, partitions, TopicReplication::Fixed(replication)),
            |topic, (name, value)| topic.set(name, value),
        );
        let options = AdminOptions::new().operation_timeout(Some(deadline)).request_timeout(Some(deadline));
        let operation = format!(
            "creating topic {} with {} partitions, {replication} replicas each",
            spec.name, spec.partitions
        );
        let responses = block_on(self.admin.create_topics(&[topic], &options))
            .map_err(|source| self.failed(operation.clone(), source))?;
        first_refusal(responses, &operation, &[RDKafkaErrorCode::TopicAlreadyExists])
    }

    /// Adds partitions to a topic, so that it has this many.
    pub fn grow_topic(&self, topic: &str, partitions: u32, deadline: Duration) -> Result<(), ClientError> {
        let options = AdminOptions::new().operation_timeout(Some(deadline)).request_timeout(Some(deadline));
        let operation = format!("growing topic {topic} to {partitions} partitions");
        let growth = NewPartitions::new(topic, partitions as usize);
        let responses = block_on(self.admin.create_partitions(&[growth], &options))
            .map_err(|source| self.failed(operation.clone(), source))?;
        first_refusal(responses, &operation, &[])
    }

    fn failed(&self, operation: impl Into<String>, source: KafkaError) -> ClientError {
        ClientError::Kafka {
            operation: operation.into(),
            bootstrap: self.bootstrap.clone(),
            source: Box::new(source),
        }
    }
}

fn first_refusal(
    responses: Vec<Result<String, (String, RDKafkaErrorCode)>>,
    operation: &str,
    tolerated: &[RDKafkaErrorCode],
) -> Result<(), ClientError> {
    for response in responses {
        if let Err((_, code)) = response
            && !tolerated.contains(&code)
        {
            return Err(ClientError::Refused { operation: operation.to_owned(), code });
        }
    }
    Ok(())
}

/// The settings of a client that reads everything in its assigned partitions and commits nothing.
pub fn reader_config(bootstrap: &str) -> ClientConfig {
    let mut config = ClientConfig::new();
    config
        .set("bootstrap.servers", bootstrap)
        .set("group.id", READER_GROUP)
        .set("enable.auto.commit", "false")
        .set("enable.auto.offset.store", "false")
        .set("allow.auto.create.topics", "false")
        .set("auto.offset.reset", "error")
        .set("isolation.level", "read_uncommitted")
        .set("check.crcs", "true");
    config
}

/// Runs one admin call to its end. The library completes it on a thread of its own, so no IO driver is
/// needed.
fn block_on<T>(call: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread()
        .build()
        .expect("a runtime without IO and timers needs no system resources")
        .block_on(call)
}
