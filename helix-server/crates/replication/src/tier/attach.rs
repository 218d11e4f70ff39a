//! A leader puts the history that the metadata names for its partition into the log.

use std::sync::Arc;

use futures_util::{StreamExt, stream};
use tokio::time::sleep;

use super::Tier;
use super::description::Description;
use super::replica::Shared;
use crate::controller::image::attachments::Folder;
use crate::partition::tier::history::History;
use crate::partition::view::PartitionView;
use crate::shard::mailbox::{ShardMessage, TierMessage};

const AT_ONCE: usize = 16;

/// Runs until it is dropped.
pub(super) async fn run(shared: &Shared) {
    let tier = &*shared.tier;
    loop {
        let due = Vec::from_iter(tier.image.load().attachments().iter().filter_map(|(group, it)| {
            let view = tier
                .partitions
                .get(*group)
                .filter(|view| view.leadership().serving && view.high_watermark() < it.end())?;
            Some((view, *it.origins.last()?))
        }));
        stream::iter(due).for_each_concurrent(AT_ONCE, |(view, origin)| attach(shared, view, origin)).await;
        sleep(shared.round).await;
    }
}

async fn attach(Shared { tier, shards, .. }: &Shared, view: Arc<PartitionView>, origin: (Folder, i64)) {
    let found = load(tier, origin).await;
    view.tier_status().description_error =
        found.as_ref().err().map(|why| format!("can't attach the history: {why}"));
    match found {
        Ok(history) => shards.send(view.group, ShardMessage::Tier(view, TierMessage::Attach(history))),
        Err(_) => sleep(tier.retry_pause()).await,
    }
}

async fn load(tier: &Tier, (folder, end): (Folder, i64)) -> Result<History, String> {
    let found = tier.remote.call(move |store| async move { Description::find(&store, folder).await }).await?;
    // The cluster that wrote it may still run.
    let mut history = found.map(|(_, history)| history).unwrap_or_default();
    history.segments.retain(|it| it.end <= end);
    history.log_start = history.log_start.min(end);
    let advice = || {
        format!(
            "the store no longer describes it up to offset {end}: check the store, and put its descriptions back"
        )
    };
    (history.end() == end).then_some(history).ok_or_else(advice)
}
