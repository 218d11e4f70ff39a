//! Tells the user before retention or compaction removes records by surprise.

mod expiry;
mod policy;

use std::collections::BTreeMap;

use helix_platform::config::topic::tier::{
    DELETE_ON_DISABLE, ENABLE, asks_for_deletion, deletion_needs_level, is_true,
};
use helix_platform::levels::{HELIX_VERSION, Level};
use helix_platform::ops::reports::losses::outside_gaps;
use helix_platform::ops::reports::tier::{DescribedTier, TIER_TAG};
use helix_platform::ordered::CollectOrdered;

pub(super) use self::expiry::Expiry;
use self::policy::{Changes, Policy, Removal};
use super::failure::Failure;
use super::input::confirm::Confirmation;
use super::input::position::limits_now;
use super::input::time;
use super::output::{counted, warn};
use super::topics::list::{Sizes, sizes};
use crate::client::cluster::Cluster;
use crate::client::configs::{Config, Resource};
use crate::client::records::offsets::Isolation;
use crate::client::topics::Topic;

/// With a shorter retention, all records count as deleted: its unit may be a slip.
const SOON_MS: i64 = 3_600_000;
const MAX_NAMED_TOPICS: usize = 10;

/// Asks if these changes would delete records, or if that can't be found out. Refuses a deletion that would
/// not follow.
pub(super) async fn confirm(
    cluster: &mut Cluster,
    confirmation: Confirmation,
    resource: &Resource,
    changes: &Changes,
) -> Result<(), Failure> {
    check_level(cluster, resource, changes).await?;
    let (topics, node) = match resource {
        _ if !confirmation.is_needed() || !(policy::is_affected(changes) || affects_history(changes)) => {
            return Ok(());
        }
        Resource::Group(_) | Resource::Loggers(_) => return Ok(()),
        Resource::Topic(name) => (cluster.topics(std::slice::from_ref(name)).await?, cluster.controller_id()),
        Resource::AllBrokers => (cluster.all_topics().await?, cluster.controller_id()),
        Resource::Broker(node) => (cluster.all_topics().await?, *node),
    };
    let is_default = !matches!(resource, Resource::Topic(_));
    let of_broker = match is_default || changes.iter().any(|(_, value)| value.is_none()) {
        true => cluster.configs(&Resource::Broker(node)).await.unwrap_or_default(),
        false => Vec::new(),
    };
    let (mut previews, mut sizes) = (Vec::new(), None);
    for topic in &topics {
        let configs = cluster.visible_configs(&topic.name).await;
        let (old, new) = (Policy::of(&configs), Policy::after(&configs, &of_broker, resource, changes));
        let mut removals = if policy::is_affected(changes) { old.removals(&new) } else { Vec::new() };
        removals.extend(deletes_history(&configs, changes).then_some(Removal::History));
        let losses = losses(cluster, topic, &removals, &mut sizes).await;
        if !losses.is_empty() && previews.len() == MAX_NAMED_TOPICS {
            previews.push("Further topics lose records too.\n".to_owned());
            break;
        }
        previews.extend(
            (!losses.is_empty()).then(|| format!("Topic {}:\n{}{losses}", topic.name, old.differences(&new))),
        );
    }
    previews.extend(hidden_losses(&of_broker, resource, changes).filter(|_| is_default));
    if previews.is_empty() { Ok(()) } else { confirmation.ask(&previews.concat()) }
}

/// Says that a change of retention or compaction has no effect yet.
pub(super) async fn warn_of_hold(cluster: &mut Cluster, changes: &Changes) {
    if policy::is_affected(changes) && cluster.is_holding().await.is_ok_and(|it| it) {
        warn("since the recovery, retention and compaction wait for `helix-server cluster release`");
    }
}

/// What retention and compaction would remove now from these topics, in lines by topic.
pub(super) async fn by_present_settings(
    cluster: &mut Cluster,
    names: &[String],
) -> Result<BTreeMap<String, String>, Failure> {
    let hidden = "You may not see its settings, so it can lose records.\n";
    let (mut all, mut sizes) =
        (BTreeMap::from_iter(names.iter().map(|it| (it.clone(), hidden.to_owned()))), None);
    for topic in cluster.all_topics().await? {
        let configs = if all.contains_key(&topic.name) {
            cluster.visible_configs(&topic.name).await
        } else {
            Vec::new()
        };
        if !configs.is_empty() {
            let policy = Policy::of(&configs);
            let lines = losses(cluster, &topic, &Policy::keeping_all().removals(&policy), &mut sizes).await;
            all.insert(topic.name, if lines.is_empty() { lines } else { policy.limits() + &lines });
        }
    }
    all.retain(|_, lines| !lines.is_empty());
    Ok(all)
}

