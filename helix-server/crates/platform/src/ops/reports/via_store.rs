//! What replication through the store has saved on a node, what it has cost, and why records went directly.
//! Pure.

use std::cmp::Reverse;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::ops::metrics::via_store::{Bypass, SharedObjectMetrics};
use crate::ordered::OrderBy;

/// A reason with a smaller part of the direct bytes is not worth naming.
const LEAST_NAMED_PERCENT: u64 = 10;

/// The counters at one moment, or their growth between two.
#[derive(Debug, Clone, Copy, Default)]
pub struct SharedCounts {
    pub saved_bytes: u64,
    /// In the order of [`Bypass::ALL`].
    pub bypassed_bytes: [u64; Bypass::ALL.len()],
    pub puts: u64,
    pub gets: u64,
}

/// The growth in each second, for the console.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct SharedRates {
    saved_bytes: f64,
    direct_bytes: f64,
    /// They travel as text, so that every release can show those of later ones.
    causes: Vec<String>,
    puts: f64,
    gets: f64,
}

impl SharedCounts {
    pub fn of(metrics: &SharedObjectMetrics) -> Self {
        Self {
            saved_bytes: metrics.saved_bytes.get(),
            bypassed_bytes: Bypass::ALL.map(|reason| metrics.bypassed_bytes(reason).get()),
            puts: metrics.puts.get(),
            gets: metrics.gets.get(),
        }
    }

    pub fn since(&self, before: &Self) -> Self {
        Self {
            saved_bytes: self.saved_bytes - before.saved_bytes,
            bypassed_bytes: std::array::from_fn(|at| self.bypassed_bytes[at] - before.bypassed_bytes[at]),
            puts: self.puts - before.puts,
            gets: self.gets - before.gets,
        }
    }

    pub fn direct_bytes(&self) -> u64 {
        self.bypassed_bytes.iter().sum()
    }

    /// The direct part of the bytes that had to reach other racks; 0 without any.
    pub fn direct_percent(&self) -> u64 {
        (100 * self.direct_bytes()).checked_div(self.direct_bytes() + self.saved_bytes).unwrap_or(0)
    }

    /// The main reasons for the direct bytes, the greatest first.
    pub fn reasons(&self) -> Vec<Bypass> {
        let mut all = Vec::from_iter(Bypass::ALL.into_iter().zip(self.bypassed_bytes));
        all.retain(|(_, bytes)| *bytes > 0 && 100 * bytes >= LEAST_NAMED_PERCENT * self.direct_bytes());
        all.order_by_key(|(_, bytes)| Reverse(*bytes));
        all.into_iter().map(|(reason, _)| reason).collect()
    }

    pub fn rates(&self, time: Duration) -> SharedRates {
        let [saved_bytes, direct_bytes, puts, gets] =
            [self.saved_bytes, self.direct_bytes(), self.puts, self.gets]
                .map(|count| count as f64 / time.as_secs_f64());
        let causes = self.reasons().into_iter().map(|reason| cause(reason).to_owned()).collect();
        SharedRates { saved_bytes, direct_bytes, causes, puts, gets }
    }
}

/// A reason in words. It completes "Records go directly, because".
pub const fn cause(reason: Bypass) -> &'static str {
    match reason {
        Bypass::NoRack => "a node has no rack",
        Bypass::NoStore => "the nodes have no working store in common",
        Bypass::TooSmall => "there is too little traffic to fill an object",
        Bypass::UploadFailed => "uploads fail",
        Bypass::DownloadFailed => "downloads fail",
        Bypass::Slow => "an upload and its downloads take over a second",
        Bypass::NoMemory => "a node lacks memory",
        Bypass::HandOver => "the node hands leaderships over",
    }
}

#[test]
fn rates_cover_only_new_bytes_and_name_their_main_reasons() {
    let metrics = SharedObjectMetrics::default();
    metrics.bypassed_bytes(Bypass::NoRack).inc_by(5000);
    let before = SharedCounts::of(&metrics);
    assert_eq!((before.since(&before).direct_percent(), before.since(&before).reasons()), (0, vec![]));
    for (reason, bytes) in [(Bypass::TooSmall, 30), (Bypass::Slow, 61), (Bypass::HandOver, 9)] {
        metrics.bypassed_bytes(reason).inc_by(bytes);
    }
    metrics.saved_bytes.inc_by(300);
    metrics.puts.inc_by(4);
    metrics.gets.inc_by(8);
    let growth = SharedCounts::of(&metrics).since(&before);
    let causes = [Bypass::Slow, Bypass::TooSmall].map(|it| cause(it).to_owned()).into();
    let expected = SharedRates { saved_bytes: 150.0, direct_bytes: 50.0, causes, puts: 2.0, gets: 4.0 };
    assert_eq!((growth.direct_percent(), growth.rates(Duration::from_secs(2))), (25, expected));
}
