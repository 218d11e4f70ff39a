//! Counts Produce and Fetch requests by topic. As in Kafka, a request counts once for each partition.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use prometheus_client::metrics::counter::ConstCounter;

use super::series::Series;

/// The position of the count of all such requests. That of the failed ones follows.
#[derive(Debug, Clone, Copy)]
pub enum RequestKind {
    Produce = 0,
    Fetch = 2,
}

/// In the order of the counts.
const METRICS: [(&str, &str); 4] = [
    ("kafka_server_brokertopicmetrics_totalproducerequests", "Produce requests, once for each partition"),
    (
        "kafka_server_brokertopicmetrics_failedproducerequests",
        "Those Produce requests that failed, unless the client only has to ask another node",
    ),
    (
        "kafka_server_brokertopicmetrics_totalfetchrequests",
        "Fetch requests, once for each partition that they looked at",
    ),
    (
        "kafka_server_brokertopicmetrics_failedfetchrequests",
        "Those Fetch requests that failed, unless the client only has to ask another node",
    ),
];

/// The counters of one replica, since the last scrape.
#[derive(Debug, Default)]
pub struct RequestCounters([AtomicU64; METRICS.len()]);

impl RequestCounters {
    pub fn count(&self, kind: RequestKind, has_failed: bool) {
        self.0[kind as usize].fetch_add(1, Ordering::Relaxed);
        if has_failed {
            self.0[kind as usize + 1].fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Moves the counts into the total of the topic, which outlives the replica.
    pub fn drain_into(&self, total: &mut TopicRequests) {
        for (counter, total) in self.0.iter().zip(&mut total.0) {
            *total += counter.swap(0, Ordering::Relaxed);
        }
    }
}

/// The requests for a topic that this node has handled.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct TopicRequests([u64; METRICS.len()]);

pub(super) fn write(topics: &[(Arc<str>, TopicRequests)], series: &mut Series<'_, '_>) -> fmt::Result {
    for (at, (name, help)) in METRICS.into_iter().enumerate() {
        let counts = topics.iter().map(|(topic, it)| ([("topic", &**topic)], ConstCounter::new(it.0[at])));
        series.family(name, help, counts)?;
    }
    Ok(())
}
