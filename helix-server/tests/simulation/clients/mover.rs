//! An administrator that moves partitions at random: away and back, to other numbers of replicas, and with
//! changes of mind. Also asks for drains.

use std::time::Duration;

use helix_platform::watch;
use helix_replication::controller::image::ClusterImage;
use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse, ApiKey, BrokerId,
    UnregisterBrokerRequest, UnregisterBrokerResponse,
};
use rand::RngExt;
use rand::rngs::SmallRng;
use rand::seq::{IteratorRandom, SliceRandom};
use tokio::time::Instant;

use super::call::{Nodes, topic_name};
use crate::network::Place;
use crate::witness::Path;
use crate::witness::asked::Request;

/// The tagged field in which Helix's commands say what to do with a node.
const DRAIN_TAG: i32 = 0x4858;
const MOVES_TAG: i32 = 0x4858;

/// After this time a node repeats a command, and its first attempt may still arrive.
const FIRST_ATTEMPT: Duration = Duration::from_millis(1500);

/// A topic and a partition.
type Named = (String, usize);

/// Asks for other replicas, or cancels a move. Returns whether that has certainly been accepted.
pub(crate) async fn reassign(nodes: &Nodes, (topic, number): &Named, target: Option<&[i32]>) -> bool {
    let replicas = target.map(|target| target.iter().copied().map(BrokerId).collect());
    let partition =
        ReassignablePartition::default().with_partition_index(*number as i32).with_replicas(replicas);
    let topic = ReassignableTopic::default().with_name(topic_name(topic)).with_partitions(vec![partition]);
    let request =
        AlterPartitionReassignmentsRequest::default().with_topics(vec![topic]).with_timeout_ms(2000);
    let Some(node) = nodes.connect_to_any() else { return false };
    let response: Option<AlterPartitionReassignmentsResponse> =
        node.ask(ApiKey::AlterPartitionReassignments, 0, &request).await;
    let code = response.and_then(|response| Some(response.responses.first()?.partitions.first()?.error_code));
    tracing::info!(topic = %request.topics[0].name.0, number, ?target, ?code, "reassigned");
    code == Some(0)
}

/// Moves partitions until `stop` is true.
pub(crate) async fn run(nodes: Nodes, pause_ms: u64, stop: watch::Receiver<bool>) {
    let mut last: Option<Named> = None;
    while !stop.get() {
        let image = nodes.services().first().map(|services| services.broker.image());
        let chosen =
            image.as_ref().and_then(|image| nodes.random(|random| choose(image, last.take(), random)));
        if let Some((partition, target)) = chosen {
            let (asked, replicas) = (&nodes.witness().asked.0, target.as_ref().map(Vec::len));
            asked.lock().entry(partition.clone()).or_default().push(Request { replicas, accepted_for: None });
            let begun = Instant::now();
            let is_accepted = reassign(&nodes, &partition, target.as_deref()).await;
            if is_accepted && begun.elapsed() < FIRST_ATTEMPT {
                let group =
                    image.and_then(|it| Some(it.topic_named(&partition.0)?.partitions[partition.1].group));
                asked
                    .lock()
                    .get_mut(&partition)
                    .expect("just added")
                    .last_mut()
                    .expect("just added")
                    .accepted_for = group;
            }
            if is_accepted && target.is_none() {
                nodes.witness().reach(Path::MoveCancelled);
            }
            last = Some(partition);
        }
        // The pause until the next move.
        tokio::time::sleep(Duration::from_millis(
            nodes.random(|random| random.random_range(0..=2 * pause_ms)),
        ))
        .await;
    }
}

/// Partitions with one or two replicas keep so few, and others at least three: the faults count on that.
fn choose(
    image: &ClusterImage,
    last: Option<Named>,
    random: &mut SmallRng,
) -> Option<(Named, Option<Vec<i32>>)> {
    let all = image.topics().flat_map(|topic| (0..topic.partitions.len()).map(|at| (topic.name.clone(), at)));
    let named = last.filter(|_| random.random_bool(0.6)).or(all.choose(random))?;
    let partition = image.topic_named(&named.0)?.partitions.get(named.1)?;
    if image.moves().of(partition.group).is_some() && random.random_bool(0.4) {
        return Some((named, None));
    }
    let is_pair = image.topic_named(&named.0)?.configs.contains_key(super::admin::ISR_SHRINK)
        && crate::plan::SMALL_TOPICS.iter().all(|it| it.0 != named.0);
    let count = match partition.replicas.len() {
        count if named.0.starts_with("__") => count,
        _ if is_pair => 2 + usize::from(random.random_bool(0.2)),
        1 | 2 => random.random_range(1..=2),
        _ => 3 + usize::from(random.random_bool(0.2)),
    };
    let mut nodes: Vec<i32> = image.brokers().map(|broker| broker.node.get()).collect();
    nodes.shuffle(random);
    Some((named, Some(nodes.get(..count)?.to_vec())))
}

/// Asks once to drain a node, or to keep it after all.
pub(crate) async fn drain(nodes: Nodes, place: Place, cancels: bool) {
    let action = if cancels { "\"cancel\"" } else { "\"begin\"" };
    let request = UnregisterBrokerRequest::default()
        .with_broker_id(BrokerId(place as i32 + 1))
        .with_unknown_tagged_field(DRAIN_TAG, action.into());
    let Some(node) = nodes.connect_to_any() else { return };
    let response: Option<UnregisterBrokerResponse> = node.ask(ApiKey::UnregisterBroker, 0, &request).await;
    tracing::info!(node = place + 1, action, response = ?response.map(|it| it.error_message), "asked for a drain");
}

/// Lets retention and compaction continue after a recovery of the metadata.
pub(crate) async fn release_hold(nodes: &Nodes) {
    let request = AlterPartitionReassignmentsRequest::default()
        .with_unknown_tagged_field(MOVES_TAG, "\"release_hold\"".into());
    loop {
        if let Some(node) = nodes.connect_to_any()
            && let Some(response) = node
                .ask::<AlterPartitionReassignmentsResponse>(ApiKey::AlterPartitionReassignments, 0, &request)
                .await
            && response.error_code == 0
        {
            return;
        }
        // An operator waits before the next attempt.
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
}
