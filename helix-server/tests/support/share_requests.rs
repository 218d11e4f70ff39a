//! Sample requests about share groups.

use bytes::Bytes;
use kafka_protocol::messages::alter_share_group_offsets_request::AlterShareGroupOffsetsRequestTopic as Altered;
use kafka_protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestTopic as Described;
use kafka_protocol::messages::share_acknowledge_request::{
    AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch,
};
use kafka_protocol::messages::share_fetch_request::ForgottenTopic;
use kafka_protocol::messages::{
    AlterShareGroupOffsetsRequest, ApiKey, DeleteShareGroupOffsetsRequest, ShareAcknowledgeRequest,
    ShareGroupDescribeRequest,
};
use uuid::Uuid;

use super::requests::{encoded, name};
use super::sharing::{self, ACCEPT, Session};

pub(crate) fn sample(key: ApiKey, version: i16) -> Option<Bytes> {
    Some(match key {
        ApiKey::ShareGroupHeartbeat => encoded(
            &tags!(sharing::heartbeat("member", 0, "topic").with_rack_id(Some("rack".into())), true),
            1,
        ),
        ApiKey::ShareGroupDescribe => encoded(
            &tags!(ShareGroupDescribeRequest::default().with_group_ids(vec![sharing::group(); 2]), true),
            1,
        ),
        ApiKey::ShareFetch => {
            let request = Session::new("member", Uuid::max(), 0).fetch(&[(0, ACCEPT), (1, ACCEPT)], 1);
            let request = tags!(
                request.with_forgotten_topics_data(vec![
                    ForgottenTopic::default().with_partitions(vec![0, 1]);
                    2
                ]),
                true
            );
            let is_second = version >= 2;
            encoded(&request.with_share_acquire_mode(is_second.into()).with_is_renew_ack(is_second), version)
        }
        ApiKey::ShareAcknowledge => {
            let batches = vec![AcknowledgementBatch::default().with_acknowledge_types(vec![1, 2]); 2];
            let topic =
                AcknowledgeTopic::default().with_partitions(vec![
                    AcknowledgePartition::default()
                        .with_acknowledgement_batches(batches);
                    2
                ]);
            let request = ShareAcknowledgeRequest::default().with_is_renew_ack(version >= 2);
            encoded(&tags!(request.with_topics(vec![topic; 2]), true), version)
        }
        ApiKey::DescribeShareGroupOffsets => {
            let mut request = tags!(sharing::starts(), true);
            request.groups[0].topics =
                Some(vec![
                    Described::default().with_topic_name(name("topic")).with_partitions(vec![0, 1]);
                    2
                ]);
            encoded(&request, version)
        }
        ApiKey::AlterShareGroupOffsets => {
            let topic = Altered::default()
                .with_topic_name(name("topic"))
                .with_partitions(vec![Default::default(); 2]);
            encoded(&tags!(AlterShareGroupOffsetsRequest::default().with_topics(vec![topic; 2]), true), 0)
        }
        ApiKey::DeleteShareGroupOffsets => encoded(
            &tags!(DeleteShareGroupOffsetsRequest::default().with_topics(vec![Default::default(); 2]), true),
            0,
        ),
        _ => return None,
    })
}
