//! The choices that only large seeds make. Small ones have every fault, so that a few dozen reach every path.

use std::ops::RangeFrom;

use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use crate::faults::Fault;

/// These seeds combine features freely, leave out half of the faults, and may lose machines.
pub(crate) const SWARM_SEEDS: RangeFrom<u64> = 3_000_000_000..;

/// What follows the other faults of a schedule.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Disaster {
    None,
    LostMachines,
    /// Processes and links go on failing while the operator recovers the cluster.
    DisturbedRecovery,
}

impl Disaster {
    pub(crate) fn new(seed: u64) -> Self {
        match SmallRng::seed_from_u64(seed.rotate_left(24)).random_range(0..4) {
            0 if SWARM_SEEDS.contains(&seed) => Self::LostMachines,
            1 if SWARM_SEEDS.contains(&seed) => Self::DisturbedRecovery,
            _ => Self::None,
        }
    }
}

/// Faults that would undo each other's states get further when some are left out.
pub(crate) fn thin_out(seed: u64, focus: Fault, mut faults: Vec<(Fault, u32)>) -> Vec<(Fault, u32)> {
    if SWARM_SEEDS.contains(&seed) {
        let mut random = SmallRng::seed_from_u64(seed.rotate_left(16));
        faults.retain(|(fault, _)| random.random() || *fault == focus);
    }
    faults
}
