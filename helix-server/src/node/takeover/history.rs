//! Finds the history of a tiered partition that has lost all its disks, so that it doesn't start at offset 0.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use helix_raft::{GroupId, planted};
use tokio::time::{Instant, sleep, timeout_at};

use super::{GROUPS_PER_MESSAGE, RECORD_TIMEOUT};
use crate::broker::Broker;
use crate::config::tiering::{ENABLE, is_enabled, is_true};
use crate::controller::attachments::Attachment;
use crate::controller::later_commands::Command;
use crate::levels::Level;
use crate::tier::description::Description;
use crate::tier::members::NOT_OWNED;
use crate::tier::object::SEGMENTS;

/// The command waits for the answer. It can be repeated for the rest.
const TIMEOUT: Duration = Duration::from_secs(10);
const AT_ONCE: usize = 32;
const DELETE_ON_DISABLE: &str = "remote.log.delete.on.disable";

/// Switching tiering off keeps the history.
pub(super) fn may_have_some(configs: &BTreeMap<String, String>) -> bool {
    is_enabled(configs)
        || (configs.contains_key(ENABLE) && !configs.get(DELETE_ON_DISABLE).is_some_and(|it| is_true(it)))
}

/// Records the history of these groups in the metadata. Each says whether its topic is tiered. Returns those
/// that must not start, with the reason.
pub(super) async fn attach(broker: &Broker, groups: Vec<(GroupId, bool)>) -> Vec<(GroupId, String)> {
    let (deadline, mut found, mut refused) = (Instant::now() + TIMEOUT, Vec::new(), Vec::new());
    let search = |(group, is_tiered)| async move {
        (
            group,
            is_tiered,
            timeout_at(deadline, find(broker, group)).await.unwrap_or(Err("the store is slow".to_owned())),
        )
    };
    for (group, is_tiered, outcome) in
        stream::iter(groups).map(search).buffered(AT_ONCE).collect::<Vec<_>>().await
    {
        match outcome {
            Ok(history) => found.extend(history.map(|it| (group, it))),
            Err(why) if is_tiered => refused.push((group, format!("the store may have its history, but {why}. Run this again later. To give the history up, first set \
                     remote.storage.enable=false and {DELETE_ON_DISABLE}=true"))),
            // No failure of the store holds up other topics.
            Err(_) => found.extend(broker.image().attachments().get(&group).map(|_| (group, Attachment::default()))),
        }
    }
    for part in found.chunks(GROUPS_PER_MESSAGE) {
        if let Err(error) = broker
            .controller()
            .submit_any(Command::Attach(part.to_vec()), Instant::now() + RECORD_TIMEOUT)
            .await
        {
            refused.extend(part.iter().map(|(group, _)| (*group, error.to_string())));
        }
    }
    refused
}

async fn find(broker: &Broker, group: GroupId) -> Result<Option<Attachment>, String> {
    let (tier, stores) = (broker.tier(), &broker.health().view().stores);
    if !tier.has_level()
        || !(tier.remote.exists() || stores.reports().any(|it| it.has_store))
        || planted("history-left-behind")
    {
        return Ok(None);
    }
    // The proof takes seconds after a start.
    while !tier.is_proven() && stores.fault.is_none() {
        sleep(TIMEOUT / 50).await;
    }
    if !tier.is_proven() {
        return Err(stores.fault.clone().unwrap_or_default());
    }
    if tier.owns_store() == Some(false) {
        return Err(NOT_OWNED.to_owned());
    }
    let folder = tier.remote.own_folder(group);
    match tier.remote.call(move |store| async move { Description::find(&store, folder).await }).await? {
        Some((description, _)) => Ok(Some(description.attachment).filter(|it| it.end() > 0)),
        None if broker.image().attachments().contains_key(&group)
            || tier.remote.names(folder.path(SEGMENTS)).await?.is_empty() =>
        {
            Ok(None)
        }
        None => Err(format!(
            "it was not described, which takes feature level {}; only the old disk can tell",
            Level::ATTACHMENTS
        )),
    }
}
