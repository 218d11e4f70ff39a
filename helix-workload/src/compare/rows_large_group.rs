//! The row with one large group of the consumer protocol.

use std::time::{Duration, Instant};

use super::clusters::{Clusters, PARTITIONS};
use super::error::CompareError;
use super::figures::{Figures, IDLE_CPU_S, JOINED_AGAIN, JOINING_CPU_S, PEAK_MB, STABLE_S};
use super::probe;
use super::system::{ClusterInfo, System};
use crate::client::{ClusterClient, TopicSpec};
use crate::groups::ConsumerGroup;
use crate::process::{reset_peak, usage_of_all};

const DEADLINE: Duration = Duration::from_secs(300);
const PARTITIONS_PER_MEMBER: u32 = 5;
const SMALL_GROUP_MEMBERS: usize = 3;
/// Kafka's controller refuses a request that needs more than 10,000 records, one of which is the topic's.
const PARTITIONS_PER_REQUEST: u32 = 5_000;
/// Kafka visits all partitions once in this time, for retention and for checkpoints.
const IDLE_TIME: Duration = Duration::from_secs(5);

pub(super) fn large_group(clusters: &mut Clusters, system: System) -> Result<Figures, CompareError> {
    let (info, scale) = (clusters.three_nodes(system)?, clusters.scale());
    let mut topic = TopicSpec::new("large-group", scale.partitions, Some(1));
    topic.settings.push(("min.insync.replicas".into(), "1".into()));
    let small_topic = TopicSpec::new("small-group", PARTITIONS, None);
    let members = topic.partitions.div_ceil(PARTITIONS_PER_MEMBER) as usize;
    let connect =
        |number, topic, members| ConsumerGroup::connect(&info.bootstrap, &group_id(number), topic, members);
    if !clusters.large_group_rounds.contains_key(&system) {
        create(&info, &small_topic)?;
        create(&info, &topic)?;
        // This round is not measured: it lets the JVM compile the code.
        let mut unmeasured = connect(0, &topic, members)?;
        unmeasured.join();
        unmeasured.await_stable(DEADLINE)?;
        unmeasured.leave(0..members)?;
    }
    let round = *clusters.large_group_rounds.entry(system).and_modify(|round| *round += 1).or_insert(1);
    let mut small = connect(2 * round, &small_topic, SMALL_GROUP_MEMBERS)?;
    small.join();
    let mut large = connect(2 * round + 1, &topic, members)?;
    let idle_cores = cores(&info, scale.measured.min(IDLE_TIME))?;
    let before = small.await_stable(DEADLINE)?;
    let figures = measure_joining(&mut large, &info, idle_cores)?;
    large.await_described_as_stable(DEADLINE)?;
    large.leave(0..members)?;
    let after = small.await_heartbeats(DEADLINE)?;
    small.leave(0..SMALL_GROUP_MEMBERS)?;
    if after != before {
        return Err(CompareError::Invalid(format!(
            "the small group has changed from {before:?} to {after:?}"
        )));
    }
    Ok(figures)
}

/// Ids that all have the same coordinator, because `Aa` and `BB` have the same hash in Java.
fn group_id(number: u32) -> String {
    (0..16).map(|bit| if (number >> bit) & 1 == 0 { "Aa" } else { "BB" }).collect()
}

/// Returns when the brokers have created all partitions.
fn create(info: &ClusterInfo, topic: &TopicSpec) -> Result<(), CompareError> {
    let client = ClusterClient::new(&info.bootstrap)?;
    let first = TopicSpec { partitions: topic.partitions.min(PARTITIONS_PER_REQUEST), ..topic.clone() };
    let mut partitions = client.ensure_topic(&first, DEADLINE)?.partitions.len() as u32;
    while partitions < topic.partitions {
        partitions = topic.partitions.min(partitions + PARTITIONS_PER_REQUEST);
        client.grow_topic(&topic.name, partitions, DEADLINE)?;
    }
    let addresses: Vec<String> = info.bootstrap.split(',').map(str::to_owned).collect();
    probe::write_to_all(&addresses, &topic.name, topic.partitions, DEADLINE)
}

/// The CPU time of all brokers per second.
fn cores(info: &ClusterInfo, over: Duration) -> Result<f64, CompareError> {
    let (started, before) = (Instant::now(), usage_of_all(&info.pids)?.cpu);
    std::thread::sleep(over);
    Ok(usage_of_all(&info.pids)?.cpu.saturating_sub(before).div_duration_f64(started.elapsed()))
}

fn measure_joining(
    group: &mut ConsumerGroup,
    info: &ClusterInfo,
    idle_cores: f64,
) -> Result<Figures, CompareError> {
    info.pids.iter().try_for_each(|pid| reset_peak(*pid))?;
    let (started, before) = (Instant::now(), usage_of_all(&info.pids)?.cpu);
    group.join();
    let members = group.await_stable(DEADLINE)?;
    let (took_s, after) = (started.elapsed().as_secs_f64(), usage_of_all(&info.pids)?);
    Ok(Figures::default()
        .with(STABLE_S, took_s)
        .with(JOINING_CPU_S, after.cpu.saturating_sub(before).as_secs_f64())
        .with(IDLE_CPU_S, idle_cores * took_s)
        .with(JOINED_AGAIN, members.values().filter(|member| member.fenced > 0).count() as f64)
        .with(PEAK_MB, after.peak_bytes as f64 / 1e6))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn group_ids_differ_and_have_the_same_hash() {
        let hash =
            |id: &str| id.bytes().fold(0_i32, |hash, it| hash.wrapping_mul(31).wrapping_add(it.into()));
        let (first, other) = (group_id(0), group_id(5));
        assert_ne!(first, other);
        assert_eq!(hash(&first), hash(&other));
    }
}
