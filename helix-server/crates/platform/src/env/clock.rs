//! The time on which the nodes agree. One wrong wall clock must not delete records or refuse producers.
//!
//! Each clock is kept as its *base*: what it showed when this process began, by the monotonic clock. A base
//! stays the same until somebody sets that clock, so a step of the own one shows at the next reading.

use std::collections::BTreeMap;
use std::sync::Arc;

use arc_swap::ArcSwapOption;
use helix_raft::planted;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::ids::NodeId;

/// Clocks that differ by no more than this agree.
const TOLERANCE_MS: u64 = 60_000;
/// The node accepts an unconfirmed step after this time.
const DOUBT_MS: i64 = 86_400_000;
/// Reading two clocks takes a moment. Smaller changes of the base need no new agreement.
const JITTER_MS: u64 = 50;

/// What one node's clock shows, in milliseconds since 1970.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reading {
    wall_ms: i64,
    /// What it would show without a step that is still in doubt.
    steady_ms: i64,
}

impl Reading {
    const fn shifted(self, by_ms: i64) -> Self {
        Self { wall_ms: self.wall_ms.saturating_add(by_ms), steady_ms: self.steady_ms.saturating_add(by_ms) }
    }
}

/// The agreed time, in milliseconds since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Time {
    /// The best estimate: the own clock, unless most nodes contradict it. It is never held back.
    pub(crate) unix_ms: i64,
    /// For times that are stored. In doubt it is late.
    pub stamp_ms: i64,
    /// For whatever deletes by age. In doubt it is early, and `i64::MIN` while too few clocks are known.
    pub expiry_ms: i64,
}

impl Time {
    pub const fn is_known(self) -> bool {
        self.expiry_ms != i64::MIN
    }

    pub const fn doubt_ms(self) -> i64 {
        self.stamp_ms.saturating_sub(self.expiry_ms)
    }

    pub const fn is_doubtful(self) -> bool {
        !agree(self.stamp_ms, self.expiry_ms)
    }

    const fn shifted(self, by_ms: i64) -> Self {
        Self {
            unix_ms: self.unix_ms.saturating_add(by_ms),
            stamp_ms: self.stamp_ms.saturating_add(by_ms),
            expiry_ms: if self.is_known() { self.expiry_ms.saturating_add(by_ms) } else { i64::MIN },
        }
    }
}

/// What is wrong with the own clock. A negative amount means behind, or backwards.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClockFault {
    /// It differs from most others.
    Wrong { by_ms: i64 },
    /// It has jumped, and no steady clocks confirm that.
    Stepped { by_ms: i64 },
}

const fn agree(one_ms: i64, other_ms: i64) -> bool {
    one_ms.abs_diff(other_ms) <= TOLERANCE_MS
}

/// The bases of all known clocks. Pure.
#[derive(Debug, Default)]
struct Bases {
    own: Reading,
    /// The first step that is in doubt: its monotonic time, and the base after it.
    step: Option<(i64, i64)>,
    /// Those of nodes that are down stay valid.
    others: BTreeMap<NodeId, Reading>,
    /// How many of them an agreement needs.
    needed: usize,
    /// The lowest base from which a stamp may have come.
    lowest_ms: i64,
}

impl Bases {
    fn new(wall_ms: i64, needed: usize) -> Self {
        Self { own: Reading { wall_ms, steady_ms: wall_ms }, needed, lowest_ms: wall_ms, ..Self::default() }
    }

    fn observe(&mut self, base_ms: i64, elapsed_ms: i64) {
        // Later steps wait for their turn. A laptop has one with each sleep.
        if let Some((_, after_ms)) = self.step.take_if(|(at_ms, _)| elapsed_ms - *at_ms >= DOUBT_MS) {
            self.own.steady_ms = after_ms;
        }
        self.own.wall_ms = base_ms;
        let confirms = |other: &&Reading| agree(other.wall_ms, base_ms) && agree(other.steady_ms, base_ms);
        let is_confirmed = 2 * self.others.values().filter(confirms).count() > self.others.len();

        if is_confirmed || agree(base_ms, self.own.steady_ms) {
            self.accept_step();
        } else {
            self.step.get_or_insert((elapsed_ms, base_ms));
        }
    }

