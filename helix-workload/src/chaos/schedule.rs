//! Determines from a seed which fault happens when, how, and to which nodes. Pure.

use std::time::Duration;

use rand::rngs::SmallRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};

use super::fault::{Fault, Victims};
use super::network::LinkConditions;

/// The parameters of a schedule.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Plan {
    /// The seed of all random choices.
    pub seed: u64,
    /// The number of nodes, with ids from 1.
    pub nodes: u32,
    /// The number of further nodes that may join, with the next ids.
    pub spares: u32,
    /// The faults to inject; each kind occurs once per round, in random order.
    pub faults: Vec<Fault>,
    /// The mean duration of a fault; each lasts between half and one and a half times as long.
    pub fault: Duration,
}

/// A fault with all its parameters.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PlannedFault {
    /// The kind of fault.
    pub fault: Fault,
    /// Its duration.
    pub duration: Duration,
    /// The number of affected nodes: a minority, unless the fault affects all nodes.
    pub victims: u32,
    /// The order in which nodes are affected or restarted, unless the fault selects its nodes itself.
    pub order: Vec<u32>,
    /// For one-way cuts: whether the victims' outgoing data is lost, or else their incoming data.
    pub outward: bool,
    /// For slow links: their conditions.
    pub slowness: LinkConditions,
    /// For flapping links: the durations of cuts and of the intervals between them, in turn.
    pub flaps: Vec<Duration>,
}

/// An endless sequence of faults.
#[derive(Debug, Clone)]
pub struct Schedule {
    plan: Plan,
    random: SmallRng,
    round: Vec<Fault>,
}

const SLOW_DELAY_MS: std::ops::RangeInclusive<u64> = 5..=100;
const SLOW_BYTES_PER_SECOND: std::ops::RangeInclusive<u64> = 300_000..=3_000_000;
const FLAP_MS: std::ops::RangeInclusive<u64> = 50..=1500;

impl Schedule {
    /// Creates a schedule. It is empty if there are no faults to inject.
    pub fn new(plan: Plan) -> Self {
        let random = SmallRng::seed_from_u64(plan.seed);
        Self { plan, random, round: Vec::new() }
    }

    fn next_fault(&mut self) -> Option<Fault> {
        if self.round.is_empty() {
            self.round.clone_from(&self.plan.faults);
            self.round.shuffle(&mut self.random);
        }
        self.round.pop()
    }

    fn flaps(&mut self, duration: Duration) -> Vec<Duration> {
        let mut flaps = Vec::new();
        let mut left = duration;
        while left > Duration::ZERO {
            let flap = Duration::from_millis(self.random.random_range(FLAP_MS)).min(left);
            flaps.push(flap);
            left -= flap;
        }
        flaps
    }
}

impl Iterator for Schedule {
    type Item = PlannedFault;

    fn next(&mut self) -> Option<PlannedFault> {
        let fault = self.next_fault()?;
        let duration = self.plan.fault.mul_f64(self.random.random_range(0.5..1.5));
        let minority = (self.plan.nodes - 1) / 2;
        let victims = match fault.victims() {
            Victims::All => self.plan.nodes + self.plan.spares,
            Victims::SmallDisk | Victims::Moving(_) => 1,
            Victims::Leaders | Victims::Followers | Victims::Any => {
                self.random.random_range(1..=minority.max(1))
            }
        };
        let mut order: Vec<u32> = (1..=self.plan.nodes + self.plan.spares).collect();
        order.shuffle(&mut self.random);
        let outward = self.random.random();
        let slowness = LinkConditions {
            cut: false,
            delay: Duration::from_millis(self.random.random_range(SLOW_DELAY_MS)),
            bytes_per_second: Some(self.random.random_range(SLOW_BYTES_PER_SECOND)),
        };
        let flaps = self.flaps(duration);
        Some(PlannedFault { fault, duration, victims, order, outward, slowness, flaps })
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn plan(seed: u64, nodes: u32) -> Plan {
        Plan { seed, nodes, spares: 0, faults: Fault::ALL.to_vec(), fault: Duration::from_secs(10) }
    }

    fn strikes(seed: u64, nodes: u32) -> Vec<PlannedFault> {
        Schedule::new(plan(seed, nodes)).take(60).collect()
    }

    #[test]
    fn the_seed_determines_the_schedule() {
        assert_eq!(strikes(7, 3), strikes(7, 3));
        assert_ne!(strikes(7, 3), strikes(8, 3));
    }

    #[test]
    fn each_round_has_every_fault_once() {
        for round in strikes(1, 3).as_chunks::<{ Fault::ALL.len() }>().0 {
            let kinds: BTreeSet<Fault> = round.iter().map(|planned| planned.fault).collect();
            assert_eq!(kinds.len(), Fault::ALL.len());
        }
    }

    #[test]
    fn victims_are_a_minority_unless_the_fault_affects_all_nodes() {
        for nodes in [3, 5] {
            let struck: BTreeSet<u32> = strikes(3, nodes)
                .into_iter()
                .filter(|planned| planned.fault.victims() != Victims::All)
                .map(|planned| planned.victims)
                .collect();
            assert_eq!(struck, (1..=nodes / 2).collect());
        }
    }

    #[test]
    fn durations_are_in_range_and_flaps_add_up_to_them() {
        for planned in strikes(5, 3) {
            assert!((5.0..15.0).contains(&planned.duration.as_secs_f64()), "{planned:?}");
            assert_eq!(planned.flaps.iter().sum::<Duration>(), planned.duration);
            let order: BTreeSet<u32> = planned.order.iter().copied().collect();
            assert_eq!(order, BTreeSet::from([1, 2, 3]));
        }
    }

    #[test]
    fn a_schedule_without_faults_is_empty() {
        let nothing = Plan { faults: Vec::new(), ..plan(1, 3) };
        assert_eq!(Schedule::new(nothing).next(), None);
    }
}
