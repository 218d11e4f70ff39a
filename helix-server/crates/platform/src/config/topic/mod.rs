//! Topic configurations. Every configuration that is valid for Kafka is accepted, stored and shown, so that
//! topics can be copied from other clusters. Helix logs those that have no effect.

pub mod compaction;
pub(super) mod defaults;
mod durability;
pub mod flush;
pub mod leader_racks;
mod table;
pub mod tier;
pub mod tier_rules;
pub mod via_store;

use std::collections::BTreeMap;

use helix_kafka::batch::{StoredCompression, TimestampRule};
use thiserror::Error;

use self::compaction::TopicCompaction;
pub use self::defaults::OnBrokers;
use self::flush::FlushLimits;
pub use self::table::TOPIC_PROPERTIES;
use self::tier::Tiering;
use super::sources::suggest;
use super::value::kind::{ConfigKind, Parsed, Valid, parse};
use super::value::{CompressionType, GzipLevel, TimestampType};
use super::{BrokerConfig, WriteDurability};
use crate::log_limit::LogOnce;

/// Makes a topic a mirror, and names its source as `CLUSTER_ID/TOPIC_ID`.
pub const MIRROR: &str = "helix.mirror";
/// The configurations of a mirror that don't follow its source.
pub const MIRROR_OWN_CONFIGS: &str = "helix.mirror.own.configs";
/// What a copier knew last. It names other topics and users, so only copiers see it.
pub const MIRROR_REPORT: &str = "helix.mirror.report";
/// Only the commands for mirrors change these.
pub const OF_MIRRORS: [&str; 3] = [MIRROR, MIRROR_OWN_CONFIGS, MIRROR_REPORT];

/// Says that Helix's registry owns a topic, and how often its ids must have skipped possible losses.
pub const REGISTRY: &str = "helix.registry";
/// Whether a partition with two replicas may continue on one.
pub const ISR_SHRINK: &str = "helix.isr.shrink.enable";
/// The racks in which the leaders of a topic should be, the best first.
pub const LEADER_RACKS: &str = "helix.leader.racks";
/// Whether share groups may write dead letters to a topic.
pub const TAKES_DEAD_LETTERS: &str = "errors.deadletterqueue.group.enable";
/// Whether keys, and whether values, need a schema id.
pub const SCHEMA_VALIDATION: [&str; 2] =
    ["confluent.key.schema.validation", "confluent.value.schema.validation"];

/// The default of `segment.bytes`.
const DEFAULT_SEGMENT_BYTES: usize = 1 << 30;

/// The configuration in force for one topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicConfig {
    /// `max.message.bytes`: the largest record batch that is accepted.
    pub max_message_bytes: usize,
    /// `segment.bytes`: record batches cannot be larger than this either.
    pub segment_bytes: usize,
    /// `min.insync.replicas`: a write needs at least this many replicas in sync.
    pub min_insync_replicas: u32,
    /// `retention.ms`: how long records are kept; -1 means forever.
    pub retention_ms: i64,
    /// `retention.bytes`: the size limit of a partition; -1 means no limit.
    pub retention_bytes: i64,
    /// `cleanup.policy`: whether old records are deleted. If the topic is only compacted, they are not, not
    /// even on request.
    pub deletes: bool,
    /// `cleanup.policy`: whether the topic is compacted, so that each record must have a key.
    pub compacts: bool,
    /// When it is compacted.
    pub compaction: TopicCompaction,
    /// `message.timestamp.type` with its limits.
    pub timestamps: TimestampRule,
    /// `compression.type` with its levels.
    pub compression: StoredCompression,
    /// `helix.write.durability`, or the mode that `flush` implies. `None` means the mode with which the node
    /// was started.
    pub write_durability: Option<WriteDurability>,
    /// `flush.messages` and `flush.ms`.
    pub flush: FlushLimits,
}

/// Why a topic configuration is refused.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum TopicConfigError {
    /// The name is unknown.
    #[error("Unknown topic config name: {name}{}", suggest::hint(*.nearest))]
    UnknownName {
        /// The name in the request.
        name: String,
        /// The most similar valid name.
        nearest: Option<&'static str>,
    },
    /// The value is invalid.
    #[error("Invalid value {value} for configuration {name}: {reason}")]
    BadValue {
        /// Name of the configuration.
        name: String,
        /// The value in the request.
        value: String,
        /// What is wrong with it, in Kafka's wording.
        reason: String,
    },
}

