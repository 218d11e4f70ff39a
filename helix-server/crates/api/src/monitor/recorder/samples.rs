//! Takes a sample in each interval, and copies those of the other nodes.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use helix_broker::broker::Broker;
use helix_platform::ops::journal::{NO_COMMIT, RackRates, Rates, SAMPLE_INTERVAL_MS, Sample};
use helix_platform::ops::metrics::{ClusterSample, Surveyed, Traffic};
use helix_platform::ops::reports::via_store::SharedCounts;
use helix_replication::controller::image::internal_topics::GROUPS_TOPIC;
use kafka_protocol::messages::ApiKey;
use tokio::time::{Instant, sleep};

use super::stalls::Stalls;
use crate::handlers::Services;
use crate::monitor::reports;
use crate::monitor::survey::Surveyor;

/// The other nodes have taken their samples this long after this one.
const COPY_DELAY: Duration = Duration::from_secs(2);

/// The counters at one moment.
struct Counters {
    at: Instant,
    topics: HashMap<Arc<str>, Traffic>,
    /// Upper bounds in microseconds, each with the number of requests between it and the previous one.
    produce_us: Vec<(u64, u64)>,
    leaving_rack: Option<[u64; 3]>,
    shared: SharedCounts,
}

pub(super) async fn record(services: &Arc<Services>) {
    let broker = &services.broker;
    let (surveyor, mut stalls, mut before) = (Arc::new(Surveyor::for_console()), Stalls::default(), None);
    let (mut at_ms, mut reported) = (broker.env().unix_ms(), Vec::new());
    loop {
        let Some(Surveyed { cluster: survey, .. }) = surveyor.survey(Arc::clone(services)).await else {
            sleep(COPY_DELAY).await;
            continue;
        };
        let now = Counters::of(broker, &survey);
        if let Some(before) = before.as_ref().filter(|_| is_on_time(at_ms, broker.env().unix_ms())) {
            let topic_rates = now.rates_since(before);
            let sample = Sample {
                at_ms,
                node: broker.node(),
                cluster_size: if survey.is_cut_off { usize::MAX } else { broker.image().brokers().count() },
                rates: topic_rates.iter().fold(Rates::default(), |sum, (_, rates)| sum.plus(*rates)),
                produce_p99_us: p99_us(&before.produce_us, &now.produce_us),
                lag: lag(broker, &survey),
                under_replicated: survey.under_replicated,
                without_leader: survey.without_leader,
                log_bytes: broker.dirs().stats().disk_bytes,
            };

            let mut journal = services.journal.lock();
            journal.add_samples([sample], at_ms);
            journal.topic_rates = Some(topic_rates);
            journal.rack_rates = now.rack_rates_since(before);
            journal.shared_rates = Some(now.shared.since(&before.shared).rates(now.at - before.at));
        }
        let stalled = stalls.update(&survey.groups, &reported, at_ms);
        services.journal.lock().add_stalls(stalled, at_ms);
        before = Some(now);
        drop(survey);
        sleep(COPY_DELAY).await;
        (_, reported) = tokio::join!(reports::copy_history(services), reports::stalls(services));
        let now_ms = broker.env().unix_ms();
        at_ms = (now_ms.div_euclid(SAMPLE_INTERVAL_MS) + 1) * SAMPLE_INTERVAL_MS;
        reported.iter_mut().for_each(|stall| stall.age_ms += at_ms - now_ms);
        sleep(Duration::from_millis(at_ms.abs_diff(now_ms))).await;
    }
}

/// After a pause of the process, a sample would describe another moment than those of the other nodes.
const fn is_on_time(at_ms: i64, now_ms: i64) -> bool {
    now_ms - at_ms < SAMPLE_INTERVAL_MS / 2
}

impl Counters {
    fn of(broker: &Broker, survey: &ClusterSample) -> Self {
        Self {
            at: Instant::now(),
            topics: survey.topics.iter().map(|topic| (Arc::clone(&topic.name), topic.traffic)).collect(),
            produce_us: broker.metrics().request_latency_us(ApiKey::Produce),
            leaving_rack: broker.rack().map(|own| broker.metrics().racks().leaving(own)),
            shared: SharedCounts::of(broker.metrics().shared_objects()),
        }
    }

    fn rack_rates_since(&self, before: &Self) -> Option<RackRates> {
        let (now, then) = self.leaving_rack.zip(before.leaving_rack)?;
        let [to_nodes, to_consumers, to_unknown] =
            std::array::from_fn(|at| (now[at] - then[at]) as f64 / (self.at - before.at).as_secs_f64());
        Some(RackRates { to_nodes, to_consumers, to_unknown })
    }

    fn rates_since(&self, before: &Self) -> Vec<(String, Rates)> {
        let per_second = |count: u64| count as f64 / (self.at - before.at).as_secs_f64();
        let rates = self.topics.iter().filter_map(|(name, traffic)| {
            let more = traffic.since(before.topics.get(name).copied().unwrap_or_default());
            let [records_in, bytes_in, bytes_out] =
                [more.records_in, more.bytes_in, more.bytes_out].map(per_second);
            (more != Traffic::default())
                .then(|| (name.to_string(), Rates { records_in, bytes_in, bytes_out }))
        });
        rates.collect()
    }
}

/// The bound below which 99 % of the new requests were; the largest finite one if they took even longer.
fn p99_us(before: &[(u64, u64)], now: &[(u64, u64)]) -> Option<u64> {
    let counts = || now.iter().zip(before).map(|((bound, now), (_, before))| (*bound, now - before));
    let all: u64 = counts().map(|(_, count)| count).sum();
    let (mut seen, mut found) = (0, None);
    for (bound, count) in counts().filter(|(bound, _)| *bound != u64::MAX) {
        if 100 * seen >= 99 * all {
            break;
        }
        (seen, found) = (seen + count, Some(bound));
    }
    found
}

/// The lag of this node's groups. It is unknown while some groups have no coordinator: no node counts those.
fn lag(broker: &Broker, survey: &ClusterSample) -> Option<u64> {
    let image = broker.image();
    let mut coordinated = image.topic_named(GROUPS_TOPIC).into_iter().flat_map(|topic| &topic.partitions);
    if coordinated.any(|partition| broker.running_leader(partition.group).is_none()) {
        return None;
    }
    survey
        .groups
        .iter()
        .flat_map(|group| &group.offsets)
        .filter(|it| it.offset != NO_COMMIT)
        .map(|offset| offset.lag)
        .sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_survey_makes_a_sample_and_one_after_a_pause_does_not() {
        assert_eq!([13_500, 26_000].map(|now_ms| is_on_time(10_000, now_ms)), [true, false]);
    }

    #[test]
    fn only_new_requests_count_for_the_percentile() {
        let counts = |counts: [u64; 3]| [100, 200, u64::MAX].into_iter().zip(counts).collect::<Vec<_>>();
        let before = counts([5, 500, 0]);
        assert_eq!(p99_us(&before, &before), None);
        assert_eq!(p99_us(&before, &counts([104, 501, 0])), Some(100));
        assert_eq!(p99_us(&before, &counts([103, 502, 0])), Some(200));
        assert_eq!(p99_us(&before, &counts([5, 500, 9])), Some(200));
    }
}
