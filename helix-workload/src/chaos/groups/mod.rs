//! Consumer groups during faults: members that join and leave, and checks of what they and others receive.
//!
//! Three groups have librdkafka members (`librdkafka`): an eager group with automatic commits, a cooperative
//! one with manual commits, and one with static members. The members of a fourth group use the protocol
//! directly (`direct`), so that their generations are known, and some of them disappear without leaving the
//! group. In two more groups, librdkafka members alternate between the classic and the consumer protocol, so
//! that these groups migrate in both directions. Meanwhile `observer` continuously asks the coordinators of
//! all groups. [`checker`] checks everything, and is pure.

pub mod checker;
pub mod delivered;
mod direct;
mod librdkafka;
mod observer;
mod shared;

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::AtomicU8;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use kafka_protocol::messages::{ApiKey, ApiVersionsRequest};
use parking_lot::Mutex;
use serde::Serialize;

use super::error::ChaosError;
use crate::client::ClusterClient;
use crate::cluster::DEADLINE;
use crate::transactions::{Brokers, Coordinator, RequestError};
use crate::wait::{self, TimedOut};
use checker::{GroupChecker, GroupCounts};
use shared::{GROUPS, GroupShape, GroupsState, HEARTBEAT, MemberKind, SESSION_TIMEOUT, Stage, runtime};

/// Gives members of the consumer protocol the times that classic members choose themselves.
pub fn broker_settings() -> [(&'static str, String); 4] {
    [
        ("group.consumer.min.session.timeout.ms", SESSION_TIMEOUT),
        ("group.consumer.session.timeout.ms", SESSION_TIMEOUT),
        ("group.consumer.min.heartbeat.interval.ms", HEARTBEAT),
        ("group.consumer.heartbeat.interval.ms", HEARTBEAT),
    ]
    .map(|(name, time)| (name, time.as_millis().to_string()))
}

fn has_consumer_protocol(bootstrap: &str) -> Result<bool, RequestError> {
    let (mut brokers, request) = (Brokers::new(bootstrap), ApiVersionsRequest::default());
    let coordinator = Coordinator::Group(GROUPS[0].name);
    let versions = runtime().block_on(brokers.call(coordinator, 0, &request, |it| it.error_code))?;
    Ok(versions.api_keys.iter().any(|api| api.api_key == ApiKey::ConsumerGroupHeartbeat as i16))
}

/// The running groups.
pub struct Groups {
    shared: Arc<GroupsState>,
    threads: Vec<JoinHandle<()>>,
}

/// The results of all groups.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub struct GroupsReport {
    /// The number of groups.
    pub groups: usize,
    /// The number of their members when all have joined.
    pub members: usize,
    /// Whether the brokers have the consumer protocol, so that groups could migrate.
    pub migrates: bool,
    /// The time after the last fault from telling all members to stay until all groups were stable; `None` if
    /// they never were.
    pub stable_after_ms: Option<f64>,
    /// The counts of everything observed.
    #[serde(flatten)]
    pub counts: GroupCounts,
}

impl Groups {
    /// Starts all members.
    ///
    /// # Errors
    /// If a client can't be created, or no broker responds.
    pub fn start(bootstrap: &str, partitions: i32, seed: u64) -> Result<Self, ChaosError> {
        let shared = Arc::new(GroupsState {
            bootstrap: bootstrap.to_owned(),
            partitions,
            seed,
            migrates: has_consumer_protocol(bootstrap)?,
            stage: AtomicU8::new(Stage::Churning as u8),
            observation_wanted: Default::default(),
            checker: Mutex::new(GroupChecker::new(&GROUPS.map(|group| group.name), partitions)),
            last_states: Mutex::default(),
        });
        let mut groups = Self { shared: Arc::clone(&shared), threads: Vec::new() };
        for (group, shape) in GROUPS.into_iter().enumerate() {
            match shape.kind {
                MemberKind::Librdkafka { .. } | MemberKind::Migrating { .. } => {
                    for member in 0..shape.members {
                        groups.threads.push(librdkafka::start(&shared, group, member)?);
                    }
                }
                MemberKind::Direct => groups.threads.push(direct::start(&shared, group)),
            }
        }
        groups.threads.push(observer::start(&shared));
        Ok(groups)
    }

    /// Lets members come and go until groups have migrated in both directions. Only a short run has to wait.
    ///
    /// # Errors
    /// If they don't migrate in time.
    pub fn await_migrations(&self) -> Result<(), TimedOut> {
        wait::until("groups to migrate in both directions", DEADLINE, || {
            let counts = self.shared.checker.lock().counts();
            let is_done = counts.migrations_to_consumer > 0 && counts.migrations_to_classic > 0;
            if is_done || !self.shared.migrates { Ok(()) } else { Err(migrations(&counts)) }
        })
    }

