//! Rights for topics.

use std::collections::{BTreeMap, BTreeSet};

use helix_platform::ordered::CollectOrdered;
use helix_platform::security::acl::{CLUSTER, Operation, ResourceKind};
use kafka_protocol::ResponseError::{InvalidRequest, TopicAuthorizationFailed, UnknownTopicId};
use kafka_protocol::messages::create_partitions_response::CreatePartitionsTopicResult;
use kafka_protocol::messages::create_topics_response::CreatableTopicResult;
use kafka_protocol::messages::delete_records_response::{
    DeleteRecordsPartitionResult, DeleteRecordsTopicResult,
};
use kafka_protocol::messages::delete_topics_response::DeletableTopicResult;
use kafka_protocol::messages::describe_producers_response::{
    PartitionResponse as ProducersPartition, TopicResponse as ProducersTopic,
};
use kafka_protocol::messages::describe_topic_partitions_request::TopicRequest;
use kafka_protocol::messages::describe_topic_partitions_response::DescribeTopicPartitionsResponseTopic;
use kafka_protocol::messages::list_offsets_response::{
    ListOffsetsPartitionResponse, ListOffsetsTopicResponse,
};
use kafka_protocol::messages::metadata_response::MetadataResponseTopic;
use kafka_protocol::messages::offset_for_leader_epoch_response::{
    EpochEndOffset, OffsetForLeaderTopicResult,
};
use kafka_protocol::messages::{
    CreatePartitionsRequest, CreatePartitionsResponse, CreateTopicsRequest, CreateTopicsResponse,
    DeleteRecordsRequest, DeleteRecordsResponse, DeleteTopicsRequest, DeleteTopicsResponse,
    DescribeProducersRequest, DescribeProducersResponse, DescribeTopicPartitionsRequest,
    DescribeTopicPartitionsResponse, ListOffsetsRequest, ListOffsetsResponse, MetadataRequest,
    MetadataResponse, OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse, TopicName,
};
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use super::super::rights::Rights;
use super::{Checked, Restricted, message, take};
use crate::handlers::request::duplicates::{Occurrence, occurrences};
use crate::handlers::topics::delete_topics;

fn undisclosed(name: Option<TopicName>, topic_id: Uuid, version: i16) -> MetadataResponseTopic {
    let name = if version < 12 { Some(name.unwrap_or_default()) } else { name };
    let topic =
        MetadataResponseTopic::default().with_error_code(TopicAuthorizationFailed.code()).with_name(name);
    if version >= 10 { topic.with_topic_id(topic_id) } else { topic }
}

impl Restricted for MetadataRequest {
    type Response = MetadataResponse;

    fn check(&mut self, rights: &Rights, version: i16) -> Checked<Self::Response> {
        let all = self.topics.as_ref().is_none_or(|topics| version == 0 && topics.is_empty());
        let by_id = self.topics.iter().flatten().any(|topic| !topic.topic_id.is_nil());
        // A topic that doesn't exist may be created, so it must not reach the handler.
        let mut missing = Vec::new();
        if let Some(topics) = &mut self.topics {
            // A topic that is deleted after this check must not come back without the right to create it.
            let is_missing = |name: &TopicName| rights.image.topic_named(name).is_none();
            self.allow_auto_topic_creation &= rights.creates_on_first_use()
                && topics.iter().filter_map(|topic| topic.name.as_ref()).any(is_missing);
            missing = take(topics, |topic| match &topic.name {
                Some(name) if is_missing(name) => {
                    rights.topic(Operation::Describe, name)
                        && (!self.allow_auto_topic_creation || rights.create_topic(name))
                }
                _ => true,
            });
            if version == 0 && topics.is_empty() && !missing.is_empty() {
                // In this version an empty list means all topics.
                self.allow_auto_topic_creation = false;
                topics.push(missing[0].clone());
            }
        }
        let missing: Vec<TopicName> = missing.into_iter().filter_map(|topic| topic.name).collect();
        let rights = rights.clone();
        Checked::amended(move |response: &mut Self::Response| {
            let taken: BTreeSet<&TopicName> = missing.iter().collect_set();
            response.topics.retain(|topic| topic.name.as_ref().is_none_or(|name| !taken.contains(name)));
            let describes = |name: &TopicName| {
                if all {
                    rights.sees(Operation::Describe, ResourceKind::Topic, name)
                } else {
                    rights.topic(Operation::Describe, name)
                }
            };
            let hidden = take(&mut response.topics, |topic| {
                // An invalid request tells nothing.
                topic.error_code == InvalidRequest.code() || topic.name.as_ref().is_none_or(&describes)
            });
            for topic in &mut response.topics {
                if let Some(name) = &topic.name {
                    rights.only_allowed(&mut topic.topic_authorized_operations, ResourceKind::Topic, name);
                }
            }
            rights.only_allowed(&mut response.cluster_authorized_operations, ResourceKind::Cluster, CLUSTER);
            if !all {
                // A client that named the topic doesn't learn its id, and the other way round.
                let hidden = hidden.into_iter().map(|topic| match by_id {
                    true => undisclosed(None, topic.topic_id, version),
                    false => undisclosed(topic.name, Uuid::nil(), version),
                });
                response.topics.extend(hidden);
                let missing = missing.into_iter().map(|name| undisclosed(Some(name), Uuid::nil(), version));
                response.topics.extend(missing);
            }
        })
    }
}

