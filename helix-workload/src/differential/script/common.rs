//! Requests and values that the cases of several APIs need.

use std::collections::BTreeMap;
use std::ops::Range;

use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{
    BrokerId, CreateTopicsRequest, GroupId, ListOffsetsRequest, MetadataRequest, TopicName,
};
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use super::super::case::{Case, call};

/// The timestamps that the script gives to records.
#[derive(Debug, Clone)]
pub(in super::super) struct Timestamps {
    first_ms: i64,
}

/// The age of the first record: old enough to differ from the current time, and young enough to be accepted.
pub(super) const AGE_MS: i64 = 3_600_000;

impl Timestamps {
    pub(in super::super) fn beginning(now_ms: i64) -> Self {
        Self { first_ms: now_ms - AGE_MS }
    }

    pub(in super::super) fn range(&self) -> Range<i64> {
        self.first_ms..self.first_ms + AGE_MS / 2
    }

    pub(super) fn at(&self, ms: i64) -> i64 {
        self.first_ms + ms
    }
}

/// Creates a topic and waits until it has leaders. Saves its id as `id of NAME`, and the epoch of its first
/// partition as `epoch of NAME`.
pub(super) fn create_topic(name: &str, partitions: i32, configs: &[(&str, &str)]) -> Vec<Case> {
    let new =
        new_topic(name, partitions).with_configs(configs.iter().map(|(k, v)| config(k, Some(v))).collect());
    let request = CreateTopicsRequest::default().with_topics(vec![new]).with_timeout_ms(30_000);
    vec![
        call(&format!("create {name}"), 4, request),
        await_leaders(name, partitions),
        await_logs(name, partitions),
    ]
}

/// A broker may know partitions before it leads them.
pub(super) fn await_logs(name: &str, partitions: i32) -> Case {
    let last = |number| ListOffsetsPartition::default().with_partition_index(number).with_timestamp(-1);
    let all = ListOffsetsTopic::default()
        .with_name(topic(name))
        .with_partitions((0..partitions).map(last).collect());
    let latest = ListOffsetsRequest::default().with_replica_id(BrokerId(-1)).with_topics(vec![all]);
    let available = call(&format!("until {name} is available"), 1, latest);
    (0..partitions).fold(available, |available, number| {
        available.until(&format!("topics[{name}].partitions[{number}].error_code"), "0")
    })
}

/// A case that waits until the partitions of a topic have leaders.
pub(super) fn await_leaders(name: &str, partitions: i32) -> Case {
    call(&format!("until {name} has leaders"), 12, topic_metadata(name))
        .until(&format!("topics[{name}].error_code"), "0")
        .until(&format!("topics[{name}].partitions[{}].error_code", partitions - 1), "0")
        .until(&format!("topics[{name}].partitions[0].error_code"), "0")
        .save(&format!("id of {name}"), &format!("topics[{name}].topic_id"))
        .save(&format!("epoch of {name}"), &format!("topics[{name}].partitions[0].leader_epoch"))
}

/// Names the cases `SCENE: STEP`. Repeated steps get a number.
pub(super) fn in_scene(scene: &str, mut cases: Vec<Case>) -> Vec<Case> {
    let mut seen: BTreeMap<String, usize> = BTreeMap::new();
    for case in &mut cases {
        let count = seen.entry(case.name.clone()).and_modify(|count| *count += 1).or_insert(1);
        let number = if *count > 1 { format!(" #{count}") } else { String::new() };
        case.name = format!("{scene}: {}{number}", case.name);
    }
    cases
}

pub(super) fn then(mut first: Vec<Case>, next: impl IntoIterator<Item = Case>) -> Vec<Case> {
    first.extend(next);
    first
}

pub(super) fn topic_metadata(name: &str) -> MetadataRequest {
    MetadataRequest::default()
        .with_topics(Some(vec![MetadataRequestTopic::default().with_name(Some(topic(name)))]))
        .with_allow_auto_topic_creation(false)
}

pub(super) fn new_topic(name: &str, partitions: i32) -> CreatableTopic {
    CreatableTopic::default()
        .with_name(topic(name))
        .with_num_partitions(partitions)
        .with_replication_factor(1)
}

pub(super) fn config(name: &str, value: Option<&str>) -> CreatableTopicConfig {
    CreatableTopicConfig::default().with_name(text(name)).with_value(value.map(text))
}

pub(super) fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

pub(super) fn topic(name: &str) -> TopicName {
    TopicName(text(name))
}

pub(super) fn group(name: &str) -> GroupId {
    GroupId(text(name))
}

/// An id that no topic has, not even a random one.
pub(super) fn unknown_id() -> Uuid {
    Uuid::from_u128(0x1234_5678_9abc_1def_8123_4567_89ab_cdef)
}
