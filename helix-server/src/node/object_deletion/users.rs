//! Which partitions need which folders of the store, and from which offset on. Pure.

use std::collections::{BTreeMap, BTreeSet};

use helix_broker::broker::tier::LogStarts;
use helix_platform::ids::{ClusterId, GroupId};
use helix_platform::ordered::CollectOrdered;
use helix_raft::planted;
use helix_replication::controller::image::ClusterImage;
use helix_replication::controller::image::attachments::Attachment;
use uuid::Uuid;

/// By folder, the partitions that read it. None means that all are deleted. Unknown folders are missing.
pub(super) type Users = BTreeMap<GroupId, Vec<GroupId>>;

fn live_groups(image: &ClusterImage) -> BTreeSet<GroupId> {
    image.topics().flat_map(|topic| &topic.partitions).map(|it| it.group).collect_set()
}

/// This cluster, and then those whose history it has.
pub(super) fn clusters(image: &ClusterImage, own: ClusterId) -> Vec<ClusterId> {
    let mut all = vec![own];
    for folder in image.attachments().values().flat_map(Attachment::folders) {
        if !all.contains(&folder.cluster) {
            all.push(folder.cluster);
        }
    }
    all
}

pub(super) fn deleted_attachments(image: &ClusterImage) -> Vec<GroupId> {
    let live = std::cell::LazyCell::new(|| live_groups(image));
    image.attachments().keys().copied().filter(|it| !live.contains(it)).collect()
}

/// Outdated metadata never shows a partition as deleted that exists.
pub(super) fn of_own(image: &ClusterImage, own: ClusterId, folders: impl Iterator<Item = GroupId>) -> Users {
    let (live, attached) = (live_groups(image), of_attached(image, own));
    let users_of = |folder: GroupId| match image.knows_creation_of(folder) {
        true => Some(Vec::from_iter(live.get(&folder).copied())),
        // The history of a forgotten topic stays until another one has attached it.
        false => attached.get(&folder).cloned(),
    };
    folders.filter_map(|folder| Some((folder, users_of(folder)?))).collect_map()
}

/// Whether this cluster has deleted the topic that the folder of an unused group describes. Where the
/// metadata has kept no ids, the group id has to do.
pub(super) fn has_deleted(
    image: &ClusterImage,
    deleted: &BTreeSet<Uuid>,
    folder: GroupId,
    topic: Uuid,
) -> bool {
    let is_listed = image.lists_deletion_of(folder) && !planted("history-deleted-by-number");
    if is_listed { deleted.contains(&topic) } else { image.topic(topic).is_none() }
}

pub(super) fn of_attached(image: &ClusterImage, cluster: ClusterId) -> Users {
    let (live, mut users, mut of_set_aside) = (live_groups(image), Users::new(), Users::new());
    for (group, attachment) in image.attachments() {
        for folder in attachment.folders().filter(|it| it.cluster == cluster) {
            let is_described = attachment.described_origins().any(|(it, _)| it == folder);
            let users = if is_described { &mut users } else { &mut of_set_aside };
            users.entry(folder.group).or_default().extend(live.get(group));
        }
    }
    // Segments that are set aside are spared anyway, so they don't hold up the folder's own topic.
    of_set_aside.extend(users);
    of_set_aside
}

/// By folder, the lowest log start of its users, if all have one.
pub(super) fn starts(users: &Users, starts: &LogStarts) -> BTreeMap<GroupId, i64> {
    let lowest = |users: &Vec<GroupId>| users.iter().map(|it| Some(starts.get(it)?.1)).min().flatten();
    users.iter().filter_map(|(folder, users)| Some((*folder, lowest(users)?))).collect_map()
}

/// The first answers that the second ones confirm.
pub(super) fn lasting(mut first: LogStarts, second: &LogStarts) -> LogStarts {
    first.retain(|group, (epoch, start)| {
        second
            .get(group)
            .is_some_and(|now| (now.0 == *epoch || planted("swept-across-terms")) && now.1 >= *start)
    });
    first
}

#[test]
fn only_a_log_start_that_one_leadership_repeats_deletes_objects() {
    let first = LogStarts::from_iter((1..=4).map(|group| (GroupId(group), (7, 100))));
    let second =
        [(1, (7, 500)), (2, (8, 100)), (3, (7, 50)), (5, (7, 100))].map(|(group, it)| (GroupId(group), it));
    let mut users = Users::from_iter((1..=5).map(|it| (GroupId(it), vec![GroupId(it)])));
    users.insert(GroupId(6), vec![GroupId(1), GroupId(2)]);
    assert_eq!(starts(&users, &lasting(first, &second.into())), [(GroupId(1), 100)].into());
}
