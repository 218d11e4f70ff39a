//! A node that could not run for a while says so in its metrics.

use std::time::Duration;

use helix_workload::cluster::{Cluster, DEADLINE};
use helix_workload::wait;

use crate::support::{OrPanic, start_cluster};

fn pauses_above_200_ms(cluster: &Cluster) -> f64 {
    let metrics = cluster.metrics().or_panic();
    let value = |part| metrics.value(&format!("helix_process_pause_duration_seconds_{part}")).expect(part);
    value("count") - value("bucket{le=\"0.2\"}")
}

#[test]
fn a_stopped_process_counts_its_pause() {
    let mut cluster = start_cluster("pauses", 1, &[]);
    let before = pauses_above_200_ms(&cluster);
    cluster.pause(1).or_panic();
    // This is the pause itself; a longer one does no harm.
    std::thread::sleep(Duration::from_secs(1));
    cluster.resume(1).or_panic();
    let counted = || (pauses_above_200_ms(&cluster) > before).then_some(()).ok_or_else(|| "none".to_owned());
    wait::until("the pause to be counted", DEADLINE, counted).or_panic();
}
