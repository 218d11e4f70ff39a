//! Shares the free space of each disk among all moves that lead to it. Pure.
//!
//! Every node computes this from the same reports, in the same order, and again each second. So leaders need no
//! reservations, and a copy pauses if its target fills up.

use std::collections::{BTreeMap, HashMap};

use helix_platform::ids::NodeId;
use helix_platform::ordered::{CollectOrdered, OrderBy};
use helix_raft::{GroupId, ReplicaId, planted};
use serde::{Deserialize, Serialize};

use crate::controller::image::{ClusterImage, ReplicaAssignment};

/// How many more bytes a disk takes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Room {
    pub for_moves: u64,
    pub for_healing: u64,
    /// The log grows by this much at once, so a copy begins only with so much to spare.
    pub(crate) step_bytes: u64,
}

impl Room {
    /// Moves fill a disk up to 85 %, and healing up to 70 %. Other programs' files don't count as part of it.
    pub(crate) fn of(log_bytes: u64, free_bytes: u64, reserve_bytes: u64, step_bytes: u64) -> Self {
        let percent_bytes = log_bytes.saturating_add(free_bytes) / 100;
        let up_to =
            |percent: u64| free_bytes.saturating_sub(reserve_bytes.max((100 - percent) * percent_bytes));
        Self { for_moves: up_to(85), for_healing: up_to(70), step_bytes }
    }

    /// For a node that reports a single number.
    pub const fn flat(bytes: u64) -> Self {
        Self { for_moves: bytes, for_healing: bytes, step_bytes: 0 }
    }

    const fn bytes(self, is_healing: bool) -> u64 {
        if is_healing { self.for_healing } else { self.for_moves }
    }

    /// Whether a new copy of this size may begin.
    pub const fn takes(self, bytes: u64, is_healing: bool) -> bool {
        self.bytes(is_healing).saturating_sub(self.step_bytes) > bytes
    }
}

/// A replica that a move adds.
#[derive(Debug, Clone, Copy)]
pub struct NewReplica {
    pub group: GroupId,
    pub place: ReplicaAssignment,
    pub has_begun: bool,
    /// `None` if its node does not respond.
    pub fits: Option<bool>,
    bytes_left: u64,
    is_healing: bool,
    number: u64,
}

/// The disks of a cluster, with the moves that are under way.
#[derive(Debug, Default)]
pub struct Allotment {
    pub copies: Vec<NewReplica>,
    /// What they leave on the nodes that respond.
    pub rooms: BTreeMap<NodeId, Room>,
    /// The largest replica of each reported partition.
    pub sizes: HashMap<GroupId, u64>,
}

impl Allotment {
    /// Takes the room of each node, and the sizes of its replicas.
    pub fn of<'a>(
        image: &ClusterImage,
        reports: impl Iterator<Item = (NodeId, Room, &'a [(GroupId, u64)])>,
    ) -> Self {
        let (mut all, mut held) = (Self::default(), HashMap::new());
        for (node, room, sizes) in reports {
            all.rooms.insert(node, room);
            for &(group, bytes) in sizes {
                all.sizes.entry(group).and_modify(|most| *most = bytes.max(*most)).or_insert(bytes);
                held.extend(image.moves().of(group).map(|_| ((group, node), bytes)));
            }
        }
        for (group, one) in image.moves().iter() {
            let Some((_, partition)) = image.moving(one) else { continue };
            let (is_healing, number) = (image.healed_of(partition).next().is_some(), one.number);
            for &place in partition.replicas.iter().filter(|place| one.adds(place.replica)) {
                let bytes = held.get(&(group, place.node)).copied().unwrap_or(0);
                let (bytes_left, has_begun) =
                    (all.sizes.get(&group).map_or(0, |most| most - bytes), bytes > 0);
                all.copies.push(NewReplica {
                    group,
                    place,
                    has_begun,
                    fits: None,
                    bytes_left,
                    is_healing,
                    number,
                });
            }
        }
        all.allot();
        all
    }

    /// The copies that fit, each with the size to which its partition may grow before it has to pause.
    pub fn permits(&self) -> BTreeMap<(GroupId, ReplicaId), u64> {
        let (fitting, mut counts) =
            (self.copies.iter().filter(|it| it.fits == Some(true)), BTreeMap::<_, u64>::new());
        fitting.clone().for_each(|copy| *counts.entry(copy.place.node).or_default() += 1);
        let permit = |&NewReplica { group, place, is_healing, .. }: &NewReplica| {
            let spare_bytes = self.rooms[&place.node].bytes(is_healing) / counts[&place.node];
            ((group, place.replica), self.sizes.get(&group).unwrap_or(&0).saturating_add(spare_bytes))
        };
        fitting.map(permit).collect_map()
    }

    /// Copies that are nearly done come first, and then the oldest moves.
    fn allot(&mut self) {
        self.copies.order_by_key(|it| if it.has_begun { (0, it.bytes_left) } else { (1, it.number) });
        for copy in &mut self.copies {
            let Some(room) = self.rooms.get_mut(&copy.place.node) else { continue };
            let NewReplica { bytes_left, is_healing, .. } = *copy;
            let fits = if copy.has_begun {
                room.bytes(is_healing) >= bytes_left
            } else {
                room.takes(bytes_left, is_healing)
            };
            if fits && !planted("room-counts-twice") {
                room.for_moves = room.for_moves.saturating_sub(bytes_left);
                room.for_healing = room.for_healing.saturating_sub(bytes_left);
            }
            copy.fits = Some(fits);
        }
    }
}

#[test]
fn moves_fill_a_disk_up_to_85_percent_and_healing_up_to_70() {
    let room = |(log, free, reserve)| Room::of(log, free, reserve, 0);
    let rooms = [(0, 1000, 0), (800, 200, 0), (900, 100, 0), (0, 1000, 200)].map(room);
    assert_eq!(rooms.map(|it| (it.for_moves, it.for_healing)), [(850, 700), (50, 0), (0, 0), (800, 700)]);
}
