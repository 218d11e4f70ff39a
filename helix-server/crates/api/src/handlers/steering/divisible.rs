//! Divides a request among the nodes that answer for its partitions, and joins their responses. Pure.

use std::collections::BTreeMap;

use helix_kafka::wire::guard::responses::Guarded;
use helix_platform::ids::NodeId;
use kafka_protocol::messages::delete_records_response::{
    DeleteRecordsPartitionResult, DeleteRecordsTopicResult,
};
use kafka_protocol::messages::describe_producers_response::{PartitionResponse, TopicResponse};
use kafka_protocol::messages::list_offsets_response::{
    ListOffsetsPartitionResponse, ListOffsetsTopicResponse,
};
use kafka_protocol::messages::offset_for_leader_epoch_response::{
    EpochEndOffset, OffsetForLeaderTopicResult,
};
use kafka_protocol::messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
use kafka_protocol::messages::write_txn_markers_response::{
    WritableTxnMarkerPartitionResult, WritableTxnMarkerResult, WritableTxnMarkerTopicResult,
};
use kafka_protocol::messages::{
    DeleteRecordsRequest, DescribeProducersRequest, ListOffsetsRequest, OffsetForLeaderEpochRequest,
    WriteTxnMarkersRequest, WriteTxnMarkersResponse,
};

/// By the node that answers; `None` is this one.
pub(crate) type Parts<T> = BTreeMap<Option<NodeId>, T>;

/// A request whose partitions are answered one by one.
pub(crate) trait Divisible: Guarded + Clone + Default {
    fn divide(self, node_of: impl Fn(&str, i32) -> Option<NodeId>) -> Parts<Self>;

    /// The response in which every partition has this error.
    fn failed(&self, code: i16) -> Self::Response;

    fn join(response: &mut Self::Response, more: Self::Response);
}

/// Divides a list within `whole`. Each part gets a copy of the other fields.
fn divide<W: Clone, I>(
    mut whole: W,
    list: fn(&mut W) -> &mut Vec<I>,
    parts_of: impl Fn(&W, I) -> Parts<I>,
) -> Parts<W> {
    let mut parts = Parts::new();
    for item in std::mem::take(list(&mut whole)) {
        for (node, item) in parts_of(&whole, item) {
            list(parts.entry(node).or_insert_with(|| whole.clone())).push(item);
        }
    }
    parts
}

/// Clients expect each topic once.
fn join<T, K: Ord>(all: &mut Vec<T>, more: Vec<T>, key: fn(&T) -> &K, absorb: fn(&mut T, &mut T)) {
    all.extend(more);
    all.sort_by(|one, other| key(one).cmp(key(other)));
    all.dedup_by(|later, first| {
        let is_same = key(later) == key(first);
        if is_same {
            absorb(first, later);
        }
        is_same
    });
}

/// For requests that are a list of topics.
macro_rules! divisible {
    ($request:ty, $name:ident, $list:ident, |$one:ident| $index:expr, $topic:ty, $failed:expr) => {
        impl Divisible for $request {
            fn divide(self, node_of: impl Fn(&str, i32) -> Option<NodeId>) -> Parts<Self> {
                divide(
                    self,
                    |it| &mut it.topics,
                    |_, topic| {
                        divide(
                            topic,
                            |it| &mut it.$list,
                            |it, $one| [(node_of(&it.$name, $index), $one)].into(),
                        )
                    },
                )
            }

            fn failed(&self, code: i16) -> Self::Response {
                let topics = self.topics.iter().map(|it| {
                    let mut topic = <$topic>::default();
                    topic.$name = it.$name.clone();
                    for $one in it.$list.iter().cloned() {
                        topic.partitions.push($failed($index).with_error_code(code));
                    }
                    topic
                });
                Self::Response::default().with_topics(topics.collect())
            }

            fn join(response: &mut Self::Response, more: Self::Response) {
                join(
                    &mut response.topics,
                    more.topics,
                    |it| &it.$name,
                    |first, later| first.partitions.append(&mut later.partitions),
                );
            }
        }
    };
}

fn no_offset(index: i32) -> ListOffsetsPartitionResponse {
    ListOffsetsPartitionResponse::default().with_partition_index(index).with_offset(-1).with_timestamp(-1)
}