    const fn accept_step(&mut self) {
        (self.own.steady_ms, self.step) = (self.own.wall_ms, None);
    }

    /// Most clocks have reached the time for expiry, and most have not passed the time for stamps.
    fn agreed(&self) -> Time {
        let sorted = |choose: fn(i64, i64) -> i64| {
            let mut all = Vec::from_iter(
                self.others.values().chain([&self.own]).map(|it| choose(it.wall_ms, it.steady_ms)),
            );
            all.sort_unstable();
            all
        };
        let (count, own_ms) = (self.others.len(), self.own.wall_ms);
        let (earliest_ms, latest_ms) = (sorted(i64::min)[count / 2], sorted(i64::max)[count.div_ceil(2)]);
        let nearest_ms = own_ms.clamp(earliest_ms, latest_ms);
        let unix_ms = if agree(own_ms, nearest_ms) { own_ms } else { nearest_ms };
        let expiry_ms = if count < self.needed { i64::MIN } else { unix_ms.min(earliest_ms) };
        Time { unix_ms, stamp_ms: unix_ms.max(latest_ms), expiry_ms }
    }

    fn fault(&self) -> Option<ClockFault> {
        let Reading { wall_ms, steady_ms } = self.own;
        let distances = || {
            self.others
                .values()
                .map(|other| wall_ms.saturating_sub(other.wall_ms))
                .filter(|ms| !agree(*ms, 0))
        };
        if 2 * distances().count() > self.others.len() {
            return distances().min_by_key(|ms| ms.unsigned_abs()).map(|by_ms| ClockFault::Wrong { by_ms });
        }
        self.step.map(|_| ClockFault::Stepped { by_ms: wall_ms.saturating_sub(steady_ms) })
    }
}

/// The clock of one node.
pub struct Clock {
    wall_ms: Box<dyn Fn() -> i64 + Send + Sync>,
    begun: Instant,
    bases: Mutex<Bases>,
    /// The own base, and the agreement that follows from it. Every request reads it.
    agreed: ArcSwapOption<(i64, Time)>,
}

impl Clock {
    pub(super) fn new(wall_ms: impl Fn() -> i64 + Send + Sync + 'static) -> Self {
        let bases = Mutex::new(Bases::new(wall_ms(), 0));
        Self { wall_ms: Box::new(wall_ms), begun: Instant::now(), bases, agreed: ArcSwapOption::empty() }
    }

    fn elapsed_ms(&self) -> i64 {
        self.begun.elapsed().as_millis() as i64
    }

    pub fn now(&self) -> Time {
        let (wall_ms, elapsed_ms) = ((self.wall_ms)(), self.elapsed_ms());
        if planted("own-clock-is-trusted") {
            return Time { unix_ms: wall_ms, stamp_ms: wall_ms, expiry_ms: wall_ms };
        }
        match self.agreed.load().as_deref() {
            Some((base_ms, time)) if base_ms.abs_diff(wall_ms - elapsed_ms) <= JITTER_MS => {
                time.shifted(wall_ms - base_ms)
            }
            _ => self.with(|bases, elapsed_ms| bases.agreed().shifted(elapsed_ms)),
        }
    }

    /// Runs `work` on current bases, and publishes the agreement.
    fn with<T>(&self, work: impl FnOnce(&mut Bases, i64) -> T) -> T {
        let mut bases = self.bases.lock();
        let (wall_ms, elapsed_ms) = ((self.wall_ms)(), self.elapsed_ms());
        bases.observe(wall_ms - elapsed_ms, elapsed_ms);
        let result = work(&mut bases, elapsed_ms);
        self.agreed.store(Some(Arc::new((bases.own.wall_ms, bases.agreed()))));
        result
    }

    /// The own clock, for other nodes.
    pub fn reading(&self) -> Reading {
        self.with(|bases, elapsed_ms| bases.own.shifted(elapsed_ms))
    }