/// A topic configuration.
#[derive(Debug)]
pub struct TopicProperty {
    /// Its name, which is Kafka's if Kafka has the configuration.
    pub name: &'static str,
    /// Its type.
    pub(crate) kind: ConfigKind,
    /// The values that Kafka accepts.
    pub(crate) valid: Valid,
    /// The value in force if the topic does not set it.
    pub default: DefaultValue,
    /// What it does, in Markdown.
    pub doc: &'static str,
    /// How Helix applies it.
    pub effect: Effect,
}

/// Where a topic's default comes from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DefaultValue {
    /// The broker's property of that name.
    Broker(&'static str),
    /// This value, unless the broker has another default for topics.
    Literal {
        /// The value.
        value: &'static str,
        /// The name of that default on brokers.
        brokers: OnBrokers,
    },
    /// No default: Kafka lacks this configuration, or only its releases before 4.0 had it. It is
    /// shown only if a topic has it.
    Retired,
}

/// How Helix applies a configuration.
#[derive(Debug, Clone, Copy)]
pub enum Effect {
    /// Applies the number.
    Number(fn(&mut Draft, i64)),
    /// Applies the fraction.
    Fraction(fn(&mut Draft, f64)),
    /// Applies the word.
    Text(fn(&mut Draft, &str)),
    /// Applies the words.
    List(fn(&mut Draft, &[String])),
    /// Stores and shows any valid value. Helix fulfils it without doing anything, for this reason.
    NoneNeeded(&'static str),
    /// Stores and shows any valid value, but does not apply it. This text says what applies instead.
    NoEffect(&'static str),
}

/// A configuration under construction. Some rules combine several values.
#[derive(Debug)]
pub struct Draft {
    pub(super) config: TopicConfig,
    pub(super) tiering: Tiering,
    /// `cleanup.policy` contains `delete`.
    pub(super) deletes: bool,
    /// A mirror deletes only what its source has deleted.
    pub(super) is_mirror: bool,
    pub(super) timestamp_type: TimestampType,
    pub(super) before_max_ms: Option<i64>,
    pub(super) after_max_ms: Option<i64>,
    /// Applies in each direction for which the two above are not set.
    pub(super) difference_max_ms: Option<i64>,
    pub(super) compression_type: CompressionType,
    pub(super) gzip_level: GzipLevel,
    pub(super) zstd_level: i32,
}

/// The topic configuration of that name.
pub fn find(name: &str) -> Option<&'static TopicProperty> {
    TOPIC_PROPERTIES.iter().find(|property| property.name == name)
}

/// Checks a topic configuration that a client requests.
///
/// # Errors
/// If the name is unknown or the value is invalid. Clients get the error as `INVALID_CONFIG`.
pub fn check(name: &str, value: &str) -> Result<(), TopicConfigError> {
    apply(&mut Draft::new(&BrokerConfig::default()), name, value)
}

fn apply(draft: &mut Draft, name: &str, value: &str) -> Result<(), TopicConfigError> {
    let Some(property) = find(name) else {
        let nearest = suggest::nearest(name, TOPIC_PROPERTIES.iter().map(|property| property.name));
        return Err(TopicConfigError::UnknownName { name: name.to_owned(), nearest });
    };
    property.apply(draft, value)
}

impl TopicProperty {
    /// Checks a value that a client requests.
    ///
    /// # Errors
    /// If the value is invalid.
    pub(crate) fn check(&self, value: &str) -> Result<(), TopicConfigError> {
        self.apply(&mut Draft::new(&BrokerConfig::default()), value)
    }

    /// Formats a valid value for display.
    pub(super) fn shown(&self, value: &str) -> String {
        parse(self.kind, self.valid, value).map_or_else(|_| value.to_owned(), |parsed| parsed.to_string())
    }

    /// What applies instead of this value, if the value has no effect.
    pub fn ignored_because(&self, value: &str) -> Option<&'static str> {
        let Effect::NoEffect(why) = self.effect else { return None };
        let parsed = parse(self.kind, self.valid, value).ok()?;
        (!self.is_default(&parsed)).then_some(why)
    }

    fn apply(&self, draft: &mut Draft, value: &str) -> Result<(), TopicConfigError> {
        let parsed = parse(self.kind, self.valid, value).map_err(|reason| TopicConfigError::BadValue {
            name: self.name.to_owned(),
            value: value.to_owned(),
            reason,
        })?;
        match (self.effect, &parsed) {
            (Effect::Number(set), Parsed::Number(number)) => set(draft, *number),
            (Effect::Fraction(set), Parsed::Double(fraction)) => set(draft, *fraction),
            (Effect::Text(set), Parsed::Text(text)) => set(draft, text),
            (Effect::Text(set), Parsed::Boolean(_)) => set(draft, value),
            (Effect::List(set), Parsed::List(words)) => set(draft, words),
            _ => {}
        }
        Ok(())
    }

