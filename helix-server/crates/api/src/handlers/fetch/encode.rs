//! Encodes a fetch response around its records. The records are never copied: their slices go to the socket.
//!
//! Layout: `FetchResponse.json` of Apache Kafka, versions 4 to 17. A test decodes it with the
//! `kafka-protocol` crate.

use bytes::{BufMut, Bytes};
use helix_broker::broker::fetch::sessions::PartitionSummary;
use helix_platform::budget::Permit;
use helix_platform::ids::NodeId;
use helix_replication::cluster::leaders::CurrentLeader;
use helix_replication::partition::reader::slices::Slice;
use helix_replication::partition::transactions::Aborted;
use kafka_protocol::messages::TopicName;
use uuid::Uuid;

use crate::handlers::response::leader_endpoints::LeaderEndpoint;
use crate::handlers::response::writer::Writer;

/// First version with compact lengths and tagged fields.
const FLEXIBLE_VERSION: i16 = 12;

/// A fetch response before encoding.
pub(super) struct FetchReply {
    pub(super) error_code: i16,
    /// 0 if the client has no session.
    pub(super) session_id: i32,
    pub(super) topics: Vec<FetchedTopic>,
    pub(super) endpoints: Vec<LeaderEndpoint>,
    /// Held until the response has been sent.
    pub(super) permit: Option<Permit>,
}

/// The partitions of one topic.
pub(super) struct FetchedTopic {
    pub(super) name: TopicName,
    pub(super) topic_id: Uuid,
    pub(super) partitions: Vec<FetchedPartition>,
}

/// The result for one partition.
pub(super) struct FetchedPartition {
    partition: i32,
    pub(super) error_code: i16,
    pub(super) high_watermark: i64,
    pub(super) last_stable_offset: i64,
    pub(super) log_start_offset: i64,
    pub(super) current_leader: Option<CurrentLeader>,
    /// Only with `read_committed`: the client drops the records of these transactions.
    pub(super) aborted: Option<Vec<Aborted>>,
    /// The follower that the client should read from instead.
    pub(super) preferred_replica: Option<NodeId>,
    pub(super) diverging: Option<EpochEnd>,
    pub(super) records: Slice,
}

/// A leader epoch, and the offset after its last record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct EpochEnd {
    pub(crate) epoch: i32,
    pub(crate) end_offset: i64,
}

impl FetchReply {
    pub(super) fn failed(error_code: i16, session_id: i32) -> Self {
        Self { error_code, session_id, topics: Vec::new(), endpoints: Vec::new(), permit: None }
    }

    /// Encodes the body as consecutive chunks.
    pub(super) fn encode(self, version: i16) -> (Vec<Bytes>, Option<Permit>) {
        let mut out = Writer::new(version >= FLEXIBLE_VERSION);
        out.buffer.put_i32(0); // throttle_time_ms
        if version >= 7 {
            out.buffer.put_i16(self.error_code);
            out.buffer.put_i32(self.session_id);
        }
        out.array_len(self.topics.len());
        for topic in self.topics {
            if version >= 13 {
                out.buffer.put_slice(topic.topic_id.as_bytes());
            } else {
                out.string(&topic.name);
            }
            out.array_len(topic.partitions.len());
            for partition in topic.partitions {
                out.partition(partition, version);
            }
            out.no_tags();
        }
        out.endpoints(&self.endpoints, version);
        (out.finish(), self.permit)
    }
}

impl FetchedPartition {
    pub(super) fn new(partition: i32, read_committed: bool) -> Self {
        Self {
            partition,
            error_code: 0,
            high_watermark: -1,
            last_stable_offset: -1,
            log_start_offset: -1,
            current_leader: None,
            aborted: read_committed.then(Vec::new),
            preferred_replica: None,
            diverging: None,
            records: Slice::default(),
        }
    }

    /// What the client's session remembers of this result.
    pub(super) fn answered(&self) -> PartitionSummary {
        PartitionSummary {
            high_watermark: self.high_watermark,
            last_stable: self.last_stable_offset,
            log_start: self.log_start_offset,
            has_records: self.records.bytes > 0,
            failed: self.error_code != 0,
            redirected: self.preferred_replica.is_some() || self.diverging.is_some(),
        }
    }
}