fn no_end(index: i32) -> EpochEndOffset {
    EpochEndOffset::default().with_partition(index).with_leader_epoch(-1).with_end_offset(-1)
}

fn no_start(index: i32) -> DeleteRecordsPartitionResult {
    DeleteRecordsPartitionResult::default().with_partition_index(index).with_low_watermark(-1)
}

fn no_producers(index: i32) -> PartitionResponse {
    PartitionResponse::default().with_partition_index(index)
}

divisible!(
    ListOffsetsRequest,
    name,
    partitions,
    |one| one.partition_index,
    ListOffsetsTopicResponse,
    no_offset
);
divisible!(
    OffsetForLeaderEpochRequest,
    topic,
    partitions,
    |one| one.partition,
    OffsetForLeaderTopicResult,
    no_end
);
divisible!(
    DeleteRecordsRequest,
    name,
    partitions,
    |one| one.partition_index,
    DeleteRecordsTopicResult,
    no_start
);
divisible!(DescribeProducersRequest, name, partition_indexes, |one| one, TopicResponse, no_producers);

impl Divisible for WriteTxnMarkersRequest {
    fn divide(self, node_of: impl Fn(&str, i32) -> Option<NodeId>) -> Parts<Self> {
        let of_topic = |topic: WritableTxnMarkerTopic| {
            divide(topic, |it| &mut it.partition_indexes, |it, one| [(node_of(&it.name, one), one)].into())
        };
        let of_marker = |marker: WritableTxnMarker| divide(marker, |it| &mut it.topics, |_, it| of_topic(it));
        divide(self, |it| &mut it.markers, |_, it| of_marker(it))
    }

    fn failed(&self, code: i16) -> Self::Response {
        markers_response(self, std::iter::repeat(code))
    }

    fn join(response: &mut Self::Response, more: Self::Response) {
        let join_topics = |first: &mut WritableTxnMarkerResult, later: &mut WritableTxnMarkerResult| {
            join(
                &mut first.topics,
                std::mem::take(&mut later.topics),
                |it| &it.name,
                |first, later| first.partitions.append(&mut later.partitions),
            );
        };
        join(&mut response.markers, more.markers, |it| &it.producer_id, join_topics);
    }
}

/// The response with these error codes, in the order of the request's partitions.
pub(crate) fn markers_response(
    request: &WriteTxnMarkersRequest,
    mut codes: impl Iterator<Item = i16>,
) -> WriteTxnMarkersResponse {
    let markers = request.markers.iter().map(|marker| {
        let topics = marker.topics.iter().map(|topic| {
            let partitions = topic.partition_indexes.iter().zip(&mut codes).map(|(number, code)| {
                WritableTxnMarkerPartitionResult::default()
                    .with_partition_index(*number)
                    .with_error_code(code)
            });
            WritableTxnMarkerTopicResult::default()
                .with_name(topic.name.clone())
                .with_partitions(partitions.collect())
        });
        WritableTxnMarkerResult::default().with_producer_id(marker.producer_id).with_topics(topics.collect())
    });
    WriteTxnMarkersResponse::default().with_markers(markers.collect())
}

#[test]
fn each_node_gets_its_partitions_and_the_client_each_topic_once() {
    use kafka_protocol::messages::TopicName;
    use kafka_protocol::messages::describe_producers_request::TopicRequest;

    let topic = |name: &'static str, indexes: &[i32]| {
        TopicRequest::default().with_name(TopicName(name.into())).with_partition_indexes(indexes.into())
    };
    let request = |topics| DescribeProducersRequest::default().with_topics(topics);
    let node_of = |name: &str, index| (name == "b" && index > 0).then_some(NodeId(index % 2));
    let parts = request(vec![topic("b", &[0, 1, 2, 3]), topic("a", &[1])]).divide(node_of);
    let expected = [
        (None, request(vec![topic("b", &[0]), topic("a", &[1])])),
        (Some(NodeId(0)), request(vec![topic("b", &[2])])),
        (Some(NodeId(1)), request(vec![topic("b", &[1, 3])])),
    ];
    assert_eq!(parts, Parts::from(expected));
    let mut response = Default::default();
    parts.values().for_each(|part| DescribeProducersRequest::join(&mut response, part.failed(6)));
    assert_eq!(response, request(vec![topic("a", &[1]), topic("b", &[0, 2, 1, 3])]).failed(6));
}
