//! OffsetFetch (key 9): returns the committed offsets of consumer groups.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures_util::future::join_all;
use helix_broker::coordinator::GroupCoordinators;
use helix_broker::coordinator::groups::GroupCall;
use helix_broker::coordinator::groups::call::GroupError;
use helix_broker::coordinator::groups::committed::{FetchOffsets, FetchedOffset, FetchedOffsets};
use helix_platform::ops::reports::mirror_fields::{is_tagged, tagged};
use helix_platform::ops::reports::transactions::HOLDER_TAG;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use kafka_protocol::messages::offset_fetch_response::{
    OffsetFetchResponseGroup, OffsetFetchResponsePartition, OffsetFetchResponsePartitions,
    OffsetFetchResponseTopic, OffsetFetchResponseTopics,
};
use kafka_protocol::messages::{GroupId, OffsetFetchRequest, OffsetFetchResponse, TopicName};
use kafka_protocol::protocol::StrBytes;

use crate::handlers::context::Context;
use crate::handlers::response::budget::{Copied, ResponseBudget, charging};
use crate::handlers::response::errors;

/// First version with several groups in a request (KIP-709).
const BATCHED_FROM: i16 = 8;
/// First version with an error code for the whole request.
const ERROR_FROM: i16 = 2;

/// How many groups of a request are looked up concurrently.
const MAX_FETCHES: usize = 64;
/// The error for a group that does not fit into the response. On this error, clients retry these groups only.
const RESPONSE_TOO_LARGE: ResponseError = ResponseError::CoordinatorLoadInProgress;

/// The requested partitions by topic, each once.
type Partitions = BTreeMap<Arc<str>, BTreeSet<i32>>;
type Found = Result<Copied<Result<FetchedOffsets, GroupError>>, ResponseError>;

pub(crate) async fn handle(context: &mut Context, request: OffsetFetchRequest) -> OffsetFetchResponse {
    let Context { services, version, response_budget, .. } = context;
    let (groups, version) = (&*services.groups, *version);
    let requires_stable = request.require_stable;
    if version < BATCHED_FROM {
        let topics = request
            .topics
            .map(|topics| by_topic(topics.into_iter().map(|topic| (topic.name, topic.partition_indexes))));
        let lists_pending = request.unknown_tagged_fields.contains_key(&HOLDER_TAG);
        let (group, partitions) = (request.group_id.to_string(), topics.clone());
        let found =
            fetch(groups, FetchOffsets { group, partitions, member: None, requires_stable, lists_pending })
                .await;
        return single(
            charged(response_budget, found).await,
            topics.unwrap_or_default(),
            version,
            lists_pending,
        );
    }
    let names_copies = is_tagged(&request.unknown_tagged_fields);
    let mut answered = Vec::with_capacity(request.groups.len());
    let mut requested = request.groups.into_iter().peekable();
    loop {
        // Concurrently, because groups of the same coordinator share the round that confirms its leadership.
        let full = response_budget.is_full();
        // Offsets are charged after they have been copied, so a round copies no group twice.
        let mut ids = BTreeSet::new();
        let some = std::iter::from_fn(|| requested.next_if(|group| ids.insert(group.group_id.clone())))
            .take(MAX_FETCHES)
            .map(|group| fetch_one_of_many(groups, group, requires_stable, full));
        let found = join_all(some).await;
        if found.is_empty() {
            return OffsetFetchResponse::default().with_groups(answered);
        }
        for (group, found) in found {
            let out = OffsetFetchResponseGroup::default().with_group_id(group);
            answered.push(match charged(response_budget, found).await {
                Ok(found) => {
                    out.with_topics(found.into_iter().map(|topic| of_group(topic, names_copies)).collect())
                }
                Err(error) => out.with_error_code(error.code()),
            });
        }
    }
}

async fn fetch_one_of_many(
    groups: &GroupCoordinators,
    group: OffsetFetchRequestGroup,
    requires_stable: bool,
    full: bool,
) -> (GroupId, Found) {
    if full {
        return (group.group_id, Err(RESPONSE_TOO_LARGE));
    }
    let topics = group
        .topics
        .map(|topics| by_topic(topics.into_iter().map(|topic| (topic.name, topic.partition_indexes))));
    let member = group
        .member_id
        .filter(|id| !id.is_empty() || group.member_epoch >= 0)
        .map(|id| (id.to_string(), group.member_epoch));
    let found = fetch(
        groups,
        FetchOffsets {
            group: group.group_id.to_string(),
            partitions: topics,
            member,
            requires_stable,
            lists_pending: false,
        },
    )
    .await;
    (group.group_id, found)
}

/// Charges the offsets to the response's budget. Returns an error if they do not fit.
async fn charged(
    response_budget: &mut ResponseBudget,
    found: Found,
) -> Result<FetchedOffsets, ResponseError> {
    let found = found.and_then(|copy| copy.into_inner().map_err(|error| ResponseError::from(&error)));
    let found = response_budget.hold(async { found }, |found| found.as_ref().map_or(0, bytes)).await;
    found.unwrap_or(Err(RESPONSE_TOO_LARGE))
}

