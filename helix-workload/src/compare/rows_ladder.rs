//! The row `ladder`: rising rates, with all brokers on one core and the clients on another.

use std::time::Duration;

use super::affinity::{self, Cores};
use super::clusters::{Clusters, PARTITIONS};
use super::end_to_end::{self, Traffic};
use super::error::CompareError;
use super::figures::{Figures, format_value};
use super::ladder::{self, Outcome, Step};
use super::system::{ClusterInfo, System};
use super::warm_up::Costs;
use crate::client::{ClusterClient, TopicSpec};
use crate::cluster::DEADLINE;

const KEYED: Traffic = Traffic {
    messages_per_s: None,
    counts_from_due: true,
    // The default of librdkafka. It limits 400 MB/s only if acknowledgements take over 250 ms.
    in_flight: 100_000,
    message_bytes: ladder::MESSAGE_BYTES,
    linger_ms: 5,
    has_keys: true,
    consumers: 1,
};
/// At a fixed rate, Apache Kafka fills its core whether it is warm or not, so its CPU s/GB would not fall.
/// Few messages in flight make many small requests, and the JVM compiles code by the number of its calls.
const WARM_UP: Traffic = Traffic { in_flight: 1000, ..KEYED };
/// One part of the warm-up takes this fraction of the time that the options give.
const WARM_UP_DIVISOR: u32 = 12;
/// Part of the names of the JVM's threads that compile code.
const COMPILER_THREADS: &str = "CompilerThre";

pub(super) fn ladder(clusters: &mut Clusters, system: System) -> Result<Figures, CompareError> {
    let cores = Cores::choose()?;
    let info = affinity::on_core(cores.brokers, || clusters.three_confined_nodes(system))?;
    if system == System::Kafka {
        clusters.warm_confined_kafka(|clusters, time| warm_up(clusters, &info, cores, time))?;
    }
    affinity::check_confined(&info.pids, cores.brokers)?;
    let (times, progress) = (clusters.scale().ladder_step(), clusters.progress);
    with_topic(clusters, &info, cores, |topic| {
        ladder::climb(|step| {
            let outcome = measure(&info, topic, step, times)?;
            progress.note(&describe(step, &outcome));
            Ok(outcome)
        })
    })
}

/// Runs `load` on the clients' core with a new topic, and deletes the topic even if the load fails.
fn with_topic<T: Send>(
    clusters: &mut Clusters,
    info: &ClusterInfo,
    cores: Cores,
    load: impl FnOnce(&TopicSpec) -> Result<T, CompareError> + Send,
) -> Result<T, CompareError> {
    let topic = clusters.topic(PARTITIONS, &[]);
    affinity::on_core(cores.clients, || {
        let client = ClusterClient::new(&info.bootstrap)?;
        client.ensure_topic(&topic, DEADLINE)?;
        let (outcome, deleted) = (load(&topic), client.delete_topic(&topic.name));
        outcome.and_then(|outcome| Ok(deleted.map(|()| outcome)?))
    })
}

fn measure(
    info: &ClusterInfo,
    topic: &TopicSpec,
    step: &Step,
    times: [Duration; 2],
) -> Result<Outcome, CompareError> {
    let traffic = Traffic { messages_per_s: Some(step.messages_per_s()), ..KEYED };
    let run = end_to_end::measure(info, topic, traffic, times)?;
    Ok(Outcome {
        reached_mb_per_s: run.read_bytes / 1e6 / run.seconds,
        p50_ms: run.latency_ms(0.5),
        p99_ms: run.latency_ms(0.99),
        broker_cores: run.broker_cpu.as_secs_f64() / run.seconds,
        client_core: run.client_cpu.as_secs_f64() / run.seconds,
    })
}

fn describe(step: &Step, outcome: &Outcome) -> String {
    let Outcome { reached_mb_per_s, p50_ms, p99_ms, broker_cores, client_core } = *outcome;
    let [reached, p50, p99] = [reached_mb_per_s, p50_ms, p99_ms].map(format_value);
    format!(
        "    {reached} of {} MB/s: p50 {p50} ms, p99 {p99} ms; cores: brokers {broker_cores:.2}, clients \
         {client_core:.2}",
        step.offered_mb_per_s
    )
}

/// Loads Apache Kafka until its CPU s/GB stops falling. Meanwhile its compilers use the clients' core, which
/// has time to spare: among the brokers' busy threads they would take much longer.
fn warm_up(
    clusters: &mut Clusters,
    info: &ClusterInfo,
    cores: Cores,
    time: Duration,
) -> Result<Costs, CompareError> {
    let (times, progress) = ([Duration::ZERO, time / WARM_UP_DIVISOR], clusters.progress);
    affinity::confine_named(&info.pids, COMPILER_THREADS, cores.clients)?;
    let costs = with_topic(clusters, info, cores, |topic| {
        let mut costs = Costs::default();
        while !costs.have_settled() {
            let cost = end_to_end::measure(info, topic, WARM_UP, times)?.cpu_s_per_gb();
            progress.note(&format!("warming Apache Kafka up on one core: {cost:.1} CPU s/GB"));
            costs.0.push(cost);
        }
        Ok(costs)
    });
    affinity::confine_named(&info.pids, COMPILER_THREADS, cores.brokers)?;
    costs
}
