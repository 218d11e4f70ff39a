//! Decides what a migration from an earlier feature level does, and explains it. Pure.
//!
//! A migration rewrites no record. It is one `SetLevels` command, so a crash leaves either level.

use std::collections::BTreeMap;
use std::fmt::Write;

use helix_platform::config::topic::TopicConfig;
use helix_platform::config::{BrokerConfig, ServerConfig};
use helix_platform::levels::Level;
use helix_platform::security::acl::{Acl, Permission, host};
use serde::{Deserialize, Serialize};

use crate::controller::commands::{BaseCommand, ConfigChange, ConfigOperation, ConfigSubject};
use crate::controller::image::{ClusterImage, TopicImage, internal_topics};
use crate::controller::levels;

/// The property with which the operator allows a migration.
pub const CONSENT: &str = "helix.levels.migrate.to";
/// The topic configuration that keeps compaction from beginning.
const COMPACTION_LAG: &str = "min.compaction.lag.ms";
/// A message names this many topics or ACLs.
const MAX_NAMED: usize = 20;

/// What a node says about a migration. Every node is asked, because their configurations may differ.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Consent {
    /// The level that its operator has allowed.
    pub level: Option<Level>,
    /// Whether it compacts the topics that have no `cleanup.policy` of their own.
    pub compacts_by_default: bool,
}

impl Consent {
    pub fn of(broker: &BrokerConfig) -> Self {
        Self {
            level: u16::try_from(broker.levels_migrate_to).ok().filter(|level| *level > 0).map(Level),
            compacts_by_default: TopicConfig::resolve(&BTreeMap::new(), broker).compacts,
        }
    }
}

/// Whether the cluster has stored something at a level at which this node doesn't serve.
pub fn is_needed(image: &ClusterImage, config: &ServerConfig) -> bool {
    !config.levels.serves(image.levels().helix()) && !levels::is_unused(image)
}

/// Whether the operator has named the level. A consent for another level doesn't count.
pub fn is_allowed(config: &ServerConfig) -> bool {
    Consent::of(&config.broker).level == Some(config.levels.lowest_served())
}

/// The topics that would lose their old values: below level 6, `cleanup.policy=compact` has kept all records.
pub fn topics_at_risk<'a>(
    image: &'a ClusterImage,
    broker: &BrokerConfig,
    others_compact_by_default: bool,
) -> Vec<&'a TopicImage> {
    if image.levels().helix() >= Level::COMPACTION {
        return Vec::new();
    }
    let is_at_risk = |topic: &&TopicImage| {
        let compacts = TopicConfig::resolve(&topic.configs, broker).compacts
            || (others_compact_by_default && !topic.configs.contains_key("cleanup.policy"));
        compacts && topic.configs.get(COMPACTION_LAG) != Some(&i64::MAX.to_string())
    };
    topics_of_users(image).filter(is_at_risk).collect()
}

/// The topics that may be above their `retention.bytes`: below level 5, only whole files of the log went.
fn topics_with_size_limit<'a>(image: &'a ClusterImage, broker: &BrokerConfig) -> Vec<&'a TopicImage> {
    if image.levels().helix() >= Level::TAKEOVERS {
        return Vec::new();
    }
    let has_limit = |topic: &&TopicImage| TopicConfig::resolve(&topic.configs, broker).retention_bytes >= 0;
    topics_of_users(image).filter(has_limit).collect()
}

fn topics_of_users(image: &ClusterImage) -> impl Iterator<Item = &TopicImage> {
    image.topics().map(|topic| &**topic).filter(|topic| !internal_topics::is_internal(topic))
}

/// The command that keeps all records of a compacted topic, until the operator undoes it.
pub fn postpone_compaction(topic: &TopicImage) -> BaseCommand {
    let forever = ConfigOperation::Set(i64::MAX.to_string());
    BaseCommand::AlterConfigs(ConfigChange {
        subject: ConfigSubject::Topic(topic.topic_id),
        replace: false,
        values: [(COMPACTION_LAG.to_owned(), forever)].into(),
    })
}