/// Refuses a deletion of history below its level. During an upgrade, the change may go to a node of 0.4.0,
/// which would store it without effect.
async fn check_level(cluster: &mut Cluster, resource: &Resource, changes: &Changes) -> Result<(), Failure> {
    let is_below = cluster.about().is_some_and(|about| {
        let level = about.finalized_features.iter().find(|it| it.name.as_str() == HELIX_VERSION);
        level.is_some_and(|it| i32::from(it.max_version_level) < i32::from(Level::SAFE_DEFAULTS.0))
    });
    let name = match resource {
        Resource::Topic(name) if is_below && affects_history(changes) => name,
        _ => return Ok(()),
    };
    let configs = cluster.visible_configs(name).await;
    if configs.is_empty() || !deletes_history(&configs, changes) {
        return Ok(());
    }
    let topics = cluster.topics(std::slice::from_ref(name)).await?;
    let tiers: BTreeMap<_, DescribedTier> = cluster.reports(TIER_TAG, &Vec::from_iter(&topics)).await;
    let is_tiered = configs.iter().any(|it| it.name == ENABLE && it.value.as_deref().is_some_and(is_true));
    if is_tiered || !tiers.is_empty() {
        return Err(Failure::new(format!("topic {name}: {}", deletion_needs_level())));
    }
    Ok(())
}

fn affects_history(changes: &Changes) -> bool {
    changes.iter().any(|(name, _)| [ENABLE, DELETE_ON_DISABLE].contains(&name.as_str()))
}

/// Whether a change orders the deletion of a topic's history, or may do so because its settings are hidden.
fn deletes_history(configs: &[Config], changes: &Changes) -> bool {
    let before = configs.iter().filter_map(|it| Some((it.name.clone(), it.value.clone()?))).collect_map();
    let mut after = before.clone();
    if configs.is_empty() {
        after.insert(DELETE_ON_DISABLE.to_owned(), "true".to_owned());
    }
    after.extend(changes.iter().map(|(name, value)| (name.clone(), value.clone().unwrap_or_default())));
    affects_history(changes) && !asks_for_deletion(&before) && asks_for_deletion(&after)
}

/// With ACLs, a default also holds for topics that the user's list lacks.
fn hidden_losses(of_broker: &[Config], resource: &Resource, changes: &Changes) -> Option<String> {
    let is_authorizer = |it: &Config| {
        it.name == "authorizer.class.name" && it.value.as_ref().is_some_and(|name| !name.is_empty())
    };
    let (old, new) = (Policy::of(of_broker), Policy::after(of_broker, of_broker, resource, changes));
    let may_lose =
        (of_broker.is_empty() || of_broker.iter().any(is_authorizer)) && !old.removals(&new).is_empty();
    may_lose.then(|| format!("Topics that you may not see can lose records.\n{}", old.differences(&new)))
}

