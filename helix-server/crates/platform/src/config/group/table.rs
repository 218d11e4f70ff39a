//! The configurations that single groups can have.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use super::offset_reset::OffsetReset;
use crate::config::BrokerConfig;
use crate::config::value::kind::ConfigKind;

/// A configuration of a single group.
pub(crate) struct GroupProperty {
    pub(crate) name: &'static str,
    pub(crate) values: Values,
}

pub(crate) enum Values {
    Number {
        /// The property that gives its default.
        of_broker: &'static str,
        /// Its default, and the values that may be set.
        bounds: fn(&BrokerConfig) -> (u32, RangeInclusive<u32>),
        /// What to do for other values.
        limits: &'static str,
    },
    Text {
        kind: ConfigKind,
        default: &'static str,
        doc: &'static str,
        is_valid: fn(&str) -> bool,
        valid: &'static str,
    },
}

macro_rules! number {
    ($kind:literal, $name:literal, $default:ident, $least:ident..=$most:ident) => {
        GroupProperty {
            name: concat!($kind, ".", $name),
            values: Values::Number {
                of_broker: concat!("group.", $kind, ".", $name),
                bounds: |it| (it.$default, it.$least..=it.$most),
                limits: concat!(
                    ", or change group.",
                    $kind,
                    ".min.",
                    $name,
                    " or group.",
                    $kind,
                    ".max.",
                    $name
                ),
            },
        }
    };
}

const fn switch(name: &'static str, default: &'static str, doc: &'static str) -> GroupProperty {
    let is_valid = |text: &str| text.to_lowercase().parse::<bool>().is_ok();
    GroupProperty {
        name,
        values: Values::Text { kind: ConfigKind::Boolean, default, doc, is_valid, valid: "true or false" },
    }
}

pub(super) const SESSION_TIMEOUT: GroupProperty = number!(
    "consumer",
    "session.timeout.ms",
    group_consumer_session_timeout_ms,
    group_consumer_min_session_timeout_ms..=group_consumer_max_session_timeout_ms
);
pub(super) const HEARTBEAT_INTERVAL: GroupProperty = number!(
    "consumer",
    "heartbeat.interval.ms",
    group_consumer_heartbeat_interval_ms,
    group_consumer_min_heartbeat_interval_ms..=group_consumer_max_heartbeat_interval_ms
);
pub(super) const ASSIGNMENT_INTERVAL: GroupProperty = GroupProperty {
    name: "consumer.assignment.interval.ms",
    values: Values::Number {
        of_broker: "group.consumer.assignment.interval.ms",
        bounds: |it| (it.group_consumer_assignment_interval_ms, 0..=15_000),
        limits: "",
    },
};
pub(super) const SHARE_SESSION_TIMEOUT: GroupProperty = number!(
    "share",
    "session.timeout.ms",
    group_share_session_timeout_ms,
    group_share_min_session_timeout_ms..=group_share_max_session_timeout_ms
);
pub(super) const SHARE_HEARTBEAT_INTERVAL: GroupProperty = number!(
    "share",
    "heartbeat.interval.ms",
    group_share_heartbeat_interval_ms,
    group_share_min_heartbeat_interval_ms..=group_share_max_heartbeat_interval_ms
);
pub(super) const SHARE_ASSIGNMENT_INTERVAL: GroupProperty = number!(
    "share",
    "assignment.interval.ms",
    group_share_assignment_interval_ms,
    group_share_min_assignment_interval_ms..=group_share_max_assignment_interval_ms
);
pub(super) const LOCK_DURATION: GroupProperty = number!(
    "share",
    "record.lock.duration.ms",
    group_share_record_lock_duration_ms,
    group_share_min_record_lock_duration_ms..=group_share_max_record_lock_duration_ms
);
pub(super) const DELIVERY_LIMIT: GroupProperty = number!(
    "share",
    "delivery.count.limit",
    group_share_delivery_count_limit,
    group_share_min_delivery_count_limit..=group_share_max_delivery_count_limit
);
pub(super) const MAX_LOCKS: GroupProperty = number!(
    "share",
    "partition.max.record.locks",
    group_share_partition_max_record_locks,
    group_share_min_partition_max_record_locks..=group_share_max_partition_max_record_locks
);
pub(super) const RENEWALS: GroupProperty =
    switch("share.renew.acknowledge.enable", "true", "Whether members may renew their locks.");
