//! DescribeTopicPartitions (key 75, KIP-966): topics and their partitions, one page at a time.

use std::sync::Arc;

use helix_replication::controller::image::{ClusterImage, TopicImage, internal_topics};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_topic_partitions_request::TopicRequest;
use kafka_protocol::messages::describe_topic_partitions_response::{
    Cursor, DescribeTopicPartitionsResponsePartition, DescribeTopicPartitionsResponseTopic,
};
use kafka_protocol::messages::{DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse, TopicName};
use kafka_protocol::protocol::StrBytes;

use super::{names, partition_state};
use crate::handlers::access::operations;
use crate::handlers::context::Context;

/// The most partitions on a page (Kafka's `max.request.partition.size.limit`).
const MAX_PARTITIONS: i32 = 2000;

pub(crate) async fn handle(
    context: &mut Context,
    request: DescribeTopicPartitionsRequest,
) -> DescribeTopicPartitionsResponse {
    let broker = context.broker();
    let image = broker.image();
    let all = request.topics.is_empty();
    let mut requested: Vec<&str> = if all {
        image.topics().map(|topic| topic.name.as_str()).collect()
    } else {
        request.topics.iter().map(|topic| topic.name.as_str()).collect()
    };
    requested.sort_unstable();
    requested.dedup();
    if !all {
        let named: Vec<Arc<TopicImage>> =
            requested.iter().filter_map(|name| image.topic_named(name)).cloned().collect();
        broker.wait_for_first_leaders(&named).await;
    }
    let cursor = request.cursor.as_ref().map(|cursor| (cursor.topic_name.as_str(), cursor.partition_index));
    if cursor.is_some_and(|(name, partition)| partition < 0 || !(all || requested.contains(&name))) {
        let refused = |topic: &TopicRequest| {
            refused(&topic.name, ResponseError::InvalidRequest)
                .with_topic_authorized_operations(operations::NOT_REQUESTED)
        };
        let topics = request.topics.iter().map(refused).collect();
        return DescribeTopicPartitionsResponse::default().with_topics(topics);
    }
    let limit = request.response_partition_limit.clamp(1, MAX_PARTITIONS) as usize;
    let page = Page::of(requested, cursor, limit, |name| {
        image.topic_named(name).map(|topic| topic.partitions.len())
    });
    context.reserve_for(page.topics.iter().map(|part| 1 + part.partitions.len()).sum()).await;
    let topics = page.topics.iter().map(|part| match image.topic_named(part.name) {
        Some(topic) => describe(context, &image, topic, part),
        None if names::check(part.name).is_err() => refused(part.name, ResponseError::InvalidTopicException),
        None => refused(part.name, ResponseError::UnknownTopicOrPartition),
    });
    DescribeTopicPartitionsResponse::default().with_topics(topics.collect()).with_next_cursor(page.next.map(
        |(name, partition)| {
            Cursor::default().with_topic_name(topic_name(name)).with_partition_index(partition)
        },
    ))
}

fn topic_name(name: &str) -> TopicName {
    TopicName(StrBytes::from_string(name.to_owned()))
}

fn refused(name: &str, error: ResponseError) -> DescribeTopicPartitionsResponseTopic {
    DescribeTopicPartitionsResponseTopic::default()
        .with_error_code(error.code())
        .with_name(Some(topic_name(name)))
        .with_topic_authorized_operations(operations::on_topic(true))
}