    fn is_default(&self, parsed: &Parsed) -> bool {
        let DefaultValue::Literal { value, .. } = self.default else { return false };
        parse(self.kind, self.valid, value).as_ref() == Ok(parsed)
    }
}

impl Draft {
    fn new(broker: &BrokerConfig) -> Self {
        Self {
            config: TopicConfig {
                max_message_bytes: broker.message_max_bytes,
                segment_bytes: DEFAULT_SEGMENT_BYTES,
                min_insync_replicas: broker.min_insync_replicas,
                retention_ms: broker.retention_ms(),
                retention_bytes: broker.log_retention_bytes,
                deletes: true,
                compacts: false,
                compaction: TopicCompaction {
                    is_enabled: broker.cleaner_enable,
                    ..TopicCompaction::default()
                },
                timestamps: TimestampRule::LogAppendTime,
                compression: StoredCompression::AsProduced,
                write_durability: None,
                flush: FlushLimits::default(),
            },
            deletes: true,
            compression_type: broker.compression_type,
            gzip_level: broker.compression_gzip_level,
            zstd_level: broker.compression_zstd_level,
            timestamp_type: broker.log_message_timestamp_type,
            before_max_ms: None,
            after_max_ms: None,
            difference_max_ms: None,
            is_mirror: false,
            tiering: Tiering::default(),
        }
    }

    pub(super) fn of(own: &BTreeMap<String, String>, broker: &BrokerConfig) -> Self {
        let mut draft = Self::new(broker);
        let own = own.iter().map(|(name, value)| (name.as_str(), value.as_str()));
        for (name, value) in broker.topic_defaults.iter().chain(own) {
            if let Err(error) = apply(&mut draft, name, value) {
                tracing::warn!(%error, "ignoring an invalid stored topic configuration");
            }
        }
        draft
    }

    fn finish(self, broker: &BrokerConfig) -> TopicConfig {
        let or_both = |own: Option<i64>| own.or(self.difference_max_ms);
        let timestamps = match self.timestamp_type {
            TimestampType::CreateTime => TimestampRule::CreateTime {
                before_max_ms: or_both(self.before_max_ms)
                    .unwrap_or(broker.log_message_timestamp_before_max_ms),
                after_max_ms: or_both(self.after_max_ms).unwrap_or(broker.log_message_timestamp_after_max_ms),
            },
            TimestampType::LogAppendTime => TimestampRule::LogAppendTime,
        };
        let compression = match self.compression_type {
            CompressionType::Producer => StoredCompression::AsProduced,
            CompressionType::Uncompressed => StoredCompression::Uncompressed,
            CompressionType::Gzip => StoredCompression::Gzip(self.gzip_level.level()),
            CompressionType::Snappy => StoredCompression::Snappy,
            CompressionType::Lz4 => StoredCompression::Lz4,
            CompressionType::Zstd => StoredCompression::Zstd(self.zstd_level),
        };
        let deletes = self.deletes && !self.is_mirror;
        let (retention_ms, retention_bytes) = match deletes {
            true => (self.config.retention_ms, self.config.retention_bytes),
            false => (-1, -1),
        };
        let implied = self.config.flush.syncs_each_record().then_some(WriteDurability::Fsync);
        let write_durability = self.config.write_durability.or(implied);

        TopicConfig {
            timestamps,
            compression,
            retention_ms,
            retention_bytes,
            deletes,
            write_durability,
            ..self.config
        }
    }
}

impl TopicConfig {
    /// Applies a topic's own configuration over the broker's defaults. Ignores values that are not valid
    /// here: they were checked when they were stored, so a newer release has stored them.
    pub fn resolve(own: &BTreeMap<String, String>, broker: &BrokerConfig) -> Self {
        own.iter().for_each(|(name, value)| log_if_ignored(name, value));
        Draft::of(own, broker).finish(broker)
    }

    /// The same configuration for a coordinator's log. It is compacted above `min_bytes`, and loses no other records.
    pub fn of_coordinator(self, min_bytes: u64) -> Self {
        let compaction = TopicCompaction { is_enabled: true, min_dirty_bytes: min_bytes, ..self.compaction };
        Self { compacts: true, compaction, ..self.without_retention() }
    }

