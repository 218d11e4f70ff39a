//! The definitions of the groups, and the state that all of their threads share.

use std::sync::atomic::{AtomicBool, AtomicU8, Ordering};
use std::time::Duration;

use parking_lot::Mutex;

use super::checker::GroupChecker;
use crate::two_loads::TOPICS;

/// How offsets are committed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Commits {
    /// By the library, every second and when a partition is revoked.
    Automatic,
    /// By this module, on the same occasions.
    Manual,
}

/// Coordinators remove a member after this time without a heartbeat; the shortest that brokers allow by
/// default.
pub(super) const SESSION_TIMEOUT: Duration = Duration::from_secs(6);
/// How long a rebalance waits for a member.
pub(super) const REBALANCE_TIMEOUT: Duration = Duration::from_secs(15);
/// The time between two heartbeats.
pub(super) const HEARTBEAT: Duration = Duration::from_millis(1500);

/// The definition of a group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct GroupShape {
    pub(super) name: &'static str,
    pub(super) topic: &'static str,
    pub(super) members: usize,
    pub(super) kind: MemberKind,
}

/// The kind of a group's members.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum MemberKind {
    /// librdkafka consumers.
    Librdkafka { strategy: &'static str, is_static: bool, commits: Commits },
    /// librdkafka consumers that change their protocol each time they return, from the classic one on.
    Migrating { strategy: &'static str, commits: Commits },
    /// Members that use the protocol directly.
    Direct,
}

pub(super) const GROUPS: [GroupShape; 6] = [
    GroupShape {
        name: "eager",
        topic: TOPICS[0],
        members: 3,
        kind: MemberKind::Librdkafka { strategy: "range", is_static: false, commits: Commits::Automatic },
    },
    GroupShape {
        name: "cooperative",
        topic: TOPICS[1],
        members: 3,
        kind: MemberKind::Librdkafka {
            strategy: "cooperative-sticky",
            is_static: false,
            commits: Commits::Manual,
        },
    },
    GroupShape {
        name: "static",
        topic: TOPICS[0],
        members: 2,
        kind: MemberKind::Librdkafka { strategy: "roundrobin", is_static: true, commits: Commits::Manual },
    },
    GroupShape { name: "own", topic: TOPICS[1], members: 4, kind: MemberKind::Direct },
    GroupShape {
        name: "migrating-eager",
        topic: TOPICS[0],
        members: 3,
        kind: MemberKind::Migrating { strategy: "range", commits: Commits::Manual },
    },
    GroupShape {
        name: "migrating-cooperative",
        topic: TOPICS[1],
        members: 3,
        kind: MemberKind::Migrating { strategy: "cooperative-sticky", commits: Commits::Automatic },
    },
];

impl GroupShape {
    /// Whether the members read; direct members only commit.
    pub(super) fn reads(&self) -> bool {
        self.kind != MemberKind::Direct
    }
}

/// The phase of a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub(super) enum Stage {
    /// Members join and leave.
    Churning,
    /// All members join and stay.
    Settling,
    /// All members leave.
    Ending,
}

/// The state that all threads share.
pub(super) struct GroupsState {
    pub(super) bootstrap: String,
    pub(super) partitions: i32,
    pub(super) seed: u64,
    /// Whether the brokers have the consumer protocol; earlier releases lack it.
    pub(super) migrates: bool,
    pub(super) stage: AtomicU8,
    /// By group: whether it should be observed soon.
    pub(super) observation_wanted: [AtomicBool; GROUPS.len()],
    pub(super) checker: Mutex<GroupChecker>,
    /// By group, what each librdkafka member knew when the run ended.
    pub(super) last_states: Mutex<[Vec<String>; GROUPS.len()]>,
}

impl GroupsState {
    pub(super) fn stage(&self) -> Stage {
        match self.stage.load(Ordering::Relaxed) {
            0 => Stage::Churning,
            1 => Stage::Settling,
            _ => Stage::Ending,
        }
    }

    pub(super) fn enter(&self, stage: Stage) {
        self.stage.store(stage as u8, Ordering::Relaxed);
    }

    pub(super) fn observe_soon(&self, group: usize) {
        self.observation_wanted[group].store(true, Ordering::Relaxed);
    }

    pub(super) fn brokers(&self) -> Vec<String> {
        self.bootstrap.split(',').map(str::to_owned).collect()
    }
}

/// A runtime for the clients of one thread.
pub(super) fn runtime() -> tokio::runtime::Runtime {
    tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .expect("a machine that runs a cluster can run a small client")
}
