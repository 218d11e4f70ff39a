//! Rights for a group's offsets, which need those for the topics too.

use std::collections::BTreeSet;

use helix_platform::ordered::CollectOrdered;
use helix_platform::security::acl::{Operation, ResourceKind};
use kafka_protocol::ResponseError::{self, GroupAuthorizationFailed, TopicAuthorizationFailed};
use kafka_protocol::messages::offset_commit_response::{
    OffsetCommitResponsePartition, OffsetCommitResponseTopic,
};
use kafka_protocol::messages::offset_delete_response::{
    OffsetDeleteResponsePartition, OffsetDeleteResponseTopic,
};
use kafka_protocol::messages::offset_fetch_response::{
    OffsetFetchResponseGroup, OffsetFetchResponsePartition, OffsetFetchResponsePartitions,
    OffsetFetchResponseTopic, OffsetFetchResponseTopics,
};
use kafka_protocol::messages::{
    GroupId, OffsetCommitRequest, OffsetCommitResponse, OffsetDeleteRequest, OffsetDeleteResponse,
    OffsetFetchRequest, OffsetFetchResponse, TopicName, offset_commit_request,
};
use kafka_protocol::protocol::StrBytes;

use super::super::rights::Rights;
use super::{Checked, Restricted, is_unknown_id, take};
use crate::handlers::request::topic_ids::OFFSETS_BY_ID_FROM;

impl Restricted for OffsetCommitRequest {
    type Response = OffsetCommitResponse;

    fn check(&mut self, rights: &Rights, version: i16) -> Checked<Self::Response> {
        fn refused(
            topic: offset_commit_request::OffsetCommitRequestTopic,
            error: ResponseError,
        ) -> OffsetCommitResponseTopic {
            let partitions = topic.partitions.iter().map(|partition| {
                OffsetCommitResponsePartition::default()
                    .with_partition_index(partition.partition_index)
                    .with_error_code(error.code())
            });
            OffsetCommitResponseTopic::default().with_partitions(partitions.collect()).with_name(topic.name)
        }
        if !rights.group(Operation::Read, &self.group_id) {
            let topics = std::mem::take(&mut self.topics).into_iter();
            let topics = topics.map(|topic| refused(topic, GroupAuthorizationFailed)).collect();
            return Checked::Refused(OffsetCommitResponse::default().with_topics(topics));
        }
        let denied = take(&mut self.topics, |topic| {
            is_unknown_id(&topic.name, version >= OFFSETS_BY_ID_FROM)
                || rights.topic(Operation::Read, &topic.name)
        });
        Checked::with(denied, |response: &mut Self::Response, denied| {
            response.topics.extend(denied.into_iter().map(|topic| refused(topic, TopicAuthorizationFailed)));
        })
    }
}

impl Restricted for OffsetDeleteRequest {
    type Response = OffsetDeleteResponse;

    fn check(&mut self, rights: &Rights, _: i16) -> Checked<Self::Response> {
        if !rights.group(Operation::Delete, &self.group_id) {
            let refused = OffsetDeleteResponse::default().with_error_code(GroupAuthorizationFailed.code());
            return Checked::Refused(refused);
        }
        let denied = take(&mut self.topics, |topic| rights.topic(Operation::Read, &topic.name));
        Checked::with(denied, |response: &mut Self::Response, denied| {
            response.topics.extend(denied.into_iter().map(|topic| {
                let partitions = topic.partitions.iter().map(|partition| {
                    OffsetDeleteResponsePartition::default()
                        .with_partition_index(partition.partition_index)
                        .with_error_code(TopicAuthorizationFailed.code())
                });
                OffsetDeleteResponseTopic::default()
                    .with_partitions(partitions.collect())
                    .with_name(topic.name)
            }));
        })
    }
}

/// The response for a topic in versions with a single group.
fn no_offsets(name: TopicName, partitions: Vec<i32>, error: ResponseError) -> OffsetFetchResponseTopic {
    let partitions = partitions.into_iter().map(|number| {
        OffsetFetchResponsePartition::default()
            .with_partition_index(number)
            .with_committed_offset(-1)
            .with_metadata(Some(StrBytes::default()))
            .with_error_code(error.code())
    });
    OffsetFetchResponseTopic::default().with_name(name).with_partitions(partitions.collect())
}

