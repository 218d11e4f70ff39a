//! The steps of the row `ladder`, and where it ends. Pure.

use super::figures::{CLIENT_CORE_AT_END, Figures, MOST_MB_PER_S};
use super::results::RowResults;
use super::system::System;

pub(super) const NAME: &str = "ladder";
pub(super) const MESSAGE_BYTES: usize = 1024;
/// A cluster keeps up if this share of the offer reaches the consumer.
const KEEPING_UP: f64 = 0.95;
/// The ladder ends after this many steps in a row that fell behind. One short stall can fail a single step.
const FAILURES_AT_END: u32 = 2;

/// An offered rate, and the names of its figures.
#[derive(Debug)]
pub(super) struct Step {
    pub(super) offered_mb_per_s: f64,
    pub(super) reached_mb_per_s: &'static str,
    pub(super) p50_ms: &'static str,
    pub(super) p99_ms: &'static str,
    pub(super) broker_cores: &'static str,
    pub(super) client_core: &'static str,
}

macro_rules! step {
    ($mb_per_s:literal) => {
        Step {
            offered_mb_per_s: $mb_per_s as f64,
            reached_mb_per_s: concat!("MB/s reached at ", $mb_per_s, " MB/s"),
            p50_ms: concat!("p50 ms at ", $mb_per_s, " MB/s"),
            p99_ms: concat!("p99 ms at ", $mb_per_s, " MB/s"),
            broker_cores: concat!("cores that the brokers use at ", $mb_per_s, " MB/s"),
            client_core: concat!("share of the clients' core at ", $mb_per_s, " MB/s"),
        }
    };
}

pub(super) const AT_20: Step = step!(20);
pub(super) const AT_40: Step = step!(40);
pub(super) const STEPS: &[Step] = &[
    step!(2.5),
    step!(5),
    step!(10),
    AT_20,
    step!(30),
    AT_40,
    step!(60),
    step!(80),
    step!(100),
    step!(130),
    step!(160),
    step!(200),
    step!(250),
    step!(320),
    step!(400),
];

/// What one step measured.
#[derive(Debug, Clone, Copy)]
pub(super) struct Outcome {
    pub(super) reached_mb_per_s: f64,
    pub(super) p50_ms: f64,
    pub(super) p99_ms: f64,
    pub(super) broker_cores: f64,
    pub(super) client_core: f64,
}

impl Step {
    pub(super) fn messages_per_s(&self) -> u32 {
        (self.offered_mb_per_s * 1e6 / MESSAGE_BYTES as f64).round() as u32
    }

    fn keeps_up(&self, reached_mb_per_s: f64) -> bool {
        reached_mb_per_s >= KEEPING_UP * self.offered_mb_per_s
    }

    /// The number of rounds in which a system got to this step and kept up.
    pub(super) fn rounds_kept_up(&self, results: &RowResults, system: System) -> usize {
        let reached =
            results.rounds.iter().filter_map(|round| round.get(&system)?.get(self.reached_mb_per_s));
        reached.filter(|reached| self.keeps_up(*reached)).count()
    }
}

/// Measures the steps until the cluster no longer keeps up, but at least those that the summary shows.
pub(super) fn climb<E>(mut measure: impl FnMut(&Step) -> Result<Outcome, E>) -> Result<Figures, E> {
    let (mut figures, mut most_mb_per_s, mut failures) = (Figures::default(), 0.0, 0);
    for step in STEPS {
        let outcome = measure(step)?;
        most_mb_per_s = outcome.reached_mb_per_s.max(most_mb_per_s);
        figures = figures
            .with(step.reached_mb_per_s, outcome.reached_mb_per_s)
            .with(step.p50_ms, outcome.p50_ms)
            .with(step.p99_ms, outcome.p99_ms)
            .with(step.broker_cores, outcome.broker_cores)
            .with(step.client_core, outcome.client_core)
            .with(CLIENT_CORE_AT_END, outcome.client_core);
        failures = if step.keeps_up(outcome.reached_mb_per_s) { 0 } else { failures + 1 };
        if failures >= FAILURES_AT_END && step.offered_mb_per_s >= AT_40.offered_mb_per_s {
            break;
        }
    }
    Ok(figures.with(MOST_MB_PER_S, most_mb_per_s))
}

/// Made-up results for tests.
#[cfg(test)]
pub(super) mod examples {
    use super::super::row::Row;
    use super::*;

    /// A ladder on which the cluster reaches `reached(offered)`. Its p50 in ms equals the offer in MB/s.
    pub(in crate::compare) fn figures(reached: impl Fn(f64) -> f64) -> Figures {
        let outcome = |offered: f64| Outcome {
            reached_mb_per_s: reached(offered),
            p50_ms: offered,
            p99_ms: 3.0 * offered,
            broker_cores: 0.9,
            client_core: offered / 1000.0,
        };
        climb(|step| Ok::<_, ()>(outcome(step.offered_mb_per_s))).unwrap()
    }

    /// Each round has the limits of Helix and of Apache Kafka.
    pub(in crate::compare) fn results(limits_mb_per_s: &[[f64; 2]]) -> RowResults {
        let round = |limits: &[f64; 2]| {
            let ladders = limits.map(|limit| figures(|offered| offered.min(limit)));
            [System::Helix, System::Kafka].into_iter().zip(ladders).collect()
        };
        let rounds = limits_mb_per_s.iter().map(round).collect();
        RowResults { row: Row::named(NAME).unwrap(), rounds, faults: Vec::new() }
    }
}

#[cfg(test)]
mod tests {
    use super::examples::figures;
    use super::*;

    fn last_offer(figures: &Figures) -> f64 {
        STEPS.iter().rfind(|step| figures.get(step.p50_ms).is_some()).unwrap().offered_mb_per_s
    }

    #[test]
    fn steps_rise_and_offer_their_rate() {
        assert!(STEPS.is_sorted_by(|lower, higher| lower.offered_mb_per_s < higher.offered_mb_per_s));
        assert_eq!((AT_40.messages_per_s(), AT_40.p99_ms), (39_063, "p99 ms at 40 MB/s"));
        assert!(AT_40.keeps_up(38.1) && !AT_40.keeps_up(37.9));
    }

    #[test]
    fn the_ladder_ends_after_two_failed_steps_and_the_best_counts() {
        let figures = figures(|offered| if offered <= 130.0 { offered.min(110.0) } else { 90.0 });
        assert_eq!(last_offer(&figures), 160.0);
        assert_eq!((figures.get(MOST_MB_PER_S), figures.get(CLIENT_CORE_AT_END)), (Some(110.0), Some(0.16)));
    }

    #[test]
    fn single_stalls_do_not_end_the_ladder() {
        let figures = figures(|offered| if [60.0, 100.0].contains(&offered) { 1.0 } else { offered });
        assert_eq!(last_offer(&figures), 400.0);
    }

    #[test]
    fn a_slow_cluster_still_has_the_figures_of_the_summary() {
        let results = examples::results(&[[1.0, 1.0]]);
        assert!(results.row.summary.iter().all(|name| results.figure(System::Helix, name).is_some()));
        assert_eq!(last_offer(&results.rounds[0][&System::Helix]), 40.0);
    }
}
