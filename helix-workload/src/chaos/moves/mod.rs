//! Moves during faults. Before each fault a node joins or begins to drain, and the `shuffler` reassigns
//! partitions until the fault is healed. Then everything must come to rest. The `roles` of the nodes decide
//! which one is killed.

mod admin;
mod report;
mod roles;
mod shuffler;

use std::time::Duration;

use kafka_protocol::messages::BrokerId;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

pub use report::MovesReport;

use super::error::ChaosError;
use super::fault::Role;
use super::options::ChaosOptions;
use crate::cluster::{Cluster, DEADLINE};
use crate::operator;
use crate::wait;
use admin::Admin;
use roles::Roles;
use shuffler::Shuffler;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Change {
    Join,
    Drain,
    /// A drain that is cancelled after the fault, unless it has ended by then.
    CancelledDrain,
}

/// One change for each fault, in turn. They lead from the founders' number to two more and back, so that the
/// metadata gains and loses voters.
const CHANGES: [Change; 7] = {
    use Change::{CancelledDrain, Drain, Join};
    [Join, Drain, Join, Join, CancelledDrain, Drain, Drain]
};
/// The throttle in percent of the producers' rate, in turn. Moves then hardly advance, take a while, or end at
/// once, so that faults meet all of their steps.
const THROTTLES_PERCENT: [Option<u64>; 3] = [Some(25), Some(400), None];
const FAULTS_PER_THROTTLE: usize = 3;
/// A fault begins at most this long after a change of the nodes.
const MAX_HEAD_START_MS: u64 = 2000;

/// Changes the nodes and the partitions of a cluster.
pub(super) struct Mover {
    least_nodes: usize,
    load_bytes_per_s: u64,
    random: SmallRng,
    /// The number of changes so far.
    turn: usize,
    /// The change under way, and its node.
    change: Option<(Change, u32)>,
    shuffler: Option<Shuffler>,
    /// The node that is about to be killed, the leader of the metadata, and the roles at that time.
    aim: Option<(u32, BrokerId, Roles)>,
    report: MovesReport,
}

impl Mover {
    pub(super) fn new(options: &ChaosOptions) -> Self {
        Self {
            least_nodes: options.nodes as usize,
            load_bytes_per_s: u64::from(options.messages_per_second) * options.message_size as u64,
            random: SmallRng::seed_from_u64(options.seed),
            turn: 0,
            change: None,
            shuffler: None,
            aim: None,
            report: MovesReport::default(),
        }
    }

    /// Throttles moves, and begins to reassign partitions.
    pub(super) fn shuffle(&mut self, cluster: &Cluster) -> Result<(), ChaosError> {
        let percent = THROTTLES_PERCENT[self.turn / FAULTS_PER_THROTTLE % THROTTLES_PERCENT.len()];
        admin(cluster)?.throttle(percent.map(|percent| self.load_bytes_per_s * percent / 100))?;
        self.shuffler = Some(Shuffler::start(&cluster.bootstrap(), self.random.random())?);
        Ok(())
    }

    /// Starts a new node, or begins a drain. Returns what it has done, and how long to wait for the fault.
    pub(super) fn change_nodes(&mut self, cluster: &mut Cluster) -> Result<(String, Duration), ChaosError> {
        let (members, spares) = (cluster.ids(), cluster.spare_ids());
        let change = match CHANGES[self.turn % CHANGES.len()] {
            _ if members.len() <= self.least_nodes => Change::Join,
            Change::Join if spares.is_empty() => Change::Drain,
            change => change,
        };
        let candidates = if change == Change::Join { &spares } else { &members };
        let node = *candidates.choose(&mut self.random).expect("the cluster has members and spares");
        (self.turn, self.change) = (self.turn + 1, Some((change, node)));
        let done = if change == Change::Join {
            cluster.join(node)?;
            cluster.await_node(node, members.len() + 1)?;
            format!("node {node} joins")
        } else {
            operator::begin_drain(cluster, node)?;
            format!("node {node} is drained")
        };
        Ok((done, Duration::from_millis(self.random.random_range(0..MAX_HEAD_START_MS))))
    }

    /// Waits until a running node has this role, and returns the first one in `order`.
    pub(super) fn aim(&mut self, cluster: &Cluster, role: Role, order: &[u32]) -> Result<u32, ChaosError> {
        let mut admin = admin(cluster)?;
        let aim = wait::until(format!("a move with a {role:?}"), DEADLINE, || {
            let leader = admin.metadata_leader().map_err(|error| error.to_string())?;
            let roles = Roles::new(&admin.moves().map_err(|error| error.to_string())?, leader);
            let node = order.iter().find(|node| cluster.is_running(**node) && roles.has(**node, role));
            Ok((*node.ok_or_else(|| format!("{roles:?}"))?, leader, roles))
        })?;
        Ok(self.aim.insert(aim).0)
    }

    /// Counts the roles of the node that was killed, unless its moves had ended in the meantime.
    pub(super) fn count_hit(&mut self, cluster: &Cluster) -> Result<(), ChaosError> {
        let Some((node, leader, before)) = self.aim.take() else { return Ok(()) };
        let after = Roles::new(&admin(cluster)?.moves()?, leader);
        let hit = |role| u64::from(before.has(node, role) && after.has(node, role));
        self.report.sources_killed += hit(Role::Source);
        self.report.targets_killed += hit(Role::Target);
        self.report.metadata_leaders_killed += hit(Role::MetadataLeader);
        Ok(())
    }

    /// Ends the reassignments and the throttle.
    pub(super) fn release(&mut self, cluster: &Cluster) -> Result<(), ChaosError> {
        if let Some((Change::CancelledDrain, node)) = self.change {
            // This fails if the node has left. `await_rest` finds out.
            let _cancelled = operator::run(cluster, &["node", "drain", &node.to_string(), "--cancel"]);
        }
        self.stop_shuffler();
        Ok(admin(cluster)?.throttle(None)?)
    }

    pub(super) fn stop_shuffler(&mut self) {
        let accepted = self.shuffler.take().map(Shuffler::stop).unwrap_or_default();
        self.report.reassignments += accepted.reassignments;
        self.report.cancellations += accepted.cancellations;
    }

    /// Waits until nothing moves, and checks that the cluster has the nodes that it should have.
    pub(super) fn await_rest(&mut self, cluster: &mut Cluster) -> Result<(), ChaosError> {
        operator::await_rest(cluster)?;
        match self.change.take() {
            Some((Change::Join, _)) => self.report.joined += 1,
            Some((Change::CancelledDrain, node)) if operator::status(cluster)?.has(node) => {
                cluster.set_leaving(node, false);
                self.report.drains_cancelled += 1;
            }
            Some((Change::Drain | Change::CancelledDrain, node)) => {
                cluster.await_left(node)?;
                self.report.drained += 1;
            }
            None => {}
        }
        Ok(operator::check_rest(cluster)?)
    }

    /// Also returns the violation, if something moves.
    pub(super) fn finish(self, cluster: &Cluster) -> (MovesReport, Option<String>) {
        let violation = operator::check_rest(cluster).err().map(|error| format!("in the end: {error}"));
        (MovesReport { is_at_rest: violation.is_none(), ..self.report }, violation)
    }
}

fn admin(cluster: &Cluster) -> Result<Admin, ChaosError> {
    Admin::new(&cluster.kafka_addresses().join(","), DEADLINE)
}
