//! The settings that decide which records a topic keeps, before and after a change. Pure.

use helix_platform::config::value::units::with_unit;

use crate::client::configs::{Config, Resource};

/// Their names for topics, and for brokers.
const SETTINGS: [[&str; 2]; 5] = [
    ["cleanup.policy", "log.cleanup.policy"],
    ["retention.ms", "log.retention.ms"],
    ["retention.bytes", "log.retention.bytes"],
    ["min.compaction.lag.ms", "log.cleaner.min.compaction.lag.ms"],
    ["delete.retention.ms", "log.cleaner.delete.retention.ms"],
];

/// New values; `None` unsets one.
pub(in crate::commands) type Changes = [(String, Option<String>)];

pub(super) fn is_affected(changes: &Changes) -> bool {
    changes.iter().any(|(name, _)| SETTINGS.as_flattened().contains(&name.as_str()))
}

/// The values of [`SETTINGS`]; `None` for those that are unknown.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Policy([Option<String>; 5]);

/// What a change would remove.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Removal {
    OlderThanMs(i64),
    BeyondBytes(i64),
    Superseded,
    Tombstones,
    /// The records that the store has, because a disk may lack each of them.
    History,
    Unknown,
}

impl Policy {
    pub(super) fn of(configs: &[Config]) -> Self {
        Self(SETTINGS.map(|names| in_force(configs, names)))
    }

    pub(super) fn keeping_all() -> Self {
        Self(["delete", "-1", "-1", "-1", "-1"].map(|value| Some(value.to_owned())))
    }

    /// `of_broker` has the retention in minutes or hours, which a topic's synonyms may lack.
    pub(super) fn after(
        configs: &[Config],
        of_broker: &[Config],
        resource: &Resource,
        changes: &Changes,
    ) -> Self {
        let source = match resource {
            Resource::Topic(_) => 1,
            Resource::Broker(_) => 2,
            _ => 3,
        };
        Self(SETTINGS.map(|names| {
            let config = configs.iter().find(|it| names.contains(&it.name.as_str()));
            let set = || config.into_iter().flat_map(|it| &it.synonyms);
            let change = changes.iter().rfind(|(name, _)| name == names[usize::from(source > 1)]);
            match change.filter(|_| source == 1 || set().all(|(other, ..)| *other != 1)) {
                None => in_force(configs, names),
                Some((_, Some(value))) => Some(value.trim().to_owned()),
                Some((_, None)) => {
                    let next =
                        set().find(|(other, name, _)| *other > source && names.contains(&name.as_str()));
                    next.map(|(.., value)| value.clone())
                        .or_else(|| coarse_retention_ms(of_broker).filter(|_| names == SETTINGS[1]))
                }
            }
        }))
    }

    fn has(&self, word: &str) -> Option<bool> {
        self.0[0].as_ref().map(|words| words.contains(word))
    }

    /// The limit that a setting makes under this kind of cleanup.
    fn limit(&self, cleanup: &str, at: usize) -> Option<i64> {
        let number = if self.has(cleanup) == Some(false) { -1 } else { self.0[at].as_ref()?.parse().ok()? };
        Some(if number < 0 { i64::MAX } else { number })
    }

    pub(super) fn retention_ms(&self) -> Option<i64> {
        self.limit("delete", 1)
    }

    pub(super) fn retention_bytes(&self) -> Option<i64> {
        self.limit("delete", 2)
    }

    pub(super) fn removals(&self, new: &Self) -> Vec<Removal> {
        let lowered = |cleanup, at, removal: fn(i64) -> Removal| match (
            self.limit(cleanup, at),
            new.limit(cleanup, at),
        ) {
            (_, None) => Some(Removal::Unknown),
            (old, Some(limit)) => (limit < old.unwrap_or(i64::MAX)).then(|| removal(limit)),
        };
        let all = [
            lowered("delete", 1, Removal::OlderThanMs),
            lowered("delete", 2, Removal::BeyondBytes),
            lowered("compact", 3, |_| Removal::Superseded),
            lowered("compact", 4, |_| Removal::Tombstones),
        ];
        let mut all = Vec::from_iter(all.into_iter().flatten());
        all.dedup();
        all
    }

    /// A line with the settings that decide what goes.
    pub(super) fn limits(&self) -> String {
        let set = SETTINGS
            .iter()
            .zip(&self.0)
            .take(3)
            .filter_map(|(names, value)| Some((names[0], value.as_ref()?)));
        let all = set
            .filter(|(_, value)| *value != "-1")
            .map(|(name, value)| format!("{name} is {}", spelled(name, value)));
        format!("  {}\n", Vec::from_iter(all).join(", "))
    }

    /// A line for each setting that differs.
    pub(super) fn differences(&self, new: &Self) -> String {
        let changed = (0..SETTINGS.len()).filter(|at| self.0[*at] != new.0[*at]);
        let lines = changed.map(|at| {
            let name = SETTINGS[at][0];
            let [old, new] = [self, new]
                .map(|it| it.0[at].as_deref().map_or("unknown".to_owned(), |value| spelled(name, value)));
            format!("  {name} changes from {old} to {new}\n")
        });
        lines.collect()
    }
}

/// The configurations are those of a topic, or of a broker.
fn in_force(configs: &[Config], names: [&str; 2]) -> Option<String> {
    let value = configs.iter().find(|it| names.contains(&it.name.as_str()))?.value.clone();
    value.or_else(|| coarse_retention_ms(configs).filter(|_| names == SETTINGS[1]))
}

fn coarse_retention_ms(of_broker: &[Config]) -> Option<String> {
    [("log.retention.minutes", 60_000), ("log.retention.hours", 3_600_000)].into_iter().find_map(
        |(name, unit_ms)| {
            let count: i64 = of_broker.iter().find(|it| it.name == name)?.value.as_ref()?.parse().ok()?;
            Some(count.saturating_mul(unit_ms).max(-1).to_string())
        },
    )
}

/// A value that always has its unit.
pub(super) fn spelled(name: &str, value: &str) -> String {
    with_unit(name, value).unwrap_or_else(|| match (value.parse::<i64>(), name.rsplit('.').next()) {
        (Ok(..0), _) => "no limit".to_owned(),
        (Ok(_), Some(unit)) => format!("{value} {unit}"),
        _ => value.to_owned(),
    })
}
