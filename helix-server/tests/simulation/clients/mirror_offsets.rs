//! A group that moves to a mirror while its offset is being copied. Its own commit must stay.

use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::{
    ApiKey, FindCoordinatorRequest, FindCoordinatorResponse, GroupId, OffsetCommitRequest,
    OffsetCommitResponse, OffsetFetchRequest, OffsetFetchResponse,
};
use uuid::Uuid;

use super::admin;
use super::call::{Connection, Nodes, topic_name};
use super::copies::tagged;
use super::ledger::{Ledger, Partition};
use super::member::GROUPS_TOPIC;
use crate::plan::GROUPS_PARTITIONS;
use crate::witness::Path;

const OWN_OFFSET: i64 = 1000;

async fn coordinator(nodes: &Nodes, group: &GroupId) -> Option<Connection> {
    let request = FindCoordinatorRequest::default().with_key(group.0.clone());
    let found: FindCoordinatorResponse =
        nodes.connect_to_any()?.ask(ApiKey::FindCoordinator, 3, &request).await?;
    nodes.connect(usize::try_from(found.node_id.0 - 1).ok().filter(|_| found.error_code == 0)?)
}

/// Each group has four rounds, so that faults come between them.
pub(super) async fn move_group(
    nodes: &Nodes,
    ledger: &Ledger,
    (topic, id): (&str, Uuid),
    round: i64,
) -> Option<()> {
    let group = &GroupId(format!("moving-{}", round / 4).into());
    let fetch = || async {
        let request = OffsetFetchRequest::default().with_group_id(group.clone()).with_topics(None);
        let response: OffsetFetchResponse =
            coordinator(nodes, group).await?.ask(ApiKey::OffsetFetch, 7, &request).await?;
        (response.error_code == 0)
            .then(|| response.topics.first().map(|it| it.partitions[0].committed_offset))
    };
    let commit = |offset, tags| async move {
        let partition = OffsetCommitRequestPartition::default()
            .with_committed_offset(offset)
            .with_unknown_tagged_fields(tags);
        let topic =
            OffsetCommitRequestTopic::default().with_name(topic_name(topic)).with_partitions(vec![partition]);
        let request = OffsetCommitRequest::default().with_group_id(group.clone()).with_topics(vec![topic]);
        let response: OffsetCommitResponse =
            coordinator(nodes, group).await?.ask(ApiKey::OffsetCommit, 8, &request).await?;
        (response.topics[0].partitions[0].error_code == 0).then_some(offset)
    };
    let before = fetch().await?;
    admin::note_groups(nodes, ledger, GROUPS_TOPIC).await;
    let copy = |offset| commit(offset, tagged(&(id, before)));
    let other = if round % 4 == 2 { commit(OWN_OFFSET, Default::default()) } else { copy(2 * round + 1) };
    let (copied, other) = futures_util::join!(copy(2 * round), other);
    let after = fetch().await?;
    let is_right = match (copied, other) {
        _ if [before, other].contains(&Some(OWN_OFFSET)) => after == Some(OWN_OFFSET),
        (Some(_), Some(_)) => false,
        (None, None) => true,
        _ => {
            ledger.witness().reach(Path::OffsetCopied);
            [copied.or(other), Some(OWN_OFFSET)].contains(&after)
        }
    };
    if !is_right
        && !(0..GROUPS_PARTITIONS)
            .any(|number| ledger.has_lost(&Partition { topic: GROUPS_TOPIC.to_owned(), number }))
    {
        ledger.report_violation(format!(
            "{group:?} had {before:?}, took {copied:?} and {other:?}, and has {after:?}"
        ));
    }
    Some(())
}
