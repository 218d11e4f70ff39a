//! Waits for moves, and shows how far they are.

use std::time::Duration;

use helix_platform::ops::conditions::Finding;
use helix_platform::ops::reports::moves::{MoveReport, NodeReport};
use tokio::time::{Instant, sleep};

use crate::client::cluster::Cluster;
use crate::commands::failure::Failure;
use crate::commands::output::counted;
use crate::commands::output::progress::StatusLine;

const INTERVAL: Duration = Duration::from_millis(500);
/// How long no node may respond. The one that was asked may be the one that leaves.
const PATIENCE: Duration = Duration::from_secs(30);

/// The report of a cluster that must have one.
pub(super) async fn report(cluster: &mut Cluster) -> Result<MoveReport, Failure> {
    let lacks = "this cluster can't drain nodes: it is not Helix, or its nodes need an upgrade";
    cluster.move_report().await?.ok_or_else(|| Failure::new(lacks))
}

pub(super) fn node(report: &MoveReport, id: i32) -> Result<&NodeReport, Failure> {
    report.nodes.iter().find(|node| node.node == id).ok_or_else(|| {
        let ids: Vec<String> = report.nodes.iter().map(|node| node.node.to_string()).collect();
        Failure::new(format!("no node {id}; the cluster has {}", ids.join(", ")))
    })
}

/// The conditions of a cluster that must have this node, and must know of conditions.
pub(super) async fn conditions(cluster: &mut Cluster, id: i32) -> Result<Vec<Finding>, Failure> {
    let lacks = "this cluster can't do that: it is not Helix, or its nodes need an upgrade";
    let conditions = cluster.conditions().await?.ok_or_else(|| Failure::new(lacks))?;
    node(&report(cluster).await?, id).map(|_| conditions)
}

/// Waits until `is_done` accepts the cluster and its report.
pub(crate) async fn wait(
    cluster: &mut Cluster,
    is_done: impl AsyncFn(&mut Cluster, Option<&MoveReport>) -> Result<bool, Failure>,
) -> Result<(), Failure> {
    let (mut line, mut heard) = (StatusLine::new(), Instant::now());
    loop {
        match cluster.move_report().await {
            Ok(report) if is_done(cluster, report.as_ref()).await? => return Ok(()),
            Ok(report) => {
                line.show(&report.as_ref().map_or_else(|| "partitions are moving".to_owned(), summary));
                heard = Instant::now();
            }
            Err(error) if error.is_retriable_if_idempotent() && heard.elapsed() < PATIENCE => {}
            Err(error) => {
                return Err(Failure::new(format!("{error}. The cluster goes on without this command")));
            }
        }
        sleep(INTERVAL).await;
    }
}

/// One line about what is left, and what holds it up.
pub(super) fn summary(report: &MoveReport) -> String {
    let mut parts = vec![format!("{} moving", counted(report.moving, "partition"))];
    if report.moving > 0 {
        parts.push(report.bytes_left.map_or("size unknown".to_owned(), |it| format!("{} left", size(it))));
        parts.extend(report.seconds_left.filter(|seconds| *seconds > 0).map(|it| format!("about {it} s")));
    }
    let stuck = report.moves.iter().find(|one| one.is_stuck);
    parts.extend(stuck.map(|one| format!("{}-{} waits for {}", one.topic, one.partition, one.waits_for)));
    for node in report.nodes.iter().filter(|_| report.moving == 0) {
        parts.extend(match (&node.waits_for, node.state.as_str(), node.bytes) {
            (Some(what), ..) => Some(format!("node {} waits for {what}", node.node)),
            (None, "active", _) => None,
            (None, state, Some(_)) => Some(format!("node {} is {state}", node.node)),
            (None, state, None) => Some(format!("node {} is {state}, and does not respond", node.node)),
        });
    }
    parts.join(", ")
}

/// A size for people.
pub(super) fn size(bytes: u64) -> String {
    let unit = [(30, "GiB"), (20, "MiB"), (10, "KiB")].into_iter().find(|(shift, _)| bytes >> shift > 0);
    unit.map_or(format!("{bytes} B"), |(shift, name)| {
        format!("{:.1} {name}", bytes as f64 / 2_f64.powi(shift))
    })
}

#[cfg(test)]
mod tests {
    use helix_platform::ops::reports::moves::MoveLine;

    use super::*;

    #[test]
    fn a_summary_names_what_is_stuck_and_what_is_unknown() {
        let mut report = MoveReport {
            moving: 2,
            bytes_left: Some(3 << 29),
            seconds_left: Some(15),
            ..MoveReport::default()
        };
        assert_eq!(summary(&report), "2 partitions moving, 1.5 GiB left, about 15 s");
        (report.bytes_left, report.seconds_left) = (None, None);
        report.moves.push(MoveLine {
            topic: "orders".to_owned(),
            partition: 3,
            from: vec![1],
            to: vec![2],
            bytes_left: None,
            waits_for: "a leader".to_owned(),
            is_stuck: true,
        });
        assert_eq!(summary(&report), "2 partitions moving, size unknown, orders-3 waits for a leader");
    }
}