pub(super) const COPY_RECORD: GroupProperty = switch(
    "errors.deadletterqueue.copy.record.enable",
    "false",
    "Whether dead-letter records include the original key and value.",
);
pub(super) const OFFSET_RESET: GroupProperty = GroupProperty {
    name: "share.auto.offset.reset",
    values: Values::Text {
        kind: ConfigKind::String,
        default: "latest",
        doc: "Where a share group begins in a topic that is new to it.",
        is_valid: |text| OffsetReset::parse(text).is_some(),
        valid: "latest, earliest, or an age such as by_duration:P1DT12H",
    },
};
pub(super) const ISOLATION: GroupProperty = GroupProperty {
    name: "share.isolation.level",
    values: Values::Text {
        kind: ConfigKind::String,
        default: "read_uncommitted",
        doc: "With read_committed, a share group gets no records of open or aborted transactions.",
        is_valid: |text| matches!(text, "read_committed" | "read_uncommitted"),
        valid: "read_committed or read_uncommitted",
    },
};
pub(super) const DEAD_LETTER_TOPIC: GroupProperty = GroupProperty {
    name: "errors.deadletterqueue.topic.name",
    values: Values::Text {
        kind: ConfigKind::String,
        default: "",
        doc: "The dead-letter topic for the records that a share group archives.",
        is_valid: |text| {
            text.len() < 250
                && !text.starts_with("__")
                && text.chars().all(|it| it.is_ascii_alphanumeric() || "._-".contains(it))
        },
        valid: "a valid name of a topic that is not internal",
    },
};

pub(crate) const GROUP_PROPERTIES: [GroupProperty; 14] = [
    ASSIGNMENT_INTERVAL,
    HEARTBEAT_INTERVAL,
    SESSION_TIMEOUT,
    COPY_RECORD,
    DEAD_LETTER_TOPIC,
    SHARE_ASSIGNMENT_INTERVAL,
    OFFSET_RESET,
    DELIVERY_LIMIT,
    SHARE_HEARTBEAT_INTERVAL,
    ISOLATION,
    MAX_LOCKS,
    LOCK_DURATION,
    RENEWALS,
    SHARE_SESSION_TIMEOUT,
];

impl GroupProperty {
    /// `own` has the values that were set for the group.
    pub(crate) fn in_force(&self, config: &BrokerConfig, own: &BTreeMap<String, String>) -> String {
        own.get(self.name).cloned().unwrap_or_else(|| match self.values {
            Values::Number { bounds, .. } => bounds(config).0.to_string(),
            Values::Text { default, .. } => default.to_owned(),
        })
    }

    /// The same for a number.
    pub(super) fn number(&self, config: &BrokerConfig, own: &BTreeMap<String, String>) -> u32 {
        let Values::Number { bounds, .. } = self.values else { unreachable!("{} is no number", self.name) };
        own.get(self.name).and_then(|value| value.parse().ok()).unwrap_or_else(|| bounds(config).0)
    }

    pub(super) fn check(&self, config: &BrokerConfig, value: &str) -> Result<(), String> {
        let (is_valid, valid) = match self.values {
            Values::Text { is_valid, valid, .. } => (is_valid(value), valid.to_owned()),
            Values::Number { bounds, limits, .. } => {
                let (_, range) = bounds(config);
                (
                    value.parse().is_ok_and(|it| range.contains(&it)),
                    format!("a whole number from {} to {}{limits}", range.start(), range.end()),
                )
            }
        };
        if is_valid { Ok(()) } else { Err(format!("set {} to {valid}", self.name)) }
    }
}
