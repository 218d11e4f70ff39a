//! The settings of groups whose partitions the broker assigns (KIP-848).

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

use super::BrokerConfig;
use super::assignment::{Assignor, MigrationPolicy};

/// What holds for one group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct GroupSettings {
    pub(crate) session_timeout: Duration,
    pub(crate) heartbeat_interval: Duration,
    /// The least time between two targets.
    pub(crate) assignment_interval: Duration,
    pub(crate) max_size: usize,
    /// For members that name none.
    pub(crate) assignor: Assignor,
    pub(crate) migration: MigrationPolicy,
}

/// A configuration of a single group.
pub(super) struct GroupProperty {
    pub(super) name: &'static str,
    /// The property that gives its default.
    pub(super) of_broker: &'static str,
    /// Its default, and the values that may be set.
    pub(super) values_ms: fn(&BrokerConfig) -> (u32, RangeInclusive<u32>),
    /// What to do for other values.
    limits: &'static str,
}

const SESSION_TIMEOUT: GroupProperty = GroupProperty {
    name: "consumer.session.timeout.ms",
    of_broker: "group.consumer.session.timeout.ms",
    values_ms: |it| {
        (
            it.group_consumer_session_timeout_ms,
            it.group_consumer_min_session_timeout_ms..=it.group_consumer_max_session_timeout_ms,
        )
    },
    limits: ", or change group.consumer.min.session.timeout.ms or group.consumer.max.session.timeout.ms",
};
const HEARTBEAT_INTERVAL: GroupProperty = GroupProperty {
    name: "consumer.heartbeat.interval.ms",
    of_broker: "group.consumer.heartbeat.interval.ms",
    values_ms: |it| {
        (
            it.group_consumer_heartbeat_interval_ms,
            it.group_consumer_min_heartbeat_interval_ms..=it.group_consumer_max_heartbeat_interval_ms,
        )
    },
    limits: ", or change group.consumer.min.heartbeat.interval.ms or group.consumer.max.heartbeat.interval.ms",
};
const ASSIGNMENT_INTERVAL: GroupProperty = GroupProperty {
    name: "consumer.assignment.interval.ms",
    of_broker: "group.consumer.assignment.interval.ms",
    values_ms: |it| (it.group_consumer_assignment_interval_ms, 0..=15_000),
    limits: "",
};
pub(super) const GROUP_PROPERTIES: [GroupProperty; 3] =
    [ASSIGNMENT_INTERVAL, HEARTBEAT_INTERVAL, SESSION_TIMEOUT];

impl GroupProperty {
    fn in_force(&self, config: &BrokerConfig, own: &BTreeMap<String, String>) -> Duration {
        let own_ms = own.get(self.name).and_then(|value| value.parse().ok());
        Duration::from_millis(own_ms.unwrap_or((self.values_ms)(config).0).into())
    }
}

/// Checks a value for a group; `None` removes it.
///
/// # Errors
/// With what to do instead.
pub(crate) fn check(config: &BrokerConfig, name: &str, value: Option<&str>) -> Result<(), String> {
    let Some(property) = GROUP_PROPERTIES.iter().find(|property| property.name == name) else {
        let names = GROUP_PROPERTIES.map(|property| property.name);
        return Err(format!("a group has no configuration '{name}', only {}", names.join(", ")));
    };
    let (_, range) = (property.values_ms)(config);
    if value.is_none_or(|value| value.parse().is_ok_and(|ms| range.contains(&ms))) {
        return Ok(());
    }
    Err(format!("set {name} to a whole number from {} to {}{}", range.start(), range.end(), property.limits))
}

impl GroupSettings {
    /// `own` has the values that were set for the group.
    pub(crate) fn of(config: &BrokerConfig, own: &BTreeMap<String, String>) -> Self {
        let session_timeout = SESSION_TIMEOUT.in_force(config, own);
        Self {
            session_timeout,
            // Whatever is set, a member must survive one lost heartbeat.
            heartbeat_interval: HEARTBEAT_INTERVAL.in_force(config, own).min(session_timeout / 3),
            assignment_interval: ASSIGNMENT_INTERVAL.in_force(config, own),
            max_size: config.group_consumer_max_size,
            assignor: config.group_consumer_assignors.0.first().copied().unwrap_or_default(),
            migration: config.group_consumer_migration_policy,
        }
    }
}
