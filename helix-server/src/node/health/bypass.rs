//! Notices that records cross racks directly, although their topics replicate through the store. That costs
//! only money, so it is a warning and moves no leadership.

use std::collections::VecDeque;
use std::time::Duration;

use helix_broker::broker::Broker;
use helix_platform::config::topic::via_store::VIA_STORE;
use helix_platform::ops::conditions::{Condition, Finding};
use helix_platform::ops::metrics::via_store::Bypass;
use helix_platform::ops::reports::via_store::{SharedCounts, cause};

use super::symptoms::INTERVAL;

const WINDOW: Duration = Duration::from_secs(60);
const CHECKS_PER_WINDOW: usize = (WINDOW.as_millis() / INTERVAL.as_millis()) as usize;
/// Fewer checks see the direct bytes of a hand-over, or of one late object.
const LEAST_CHECKS: usize = 10;
const BEGIN_PERCENT: u64 = 20;
/// Lower, so that a share near the limit doesn't fill the log.
const END_PERCENT: u64 = 15;

#[derive(Default)]
pub(super) struct BypassCheck {
    /// The counters at each check of the window, the oldest first.
    samples: VecDeque<SharedCounts>,
    is_warning: bool,
}

impl BypassCheck {
    pub(super) fn finding(&mut self, broker: &Broker) -> Option<Finding> {
        let metrics = broker.metrics().shared_objects();
        let recent = self.add(SharedCounts::of(metrics))?;
        let error_of = |reason| match reason {
            Bypass::UploadFailed | Bypass::DownloadFailed => metrics.last_error.lock().clone(),
            Bypass::NoStore => broker.tier().probe.lock().error.clone(),
            _ => None,
        };
        Some(Condition::StoreBypassed.found(broker.node(), advice(&recent, error_of)))
    }

    /// Returns the growth within the window, if that is worth a warning.
    fn add(&mut self, now: SharedCounts) -> Option<SharedCounts> {
        if self.samples.len() > CHECKS_PER_WINDOW {
            self.samples.pop_front();
        }
        self.samples.push_back(now);
        let recent = now.since(self.samples.front()?);
        let steps = self.samples.iter().zip(self.samples.iter().skip(1));
        let direct_checks = steps.filter(|(before, after)| after.direct_bytes() > before.direct_bytes());
        let (least_percent, least_checks) =
            if self.is_warning { (END_PERCENT, 1) } else { (BEGIN_PERCENT, LEAST_CHECKS) };
        self.is_warning = recent.direct_percent() >= least_percent && direct_checks.count() >= least_checks;
        self.is_warning.then_some(recent)
    }
}

fn advice(recent: &SharedCounts, error_of: impl Fn(Bypass) -> Option<String>) -> String {
    let explained = recent.reasons().into_iter().map(|reason| {
        let error = error_of(reason).map(|error| format!(" ({error:.300})")).unwrap_or_default();
        format!("{}{error}. {}", cause(reason), next_step(reason))
    });
    format!(
        "In the last minute, {} % of the bytes of topics with {VIA_STORE} went directly, because {}",
        recent.direct_percent(),
        Vec::from_iter(explained).join(" Also, ")
    )
}

const fn next_step(reason: Bypass) -> &'static str {
    match reason {
        Bypass::NoRack => "Start each node with its zone in --rack.",
        Bypass::NoStore => "Give all nodes the same --remote-store, and run `helix-server check` on each.",
        Bypass::TooSmall => {
            "At this rate the setting only adds latency: turn it off, or give the producers larger batches."
        }
        Bypass::UploadFailed => "Check the store, and this node's right to write there.",
        Bypass::DownloadFailed => "Check the store, and the other nodes' right to read there.",
        Bypass::Slow => "Check the store's latency, the network, and the load of the nodes.",
        Bypass::NoMemory => {
            "Give the producers larger batches, or raise helix.memory.bytes and helix.produce.max.pending.requests."
        }
        Bypass::HandOver => "That ends with the restart or the moves that cause it.",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Default)]
    struct Node {
        check: BypassCheck,
        counts: SharedCounts,
    }

    impl Node {
        /// Makes checks, each after these bytes. Returns how many of them warn.
        fn warnings(&mut self, checks: usize, saved_bytes: u64, (reason, bytes): (Bypass, u64)) -> usize {
            let warns = |_: &usize| {
                self.counts.saved_bytes += saved_bytes;
                self.counts.bypassed_bytes[reason as usize] += bytes;
                self.check.add(self.counts).is_some()
            };
            (0..checks).filter(warns).count()
        }
    }

    #[test]
    fn a_fifth_of_the_bytes_is_a_warning_and_less_is_not() {
        assert_eq!(Node::default().warnings(500, 81, (Bypass::Slow, 19)), 0);
        assert_eq!(Node::default().warnings(500, 80, (Bypass::Slow, 20)), 500 - LEAST_CHECKS);
    }

    #[test]
    fn a_hand_over_is_no_warning_even_on_an_idle_node() {
        let mut node = Node::default();
        let steps = [(5, 0), (4, 1 << 30), (200, 0)];
        assert_eq!(steps.map(|(checks, bytes)| node.warnings(checks, 0, (Bypass::HandOver, bytes))), [0; 3]);
    }

    #[test]
    fn a_warning_ends_within_a_minute_with_or_without_traffic() {
        for saved_bytes in [0, 100] {
            let mut node = Node::default();
            assert!(node.warnings(500, 0, (Bypass::UploadFailed, 100)) > 0);
            let lasted = node.warnings(500, saved_bytes, (Bypass::UploadFailed, 0));
            assert!((1..CHECKS_PER_WINDOW).contains(&lasted), "{lasted}");
        }
    }

    #[test]
    fn the_advice_has_each_main_reason_with_its_error_and_next_step() {
        let mut recent = SharedCounts { saved_bytes: 100, ..SharedCounts::default() };
        recent.bypassed_bytes[Bypass::NoRack as usize] = 100;
        recent.bypassed_bytes[Bypass::UploadFailed as usize] = 200;
        assert_eq!(
            advice(&recent, |reason| (reason == Bypass::UploadFailed).then(|| "403".to_owned())),
            "In the last minute, 75 % of the bytes of topics with helix.replicate.via.store went directly, \
             because uploads fail (403). Check the store, and this node's right to write there. Also, a node \
             has no rack. Start each node with its zone in --rack."
        );
    }
}
