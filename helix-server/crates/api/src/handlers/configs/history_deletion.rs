//! Changes of a topic's settings that delete its history in the store (KIP-950). The metadata records such an
//! order, and each leader then moves its log start past the records that only the store has.

use std::collections::BTreeSet;
use std::time::Duration;

use helix_broker::broker::Broker;
use helix_platform::config::topic::tier::{
    DELETE_ON_DISABLE, asks_for_deletion, deletion_needs_level, is_enabled,
};
use helix_platform::levels::Level;
use helix_raft::GroupId;
use helix_replication::controller::commands::ConfigChange;
use helix_replication::controller::image::TopicImage;
use kafka_protocol::ResponseError;
use tokio::time::{sleep, timeout};

use crate::handlers::response::errors::ApiError;

/// Leaders look for orders once a second. The order stands for those that are down.
const DELETION_TIME: Duration = Duration::from_secs(5);
const POLL_PAUSE: Duration = Duration::from_millis(200);

/// Refuses a change that asks for a deletion which would not follow.
pub(super) async fn check(
    broker: &Broker,
    topic: &TopicImage,
    change: &ConfigChange,
) -> Result<(), ApiError> {
    let (image, before, after) = (broker.image(), &topic.configs, change.apply_to(&topic.configs));
    let refuse = |why: String| Err(ApiError::new(ResponseError::InvalidConfig, why));
    // Tools that replace all settings, or change another one, repeat a stored value without meaning anything.
    let is_repeated = !change.replace && after == *before && change.values.contains_key(DELETE_ON_DISABLE);
    if !asks_for_deletion(&after) || (asks_for_deletion(before) && !is_repeated) {
        return Ok(());
    }
    if image.deletes_history(topic.topic_id) {
        return Ok(());
    }
    let has_history = async || !broker.tier_reports(groups_of([topic])).await.is_empty();
    if image.levels().helix() < Level::SAFE_DEFAULTS && (is_enabled(before) || has_history().await) {
        return refuse(deletion_needs_level());
    }
    if is_repeated && has_history().await {
        return refuse(format!(
            "{DELETE_ON_DISABLE}=true was stored when it had no effect. To delete the history, unset it and \
             set it again"
        ));
    }
    Ok(())
}

/// Waits a while until no leader of these topics serves history whose deletion is ordered.
pub(super) async fn await_leaders(broker: &Broker, topics: &[&str]) {
    let image = broker.image();
    let named = topics.iter().filter_map(|name| image.topic_named(name));
    let groups = groups_of(named.filter(|it| image.deletes_history(it.topic_id)).map(|it| &**it));
    let deleted = async {
        while !groups.is_empty() && has_remote_records(broker, &groups).await {
            sleep(POLL_PAUSE).await;
        }
    };
    let _is_finished_later = timeout(DELETION_TIME, deleted).await;
}

async fn has_remote_records(broker: &Broker, groups: &BTreeSet<GroupId>) -> bool {
    let (reports, starts) = (broker.tier_reports(groups.clone()).await, broker.log_starts(groups).await);
    reports.iter().any(|(group, it)| it.local_start > starts.get(group).map_or(0, |(_, start)| *start))
}

fn groups_of<'a>(topics: impl IntoIterator<Item = &'a TopicImage>) -> BTreeSet<GroupId> {
    topics.into_iter().flat_map(|topic| &topic.partitions).map(|it| it.group).collect()
}