/// Tells the operator how to undo [`postpone_compaction`]. The topic's own lag returns with that.
pub fn advice_after_postponing(topic: &TopicImage) -> String {
    let name = &topic.name;
    let undo = match topic.configs.get(COMPACTION_LAG) {
        Some(own_ms) => format!("set --topic {name} {COMPACTION_LAG}={own_ms}"),
        None => format!("unset --topic {name} {COMPACTION_LAG}"),
    };
    format!(
        "topic {name} gets the largest {COMPACTION_LAG}, so that it keeps its old values. To compact it, run \
         `helix-server configs {undo}` after the migration"
    )
}

/// The Deny ACLs for ranges of hosts, which have no effect below level 18.
fn waiting_denials(image: &ClusterImage) -> Vec<&Acl> {
    let is_waiting = |acl: &&Acl| acl.permission == Permission::Deny && host::range(&acl.host).is_some();
    image.access().acls.iter().filter(is_waiting).collect()
}

/// Why a node without the operator's consent doesn't serve, both ways on, and what a migration would change.
pub fn refusal(image: &ClusterImage, broker: &BrokerConfig, to: Level) -> String {
    let mut text = format!(
        "the data has feature level {}, but this release serves only from level {to} on. The earlier release can \
         still use this data directory. There are two ways on, and neither can be undone:\n  \
         - Upgrade one node at a time to 0.4.0, and run `helix-server cluster raise-level` with that release.\n  \
         - Or stop all nodes, copy their data directories, and start all of them with {CONSENT}={to}.",
        image.levels().helix()
    );
    let topics = topics_at_risk(image, broker, false);
    if !topics.is_empty() {
        let names = name_some(&topics, |topic| match topic.configs.get(COMPACTION_LAG) {
            Some(own_ms) => format!("{} (now {COMPACTION_LAG}={own_ms})", topic.name),
            None => topic.name.clone(),
        });
        let _cannot_fail = write!(
            text,
            "\nThese topics have kept their old values despite cleanup.policy=compact: {names}. The first way \
             compacts them. The second gives them the largest {COMPACTION_LAG}."
        );
    }
    let limited = topics_with_size_limit(image, broker);
    if !limited.is_empty() {
        let names = name_some(&limited, |topic| topic.name.clone());
        let _cannot_fail = write!(
            text,
            "\nThese topics may have kept more than their retention.bytes, and are then cut to it: {names}. To \
             keep those records, raise the limit with the earlier release."
        );
    }
    let denials = waiting_denials(image);
    if !denials.is_empty() {
        let names =
            name_some(&denials, |acl| format!("{:?} from {} on {:?}", acl.principal, acl.host, acl.name));
        let _cannot_fail = write!(text, "\nThese Deny ACLs for ranges of hosts then take effect: {names}.");
    }
    text
}

/// What the operator can do if a node with data of an earlier level can't register.
pub fn advice_without_majority(stored: Level, to: Level) -> String {
    format!(
        "the data directory has feature level {stored}, and no majority of the nodes runs this release. To migrate, \
         stop all nodes, and start all of them with {CONSENT}={to}. If most disks are lost, recover with the \
         earlier release first"
    )
}

/// Checks that a recovery can see the partitions of this node. It would take closed ones for lost.
///
/// # Errors
/// If they wait for a migration.
pub fn check_recoverable(image: &ClusterImage, config: &ServerConfig) -> Result<(), String> {
    if !is_needed(image, config) {
        return Ok(());
    }
    Err(format!(
        "this node has opened no partition, because its metadata has feature level {}: start the other nodes. If \
         most disks are lost, recover with 0.4.0 or with the release that wrote the data, and migrate afterwards",
        image.levels().helix()
    ))
}

fn name_some<T>(all: &[T], name: impl Fn(&T) -> String) -> String {
    let named = Vec::from_iter(all.iter().take(MAX_NAMED).map(name)).join(", ");
    match all.len().saturating_sub(MAX_NAMED) {
        0 => named,
        more => format!("{named}, and {more} more"),
    }
}

