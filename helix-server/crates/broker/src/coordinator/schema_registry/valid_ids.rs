//! The ids that a topic with schema validation accepts.

use std::collections::BTreeSet;
use std::time::Duration;

use helix_kafka::schema_framing::SchemaId;
use helix_schemas::rest::{RestRequest, encoded};
use tokio::time::{Instant, timeout_at};

use super::sender::Sender;
use super::service::{SchemaRegistry, ValidIds};

/// For so long, a topic may still accept the id of a deleted version.
const FRESH_TIME: Duration = Duration::from_secs(1);
/// The same while the registry doesn't answer.
const CACHE_TIME: Duration = Duration::from_secs(60);
/// How long a batch with known ids waits for it.
const REFRESH_TIME: Duration = Duration::from_millis(100);

impl SchemaRegistry {
    /// Those of the ids that the subject lacks; `None` if the registry doesn't tell in time.
    pub async fn unknown_ids(
        &self,
        subject: String,
        ids: BTreeSet<SchemaId>,
        until: Instant,
    ) -> Option<BTreeSet<SchemaId>> {
        let now = Instant::now();
        let is_usable = |it: &&mut ValidIds| now < it.known_at + CACHE_TIME && ids.is_subset(&it.ids);
        let were_valid = match self.valid_ids.lock().get_mut(&subject).filter(is_usable) {
            Some(known) if now < known.asked_at + FRESH_TIME => return Some(BTreeSet::new()),
            known => known.map(|it| it.asked_at = now).is_some(),
        };
        // Without the parameter, 0.4.0 leaves out the GUIDs.
        let request = RestRequest::get(format_args!("/helix/ids/{}?guids=true", encoded(&subject)));
        let until = if were_valid { until.min(now + REFRESH_TIME) } else { until };
        let Ok(Ok(valid)) = timeout_at(until, self.ask(Sender::Node, request)).await.map(|it| it.read())
        else {
            return were_valid.then(BTreeSet::new);
        };
        let valid = ValidIds { ids: valid, known_at: now, asked_at: now };
        let (unknown, mut cache) = (&ids - &valid.ids, self.valid_ids.lock());
        if cache.insert(subject, valid).is_none() && cache.len().is_power_of_two() {
            cache.retain(|_, it| it.known_at.elapsed() < CACHE_TIME);
        }
        Some(unknown)
    }
}
