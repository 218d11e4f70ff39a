//! A fetch session (KIP-227): requests name only the partitions that have changed. Pure.

use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic, ForgottenTopic};
use kafka_protocol::messages::{FetchRequest, FetchResponse};
use rustc_hash::FxHashMap;
use uuid::Uuid;

use super::offsets::Isolation;

const MAX_PARTITION_BYTES: i32 = 1 << 20;

/// A topic id and the number of a partition.
pub(crate) type PartitionId = (Uuid, i32);

/// From where a partition is read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Read {
    pub(crate) offset: i64,
    pub(crate) leader_epoch: i32,
}

/// For version 13, and committed records.
#[derive(Default)]
pub(crate) struct FetchSession {
    id: i32,
    epoch: i32,
    /// What the broker knows, each with the last request that wanted it.
    known: FxHashMap<PartitionId, (Read, usize)>,
    requests: usize,
}

impl FetchSession {
    pub(crate) fn request(&mut self, mut wanted: Vec<(PartitionId, Read)>) -> FetchRequest {
        self.requests += 1;
        wanted.retain(|(id, read)| {
            self.known.insert(*id, (*read, self.requests)).is_none_or(|(known, _)| known != *read)
        });
        // A broker without room for the session fills each response from the front.
        let first = self.requests.checked_rem(wanted.len()).unwrap_or(0);
        wanted.rotate_left(first);
        let forgotten = self.known.extract_if(|_, (_, request)| *request != self.requests);
        let forgotten = forgotten.map(|((topic, index), _)| {
            ForgottenTopic::default().with_topic_id(topic).with_partitions(vec![index])
        });
        without_session(&wanted)
            .with_forgotten_topics_data(forgotten.collect())
            .with_session_id(self.id)
            .with_session_epoch(self.epoch)
    }

    pub(crate) fn note(&mut self, response: &FetchResponse) {
        if response.error_code != 0 || response.session_id == 0 {
            return self.restart();
        }
        (self.id, self.epoch) = (response.session_id, self.epoch.checked_add(1).unwrap_or(1));
    }

    /// The next request closes the session, and opens another.
    pub(crate) fn restart(&mut self) {
        self.epoch = 0;
        self.known.clear();
    }
}

pub(crate) fn without_session(wanted: &[(PartitionId, Read)]) -> FetchRequest {
    let partition = |((_, index), read): &(PartitionId, Read)| {
        FetchPartition::default()
            .with_partition(*index)
            .with_fetch_offset(read.offset)
            .with_current_leader_epoch(read.leader_epoch)
            .with_partition_max_bytes(MAX_PARTITION_BYTES)
    };
    let topics = wanted.chunk_by(|(one, _), (next, _)| one.0 == next.0).map(|of_topic| {
        let ((topic, _), _) = of_topic[0];
        FetchTopic::default().with_topic_id(topic).with_partitions(of_topic.iter().map(partition).collect())
    });
    FetchRequest::default()
        .with_isolation_level(Isolation::Committed as i8)
        .with_min_bytes(1)
        .with_topics(topics.collect())
}
