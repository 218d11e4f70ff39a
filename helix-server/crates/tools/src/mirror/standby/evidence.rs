//! Asks a source whether it has lost metadata, records or group offsets.

use std::time::Duration;

use helix_platform::ops::reports::mirror_fields::{tag_value, tagged};
use helix_platform::ordered::CollectOrdered;
use helix_replication::controller::image::internal_topics::GROUPS_TOPIC;
use kafka_protocol::messages::describe_quorum_request::{PartitionData, TopicData};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{DescribeQuorumRequest, MetadataRequest};
use tokio::time::timeout;

use super::point::{OffsetLogs, Point, Quorum, Verdict};
use crate::client::cluster::topic_name;
use crate::mirror::lookups::{Bound, EpochEnds, Lookup};
use crate::mirror::shared::{History, Shared};
use crate::mirror::site::Site;
use crate::mirror::survey::{Loss, Survey};
use crate::mirror::topics::listing::Listing;

/// Without a leader of the metadata, Kafka would wait for a minute.
const QUORUM_TIMEOUT: Duration = Duration::from_secs(6);

pub(super) async fn quorum(site: &mut Site, source: &Listing, known: &Point) -> Result<Quorum, String> {
    let topic = TopicData::default()
        .with_topic_name(topic_name("__cluster_metadata"))
        .with_partitions(vec![PartitionData::default()]);
    let request = DescribeQuorumRequest::default()
        .with_topics(vec![topic])
        .with_unknown_tagged_fields(tagged(&known.entry_index()));
    let side = site.side;
    let leaderless = || side.says("its metadata has no leader");
    let response = timeout(QUORUM_TIMEOUT, site.any(&request, 0..=1)).await.map_err(|_| leaderless())??;
    side.check(response.error_code, None)?;
    let log = response.topics.first().and_then(|it| it.partitions.first()).ok_or_else(leaderless)?;
    side.check(log.error_code, None)?;
    let (Ok(term), Ok(end)) = (log.leader_epoch.try_into(), log.high_watermark.try_into()) else {
        return Err(leaderless());
    };
    if site.listing_of(Some(GROUPS_TOPIC)).await?.cluster_id != source.cluster_id {
        return Err(side.says("another cluster has its address"));
    }
    let (lineage, mut others) = (tag_value(&response.unknown_tagged_fields), Vec::new());
    if lineage.as_ref().is_some_and(|it| known.has_other_runs(it)) {
        // A node with a new disk, or one that has started late, can't tell what the others can.
        let responses =
            site.each(source.nodes.keys().map(|it| (*it, request.clone())).collect_map(), 0..=1).await;
        others.extend(responses.into_iter().filter_map(|(_, it)| tag_value(&it.ok()?.unknown_tagged_fields)));
    }
    Ok(Quorum { term, end, is_helix: source.has_mirrors, lineage, others })
}

/// Partitions that don't answer are compared another time.
pub(super) async fn offsets(site: &mut Site, source: &Listing, known: &mut OffsetLogs) -> Verdict {
    let Some(topic) = source.topics.get(GROUPS_TOPIC) else { return Verdict::Sound };
    if known.topic_id != topic.id {
        *known = OffsetLogs::of_topic(topic.id);
    }
    let logs = Vec::from_iter(topic.partitions(GROUPS_TOPIC));
    let ends = Bound::HighWatermark.at(site, source, &logs).await;
    // This request names the leader's epoch, so its success shows in which epoch the end was reached.
    let epochs = logs.into_iter().filter(|it| ends.of(it).is_ok()).filter_map(|log| {
        let current = source.leader(&log)?.epoch;
        let epoch = known.epoch(log.1).unwrap_or(current);
        Some((log, (current, epoch)))
    });
    let epochs = EpochEnds(epochs.collect_map());
    let epoch_ends = epochs.at(site, source, &epochs.partitions()).await;
    for (log, (current, _)) in &epochs.0 {
        if let (Ok(end), Ok((_, epoch_end))) = (ends.of(log), epoch_ends.of(log))
            && !known.note(log.1, *current, *end, *epoch_end)
        {
            return Verdict::WentBack(format!("it has lost group offsets, in {GROUPS_TOPIC}-{}", log.1));
        }
    }
    Verdict::Sound
}

/// Only `lanes` notice other records in the same epoch.
pub(super) async fn records(
    site: &mut Site,
    [source, helix]: [&Listing; 2],
    survey: &Survey,
    lanes: Option<&Shared>,
) -> Verdict {
    let losses = source.pairs(helix).flat_map(|(name, _, mirror)| {
        mirror.partitions(name).filter_map(move |it| {
            let is_truncated = lanes.is_some_and(|all| all.history((mirror.id, it.1)) == History::Truncated);
            let loss = is_truncated.then_some(Loss::Certain).or(survey.get(&it).and_then(|line| line.loss));
            Some((loss?, it))
        })
    });
    let Some((loss, (topic, index))) = losses.max() else { return Verdict::Sound };
    if loss == Loss::Certain && is_same_topic(site, source, &topic).await {
        return Verdict::WentBack(format!("it has lost records of {topic}-{index}"));
    }
    Verdict::Unsure(format!(
        "the source shows less of {topic}-{index} than its mirror has; if that lasts, promote the standby with --force, or delete that mirror"
    ))
}

/// Offsets are looked up by name, so a topic that was just created again looks truncated. All nodes are
/// asked, because one may lag.
async fn is_same_topic(site: &mut Site, source: &Listing, name: &str) -> bool {
    let request = MetadataRequest::default()
        .with_topics(Some(vec![MetadataRequestTopic::default().with_name(Some(topic_name(name)))]))
        .with_allow_auto_topic_creation(false);
    let responses =
        site.each(source.nodes.keys().map(|it| (*it, request.clone())).collect_map(), 12..=12).await;
    let topics = Vec::from_iter(responses.into_iter().flat_map(|(_, it)| it).flat_map(|it| it.topics));
    !topics.is_empty() && topics.iter().all(|it| it.topic_id == source.topics[name].id)
}
