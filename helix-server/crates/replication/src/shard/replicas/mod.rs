//! Opens, resets, releases and deletes a shard's replicas, as their `life_cycle` decides.
//!
//! This file has their records, and the indexes over them.

mod delete;
pub(super) mod life_cycle;
mod log_scan;
mod open;
pub(super) mod record;
mod release;
pub(super) mod replica;
mod reset;
mod restore;
mod transitions;

use std::collections::BTreeSet;
use std::collections::hash_map::Entry;

use helix_platform::invariant::impossible;
use helix_raft::{GroupId, ReplicaId};
use rustc_hash::FxHashMap;

use self::life_cycle::State;
use self::record::{Assignment, Contents, ReplicaRecord};
use self::replica::Replica;
use crate::partition::Partition;

/// Methods that return a [`Replica`] return only those in service.
#[derive(Default)]
pub(crate) struct Replicas {
    records: FxHashMap<GroupId, ReplicaRecord>,
    /// The groups whose state is hosted, for lists in order.
    hosted: BTreeSet<GroupId>,
    /// The groups that this node leads and serves.
    led: BTreeSet<GroupId>,
    /// The groups that have elected this node, and that it doesn't serve yet.
    pub(super) elected: BTreeSet<GroupId>,
    /// The first group of the next turn.
    turn: u64,
}

impl Replicas {
    pub(super) fn state(&self, group: GroupId) -> State {
        self.records.get(&group).map_or(State::Absent, |record| record.state)
    }

    /// Whether this node has a replica of a group, in service or not.
    pub(super) fn contains(&self, group: GroupId) -> bool {
        self.state(group).is_hosted()
    }

    /// Creates a group's record, or renews its assignment.
    pub(super) fn assign(&mut self, group: GroupId, assignment: Assignment) {
        match self.records.entry(group) {
            Entry::Occupied(record) => record.into_mut().assignment = assignment,
            Entry::Vacant(place) => _ = place.insert(ReplicaRecord::new(assignment)),
        }
    }

    /// Stores a state that the life cycle has decided, and drops what that state has no use for.
    pub(super) fn set_state(&mut self, group: GroupId, state: State) {
        if state.is_hosted() {
            self.hosted.insert(group);
        } else {
            self.hosted.remove(&group);
        }
        if state != State::Open {
            self.led.remove(&group);
            self.elected.remove(&group);
        }
        if state == State::Absent {
            self.records.remove(&group);
            return;
        }
        let Some(record) = self.records.get_mut(&group) else {
            return impossible!("group {group} is {state:?} without an assignment");
        };
        record.state = state;
        if !state.keeps_contents() {
            record.contents = Contents::Nothing;
        }
    }

    pub(super) fn find(&self, group: GroupId) -> Option<&ReplicaRecord> {
        self.records.get(&group)
    }

    pub(super) fn find_mut(&mut self, group: GroupId) -> Option<&mut ReplicaRecord> {
        self.records.get_mut(&group)
    }

    /// The record of a replica that is known not to be absent.
    pub(super) fn record(&self, group: GroupId) -> &ReplicaRecord {
        self.find(group).expect("only an absent replica has no record")
    }

    pub(super) fn record_mut(&mut self, group: GroupId) -> &mut ReplicaRecord {
        self.find_mut(group).expect("only an absent replica has no record")
    }

    /// The replicas that the metadata assigns to a group. Empty for a group that this node doesn't know.
    pub(super) fn targets(&self, group: GroupId) -> &[ReplicaId] {
        self.find(group).map_or(&[], |record| &record.assignment.target_replicas)
    }

    /// The records of all replicas that this node has, in service or not.
    pub(super) fn hosted(&self) -> impl Iterator<Item = (GroupId, &ReplicaRecord)> {
        self.hosted.iter().map(|group| (*group, &self.records[group]))
    }

    pub(super) fn get(&self, group: GroupId) -> Option<&Replica> {
        self.find(group)?.replica()
    }

    pub(super) fn get_mut(&mut self, group: GroupId) -> Option<&mut Replica> {
        self.find_mut(group)?.replica_mut()
    }

    /// The state machine of a partition.
    pub(super) fn partition(&mut self, group: GroupId) -> Option<&mut Partition> {
        self.get_mut(group)?.partition()
    }

    /// All replicas, in an arbitrary order that is the same in each run.
    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = &mut Replica> {
        self.records.values_mut().filter_map(ReplicaRecord::replica_mut)
    }

    /// The groups of all replicas in service.
    pub(super) fn groups(&self) -> Vec<GroupId> {
        self.hosted().filter(|(_, record)| record.state == State::Open).map(|(group, _)| group).collect()
    }

    /// The groups that this node leads and serves to clients.
    pub(super) fn led(&self) -> Vec<GroupId> {
        self.led.iter().copied().collect()
    }

    pub(super) fn set_led(&mut self, group: GroupId, is_led: bool) {
        if is_led {
            self.led.insert(group);
        } else {
            self.led.remove(&group);
        }
    }

    /// Up to `count` groups. Repeated calls go through all of them.
    pub(super) fn next_in_turn(&mut self, count: usize) -> Vec<GroupId> {
        let mut rest = self.hosted.range(GroupId(self.turn)..).copied();
        let groups = rest.by_ref().take(count).collect();
        self.turn = rest.next().map_or(0, GroupId::get);
        groups
    }
}
