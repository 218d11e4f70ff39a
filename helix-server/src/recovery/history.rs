//! Finds what object storage has of a partition without a leader.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use helix_raft::{GroupId, planted};
use thiserror::Error;
use tokio::time::{Instant, sleep};

use crate::broker::Broker;
use crate::config::tiering::{ENABLE, is_enabled, is_true};
use crate::controller::attachments::Attachment;
use crate::levels::Level;
use crate::store::StoreError;
use crate::tier::description::Description;
use crate::tier::members::NOT_OWNED;
use crate::tier::object::{SEGMENTS, parse_name};

const PROOF_TIME: Duration = Duration::from_secs(10);
const PROOF_PAUSE: Duration = Duration::from_millis(200);
pub(crate) const DELETE_ON_DISABLE: &str = "remote.log.delete.on.disable";

/// Switching tiering off keeps the history.
pub(crate) fn may_have_some(configs: &BTreeMap<String, String>) -> bool {
    is_enabled(configs)
        || (configs.contains_key(ENABLE) && !configs.get(DELETE_ON_DISABLE).is_some_and(|it| is_true(it)))
}

pub(crate) struct Found {
    pub(crate) offsets: Range<i64>,
    /// What lets a replica continue after them.
    pub(crate) attachment: Attachment,
}

/// Why no replica can continue after the history.
#[derive(Debug, Error)]
pub(crate) enum HistoryError {
    /// The store has segments up to this offset. No waiting mends that.
    #[error(
        "it was not described, which takes feature level {}; only the old disk can tell",
        Level::ATTACHMENTS
    )]
    NotDescribed { end: i64 },
    #[error("{0}")]
    Unavailable(String),
}

impl From<StoreError> for HistoryError {
    fn from(error: StoreError) -> Self {
        Self::Unavailable(error.to_string())
    }
}

pub(crate) async fn find(broker: &Broker, group: GroupId) -> Result<Option<Found>, HistoryError> {
    let (tier, stores) = (broker.tier(), &broker.health().view().stores);
    if !tier.has_level()
        || !(tier.remote.exists() || stores.reports().any(|it| it.has_store))
        || planted("history-left-behind")
    {
        return Ok(None);
    }
    // The proof takes seconds after a start.
    let until = broker.parts.started + PROOF_TIME;
    while !tier.is_proven() && stores.fault.is_none() && Instant::now() < until {
        sleep(PROOF_PAUSE).await;
    }
    if tier.owns_store() == Some(false) {
        return Err(HistoryError::Unavailable(NOT_OWNED.to_owned()));
    }
    let folder = tier.remote.own_folder(group);
    match tier.remote.call(move |store| async move { Description::find(&store, folder).await }).await? {
        Some((Description { attachment, .. }, history)) => {
            let found = Found { offsets: history.log_start..attachment.end(), attachment };
            Ok(Some(found).filter(|it| it.offsets.end > 0))
        }
        // Without most nodes there is no proof. A description counts even then, but its absence doesn't.
        None if !tier.is_proven() => {
            let why = stores.fault.clone().unwrap_or_else(|| "this node may have another store".to_owned());
            Err(HistoryError::Unavailable(why))
        }
        None if broker.image().attachments().contains_key(&group) => Ok(None),
        None => {
            let names = tier.remote.names(folder.path(SEGMENTS)).await?;
            let ends = names.iter().map(|name| parse_name(name).map_or(i64::MAX, |(_, end)| end));
            ends.max().map_or(Ok(None), |end| Err(HistoryError::NotDescribed { end }))
        }
    }
}