impl Writer {
    fn partition(&mut self, partition: FetchedPartition, version: i16) {
        self.buffer.put_i32(partition.partition);
        self.buffer.put_i16(partition.error_code);
        self.buffer.put_i64(partition.high_watermark);
        self.buffer.put_i64(partition.last_stable_offset);
        if version >= 5 {
            self.buffer.put_i64(partition.log_start_offset);
        }
        self.aborted(partition.aborted.as_deref());
        if version >= 11 {
            self.buffer.put_i32(partition.preferred_replica.map_or(-1, |node| node.0)); // preferred_read_replica
        }
        self.records(partition.records);
        if !self.flexible {
            return;
        }
        self.varint(u32::from(partition.diverging.is_some()) + u32::from(partition.current_leader.is_some()));
        if let Some(end) = partition.diverging {
            self.varint(0); // diverging_epoch
            self.varint(13); // its size: two numbers and no tags
            self.buffer.put_i32(end.epoch);
            self.buffer.put_i64(end.end_offset);
            self.no_tags();
        }
        if let Some(leader) = partition.current_leader {
            self.varint(1); // current_leader
            self.varint(9); // its size: two numbers and no tags
            self.buffer.put_i32(leader.node.0);
            self.buffer.put_i32(leader.epoch);
            self.no_tags();
        }
    }

    fn aborted(&mut self, aborted: Option<&[Aborted]>) {
        match (aborted, self.flexible) {
            (Some(aborted), _) => self.array_len(aborted.len()),
            (None, true) => self.varint(0),
            (None, false) => self.buffer.put_i32(-1),
        }
        for transaction in aborted.unwrap_or_default() {
            self.buffer.put_i64(transaction.producer_id);
            self.buffer.put_i64(transaction.first_offset);
            self.no_tags();
        }
    }

    fn endpoints(&mut self, endpoints: &[LeaderEndpoint], version: i16) {
        if version < 16 || endpoints.is_empty() {
            self.no_tags();
            return;
        }
        let mut field = Writer::new(true);
        field.leaders(endpoints);
        self.varint(1); // one tagged field
        self.varint(0); // node_endpoints
        self.varint(field.buffer.len() as u32);
        self.buffer.extend_from_slice(&field.buffer);
    }
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::FetchResponse;
    use kafka_protocol::protocol::{Decodable, StrBytes};

    use super::*;

    #[test]
    fn the_protocol_crate_decodes_every_version() {
        for version in 4..=17 {
            let mut full = FetchedPartition::new(3, true);
            full.high_watermark = 42;
            full.last_stable_offset = 40;
            full.log_start_offset = 7;
            full.records = Slice {
                chunks: vec![Bytes::from_static(b"abc"), Bytes::from_static(b"de")],
                bytes: 5,
                cut: false,
            };
            let mut moved = FetchedPartition::new(4, false);
            moved.error_code = 6;
            moved.diverging = Some(EpochEnd { epoch: 8, end_offset: 30 });
            moved.preferred_replica = Some(NodeId(5));
            moved.current_leader = Some(CurrentLeader { node: NodeId(2), epoch: 9 });
            let endpoint =
                LeaderEndpoint { node: NodeId(2), host: "h".into(), port: 9092, rack: Some("r".into()) };
            let topic_id = Uuid::from_u128(5);
            let reply = FetchReply {
                error_code: 0,
                session_id: 77,
                topics: vec![FetchedTopic {
                    name: TopicName(StrBytes::from_static_str("t")),
                    topic_id,
                    partitions: vec![full, moved],
                }],
                endpoints: vec![endpoint],
                permit: None,
            };
            let (chunks, _) = reply.encode(version);
            let mut bytes = Bytes::from(chunks.concat());
            let read = FetchResponse::decode(&mut bytes, version).unwrap();
            assert!(bytes.is_empty(), "version {version}");
            assert_eq!(read.session_id, if version >= 7 { 77 } else { 0 });
            let topic = &read.responses[0];
            assert_eq!(topic.topic_id == topic_id, version >= 13);
            let (full, moved) = (&topic.partitions[0], &topic.partitions[1]);
            assert_eq!((full.partition_index, full.high_watermark, full.last_stable_offset), (3, 42, 40));
            assert_eq!(full.records.as_deref(), Some(&b"abcde"[..]));
            assert_eq!(full.aborted_transactions, Some(vec![]));
            assert_eq!(moved.error_code, 6);
            assert_eq!(full.preferred_read_replica.0, -1);
            assert_eq!(moved.preferred_read_replica.0, if version >= 11 { 5 } else { -1 });
            assert_eq!(moved.aborted_transactions, None);
            assert_eq!(moved.records.as_deref(), Some(&b""[..]));
            if version >= 12 {
                assert_eq!((moved.diverging_epoch.epoch, moved.diverging_epoch.end_offset), (8, 30));
                assert_eq!((moved.current_leader.leader_id.0, moved.current_leader.leader_epoch), (2, 9));
            }
            assert_eq!(read.node_endpoints.len(), usize::from(version >= 16));
        }
    }
}
