//! Writes messages: new ones, and copies of stored ones.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use helix_kafka::batch::StoredCompression;
use helix_kafka::batch::codec::{Record, Sequence, encode};
use helix_kafka::partitioner::partition_of;
use helix_platform::security::acl::Operation;
use helix_replication::controller::image::TopicImage;
use helix_replication::partition::view::PartitionView;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{ProduceRequest, TopicName};
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;

use super::Readers;
use crate::http::question;
use crate::http::refusal::Refusal;
use crate::login::viewer::Viewer;
use crate::messages;
use crate::topics::offsets;

const PRODUCE_VERSION: i16 = 9;
const TIMEOUT_MS: i32 = 10_000;
const FOLLOWER_PATIENCE: Duration = Duration::from_secs(5);

/// A message to write.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct NewMessage {
    topic: String,
    /// Chosen by the key if it is missing.
    partition: Option<i32>,
    key: Option<String>,
    value: Option<String>,
    /// The key or value is JSON, to be encoded with the latest schema of this subject.
    key_subject: Option<String>,
    value_subject: Option<String>,
    #[serde(default, deserialize_with = "question::short_map")]
    headers: BTreeMap<String, String>,
}

impl NewMessage {
    pub(crate) const fn has_schema(&self) -> bool {
        self.key_subject.is_some() || self.value_subject.is_some()
    }
}

/// A stored message to write again.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Original {
    topic: String,
    partition: i32,
    offset: i64,
    to_topic: String,
}

/// Where a message was written.
#[derive(Debug, Serialize)]
pub(crate) struct Written {
    partition: i32,
    offset: i64,
}

pub(crate) async fn produce(readers: &Readers, viewer: &Viewer, new: NewMessage) -> Result<Written, Refusal> {
    viewer.check_changes()?;
    // Before the registry is asked for this user.
    viewer.topic(Operation::Write, &new.topic)?;
    let record = Record {
        key: encoded(readers, viewer, "key", new.key, new.key_subject).await?,
        value: encoded(readers, viewer, "value", new.value, new.value_subject).await?,
        headers: new.headers.into_iter().map(|(name, value)| (name, Some(Bytes::from(value)))).collect(),
        ..Record::default()
    };
    write(viewer, &new.topic, new.partition, record).await
}

async fn encoded(
    readers: &Readers,
    viewer: &Viewer,
    name: &str,
    text: Option<String>,
    subject: Option<String>,
) -> Result<Option<Bytes>, Refusal> {
    let (json, subject) = match (text, subject) {
        (Some(json), Some(subject)) => (json, subject),
        (text, _) => return Ok(text.map(Bytes::from)),
    };
    let unset = || {
        Refusal::invalid(
            "the built-in registry has no schemas; another one needs helix.console.schema.registry.url",
        )
    };
    let encoder = readers.registry(viewer).ok_or_else(unset)?.encoder(&subject, None).await;
    let encoder = encoder.map_err(|error| Refusal::invalid(error.to_string()))?;
    let bytes = readers.searches.run(viewer, move |_| encoder.encode(json.as_bytes())).await?;
    bytes
        .map(|it| Some(it.into()))
        .map_err(|error| Refusal::invalid(format!("the {name} doesn't fit {subject}: {error}")))
}

/// Writes the same key, value and headers. In their own topic they stay in their partition.
pub(crate) async fn republish(
    readers: &Readers,
    viewer: &Viewer,
    old: &Original,
) -> Result<Written, Refusal> {
    viewer.check_changes()?;
    let record = messages::record_at(readers, viewer, (&old.topic, old.partition, old.offset)).await?;
    write(viewer, &old.to_topic, (old.to_topic == old.topic).then_some(old.partition), record).await
}

async fn write(
    viewer: &Viewer,
    topic: &str,
    partition: Option<i32>,
    record: Record,
) -> Result<Written, Refusal> {
    let topic = viewer.topic(Operation::Write, topic)?;
    let number = match (partition, &record.key) {
        (Some(number), _) => usize::try_from(number).unwrap_or(usize::MAX),
        (None, Some(key)) => partition_of(key, topic.partitions.len()),
        (None, None) => any_partition(viewer, &topic),
    };
    let partition = topic.partitions.get(number);
    let group = partition.ok_or_else(|| Refusal::unknown("the topic has no such partition"))?.group;
    let leader = viewer.broker().live_leader(group).ok_or_else(Refusal::no_leader)?;
    let record = Record { timestamp_ms: viewer.broker().env().stamp_ms(), ..record };
    let batch = encode(&[record], Sequence::NONE, StoredCompression::Uncompressed);
    let data = PartitionProduceData::default().with_index(number as i32).with_records(Some(batch));
    let name = TopicName(topic.name.clone().into());
    let topic = TopicProduceData::default().with_name(name).with_partition_data(vec![data]);
    let request =
        ProduceRequest::default().with_acks(-1).with_timeout_ms(TIMEOUT_MS).with_topic_data(vec![topic]);
    let response = viewer.call_on(leader, PRODUCE_VERSION, &request).await?;
    let written = response.responses.first().and_then(|topic| topic.partition_responses.first());
    let written = written.ok_or_else(Refusal::no_response)?;
    Refusal::check(written.error_code, written.error_message.as_deref())?;
    if let Some(replica) = offsets::local(viewer, group) {
        // The page reads from it next, and a follower learns of the commit after the leader's response.
        let _lagging =
            tokio::time::timeout(FOLLOWER_PATIENCE, committed(&replica, written.base_offset)).await;
    }
    Ok(Written { partition: written.index, offset: written.base_offset })
}

async fn committed(replica: &Arc<PartitionView>, offset: i64) {
    let changed = Arc::new(Notify::new());
    let _watching = replica.watch(&changed);
    while replica.high_watermark() <= offset {
        changed.notified().await;
    }
}

/// A partition that this node leads if possible: no other node is needed then.
fn any_partition(viewer: &Viewer, topic: &TopicImage) -> usize {
    let leader = |number: &usize| viewer.broker().live_leader(topic.partitions[*number].group);
    let numbers = || 0..topic.partitions.len();
    let own = numbers().find(|number| leader(number) == Some(viewer.node()));
    own.or_else(|| numbers().find(|number| leader(number).is_some())).unwrap_or(0)
}
