//! Reads many groups of one coordinator with a few requests.
//!
//! It leaves out every group that gets an error, and all that an older broker can't describe in this way. The
//! caller reads those one by one, with retries and with the right messages.

use std::collections::BTreeMap;

use helix_kafka::wire::described::Group as Described;
use kafka_protocol::messages::list_groups_response::ListedGroup;
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use kafka_protocol::messages::offset_fetch_response::OffsetFetchResponseGroup;
use kafka_protocol::messages::{
    ConsumerGroupDescribeRequest, DescribeGroupsRequest, GroupId, OffsetFetchRequest,
};

use super::lag::Group;
use super::members::GroupState;
use crate::client::cluster::Cluster;
use crate::client::records::offsets::Offsets;

/// The response for so many groups with 100 offsets each has about 400 kB.
const GROUPS_PER_REQUEST: usize = 200;

/// Reads the consumer groups among those that this node has listed.
pub(super) async fn read(cluster: &mut Cluster, node: i32, listed: &[&ListedGroup]) -> Vec<Group> {
    let mut groups = Vec::new();
    for part in listed.chunks(GROUPS_PER_REQUEST) {
        let mut states = states(cluster, node, part).await;
        let ids = part.iter().map(|it| &it.group_id).filter(|id| states.contains_key(id.as_str()));
        let request = OffsetFetchRequest::default().with_groups(ids.map(all_offsets).collect());
        let Ok(response) = cluster.node(node, &request, 8..=8).await else { break };
        groups.extend(response.groups.iter().filter_map(|fetched| {
            let (name, state) = states.remove_entry(fetched.group_id.as_str())?;
            Some(Group::of_consumers(name, state, offsets(fetched)?))
        }));
    }
    groups
}

async fn states(cluster: &mut Cluster, node: i32, listed: &[&ListedGroup]) -> BTreeMap<String, GroupState> {
    let ids = |kind: &str, is_empty: bool| -> Vec<GroupId> {
        let of_kind = listed.iter().filter(|group| group.group_type.eq_ignore_ascii_case(kind));
        let wanted = of_kind.filter(|group| (group.group_state.as_str() == "Empty") == is_empty);
        wanted.map(|group| group.group_id.clone()).collect()
    };
    let empty = ids("classic", true).into_iter().chain(ids("consumer", true));
    let mut states = BTreeMap::from_iter(empty.map(|id| (id.to_string(), GroupState::default())));
    let mut add = |id: &GroupId, described: &Described<'_>| {
        states.extend(
            GroupState::of(id, described).ok().filter(|it| !it.is_dead()).map(|it| (id.to_string(), it)),
        );
    };
    let classic = DescribeGroupsRequest::default().with_groups(ids("classic", false));
    if !classic.groups.is_empty()
        && let Ok(response) = cluster.node(node, &classic, 0..=6).await
    {
        response.groups.iter().for_each(|group| add(&group.group_id, &Described::of_classic(group)));
    }
    let newer = ConsumerGroupDescribeRequest::default().with_group_ids(ids("consumer", false));
    if !newer.group_ids.is_empty()
        && let Ok(response) = cluster.node(node, &newer, 0..=1).await
    {
        response.groups.iter().for_each(|group| add(&group.group_id, &Described::of_consumer(group)));
    }
    states
}

fn all_offsets(id: &GroupId) -> OffsetFetchRequestGroup {
    OffsetFetchRequestGroup::default().with_group_id(id.clone()).with_topics(None)
}

/// `None` if the group or any partition has an error.
fn offsets(fetched: &OffsetFetchResponseGroup) -> Option<Offsets> {
    let all = || fetched.topics.iter().flat_map(|topic| topic.partitions.iter().map(move |it| (topic, it)));
    let committed = all().filter(|(_, partition)| partition.committed_offset >= 0);
    let is_whole = fetched.error_code == 0 && all().all(|(_, partition)| partition.error_code == 0);
    is_whole.then(|| {
        committed
            .map(|(topic, it)| ((topic.name.to_string(), it.partition_index), it.committed_offset))
            .collect()
    })
}