impl Restricted for DescribeTopicPartitionsRequest {
    type Response = DescribeTopicPartitionsResponse;

    fn check(&mut self, rights: &Rights, _: i16) -> Checked<Self::Response> {
        let mut denied = Vec::new();
        if self.topics.is_empty() {
            // All topics: those that the client sees, so that none of the others takes up room in a page.
            let names = rights.image.topics().map(|topic| topic.name.clone());
            let seen = names.filter(|name| rights.sees(Operation::Describe, ResourceKind::Topic, name));
            let topic = |name| TopicRequest::default().with_name(TopicName(StrBytes::from_string(name)));
            self.topics = seen.map(topic).collect();
        } else {
            denied = take(&mut self.topics, |topic| rights.topic(Operation::Describe, &topic.name));
        }
        let mut names: BTreeSet<TopicName> = denied.into_iter().map(|topic| topic.name).collect();
        if let Some(cursor) = &self.cursor {
            // Those before it were in an earlier page.
            names.retain(|name| *name >= cursor.topic_name);
        }
        let add = move |response: &mut Self::Response| {
            response.topics.extend(names.into_iter().map(|name| {
                let denied = DescribeTopicPartitionsResponseTopic::default().with_name(Some(name));
                denied.with_error_code(TopicAuthorizationFailed.code())
            }));
        };
        if self.topics.is_empty() {
            // The handler would take that for all topics.
            let mut response = DescribeTopicPartitionsResponse::default();
            add(&mut response);
            return Checked::Refused(response);
        }
        let rights = rights.clone();
        Checked::amended(move |response: &mut Self::Response| {
            for topic in &mut response.topics {
                if let Some(name) = &topic.name {
                    rights.only_allowed(&mut topic.topic_authorized_operations, ResourceKind::Topic, name);
                }
            }
            add(response);
        })
    }
}

impl Restricted for ListOffsetsRequest {
    type Response = ListOffsetsResponse;

    fn check(&mut self, rights: &Rights, _: i16) -> Checked<Self::Response> {
        let denied = take(&mut self.topics, |topic| rights.topic(Operation::Describe, &topic.name));
        Checked::with(denied, |response: &mut Self::Response, denied| {
            response.topics.extend(denied.into_iter().map(|topic| {
                let partitions = topic.partitions.iter().map(|partition| {
                    ListOffsetsPartitionResponse::default()
                        .with_partition_index(partition.partition_index)
                        .with_error_code(TopicAuthorizationFailed.code())
                        .with_offset(-1)
                        .with_timestamp(-1)
                });
                ListOffsetsTopicResponse::default()
                    .with_partitions(partitions.collect())
                    .with_name(topic.name)
            }));
        })
    }
}

impl Restricted for OffsetForLeaderEpochRequest {
    type Response = OffsetForLeaderEpochResponse;

    fn check(&mut self, rights: &Rights, _: i16) -> Checked<Self::Response> {
        if rights.has_on_cluster(Operation::ClusterAction) {
            return Checked::ALLOWED;
        }
        let denied = take(&mut self.topics, |topic| rights.topic(Operation::Describe, &topic.topic));
        Checked::with(denied, |response: &mut Self::Response, denied| {
            response.topics.extend(denied.into_iter().map(|topic| {
                let partitions = topic.partitions.iter().map(|partition| {
                    EpochEndOffset::default()
                        .with_partition(partition.partition)
                        .with_error_code(TopicAuthorizationFailed.code())
                        .with_leader_epoch(-1)
                        .with_end_offset(-1)
                });
                OffsetForLeaderTopicResult::default()
                    .with_partitions(partitions.collect())
                    .with_topic(topic.topic)
            }));
        })
    }
}

impl Restricted for DescribeProducersRequest {
    type Response = DescribeProducersResponse;

    fn check(&mut self, rights: &Rights, _: i16) -> Checked<Self::Response> {
        let denied = take(&mut self.topics, |topic| rights.topic(Operation::Read, &topic.name));
        Checked::with(denied, |response: &mut Self::Response, denied| {
            response.topics.extend(denied.into_iter().map(|topic| {
                let partitions = topic.partition_indexes.iter().map(|number| {
                    ProducersPartition::default()
                        .with_partition_index(*number)
                        .with_error_code(TopicAuthorizationFailed.code())
                        .with_error_message(message())
                });
                ProducersTopic::default().with_partitions(partitions.collect()).with_name(topic.name)
            }));
        })
    }
}

impl Restricted for CreateTopicsRequest {
    type Response = CreateTopicsResponse;

