//! Moves replicas from a disk that is more than 85 % full to one of the same node that stays below 70 %.

use std::cmp::Reverse;

use helix_broker::broker::Broker;
use helix_platform::config::moves::Balance;
use helix_platform::durable::log_dirs::directories::DirChange;
use helix_raft::GroupId;
use helix_replication::controller::moves::room::Room;
use helix_replication::partition::reader::stored_bytes;
use tracing::info;

/// One round moves about this part of what the disk holds.
const PARTS: u64 = 10;

pub(super) fn relieve(broker: &Broker) {
    let (dirs, config) = (broker.dirs(), broker.config());
    let Some(target) = dirs
        .uncordoned(&config)
        .max_by_key(|dir| dir.usage().room.for_healing)
        .filter(|_| config.balance != Balance::Off)
    else {
        return;
    };
    for source in dirs.online().filter(|dir| dir.usage().room.for_moves == 0 && dir.device != target.device) {
        let views = broker.parts.partitions.all().into_iter();
        let movable = views.filter(|it| {
            it.dir() == source.number && it.log_end() > it.log_start() && dirs.future_of(it.group).is_none()
        });
        let sizes = movable
            .filter(|it| !broker.repairs().is_beyond_repair(it.group))
            .filter_map(|it| Some((stored_bytes(&source.wal, &it)?, it.group)));
        let chosen = choose(sizes.collect(), target.usage().room);
        if !chosen.is_empty() {
            info!(count = chosen.len(), from = %source.path.display(), "moving replicas off a disk that fills up");
            return chosen
                .into_iter()
                .for_each(|group| dirs.change(DirChange::Future(group, Some(target.id)), || {}));
        }
    }
}

/// The largest replicas that fit.
fn choose(mut sizes: Vec<(u64, GroupId)>, room: Room) -> Vec<GroupId> {
    let (wanted_bytes, mut moved_bytes) = (sizes.iter().map(|it| it.0).sum::<u64>() / PARTS, 0);
    sizes.sort_unstable_by_key(|it| Reverse(*it));
    sizes.retain(|(bytes, _)| {
        let is_taken = moved_bytes < wanted_bytes && room.takes(moved_bytes + bytes, true);
        moved_bytes += if is_taken { *bytes } else { 0 };
        is_taken
    });
    sizes.into_iter().map(|(_, group)| group).collect()
}

#[test]
fn a_round_moves_a_tenth_as_far_as_it_fits() {
    let chosen =
        |room| choose([800, 90, 60, 50].map(|bytes| (bytes, GroupId(bytes))).into(), Room::flat(room));
    assert_eq!(
        [1000, 500, 145, 50].map(chosen),
        [&[800][..], &[90, 60], &[90, 50], &[]].map(|it| Vec::from_iter(it.iter().copied().map(GroupId)))
    );
}