    /// Whether passes run: the policy says so, and the node has not turned them off.
    pub const fn is_compacted(&self) -> bool {
        self.compacts && self.compaction.is_enabled
    }

    /// The same configuration while a recovery holds retention and compaction.
    pub fn held(self) -> Self {
        Self {
            compaction: TopicCompaction { is_enabled: false, ..self.compaction },
            deletes: self.deletes,
            ..self.without_retention()
        }
    }

    /// The same configuration, but without deletion of records.
    pub(crate) fn without_retention(self) -> Self {
        Self { deletes: false, retention_ms: -1, retention_bytes: -1, ..self }
    }
}

/// Logs a configuration that has no effect, once per name.
fn log_if_ignored(name: &str, value: &str) {
    static LOGGED: LogOnce = LogOnce::new();
    let Some(property) = find(name) else { return };
    if let Some(why) = property.ignored_because(value)
        && LOGGED.admit(property.name)
    {
        tracing::warn!("the topic configuration {name}={value} is stored, but has no effect: {why}");
    }
}

/// Checks that the lags of a topic with these configurations don't contradict each other, if one is
/// `is_changed`.
pub fn check_lags(
    own: &BTreeMap<String, String>,
    broker: &BrokerConfig,
    is_changed: impl Fn(&str) -> bool,
) -> Result<(), String> {
    if !["min.compaction.lag.ms", "max.compaction.lag.ms"].into_iter().any(is_changed) {
        return Ok(());
    }
    let TopicCompaction { min_lag_ms, max_lag_ms, .. } = TopicConfig::resolve(own, broker).compaction;
    if min_lag_ms <= max_lag_ms {
        return Ok(());
    }
    Err(format!(
        "min.compaction.lag.ms ({min_lag_ms}) is above max.compaction.lag.ms ({max_lag_ms}): change one of them"
    ))
}
#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_topic_starts_from_the_brokers_defaults() {
        let broker =
            BrokerConfig { log_retention_hours: 2, min_insync_replicas: 2, ..BrokerConfig::default() };
        let config = TopicConfig::resolve(&BTreeMap::new(), &broker);
        assert_eq!((config.retention_ms, config.min_insync_replicas), (7_200_000, 2));
        let limits = TimestampRule::CreateTime { before_max_ms: i64::MAX, after_max_ms: 3_600_000 };
        assert_eq!(config.timestamps, limits);
    }

    #[test]
    fn a_topics_own_configuration_overrides_the_brokers() {
        let own = [
            ("retention.ms", "5"),
            ("retention.bytes", "6"),
            ("max.message.bytes", "7"),
            ("segment.bytes", "2000000"),
            ("min.insync.replicas", "3"),
            ("message.timestamp.type", "LogAppendTime"),
            ("compression.type", "zstd"),
            ("compression.zstd.level", "19"),
            ("helix.write.durability", "fsync"),
            ("from.a.newer.release", "8"),
        ];
        let own = own.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
        let config = TopicConfig::resolve(&own, &BrokerConfig::default());
        assert_eq!(
            config,
            TopicConfig {
                max_message_bytes: 7,
                segment_bytes: 2_000_000,
                min_insync_replicas: 3,
                retention_ms: 5,
                retention_bytes: 6,
                deletes: true,
                compacts: false,
                compaction: TopicCompaction::default(),
                timestamps: TimestampRule::LogAppendTime,
                compression: StoredCompression::Zstd(19),
                write_durability: Some(WriteDurability::Fsync),
                flush: FlushLimits::default(),
            }
        );
    }

    #[test]
    fn a_brokers_default_applies_to_topics_without_a_value() {
        let mut broker = BrokerConfig::default();
        for (name, value) in [("cleanup.policy", "compact"), ("segment.bytes", " 2000000 ")] {
            broker.topic_defaults.set(find(name).expect("a name"), value).expect("valid");
        }
        let config = TopicConfig::resolve(&BTreeMap::new(), &broker);
        assert_eq!((config.deletes, config.segment_bytes), (false, 2_000_000));
        let own = [("cleanup.policy".to_owned(), "delete".to_owned())].into();
        let config = TopicConfig::resolve(&own, &broker);
        assert_eq!((config.deletes, config.segment_bytes), (true, 2_000_000));
    }

    #[test]
    fn topics_that_are_only_compacted_have_no_retention() {
        let resolved = |policy: &str| {
            let own = [("cleanup.policy", policy), ("retention.ms", "5"), ("retention.bytes", "6")];
            let own = own.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
            let config = TopicConfig::resolve(&own, &BrokerConfig::default());
            (config.retention_ms, config.retention_bytes, config.deletes, config.compacts)
        };
        assert_eq!(resolved("compact"), (-1, -1, false, true));
        assert_eq!(resolved("delete"), (5, 6, true, false));
        assert_eq!(resolved("compact,delete"), (5, 6, true, true));
    }

    #[test]
    fn invalid_values_get_kafkas_messages() {
        let refusal = |name, value| check(name, value).expect_err("refused").to_string();
        assert_eq!(
            refusal("retention.mss", "5"),
            "Unknown topic config name: retention.mss; did you mean retention.ms?"
        );
        assert_eq!(refusal("colour", "5"), "Unknown topic config name: colour");
        assert_eq!(
            refusal("retention.ms", "-2"),
            "Invalid value -2 for configuration retention.ms: Value must be at least -1"
        );
        assert!(refusal("compression.gzip.level", "0").contains("between 1 and 9 or equal to -1"));
        assert!(refusal("leader.replication.throttled.replicas", "all").contains("the literal '*'"));
    }

    #[test]
    fn values_without_effect_are_accepted_with_a_reason() {
        for (name, value) in [
            ("compression.lz4.level", "12"),
            ("leader.replication.throttled.replicas", "0:1,1:1"),
            ("leader.replication.throttled.replicas", "*"),
            ("unclean.leader.election.enable", "true"),
        ] {
            check(name, value).unwrap_or_else(|error| panic!("{error}"));
            assert!(find(name).expect("a name").ignored_because(value).is_some(), "{name}={value}");
        }
        let ignored = |name, value| find(name).expect("a name").ignored_because(value);
        assert_eq!(ignored("unclean.leader.election.enable", "false"), None, "Helix does this anyway");
        assert_eq!(ignored("flush.messages", "1"), None, "it has an effect");
    }

    #[test]
    fn a_topic_that_is_flushed_after_each_message_is_synced_before_it_acknowledges() {
        let durability = |own: &[(&str, &str)]| {
            let own = own.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
            TopicConfig::resolve(&own, &BrokerConfig::default()).write_durability
        };
        assert_eq!(durability(&[("flush.messages", "1")]), Some(WriteDurability::Fsync));
        assert_eq!(durability(&[("flush.ms", "0")]), Some(WriteDurability::Fsync));
        assert_eq!(durability(&[("flush.messages", "1000"), ("flush.ms", "1")]), None);
        assert_eq!(
            durability(&[("flush.messages", "1"), ("helix.write.durability", "replication-only")]),
            Some(WriteDurability::ReplicationOnly)
        );
    }

    #[test]
    fn the_common_timestamp_limit_applies_to_directions_without_their_own() {
        let own = [("message.timestamp.difference.max.ms", "5"), ("message.timestamp.after.max.ms", "7")];
        let own = own.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
        let config = TopicConfig::resolve(&own, &BrokerConfig::default());
        assert_eq!(config.timestamps, TimestampRule::CreateTime { before_max_ms: 5, after_max_ms: 7 });
    }

    #[test]
    fn configurations_that_need_no_action_accept_every_valid_value() {
        check("min.cleanable.dirty.ratio", "0.1").expect("valid");
        check("segment.ms", "3600000").expect("valid");
        let refusal = check("segment.ms", "0").expect_err("refused").to_string();
        assert_eq!(refusal, "Invalid value 0 for configuration segment.ms: Value must be at least 1");
        assert!(check("preallocate", "perhaps").is_err());
    }

    #[test]
    fn every_literal_default_is_valid_and_accepted() {
        for property in TOPIC_PROPERTIES {
            if let DefaultValue::Literal { value, .. } = property.default {
                check(property.name, value).unwrap_or_else(|error| panic!("{}: {error}", property.name));
            }
        }
    }

    #[test]
    fn the_default_segment_size_is_the_one_shown() {
        let own = [("segment.bytes".to_owned(), "1073741824".to_owned())].into();
        let broker = BrokerConfig::default();
        assert_eq!(TopicConfig::resolve(&own, &broker), TopicConfig::resolve(&BTreeMap::new(), &broker));
        assert!(find("segment.bytes").unwrap().is_default(&Parsed::Number(1_073_741_824)));
    }

    #[test]
    fn names_are_unique() {
        let mut names: Vec<_> = TOPIC_PROPERTIES.iter().map(|property| property.name).collect();
        names.sort_unstable();
        let all = names.len();
        names.dedup();
        assert_eq!(names.len(), all);
    }
}