    fn check(&mut self, rights: &Rights, version: i16) -> Checked<Self::Response> {
        let denied = take(&mut self.topics, |topic| rights.create_topic(&topic.name));
        let rights = rights.clone();
        Checked::amended(move |response: &mut Self::Response| {
            for topic in response.topics.iter_mut().filter(|topic| version >= 5 && topic.error_code == 0) {
                if !rights.sees(Operation::DescribeConfigs, ResourceKind::Topic, &topic.name) {
                    topic.topic_config_error_code = TopicAuthorizationFailed.code();
                    (topic.num_partitions, topic.replication_factor, topic.configs) = (-1, -1, None);
                }
            }
            let denied: BTreeSet<TopicName> = denied.into_iter().map(|topic| topic.name).collect();
            response.topics.extend(denied.into_iter().map(|name| {
                let denied = CreatableTopicResult::default().with_name(name);
                denied.with_error_code(TopicAuthorizationFailed.code()).with_error_message(message())
            }));
        })
    }
}

impl Restricted for CreatePartitionsRequest {
    type Response = CreatePartitionsResponse;

    fn check(&mut self, rights: &Rights, _: i16) -> Checked<Self::Response> {
        let denied = take(&mut self.topics, |topic| rights.topic(Operation::Alter, &topic.name));
        let names: BTreeSet<TopicName> = denied.into_iter().map(|topic| topic.name).collect();
        Checked::with(names.into_iter().collect(), |response: &mut Self::Response, names| {
            response.results.extend(names.into_iter().map(|name| {
                let denied = CreatePartitionsTopicResult::default().with_name(name);
                denied.with_error_code(TopicAuthorizationFailed.code()).with_error_message(message())
            }));
        })
    }
}

impl Restricted for DeleteTopicsRequest {
    type Response = DeleteTopicsResponse;

    fn check(&mut self, rights: &Rights, version: i16) -> Checked<Self::Response> {
        let names = take(&mut self.topic_names, |name| rights.delete_topic(name));
        let name_of = |id: Uuid| rights.image.topic(id).map(|topic| topic.name.clone());
        // The handler may see a newer image, in which an unknown id belongs to a topic.
        let unknown = take(&mut self.topics, |topic| {
            topic.name.is_some() || topic.topic_id.is_nil() || name_of(topic.topic_id).is_some()
        });
        let states = take(&mut self.topics, |topic| {
            let name =
                topic.name.as_ref().map(|name| name.as_str().to_owned()).or_else(|| name_of(topic.topic_id));
            name.is_none_or(|name| rights.delete_topic(&name))
        });
        let by_state = states.into_iter().map(|topic| {
            // The name of an id is told only to those who may describe the topic.
            let name = topic.name.or_else(|| {
                let name = name_of(topic.topic_id)?;
                let is_seen = rights.sees(Operation::Describe, ResourceKind::Topic, &name);
                is_seen.then(|| TopicName(StrBytes::from_string(name)))
            });
            (name, topic.topic_id)
        });
        let denied: BTreeSet<(Option<TopicName>, Uuid)> =
            names.into_iter().map(|name| (Some(name), Uuid::nil())).chain(by_state).collect_set();
        Checked::amended(move |response: &mut Self::Response| {
            let occurrences = occurrences(unknown.iter().map(|topic| topic.topic_id));
            response.responses.extend(unknown.iter().zip(occurrences).filter_map(|(topic, occurrence)| {
                let (error, reason) = match occurrence {
                    Occurrence::Unique => (UnknownTopicId, delete_topics::NOT_HOSTED),
                    Occurrence::First => (InvalidRequest, delete_topics::NAMED_TWICE),
                    Occurrence::Repeated => return None,
                };
                let unknown = DeletableTopicResult::default().with_name(None).with_topic_id(topic.topic_id);
                Some(unknown.with_error_code(error.code()).with_error_message(Some(reason.into())))
            }));
            response.responses.extend(denied.into_iter().map(|(name, topic_id)| {
                let denied = DeletableTopicResult::default().with_name(name);
                let denied = denied.with_error_code(TopicAuthorizationFailed.code());
                let denied = if version >= 5 { denied.with_error_message(message()) } else { denied };
                if version >= 6 { denied.with_topic_id(topic_id) } else { denied }
            }));
        })
    }
}

impl Restricted for DeleteRecordsRequest {
    type Response = DeleteRecordsResponse;

    fn check(&mut self, rights: &Rights, _: i16) -> Checked<Self::Response> {
        let mut denied: BTreeMap<TopicName, BTreeSet<i32>> = BTreeMap::new();
        for topic in take(&mut self.topics, |topic| rights.topic(Operation::Delete, &topic.name)) {
            let numbers = topic.partitions.iter().map(|partition| partition.partition_index);
            denied.entry(topic.name).or_default().extend(numbers);
        }
        Checked::with(denied.into_iter().collect(), |response: &mut Self::Response, denied| {
            response.topics.extend(denied.into_iter().map(|(name, numbers)| {
                let partitions = numbers.into_iter().map(|number| {
                    DeleteRecordsPartitionResult::default()
                        .with_partition_index(number)
                        .with_low_watermark(-1)
                        .with_error_code(TopicAuthorizationFailed.code())
                });
                DeleteRecordsTopicResult::default().with_partitions(partitions.collect()).with_name(name)
            }));
        })
    }
}