fn bytes(found: &FetchedOffsets) -> usize {
    let of_partition = |(_, committed): &Fetched| {
        // The metadata is held twice: as a value and encoded.
        let metadata = committed.committed().map_or(0, |committed| committed.metadata.len());
        size_of::<Fetched>() + size_of::<OffsetFetchResponsePartitions>() + 2 * metadata
    };
    found.iter().map(|(topic, all)| 2 * topic.len() + all.iter().map(of_partition).sum::<usize>()).sum()
}

fn by_topic(topics: impl Iterator<Item = (TopicName, Vec<i32>)>) -> Partitions {
    let mut all = Partitions::new();
    for (topic, partitions) in topics {
        all.entry(Arc::from(topic.as_str())).or_default().extend(partitions);
    }
    all
}

async fn fetch(groups: &GroupCoordinators, call: FetchOffsets) -> Found {
    let group = call.group.clone();
    let bytes = |found: &Result<_, GroupError>| found.as_ref().map_or(0, bytes);
    let call = |reply| GroupCall::FetchOffsets(call, charging(groups.broker(), reply, bytes));
    groups.call_confirmed(&group, call).await?.ok_or(RESPONSE_TOO_LARGE)
}

/// The response in versions with a single group.
fn single(
    found: Result<FetchedOffsets, ResponseError>,
    requested: Partitions,
    version: i16,
    names_holders: bool,
) -> OffsetFetchResponse {
    match found {
        Ok(found) => {
            let topics = found.into_iter().map(|(topic, offsets)| {
                let partitions =
                    offsets.into_iter().map(|one| partition(one, version, names_holders)).collect();
                OffsetFetchResponseTopic::default().with_name(name(&topic)).with_partitions(partitions)
            });
            OffsetFetchResponse::default().with_topics(topics.collect())
        }
        Err(error) if version >= ERROR_FROM => OffsetFetchResponse::default().with_error_code(error.code()),
        // These versions have error codes only for partitions.
        Err(error) => {
            let topics = requested.into_iter().map(|(topic, partitions)| {
                let refused = partitions.into_iter().map(|index| {
                    OffsetFetchResponsePartition::default()
                        .with_partition_index(index)
                        .with_committed_offset(-1)
                        .with_metadata(Some(StrBytes::default()))
                        .with_error_code(error.code())
                });
                OffsetFetchResponseTopic::default().with_name(name(&topic)).with_partitions(refused.collect())
            });
            OffsetFetchResponse::default().with_topics(topics.collect())
        }
    }
}

fn name(topic: &str) -> TopicName {
    TopicName(StrBytes::from_string(topic.to_owned()))
}

type Fetched = (i32, FetchedOffset);

fn error_code(fetched: &FetchedOffset) -> i16 {
    if matches!(fetched, FetchedOffset::Unstable(_)) {
        ResponseError::UnstableOffsetCommit.code()
    } else {
        errors::NONE
    }
}

fn partition((index, committed): Fetched, version: i16, names_holder: bool) -> OffsetFetchResponsePartition {
    let mut out = OffsetFetchResponsePartition::default()
        .with_partition_index(index)
        .with_error_code(error_code(&committed));
    if names_holder && let FetchedOffset::Unstable(producer_id) = committed {
        out.unknown_tagged_fields.insert(HOLDER_TAG, producer_id.to_be_bytes().to_vec().into());
    }
    let FetchedOffset::Committed(committed) = committed else {
        return out.with_committed_offset(-1).with_metadata(Some(StrBytes::default()));
    };
    let out = out
        .with_committed_offset(committed.offset)
        .with_metadata(Some(StrBytes::from_string(committed.metadata)));
    // Older versions lack this field.
    if version >= 5 { out.with_committed_leader_epoch(committed.leader_epoch) } else { out }
}

fn of_group((topic, offsets): (Arc<str>, Vec<Fetched>), names_copies: bool) -> OffsetFetchResponseTopics {
    let partitions = offsets.into_iter().map(|(index, committed)| {
        let copy = committed.committed().filter(|it| names_copies && it.is_copy());
        let out = OffsetFetchResponsePartitions::default()
            .with_unknown_tagged_fields(copy.map(|it| tagged(&it.committed_ms)).unwrap_or_default())
            .with_partition_index(index)
            .with_error_code(error_code(&committed));
        match committed {
            FetchedOffset::None | FetchedOffset::Unstable(_) => {
                out.with_committed_offset(-1).with_metadata(Some(StrBytes::default()))
            }
            FetchedOffset::Committed(committed) => out
                .with_committed_offset(committed.offset)
                .with_committed_leader_epoch(committed.leader_epoch)
                .with_metadata(Some(StrBytes::from_string(committed.metadata))),
        }
    });
    OffsetFetchResponseTopics::default().with_name(name(&topic)).with_partitions(partitions.collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_partition_that_is_named_often_is_looked_up_once() {
        let requested = [("t", vec![1, 1, 0]), ("u", vec![2]), ("t", vec![1])];
        let requested = by_topic(requested.into_iter().map(|(topic, partitions)| (name(topic), partitions)));
        let each = [("t".into(), BTreeSet::from([0, 1])), ("u".into(), BTreeSet::from([2]))];
        assert_eq!(requested, Partitions::from(each));
    }
}