#[cfg(test)]
mod tests {
    use helix_platform::levels::HELIX_VERSION;
    use helix_platform::security::acl::{Operation, PatternKind, ResourceKind};

    use super::*;
    use crate::controller::access::AclChange;
    use crate::controller::commands::LevelChange;
    use crate::controller::image::tests::topic;
    use crate::controller::nodes::registration::tests::node;

    fn raise(image: &mut ClusterImage, level: u16) {
        let levels = [(HELIX_VERSION, Level(level))].into_iter().collect();
        image.apply(BaseCommand::SetLevels(LevelChange { levels, voters: Vec::new() })).unwrap();
    }

    fn acl(permission: Permission, host: &str) -> Acl {
        Acl {
            kind: ResourceKind::Topic,
            pattern: PatternKind::Literal,
            name: "orders".into(),
            principal: "User:shop".into(),
            host: host.into(),
            operation: Operation::Read,
            permission,
        }
    }

    fn with_topics(level: u16, topics: &[(&str, &[(&str, &str)])]) -> ClusterImage {
        let mut image = ClusterImage::empty();
        image.apply(node(1, 100, 1, Level::NEWEST)).unwrap();
        raise(&mut image, level);
        for (name, configs) in topics {
            let BaseCommand::CreateTopic(mut new) = topic(name, 1, 1) else { unreachable!() };
            new.configs = configs.iter().map(|(key, value)| ((*key).into(), (*value).into())).collect();
            image.apply(BaseCommand::CreateTopic(new)).unwrap();
        }
        image
    }

    #[test]
    fn the_default_policy_of_another_node_counts_for_topics_without_their_own() {
        let (compact, delete) = (("cleanup.policy", "compact"), ("cleanup.policy", "delete"));
        let image = with_topics(4, &[("a", &[compact]), ("b", &[delete]), ("c", &[])]);
        let names = |others_compact| {
            let topics = topics_at_risk(&image, &BrokerConfig::default(), others_compact);
            let mut names = Vec::from_iter(topics.iter().map(|it| it.name.as_str()));
            names.sort_unstable();
            names.join(" ")
        };
        assert_eq!([names(false), names(true)], ["a", "a c"]);
    }

    #[test]
    fn a_topic_gets_its_own_lag_back() {
        let image = with_topics(4, &[("a", &[("cleanup.policy", "compact"), (COMPACTION_LAG, "5000")])]);
        let advice = advice_after_postponing(image.topic_named("a").unwrap());
        assert!(advice.contains("configs set --topic a min.compaction.lag.ms=5000`"), "{advice}");
        let text = refusal(&image, &BrokerConfig::default(), Level(24));
        assert!(text.contains("a (now min.compaction.lag.ms=5000)"), "{text}");
    }

    #[test]
    fn the_refusal_names_the_topics_whose_size_limit_becomes_exact() {
        let text = |level| {
            let image = with_topics(level, &[("a", &[("retention.bytes", "9")]), ("b", &[])]);
            refusal(&image, &BrokerConfig::default(), Level(24))
        };
        assert!(text(4).contains("cut to it: a."), "{}", text(4));
        assert!(!text(5).contains("retention.bytes"), "{}", text(5));
    }

    #[test]
    fn the_refusal_names_only_the_denials_that_begin_to_take_effect() {
        let mut image = ClusterImage::empty();
        raise(&mut image, 15);
        let added = vec![
            acl(Permission::Deny, "192.0.2.0/24"),
            acl(Permission::Deny, "192.0.2.7"),
            acl(Permission::Allow, "198.51.100.0/24"),
        ];
        image.apply(BaseCommand::AlterAcls(AclChange { removed: Vec::new(), added })).unwrap();
        let text = |image: &ClusterImage| refusal(image, &BrokerConfig::default(), Level(24));
        let ending = r#"then take effect: "User:shop" from 192.0.2.0/24 on "orders"."#;
        assert!(text(&image).ends_with(ending), "{}", text(&image));
        raise(&mut image, 18);
        assert!(!text(&image).contains("Deny"), "{}", text(&image));
    }
}