/// A line for each removal that finds records.
async fn losses(
    cluster: &mut Cluster,
    topic: &Topic,
    removals: &[Removal],
    known: &mut Option<Sizes>,
) -> String {
    if removals.is_empty() {
        return String::new();
    }
    let partitions = Vec::from_iter(topic.partitions.iter().map(|it| (topic.name.clone(), it.index)));
    let (first, next, mut errors) = limits_now(cluster, &partitions).await;
    let lost = cluster.losses(&partitions).await.map_err(|error| errors.push(error)).unwrap_or_default();
    let span =
        |(key, end): (_, &i64)| first.get(key).map_or(0, |first| outside_gaps(lost.of(key), *first..*end));
    let (all, mut lines) = (next.iter().map(span).sum::<i64>(), Vec::new());
    for removal in removals.iter().filter(|_| all > 0) {
        lines.extend(match *removal {
            Removal::OlderThanMs(..SOON_MS) => Some(format!("This soon deletes all records: up to {all}.")),
            Removal::OlderThanMs(age_ms) => {
                let before_ms = (time::now_ms() - age_ms).max(0);
                let (kept, more) = cluster.offsets_now(&partitions, before_ms, Isolation::Uncommitted).await;
                errors.extend(more);
                let lost: i64 = next.iter().map(|(key, end)| span((key, kept.get(key).unwrap_or(end)))).sum();
                let (all, before) = (counted(all, "record"), time::format(before_ms));
                (lost > 0).then(|| format!("This deletes up to {lost} of {all}: those from before {before}."))
            }
            Removal::BeyondBytes(max_bytes) => {
                if known.is_none() {
                    *known = sizes(cluster, true).await.map_err(|error| errors.push(error)).ok();
                }
                known.as_ref().and_then(|sizes| excess(sizes.get(&topic.name)?, max_bytes))
            }
            Removal::History => {
                let reports: BTreeMap<_, DescribedTier> = cluster.reports(TIER_TAG, &[topic]).await;
                // Each later leader deletes what its own disk lacks, which may be more than this one lacks.
                let uploaded_end = |key| reports.get(key).and_then(|it| it.uploaded_end.as_ref());
                let lost: i64 =
                    next.iter().map(|(key, end)| span((key, uploaded_end(key).unwrap_or(end)))).sum();
                let all = counted(all, "record");
                (lost > 0).then(|| format!("This deletes up to {lost} of {all}: those that the store has."))
            }
            Removal::Superseded => {
                Some(format!("Of {}, compaction keeps only the newest of each key.", counted(all, "record")))
            }
            Removal::Tombstones => {
                Some("Compaction deletes old tombstones, which consumers may not have read.".to_owned())
            }
            Removal::Unknown => Some(format!(
                "Some settings are unknown, so this may delete up to {}.",
                counted(all, "record")
            )),
        });
    }
    lines.extend(
        errors.first().map(|error| format!("This may delete records that can't be counted: {error}")),
    );
    lines.iter().flat_map(|line| ["  ", line, "\n"]).collect()
}

fn excess(replicas: &[(i32, i64)], max_bytes: i64) -> Option<String> {
    let larger = replicas.iter().copied().filter(|(_, bytes)| *bytes > max_bytes).collect_map();
    let (all, partitions): (i64, _) = (larger.values().sum(), counted(larger.len(), "partition"));
    let percent = 100 - (100 * larger.len() as i64 * max_bytes).checked_div(all)?;
    Some(format!("This deletes the oldest records of {partitions}: up to {percent} % of {all} bytes."))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn history_goes_with_the_change_that_completes_both_settings() {
        let config = |(name, value): (&str, &str)| Config {
            name: name.to_owned(),
            value: Some(value.to_owned()),
            source: String::new(),
            is_own: true,
            is_read_only: false,
            synonyms: Vec::new(),
        };
        let deletes = |enable, delete, (name, value): (&str, Option<&str>)| {
            let configs = [(ENABLE, enable), (DELETE_ON_DISABLE, delete)].map(config);
            deletes_history(&configs, &[(name.to_owned(), value.map(str::to_owned))])
        };
        assert!(deletes("true", "true", (ENABLE, Some("false"))) && deletes("true", "true", (ENABLE, None)));
        assert!(deletes("false", "false", (DELETE_ON_DISABLE, Some("true"))));
        assert!(!deletes("true", "false", (ENABLE, Some("false"))));
        assert!(!deletes("true", "false", (DELETE_ON_DISABLE, Some("true"))));
        assert!(!deletes("false", "true", (ENABLE, Some("false"))));
    }

    #[test]
    fn a_lower_or_unknown_default_may_cost_hidden_topics_their_records() {
        let config = |(name, value): (&str, Option<&str>)| Config {
            name: name.to_owned(),
            value: value.map(str::to_owned),
            source: String::new(),
            is_own: false,
            is_read_only: false,
            synonyms: Vec::new(),
        };
        let secured = [
            ("authorizer.class.name", Some("acl")),
            ("log.cleanup.policy", Some("delete")),
            ("log.retention.bytes", Some("-1")),
            ("log.retention.hours", Some("1")),
            ("log.retention.ms", None),
        ]
        .map(config);
        let asks = |of_broker, age_ms: i64| {
            hidden_losses(
                of_broker,
                &Resource::AllBrokers,
                &[("log.retention.ms".to_owned(), Some(age_ms.to_string()))],
            )
            .is_some()
        };
        assert!(asks(&secured, 7) && asks(&[], 3_600_001));
        assert!(!asks(&secured, 3_600_001) && !asks(&secured[1..], 7));
    }
}
