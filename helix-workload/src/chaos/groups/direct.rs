//! Members that use the protocol directly. They do not read: after every assignment a member fetches the
//! committed offsets and then commits increasing offsets for its partitions.

use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::shared::{GROUPS, GroupsState, HEARTBEAT, REBALANCE_TIMEOUT, SESSION_TIMEOUT, Stage, runtime};
use crate::groups::member::{Member, MemberError, MemberOptions};
use crate::groups::observer::GroupObserver;

const RETRY_BACKOFF: Duration = Duration::from_millis(100);
/// The longest time that a member stays away.
const MAX_ABSENCE_MS: u64 = 5_000;
/// The largest number of heartbeats and commits before a member leaves.
const MAX_STEPS: u32 = 12;

pub(super) fn start(shared: &Arc<GroupsState>, group: usize) -> JoinHandle<()> {
    let shared = Arc::clone(shared);
    std::thread::spawn(move || {
        runtime().block_on(async {
            let mut members = JoinSet::new();
            for number in 0..GROUPS[group].members {
                members.spawn(MemberLoop::new(&shared, group, number).run());
            }
            while members.join_next().await.is_some() {}
        });
    })
}

/// A sequence of members, one after the other.
struct MemberLoop {
    shared: Arc<GroupsState>,
    group: usize,
    name: String,
    random: SmallRng,
    member: Member,
    observer: GroupObserver,
}

impl MemberLoop {
    fn new(shared: &Arc<GroupsState>, group: usize, number: usize) -> Self {
        let shape = GROUPS[group];
        let brokers = shared.brokers();
        let observer = GroupObserver::new(&brokers, shape.name, shape.topic, shared.partitions);
        let options = MemberOptions {
            bootstrap: brokers,
            group: shape.name.into(),
            topic: shape.topic.into(),
            partitions: shared.partitions,
            session_timeout: SESSION_TIMEOUT,
            rebalance_timeout: REBALANCE_TIMEOUT,
        };
        Self {
            shared: Arc::clone(shared),
            group,
            name: format!("own member {number}"),
            random: SmallRng::seed_from_u64(shared.seed.wrapping_add(1 + number as u64)),
            member: Member::new(options, number),
            observer,
        }
    }

    async fn run(mut self) {
        while self.shared.stage() != Stage::Ending {
            match self.participate().await {
                Ok(()) => self.leave_or_disappear().await,
                Err(MemberError::Rebalance) => {}
                Err(MemberError::UnknownMember) => self.member.reset_identity(),
                Err(MemberError::Coordinator(_)) => {
                    self.member.forget_coordinator();
                    sleep(RETRY_BACKOFF).await;
                }
                Err(refused @ MemberError::Unexpected { .. }) => {
                    self.shared.checker.lock().refused(self.group, &format!("{}: {refused}", self.name));
                    sleep(RETRY_BACKOFF).await;
                }
            }
        }
        // If this fails, the coordinator removes the member after its session timeout, when the run is over.
        let _ = self.member.leave().await;
    }

    /// Joins the group and works until the next rebalance, or for a random number of steps.
    async fn participate(&mut self) -> Result<(), MemberError> {
        let owned = self.member.join().await?;
        {
            let mut checker = self.shared.checker.lock();
            checker.rebalanced();
            checker.owns(self.group, self.member.generation(), self.member.id(), &owned);
        }
        self.shared.observe_soon(self.group);
        let before = self.shared.checker.lock().committed(self.group);
        let committed = self.observer.committed().await?;
        self.shared.checker.lock().offsets_fetched(self.group, &self.name, &before, &committed);
        let next = |partition: i32| (partition, committed.get(&partition).map_or(0, |offset| offset + 1));
        let mut next: Vec<(i32, i64)> = owned.into_iter().map(next).collect();
        let mut left = self.random.random_range(1..=MAX_STEPS);
        while left > 0 && self.shared.stage() != Stage::Ending {
            if self.shared.stage() == Stage::Churning {
                left -= 1;
            }
            sleep(Duration::from_millis(self.random.random_range(0..HEARTBEAT.as_millis() as u64))).await;
            if next.is_empty() || self.random.random_bool(0.3) {
                self.member.heartbeat().await?;
            } else {
                self.commit(&mut next).await?;
            }
        }
        Ok(())
    }

    /// If the result of a commit is unknown, the caller rejoins and fetches the committed offsets, so no
    /// offset is committed twice.
    async fn commit(&mut self, next: &mut [(i32, i64)]) -> Result<(), MemberError> {
        self.member.commit(next).await?;
        let mut checker = self.shared.checker.lock();
        for (partition, offset) in next {
            checker.acknowledged(self.group, *partition, *offset);
            *offset += 1;
        }
        Ok(())
    }

    /// Leaves the group, or disappears without leaving it, or stays.
    async fn leave_or_disappear(&mut self) {
        match self.random.random_range(0..3) {
            0 => {
                let left = self.member.leave().await;
                if left.is_err() {
                    self.member.forget_coordinator();
                }
                self.member.reset_identity();
            }
            1 => {
                self.member.forget_coordinator();
                self.member.reset_identity();
            }
            _ => return,
        }
        let absence_ms = self.random.random_range(0..MAX_ABSENCE_MS);
        sleep(Duration::from_millis(absence_ms)).await;
    }
}
