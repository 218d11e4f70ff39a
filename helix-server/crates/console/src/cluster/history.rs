//! The past hour of the whole cluster: what the graphs show, and the list of events.

use std::collections::BTreeMap;

use helix_api::monitor::reports;
use helix_platform::ids::NodeId;
use helix_platform::ops::journal::{Rates, SAMPLE_INTERVAL_MS, Sample};
use helix_platform::ordered::CollectOrdered;
use helix_platform::security::acl::{CLUSTER, Operation, ResourceKind};
use serde::{Deserialize, Serialize};

use super::events;
use crate::http::refusal::Refusal;
use crate::login::viewer::Viewer;

/// A sample that is missing for a shorter time may still come.
const LATE_AFTER_MS: i64 = 5000;

#[derive(Debug, Serialize)]
pub(crate) struct History {
    interval_ms: i64,
    /// The oldest first.
    moments: Vec<Moment>,
    /// The newest first.
    events: Vec<events::Row>,
    /// Whether the events include the changes that users have made.
    has_changes: bool,
    /// Nodes whose latest samples and events are missing.
    silent: Vec<NodeId>,
}

/// Which parts the page wants.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct HistoryQuestion {
    without_graphs: bool,
    max_events: Option<usize>,
}

/// The samples of all nodes for one time.
#[derive(Debug, PartialEq, Serialize)]
struct Moment {
    at_ms: i64,
    /// A node is missing from the sums.
    is_partial: bool,
    #[serde(flatten)]
    rates: Rates,
    lag: Option<u64>,
    under_replicated: u64,
    without_leader: u64,
    produce_p99_us: BTreeMap<NodeId, u64>,
    log_bytes: BTreeMap<NodeId, u64>,
}

pub(crate) async fn show(viewer: &Viewer, question: &HistoryQuestion) -> Result<History, Refusal> {
    viewer.check_cluster()?;
    let silent = reports::copy_history(&viewer.services).await;
    let now_ms = viewer.broker().env().unix_ms();
    let all = viewer.services.journal.lock().excerpt(None, now_ms);
    // Changes name users, their addresses and settings. Who may alter the cluster can grant themselves all
    // that.
    let has_changes = viewer.sees(Operation::Alter, ResourceKind::Cluster, CLUSTER);
    let mut events = events::rows(all.events, has_changes, |topic| viewer.sees_topic(topic));
    events.truncate(question.max_events.unwrap_or(usize::MAX));
    let moments = if question.without_graphs { Vec::new() } else { moments(&all.samples, now_ms) };
    Ok(History { interval_ms: SAMPLE_INTERVAL_MS, moments, events, has_changes, silent })
}

fn moments(samples: &[Sample], now_ms: i64) -> Vec<Moment> {
    let all = samples.chunk_by(|one, next| one.at_ms == next.at_ms).map(Moment::of);
    all.filter(|moment| !moment.is_partial || now_ms - moment.at_ms >= LATE_AFTER_MS).collect()
}

impl Moment {
    fn of(samples: &[Sample]) -> Self {
        let all = || samples.iter();
        Self {
            at_ms: samples[0].at_ms,
            is_partial: all().any(|one| one.cluster_size > samples.len()),
            rates: all().fold(Rates::default(), |sum, one| sum.plus(one.rates)),
            lag: all().map(|one| one.lag).sum(),
            under_replicated: all().map(|one| one.under_replicated).sum(),
            // One node reports them all, or one on each side of a cut.
            without_leader: all().map(|one| one.without_leader).max().unwrap_or(0),
            produce_p99_us: all().filter_map(|one| Some((one.node, one.produce_p99_us?))).collect_map(),
            log_bytes: all().map(|one| (one.node, one.log_bytes)).collect_map(),
        }
    }
}

#[cfg(test)]
mod tests {
    use helix_platform::ids::NodeId;

    use super::*;

    fn sample(node: i32, at_ms: i64) -> Sample {
        Sample {
            at_ms,
            node: NodeId(node),
            cluster_size: 2,
            rates: Rates { records_in: 1.0, bytes_in: 10.0, bytes_out: 20.0 },
            produce_p99_us: None,
            lag: Some(3),
            under_replicated: 0,
            without_leader: 0,
            log_bytes: 7,
        }
    }

    #[test]
    fn sums_say_what_they_lack() {
        let unknown = Sample { lag: None, ..sample(1, 10_000) };
        let samples = [sample(1, 0), sample(2, 0), unknown, sample(1, 20_000)];
        let shown = moments(&samples, 21_000).into_iter();
        let shown: Vec<_> = shown.map(|it| (it.is_partial, it.rates.bytes_in, it.lag)).collect();
        assert_eq!(
            shown,
            [(false, 20.0, Some(6)), (true, 10.0, None)],
            "the last one may still be completed"
        );
    }
}