impl Restricted for OffsetFetchRequest {
    type Response = OffsetFetchResponse;

    fn check(&mut self, rights: &Rights, version: i16) -> Checked<Self::Response> {
        if version >= 8 { self.check_groups(rights, version) } else { self.check_group(rights, version) }
    }
}

/// The parts of the check of OffsetFetch.
trait OffsetFetchChecks {
    fn check_group(&mut self, rights: &Rights, version: i16) -> Checked<OffsetFetchResponse>;
    fn check_groups(&mut self, rights: &Rights, version: i16) -> Checked<OffsetFetchResponse>;
}

impl OffsetFetchChecks for OffsetFetchRequest {
    /// A request for one group.
    fn check_group(&mut self, rights: &Rights, version: i16) -> Checked<OffsetFetchResponse> {
        if !rights.group(Operation::Describe, &self.group_id) {
            if version >= 2 {
                let refused = OffsetFetchResponse::default().with_error_code(GroupAuthorizationFailed.code());
                return Checked::Refused(refused);
            }
            // This version has error codes only for partitions.
            let topics = self.topics.take().unwrap_or_default().into_iter();
            let refused =
                topics.map(|one| no_offsets(one.name, one.partition_indexes, GroupAuthorizationFailed));
            return Checked::Refused(OffsetFetchResponse::default().with_topics(refused.collect()));
        }
        let Some(topics) = &mut self.topics else {
            let rights = rights.clone();
            return Checked::amended(move |response: &mut OffsetFetchResponse| {
                response
                    .topics
                    .retain(|one| rights.sees(Operation::Describe, ResourceKind::Topic, &one.name));
            });
        };
        let denied = take(topics, |topic| rights.topic(Operation::Describe, &topic.name));
        Checked::with(denied, |response: &mut OffsetFetchResponse, denied| {
            response.topics.extend(
                denied
                    .into_iter()
                    .map(|one| no_offsets(one.name, one.partition_indexes, TopicAuthorizationFailed)),
            );
        })
    }

    /// A request for any number of groups.
    fn check_groups(&mut self, rights: &Rights, version: i16) -> Checked<OffsetFetchResponse> {
        let is_allowed = |name: &str| {
            is_unknown_id(name, version >= OFFSETS_BY_ID_FROM) || rights.topic(Operation::Describe, name)
        };
        let denied = take(&mut self.groups, |group| rights.group(Operation::Describe, &group.group_id));
        let mut denied_topics = Vec::new();
        // The response has the groups in the same order.
        for (place, group) in self.groups.iter_mut().enumerate() {
            let topics =
                group.topics.iter_mut().flat_map(|topics| take(topics, |topic| is_allowed(&topic.name)));
            denied_topics.extend(topics.map(|topic| (place, topic)));
        }
        let all: BTreeSet<GroupId> = self
            .groups
            .iter()
            .filter(|group| group.topics.is_none())
            .map(|group| group.group_id.clone())
            .collect_set();
        let rights = rights.clone();
        Checked::amended(move |response: &mut OffsetFetchResponse| {
            for group in response.groups.iter_mut().filter(|group| all.contains(&group.group_id)) {
                group.topics.retain(|one| rights.sees(Operation::Describe, ResourceKind::Topic, &one.name));
            }
            for (place, topic) in denied_topics {
                let partitions = topic.partition_indexes.iter().map(|number| {
                    OffsetFetchResponsePartitions::default()
                        .with_partition_index(*number)
                        .with_committed_offset(-1)
                        .with_metadata(Some(StrBytes::default()))
                        .with_error_code(TopicAuthorizationFailed.code())
                });
                let topic = OffsetFetchResponseTopics::default()
                    .with_partitions(partitions.collect())
                    .with_name(topic.name);
                if let Some(group) = response.groups.get_mut(place) {
                    group.topics.push(topic);
                }
            }
            response.groups.extend(denied.into_iter().map(|group| {
                let denied = OffsetFetchResponseGroup::default().with_group_id(group.group_id);
                denied.with_error_code(GroupAuthorizationFailed.code())
            }));
        })
    }
}
