//! A stored demotion. It comes before the topics with one replica, which no other node could lead.

use helix_workload::cluster::{Cluster, DEADLINE};
use helix_workload::metrics::Samples;
use helix_workload::wait;

use super::assigned::run;
use crate::support::OrPanic;

/// The lowest format version with demotions.
pub(crate) const FROM: u32 = 16;

pub(crate) fn write(cluster: &Cluster) {
    if cluster.ids().len() > 1 {
        run(cluster, &["node", "demote", "2"]);
    }
}

pub(crate) fn check(cluster: &Cluster) {
    if cluster.ids().len() == 1 {
        return;
    }
    let demoted = wait::until("the demotion", DEADLINE, || {
        let samples = Samples::fetch(&cluster.http_address(2)).map_err(|error| error.to_string())?;
        samples
            .value(r#"helix_node_condition{condition="demoted"}"#)
            .filter(|it| *it > 0.0)
            .ok_or_else(String::new)
    });
    demoted.or_panic();
    run(cluster, &["node", "demote", "2", "--cancel"]);
}
