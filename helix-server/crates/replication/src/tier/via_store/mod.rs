//! Shared objects carry records to replicas in other racks. A node gathers batches in its `queue`, gives them
//! a `layout`, and has them `transfer`red. `broker::via_store` drives these steps.
//!
//! No record depends on such an object: each replica writes an ordinary log.

pub mod layout;
pub mod queue;
mod redirects;
pub mod transfer;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use helix_platform::budget::Budget;
use helix_platform::ids::NodeId;
use helix_platform::ops::metrics::via_store::Bypass;
use helix_raft::{GroupId, ReplicaId};
use parking_lot::Mutex;
use tokio::sync::Notify;

use self::queue::Queue;
use self::redirects::Redirects;
use super::Tier;
use crate::partition::append::request::Produced;
use crate::shard::Shards;

#[derive(Debug, Default)]
pub struct SharingState {
    pub queue: Queue<Produced>,
    /// The receivers that have not got their last object, and why. Batches don't wait for them.
    pub suspended: BTreeMap<ReplicaId, Bypass>,
    /// The node stops, so no batch waits any more.
    pub is_closed: bool,
}

/// What the users of shared objects on a node have in common.
#[derive(Debug)]
pub struct Sharing {
    state: Mutex<SharingState>,
    /// Spares the batches of other topics the lock.
    has_waiting: AtomicBool,
    /// A round has opened, or is full.
    pub round_changed: Notify,
    /// A batch has gone directly, because its receiver is suspended.
    pub probe_wanted: Notify,
    pub(crate) memory: Budget,
    /// How long each leader took to respond to the last forwarded call.
    pub call_times: Mutex<BTreeMap<NodeId, Duration>>,
    pub redirects: Mutex<Redirects>,
}

impl Sharing {
    pub fn new(memory_bytes: usize) -> Self {
        Self {
            state: Mutex::default(),
            has_waiting: AtomicBool::new(false),
            round_changed: Notify::new(),
            probe_wanted: Notify::new(),
            memory: Budget::new(memory_bytes),
            call_times: Mutex::default(),
            redirects: Mutex::default(),
        }
    }

    /// Batches that leave the queue must be passed on within `change`, or later ones could overtake them.
    pub fn change<T>(&self, change: impl FnOnce(&mut SharingState) -> T) -> T {
        let state = &mut *self.state.lock();
        let result = change(state);
        self.has_waiting.store(!state.queue.is_empty(), Ordering::Release);
        result
    }

    pub fn has_waiting(&self) -> bool {
        self.has_waiting.load(Ordering::Acquire)
    }
}

impl Tier {
    /// Appends the waiting batches of a partition at once, because this node hands its leadership over.
    pub fn release_shared(&self, group: GroupId, shards: &Shards) {
        let bypassed = self.shared_metrics.bypassed_bytes(Bypass::HandOver);
        self.shared.change(|state| {
            for waiting in state.queue.take_of(group, |it| !it.is_forwarded) {
                bypassed.inc_by((waiting.bytes * waiting.receivers.len()) as u64);
                shards.append(waiting.batch.request);
            }
        });
    }
}
