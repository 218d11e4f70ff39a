//! The settings of groups whose partitions the broker assigns (KIP-848, KIP-932).

pub mod assignment;
pub mod offset_reset;
pub(super) mod table;

use std::collections::BTreeMap;
use std::time::Duration;

use self::assignment::{Assignor, MigrationPolicy};
use self::offset_reset::OffsetReset;
use self::table::{GROUP_PROPERTIES, GroupProperty};
use super::BrokerConfig;

/// What holds for one group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct GroupSettings {
    pub session_timeout: Duration,
    pub heartbeat_interval: Duration,
    /// The least time between two targets.
    pub assignment_interval: Duration,
    pub max_size: usize,
    /// For members that name none.
    pub assignor: Assignor,
    pub migration: MigrationPolicy,
}

/// How a share group gets its records.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShareSettings {
    pub lock_duration: Duration,
    pub delivery_limit: u8,
    pub max_locks: i64,
    pub offset_reset: OffsetReset,
    pub reads_committed: bool,
    pub may_renew: bool,
    pub dead_letter_topic: Option<String>,
    pub copies_records: bool,
}

/// Checks a value for a group; `None` removes it.
///
/// # Errors
/// With what to do instead.
pub fn check(config: &BrokerConfig, name: &str, value: Option<&str>) -> Result<(), String> {
    let Some(property) = GROUP_PROPERTIES.iter().find(|property| property.name == name) else {
        let names = GROUP_PROPERTIES.map(|property| property.name);
        return Err(format!("a group has no configuration '{name}', only {}", names.join(", ")));
    };
    value.map_or(Ok(()), |value| property.check(config, value))
}

impl GroupSettings {
    /// `own` has the values that were set for the group.
    pub fn of(config: &BrokerConfig, own: &BTreeMap<String, String>) -> Self {
        Self::with(
            [table::SESSION_TIMEOUT, table::HEARTBEAT_INTERVAL, table::ASSIGNMENT_INTERVAL],
            config,
            own,
        )
    }

    pub fn of_share_group(config: &BrokerConfig, own: &BTreeMap<String, String>) -> Self {
        let times =
            [table::SHARE_SESSION_TIMEOUT, table::SHARE_HEARTBEAT_INTERVAL, table::SHARE_ASSIGNMENT_INTERVAL];
        Self { max_size: config.group_share_max_size, ..Self::with(times, config, own) }
    }

    fn with(times: [GroupProperty; 3], config: &BrokerConfig, own: &BTreeMap<String, String>) -> Self {
        let [session_timeout, heartbeat_interval, assignment_interval] =
            times.map(|it| Duration::from_millis(it.number(config, own).into()));
        Self {
            session_timeout,
            // Whatever is set, a member must survive one lost heartbeat.
            heartbeat_interval: heartbeat_interval.min(session_timeout / 3),
            assignment_interval,
            max_size: config.group_consumer_max_size,
            assignor: config.group_consumer_assignors.0.first().copied().unwrap_or_default(),
            migration: config.group_consumer_migration_policy,
        }
    }
}

impl ShareSettings {
    pub fn of(config: &BrokerConfig, own: &BTreeMap<String, String>) -> Self {
        let text = |property: GroupProperty| property.in_force(config, own);
        Self {
            lock_duration: Duration::from_millis(table::LOCK_DURATION.number(config, own).into()),
            delivery_limit: table::DELIVERY_LIMIT.number(config, own) as u8,
            max_locks: table::MAX_LOCKS.number(config, own).into(),
            offset_reset: OffsetReset::parse(&text(table::OFFSET_RESET)).unwrap_or(OffsetReset::Earliest),
            reads_committed: text(table::ISOLATION) == "read_committed",
            may_renew: text(table::RENEWALS).eq_ignore_ascii_case("true"),
            dead_letter_topic: Some(text(table::DEAD_LETTER_TOPIC)).filter(|name| !name.is_empty()),
            copies_records: text(table::COPY_RECORD).eq_ignore_ascii_case("true"),
        }
    }
}