    /// Takes the clock of another node, which has been under way for a second at most. That makes it early,
    /// never late.
    pub fn learn(&self, node: NodeId, reading: Reading) {
        self.with(|bases, elapsed_ms| bases.others.insert(node, reading.shifted(-elapsed_ms)));
    }

    /// Sets how many other clocks an agreement needs, and forgets those of nodes that have left.
    pub fn expect(&self, needed: usize, nodes: &[NodeId]) {
        self.with(|bases, _| {
            bases.needed = needed;
            bases.others.retain(|node, _| nodes.contains(node));
        });
    }

    pub fn accept_step(&self) {
        self.with(|bases, _| bases.accept_step());
    }

    pub fn fault(&self) -> Option<ClockFault> {
        self.with(|bases, _| bases.fault())
    }

    /// Whether stamps from before the first agreement may be too early, and are younger than this.
    pub fn has_early_stamps(&self, age_ms: i64) -> bool {
        self.with(|bases, elapsed_ms| {
            elapsed_ms < age_ms
                && bases.lowest_ms.saturating_add_unsigned(TOLERANCE_MS) < bases.agreed().expiry_ms
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const YEAR: i64 = 365 * DOUBT_MS;

    fn among(own_ms: i64, others: &[(i64, i64)]) -> Bases {
        let readings = others.iter().map(|&(wall_ms, steady_ms)| Reading { wall_ms, steady_ms });
        Bases { others: (2..).map(NodeId).zip(readings).collect(), ..Bases::new(own_ms, others.len().min(1)) }
    }

    fn times(bases: &Bases) -> [i64; 3] {
        let time = bases.agreed();
        [time.expiry_ms, time.unix_ms, time.stamp_ms]
    }

    #[test]
    fn one_wrong_clock_of_three_moves_no_time_and_only_its_node_is_named() {
        for by_ms in [YEAR, -YEAR] {
            let (wrong, right) = (among(by_ms, &[(0, 0), (0, 0)]), among(0, &[(by_ms, by_ms), (0, 0)]));
            assert_eq!((times(&wrong), wrong.fault()), ([0; 3], Some(ClockFault::Wrong { by_ms })));
            assert_eq!((times(&right), right.fault()), ([0; 3], None));
        }
        assert_eq!(times(&among(50_000, &[(0, 0), (0, 0)])), [0, 50_000, 50_000]);
    }

    #[test]
    fn in_doubt_expiry_is_early_and_stamps_are_late() {
        assert_eq!(times(&among(0, &[(YEAR, YEAR)])), [0, 0, YEAR]);
        assert_eq!(times(&among(0, &[(-YEAR, -YEAR)])), [-YEAR, 0, 0]);
        assert!(!Bases::new(0, 1).agreed().shifted(5).is_known());
    }

    #[test]
    fn a_step_of_all_clocks_deletes_nothing_for_a_day() {
        let mut all = among(0, &[(YEAR, 0), (YEAR, 0)]);
        all.observe(YEAR, 7);
        assert_eq!(times(&all), [0, YEAR, YEAR]);

        let mut single = among(0, &[]);
        single.observe(YEAR, 7);
        single.observe(YEAR, DOUBT_MS);
        assert_eq!(
            (times(&single), single.fault()),
            ([0, YEAR, YEAR], Some(ClockFault::Stepped { by_ms: YEAR }))
        );
        single.observe(2 * YEAR, DOUBT_MS + 7);
        assert_eq!(times(&single), [YEAR, 2 * YEAR, 2 * YEAR]);
        single.observe(2 * YEAR, 2 * DOUBT_MS + 7);
        assert_eq!((times(&single), single.fault()), ([2 * YEAR; 3], None));
    }

    #[test]
    fn a_correction_raises_no_alarm() {
        let mut bases = among(-YEAR, &[(0, 0), (0, 0)]);
        bases.observe(0, 7);
        assert_eq!(bases.fault(), None);
        let mut single = among(0, &[]);
        single.observe(-YEAR, 7);
        single.observe(0, 8);
        assert_eq!((times(&single), single.fault()), ([0; 3], None));
    }
}
