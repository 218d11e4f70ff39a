//! What the schema registry means for topics: its own configuration, and the validation of records.

use std::collections::BTreeMap;
use std::time::Duration;

use helix_kafka::batch::SchemaIds;
use helix_platform::config::topic::{REGISTRY, SCHEMA_VALIDATION};
use helix_replication::controller::image::TopicImage;
use helix_replication::partition::append::request::AppendError;
use tokio::time::Instant;

use crate::handlers::context::Services;

/// For how long a produce request holds up its connection to ask the registry.
const MAX_WAIT: Duration = Duration::from_secs(2);

pub(crate) type Configs = BTreeMap<String, String>;

/// Checks a change of a topic's configurations. `is_named` tells whether it sets or deletes one.
pub(crate) fn check_configs(
    before: &Configs,
    after: &Configs,
    is_named: impl Fn(&str) -> bool,
) -> Result<(), String> {
    if is_named(REGISTRY) || before.get(REGISTRY) != after.get(REGISTRY) {
        return Err(format!(
            "only `helix-server schemas` changes {REGISTRY}: use IncrementalAlterConfigs, and leave it out"
        ));
    }
    let is_changed = |name: &&str| before.contains_key(REGISTRY) && before.get(*name) != after.get(*name);
    if let Some(name) = ["cleanup.policy", "helix.write.durability"].into_iter().find(is_changed) {
        return Err(format!(
            "the topic of the schema registry is always compacted and synced: leave {name} as it is"
        ));
    }
    Ok(())
}

/// Whether keys, and whether values, need a schema id.
pub(super) fn validated_sides(topic: &TopicImage) -> [bool; 2] {
    SCHEMA_VALIDATION.map(|name| topic.configs.get(name).is_some_and(|it| it.eq_ignore_ascii_case("true")))
}

/// All batches of a request share `until`.
pub(super) async fn check_ids(
    services: &Services,
    topic: &str,
    found: &SchemaIds,
    until: &mut Option<Instant>,
) -> Result<(), AppendError> {
    for (side, suffix) in ["key", "value"].into_iter().enumerate() {
        let ids = found.of(side);
        if !ids.is_empty() {
            let until = *until.get_or_insert_with(|| Instant::now() + MAX_WAIT);
            let unknown = services.schemas.unknown_ids(format!("{topic}-{suffix}"), ids, until).await;
            found.refuse(side, &unknown.ok_or(AppendError::SchemasUnchecked)?)?;
        }
    }
    Ok(())
}
