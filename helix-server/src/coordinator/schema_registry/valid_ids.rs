//! The ids that a topic with schema validation accepts.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::{Instant, timeout_at};

use super::sender::Sender;
use super::service::SchemaRegistry;
use crate::schemas::rest::{RestRequest, encoded};

/// For so long, a topic may still accept the id of a deleted version.
const CACHE_TIME: Duration = Duration::from_secs(60);

impl SchemaRegistry {
    /// Those of the ids that the subject lacks; `None` if the registry doesn't tell in time.
    pub(crate) async fn unknown_ids(
        &self,
        subject: String,
        ids: BTreeSet<u32>,
        until: Instant,
    ) -> Option<BTreeSet<u32>> {
        let asked = Instant::now();
        if self
            .valid_ids
            .lock()
            .get(&subject)
            .is_some_and(|(valid, since)| asked < *since + CACHE_TIME && ids.is_subset(valid))
        {
            return Some(BTreeSet::new());
        }
        let request = RestRequest::get(format_args!("/helix/ids/{}", encoded(&subject)));
        let valid: BTreeSet<u32> =
            timeout_at(until, self.ask(Sender::Node, request)).await.ok()?.read().ok()?;
        let (unknown, mut cache) = (&ids - &valid, self.valid_ids.lock());
        if cache.insert(subject, (valid, asked)).is_none() && cache.len().is_power_of_two() {
            cache.retain(|_, (_, since)| since.elapsed() < CACHE_TIME);
        }
        Some(unknown)
    }
}
