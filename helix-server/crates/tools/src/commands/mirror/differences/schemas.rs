//! Whether the schema ids in copied records mean the same in the destination.

use std::collections::BTreeSet;

use helix_replication::controller::image::internal_topics::SCHEMAS_TOPIC;

use super::difference::Difference;
use crate::mirror::site::Sites;
use crate::mirror::standby::schemas;
use crate::mirror::topics::listing::Listing;

const LEFT_OUT: &str =
    "this leaves out _schemas: a registry in Helix would give the ids in these records to other schemas";
const UNSEEN: &str = "the destination has schemas, and the source shows none: if its records have schema ids, those mean other schemas here";
const COLLIDING: &str = "the destination has other schemas for them, so records would decode wrongly";
const MISSING: &str = "the destination's own registry lacks them, and may give them to other schemas";
const MAX_NAMED: usize = 10;

fn named(ids: &BTreeSet<i32>) -> String {
    let first = Vec::from_iter(ids.iter().take(MAX_NAMED).map(i32::to_string)).join(", ");
    format!("schema ids {first}{}", if ids.len() > MAX_NAMED { " and more" } else { "" })
}

pub(super) async fn differences(
    sites: &mut Sites,
    [source, helix]: [&Listing; 2],
) -> Result<Vec<Difference>, String> {
    Ok(match (source.any_named(SCHEMAS_TOPIC), helix.any_named(SCHEMAS_TOPIC)) {
        (Some(_), None) if !(sites.selects)(SCHEMAS_TOPIC) => vec![Difference::new(SCHEMAS_TOPIC, LEFT_OUT)],
        (None, Some(here)) if !source.feeds(here) => {
            if sites.source.hides(SCHEMAS_TOPIC).await? {
                return Err(format!(
                    "can't see whether the source has {SCHEMAS_TOPIC}: give this login Read on it"
                ));
            }
            vec![Difference::new(SCHEMAS_TOPIC, UNSEEN)]
        }
        (Some(_), Some(here)) if source.original(SCHEMAS_TOPIC, here).is_err() => {
            let ids = schemas::compare(sites).await?;
            let found = [(ids.colliding, COLLIDING), (ids.missing, MISSING)]
                .into_iter()
                .filter(|(ids, _)| !ids.is_empty());
            found.map(|(ids, text)| Difference::new(named(&ids), text)).collect()
        }
        // It is a mirror like any other.
        _ => Vec::new(),
    })
}

/// Fails if new mirrors are due, and ids collide or can't be compared.
pub(crate) async fn check(sites: &mut Sites, [source, helix]: [&Listing; 2]) -> Result<(), String> {
    if source.user_topics().all(|(name, _)| helix.topics.contains_key(name)) {
        return Ok(());
    }
    let reason = match Box::pin(differences(sites, [source, helix])).await {
        Ok(found) => {
            found.into_iter().find(|it| it.text == COLLIDING).map(|it| format!("{}: {}", it.name, it.text))
        }
        Err(error) => Some(format!("the destination has schemas, but this {error}")),
    };
    reason.map_or(Ok(()), |it| Err(format!("{it}. No new mirror is created: use a destination without schemas, or add --allow-schema-collisions if these topics keep their old registry or have no schemas")))
}