    /// Tells all members to join and stay, and waits until all groups are stable with all members and
    /// partitions. Returns the time that this took.
    ///
    /// # Errors
    /// If they are not stable in time.
    pub fn settle(&self) -> Result<Duration, TimedOut> {
        let started = Instant::now();
        self.shared.enter(Stage::Settling);
        wait::until("all consumer groups to be stable", DEADLINE, || {
            let checker = self.shared.checker.lock();
            let complaint = |(group, shape): (usize, &GroupShape)| {
                let complaint = checker.unstable(group, shape.members, started)?;
                Some(format!("{}: {complaint}", shape.name))
            };
            let complaints: Vec<String> = GROUPS.iter().enumerate().filter_map(complaint).collect();
            if complaints.is_empty() { Ok(started.elapsed()) } else { Err(complaints.join("; ")) }
        })
    }

    /// Waits until every reading group has received all records, then ends the run. `settled` is the result
    /// of [`Groups::settle`]. Also returns the violations.
    pub fn finish(
        self,
        client: &ClusterClient,
        settled: Result<Duration, TimedOut>,
    ) -> (GroupsReport, Vec<String>) {
        let mut behind = Vec::new();
        for (group, shape) in GROUPS.iter().enumerate().filter(|(_, shape)| shape.reads()) {
            if let Err(late) = self.await_all_delivered(client, group, shape) {
                behind.push((group, late));
            }
        }
        self.shared.enter(Stage::Ending);
        for thread in self.threads {
            if let Err(panic) = thread.join() {
                std::panic::resume_unwind(panic);
            }
        }
        let mut violations = Vec::new();
        for (group, late) in behind {
            let (name, members) = (GROUPS[group].name, self.shared.last_states.lock()[group].join("; "));
            violations.push(format!("group {name}: not every record was delivered: {late}; {members}"));
        }
        let counts = self.shared.checker.lock().counts();
        violations.extend(counts.violations());
        let stable_after_ms = settled.as_ref().ok().map(|took| took.as_secs_f64() * 1e3);
        if let Err(late) = settled {
            violations.push(format!("after the last fault: {late}"));
        }
        let members = GROUPS.iter().map(|shape| shape.members).sum();
        let migrates = self.shared.migrates;
        (GroupsReport { groups: GROUPS.len(), members, migrates, stable_after_ms, counts }, violations)
    }

    fn await_all_delivered(
        &self,
        client: &ClusterClient,
        group: usize,
        shape: &GroupShape,
    ) -> Result<(), TimedOut> {
        for partition in 0..self.shared.partitions {
            wait::until(format!("the last record of partition {partition}"), DEADLINE, || {
                let (_, end) =
                    client.watermarks(shape.topic, partition).map_err(|error| error.to_string())?;
                match self.shared.checker.lock().first_missing(group, partition, end) {
                    None => Ok(()),
                    Some(offset) => Err(format!("no member received offset {offset} of {end}")),
                }
            })?;
        }
        Ok(())
    }
}

fn migrations(counts: &GroupCounts) -> String {
    let GroupCounts { migrations_to_consumer, migrations_to_classic, .. } = counts;
    format!(
        "{migrations_to_consumer} to the consumer protocol, {migrations_to_classic} back to the classic one"
    )
}

impl GroupsReport {
    /// The checks and their results, one per row.
    pub fn verdicts(&self) -> Vec<(&'static str, String)> {
        let counts = &self.counts;
        let stable = match self.stable_after_ms {
            Some(ms) => format!("{:.2} s", ms / 1e3),
            None => "NEVER".into(),
        };
        let migrations = if self.migrates {
            migrations(counts)
        } else {
            "SKIPPED: the brokers lack the consumer protocol".into()
        };
        vec![
            ("consumer groups: committed offsets", self.offsets().to_string()),
            (
                "consumer groups: owned twice",
                format!(
                    "{} partitions, of {} assignments of our own members and {} stable groups observed",
                    counts.owned_twice, counts.assignments, counts.described
                ),
            ),
            (
                "consumer groups: delivered",
                format!("{} records, {} of them repeatedly", counts.delivered, counts.repeated),
            ),
            ("consumer groups: migrations", migrations),
            ("consumer groups: given up for good", format!("{} members, during faults", counts.given_up)),
            ("consumer groups: all stable in the end", stable),
        ]
    }

    fn offsets(&self) -> impl fmt::Display {
        let GroupCounts { went_back, vanished, looks, commits, overtaken, rebalances, .. } = self.counts;
        format!(
            "{went_back} went back, {vanished} vanished; {looks} fetches, {commits} commits, {overtaken} of them retried by the library after \
             later ones, {rebalances} rebalances of members"
        )
    }
}