fn describe(
    context: &Context,
    image: &ClusterImage,
    topic: &TopicImage,
    part: &Part<'_>,
) -> DescribeTopicPartitionsResponseTopic {
    let partitions = part.partitions.clone().filter_map(|number| {
        let state = partition_state::of(
            context.broker(),
            image,
            topic.partitions.get(number)?,
            &context.session.listener,
        );
        let none = || Some(Vec::new());
        Some(
            DescribeTopicPartitionsResponsePartition::default()
                .with_error_code(state.error_code)
                .with_partition_index(number as i32)
                .with_leader_id(state.leader)
                .with_leader_epoch(state.leader_epoch)
                .with_replica_nodes(state.replicas)
                .with_isr_nodes(state.in_sync)
                .with_eligible_leader_replicas(none())
                .with_last_known_elr(none())
                .with_offline_replicas(state.offline),
        )
    });
    DescribeTopicPartitionsResponseTopic::default()
        .with_name(Some(topic_name(&topic.name)))
        .with_is_internal(internal_topics::is_internal(topic))
        .with_topic_id(topic.topic_id)
        .with_partitions(partitions.collect())
        .with_topic_authorized_operations(operations::on_topic(true))
}

/// A range of a topic's partitions. Empty for a topic that does not exist.
#[derive(Debug, PartialEq, Eq)]
struct Part<'a> {
    name: &'a str,
    partitions: std::ops::Range<usize>,
}

/// The partitions in one response, and the cursor for the next.
#[derive(Debug, PartialEq, Eq)]
struct Page<'a> {
    topics: Vec<Part<'a>>,
    next: Option<(&'a str, i32)>,
}

impl<'a> Page<'a> {
    /// Takes at most `limit` partitions of the sorted topics, from the cursor on.
    fn of(
        sorted: Vec<&'a str>,
        cursor: Option<(&str, i32)>,
        limit: usize,
        partitions: impl Fn(&str) -> Option<usize>,
    ) -> Self {
        let mut page = Self { topics: Vec::new(), next: None };
        let mut left = limit;
        for name in sorted.into_iter().filter(|name| cursor.is_none_or(|(first, _)| *name >= first)) {
            if left == 0 {
                page.next = Some((name, 0));
                break;
            }
            let count = partitions(name).unwrap_or(0);
            let begin =
                cursor.filter(|(first, _)| *first == name).map_or(0, |(_, at)| at as usize).min(count);
            let end = count.min(begin + left);
            page.topics.push(Part { name, partitions: begin..end });
            if end < count {
                page.next = Some((name, end as i32));
                break;
            }
            left -= end - begin;
        }
        page
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn count(name: &str) -> Option<usize> {
        match name {
            "a" => Some(3),
            "b" => Some(2),
            "d" => Some(1),
            _ => None,
        }
    }

    #[test]
    fn pages_follow_each_other_without_gap() {
        for limit in 1..8 {
            let mut listed: Vec<(String, usize)> = Vec::new();
            let mut cursor: Option<(String, i32)> = None;
            loop {
                let at = cursor.as_ref().map(|(name, partition)| (name.as_str(), *partition));
                let page = Page::of(vec!["a", "b", "d"], at, limit, count);
                let parts =
                    page.topics.iter().flat_map(|p| p.partitions.clone().map(|n| (p.name.to_owned(), n)));
                let before = listed.len();
                listed.extend(parts);
                assert!(listed.len() - before <= limit);
                match page.next {
                    Some((name, partition)) => cursor = Some((name.to_owned(), partition)),
                    None => break,
                }
            }
            let all = [("a", 0), ("a", 1), ("a", 2), ("b", 0), ("b", 1), ("d", 0)];
            assert_eq!(listed, all.map(|(name, n)| (name.to_owned(), n)), "{limit}");
        }
    }

    #[test]
    fn a_missing_topic_does_not_count_towards_the_limit() {
        let page = Page::of(vec!["b", "c", "d"], None, 3, count);
        let part = |name, partitions| Part { name, partitions };
        let topics = vec![part("b", 0..2), part("c", 0..0), part("d", 0..1)];
        assert_eq!(page, Page { topics, next: None });
    }

    #[test]
    fn a_cursor_past_the_end_skips_the_rest_of_its_topic() {
        let page = Page::of(vec!["a", "b"], Some(("a", 9)), 10, count);
        assert_eq!(page.topics[0].partitions, 3..3);
        assert_eq!((page.topics[1].partitions.clone(), page.next), (0..2, None));
    }
}
