//! Sample requests that change transactions, for [`super::requests`].

use bytes::Bytes;
use kafka_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use kafka_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use kafka_protocol::messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
use kafka_protocol::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, ApiKey, EndTxnRequest, GroupId, TransactionalId,
    TxnOffsetCommitRequest, WriteTxnMarkersRequest,
};
use uuid::Uuid;

use super::requests::{encoded, name};

/// The body of a sample request; `None` for other APIs.
pub(crate) fn sample(key: ApiKey, version: i16) -> Option<Bytes> {
    let (id, flexible) = (TransactionalId("id".into()), version >= 3);
    Some(match key {
        ApiKey::AddPartitionsToTxn => {
            let topic =
                AddPartitionsToTxnTopic::default().with_name(name("topic")).with_partitions(vec![0, 1]);
            let request = AddPartitionsToTxnRequest::default().with_v3_and_below_transactional_id(id);
            encoded(
                &tags!(request.with_v3_and_below_topics(vec![tags!(topic, flexible); 2]), flexible),
                version,
            )
        }
        ApiKey::AddOffsetsToTxn => {
            let request = AddOffsetsToTxnRequest::default().with_transactional_id(id);
            encoded(&tags!(request.with_group_id(GroupId("group".into())), flexible), version)
        }
        ApiKey::EndTxn => {
            encoded(&tags!(EndTxnRequest::default().with_transactional_id(id), flexible), version)
        }
        ApiKey::WriteTxnMarkers => {
            let topic =
                WritableTxnMarkerTopic::default().with_name(name("topic")).with_partition_indexes(vec![0, 1]);
            let marker = tags!(WritableTxnMarker::default().with_topics(vec![tags!(topic, true); 2]), true);
            encoded(&tags!(WriteTxnMarkersRequest::default().with_markers(vec![marker; 2]), true), version)
        }
        ApiKey::TxnOffsetCommit => {
            let partition =
                tags!(TxnOffsetCommitRequestPartition::default().with_committed_offset(5), flexible);
            let partitions = vec![partition.clone(), partition.with_committed_metadata(None)];
            let topic = TxnOffsetCommitRequestTopic::default()
                .with_name(name("topic"))
                .with_topic_id(Uuid::max())
                .with_partitions(partitions);
            let request = TxnOffsetCommitRequest::default()
                .with_transactional_id(id)
                .with_group_id(GroupId("group".into()));
            encoded(&tags!(request.with_topics(vec![tags!(topic, flexible); 2]), flexible), version)
        }
        _ => return None,
    })
}
