//! Measures for how long the process could not run.
//!
//! A quota of CPU time or the host of a virtual machine stops all threads at once. Each histogram of the work
//! that was under way then shows a pause, and only this one tells that the cause is outside the node.

use std::io;
use std::sync::LazyLock;
use std::time::{Duration, Instant};

use prometheus_client::registry::{Registry, Unit};

use super::histogram::{AtomicHistogram, LATENCY_MICROS};

/// A pause appears shorter by up to this time.
const INTERVAL: Duration = Duration::from_millis(20);

/// Belongs to the process: simulated nodes have no pauses of this kind.
static PAUSES: LazyLock<AtomicHistogram> = LazyLock::new(|| AtomicHistogram::new(&LATENCY_MICROS));

pub(super) fn register(registry: &mut Registry) {
    let help = "Delay of a thread that only sleeps, 20 ms at a time";
    registry.register_with_unit("process_pause_duration", help, Unit::Seconds, PAUSES.clone());
}

/// Measures pauses until the process ends.
///
/// # Errors
/// If the thread can't be started.
#[allow(clippy::disallowed_methods)] // Only the program calls this, never the simulation.
pub fn watch_pauses() -> io::Result<()> {
    let watch = || {
        let mut awake = Instant::now();
        loop {
            std::thread::sleep(INTERVAL);
            let before = std::mem::replace(&mut awake, Instant::now());
            let delay = (awake - before).saturating_sub(INTERVAL);
            PAUSES.observe(u64::try_from(delay.as_micros()).unwrap_or(u64::MAX));
        }
    };
    std::thread::Builder::new().name("helix-pauses".into()).spawn(watch).map(drop)
}
