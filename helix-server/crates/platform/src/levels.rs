//! Feature levels: numbers on which all nodes of a cluster agree before they store or send anything new.
//!
//! A release reads everything that earlier releases have written. It writes only what the level in force
//! allows, so that each node can go back to its previous release until the level is raised.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::ordered::CollectOrdered;

/// The feature that covers everything that nodes store or send to each other.
pub const HELIX_VERSION: &str = "helix.version";

/// A level of [`HELIX_VERSION`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Level(pub u16);

/// A level has a name only while code tests for it.
impl Level {
    /// The formats of the first release.
    pub const FIRST: Self = Self(1);
    /// Adds levels, disks that return, and leader epochs that begin at 0.
    pub const SECOND: Self = Self(2);
    /// Adds users and ACLs.
    pub const THIRD: Self = Self(3);
    /// Adds quotas.
    pub const FOURTH: Self = Self(4);
    /// Adds takeovers.
    pub const TAKEOVERS: Self = Self(5);
    /// Adds compaction.
    pub const COMPACTION: Self = Self(6);
    /// Adds transactions.
    pub const TRANSACTIONS: Self = Self(7);
    /// Adds groups of the consumer protocol, and configurations of groups.
    pub const CONSUMER_PROTOCOL: Self = Self(8);
    /// Adds nodes that join and leave, and partitions that move.
    pub const MOVES: Self = Self(9);
    /// Adds settings that nodes share, healing, and partitions that stay where an operator has placed them.
    pub const HEALING: Self = Self(10);
    /// Adds a metadata log that is trimmed, and checkpoints without old aborted transactions.
    pub const HISTORY: Self = Self(11);
    /// Adds demoted nodes, and producer ids that no forced recovery repeats.
    pub const DEMOTIONS: Self = Self(16);
    /// Adds history that is attached from the store.
    pub const ATTACHMENTS: Self = Self(17);
    /// Adds ranges of hosts in ACLs, limits on connections, and retries of share groups side by side.
    pub const RESTRICTIONS: Self = Self(18);
    /// Adds the metadata's vote, with which partitions with two replicas continue after a failure.
    pub const ARBITRATION: Self = Self(20);
    /// Adds group ids that no forced recovery of the metadata gives out again.
    pub const FORGOTTEN_GROUPS: Self = Self(21);
    /// Adds the ids of deleted topics, and mirrors that begin with attached history.
    pub const DELETED_TOPICS: Self = Self(22);
    /// Adds the sessions of the console's single sign-on, users with groups, and changes that touch no ban.
    pub const SIGN_ON: Self = Self(23);
    /// Adds topics that replicate through the object store.
    pub const SHARED_OBJECTS: Self = Self(24);
    /// Adds tiered history that is deleted when its topic turns tiering off.
    pub const SAFE_DEFAULTS: Self = Self(25);
    /// Adds what a recovery leaves behind: losses with their gaps, replication factors, and the hold on
    /// retention.
    pub const RECOVERIES: Self = Self(26);
    /// The highest level that this release supports.
    pub const NEWEST: Self = Self::RECOVERIES;
    /// The lowest level at which this release serves. Data of an earlier one needs a migration.
    pub const LOWEST_SERVED: Self = Self::SHARED_OBJECTS;
}

impl fmt::Display for Level {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The lowest and the highest level of a feature that a release supports.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LevelRange {
    /// The lowest.
    pub min: Level,
    /// The highest.
    pub max: Level,
}

impl LevelRange {
    /// Whether the release supports this level.
    #[must_use]
    pub fn contains(&self, level: Level) -> bool {
        (self.min..=self.max).contains(&level)
    }
}

/// What a release supports, by feature.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct SupportedLevels(BTreeMap<String, LevelRange>);

impl Default for SupportedLevels {
    fn default() -> Self {
        Self::up_to(Level::NEWEST)
    }
}

impl SupportedLevels {
    /// What a release supports whose newest level of [`HELIX_VERSION`] is this one.
    #[must_use]
    pub fn up_to(max: Level) -> Self {
        Self([(HELIX_VERSION.to_owned(), LevelRange { min: Level::FIRST, max })].into())
    }

    /// The supported levels of a feature, if it is known at all.
    #[must_use]
    pub fn of(&self, feature: &str) -> Option<LevelRange> {
        self.0.get(feature).copied()
    }

    /// All features, by name.
    pub fn iter(&self) -> impl Iterator<Item = (&str, LevelRange)> {
        self.0.iter().map(|(name, range)| (name.as_str(), *range))
    }

    /// The highest supported level of [`HELIX_VERSION`].
    #[must_use]
    pub fn newest(&self) -> Level {
        self.of(HELIX_VERSION).map_or(Level::FIRST, |range| range.max)
    }

    /// The lowest level of [`HELIX_VERSION`] at which the release opens partitions. It reads all lower ones.
    #[must_use]
    pub fn lowest_served(&self) -> Level {
        Level::LOWEST_SERVED.min(self.newest())
    }

    /// Whether the release opens partitions and serves clients at this level of [`HELIX_VERSION`].
    #[must_use]
    pub fn serves(&self, in_force: Level) -> bool {
        in_force >= self.lowest_served()
    }

    /// The first level in force that this release does not support.
    #[must_use]
    pub fn unsupported<'a>(&self, in_force: &'a Levels) -> Option<(&'a str, Level)> {
        in_force.iter().find(|(name, level)| !self.of(name).is_some_and(|range| range.contains(*level)))
    }
}

/// The levels in force, by feature. A cluster of the first release has none.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Levels(BTreeMap<String, Level>);

impl Levels {
    /// The level of [`HELIX_VERSION`].
    #[must_use]
    pub fn helix(&self) -> Level {
        self.get(HELIX_VERSION).unwrap_or(Level::FIRST)
    }

    /// The level of a feature, if one is in force.
    #[must_use]
    pub fn get(&self, feature: &str) -> Option<Level> {
        self.0.get(feature).copied()
    }

    /// All levels, by feature.
    pub fn iter(&self) -> impl Iterator<Item = (&str, Level)> {
        self.0.iter().map(|(name, level)| (name.as_str(), *level))
    }

    /// Whether there are none.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// These levels with those of `other` that are higher.
    #[must_use]
    pub fn raised_to(&self, other: &Self) -> Self {
        let mut raised = self.clone();
        for (feature, level) in &other.0 {
            let known = raised.0.entry(feature.clone()).or_insert(*level);
            *known = (*known).max(*level);
        }
        raised
    }
}

impl<N: Into<String>> FromIterator<(N, Level)> for Levels {
    fn from_iter<I: IntoIterator<Item = (N, Level)>>(levels: I) -> Self {
        Self(levels.into_iter().map(|(feature, level)| (feature.into(), level)).collect_map())
    }
}
