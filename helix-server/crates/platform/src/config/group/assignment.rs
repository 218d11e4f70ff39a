//! The assignors of groups, and in which directions groups may change their protocol.

use std::ops::RangeInclusive;

use serde::{Deserialize, Serialize};

use crate::config::value::kind::ConfigKind;
use crate::config::value::{Value, read_word};

/// How partitions are spread over the members of a group.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Assignor {
    /// Evenly, and with few moves.
    #[default]
    Uniform,
    /// Partitions with the same number go to the same member.
    Range,
}

impl Assignor {
    /// Its name in Kafka.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Uniform => "uniform",
            Self::Range => "range",
        }
    }

    /// The assignor with this name or Java class.
    fn named(name: &str) -> Option<Self> {
        match name.trim().trim_start_matches("org.apache.kafka.coordinator.group.assignor.") {
            "uniform" | "UniformAssignor" => Some(Self::Uniform),
            "range" | "RangeAssignor" => Some(Self::Range),
            _ => None,
        }
    }
}

/// The assignors that members may choose, with the default first.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Assignors(pub(super) Vec<Assignor>);

impl Default for Assignors {
    fn default() -> Self {
        Self(vec![Assignor::Uniform, Assignor::Range])
    }
}

impl Assignors {
    pub fn find(&self, name: &str) -> Option<Assignor> {
        self.0.iter().copied().find(|assignor| assignor.name() == name)
    }

    pub fn names(&self) -> Vec<&'static str> {
        self.0.iter().map(|assignor| assignor.name()).collect()
    }
}

impl Value for Assignors {
    const TYPE: &'static str = "a list of `uniform` and `range`";
    const KIND: ConfigKind = ConfigKind::List;

    /// Other classes are skipped: a file of Kafka that names one has always been accepted.
    fn read(text: &str, _: Option<&RangeInclusive<i64>>) -> Result<Self, String> {
        let known: Vec<Assignor> = text.split(',').filter_map(Assignor::named).collect();
        Ok(if known.is_empty() { Self::default() } else { Self(known) })
    }

    fn show(&self) -> String {
        self.names().join(",")
    }
}

/// In which directions a group with members may change its protocol.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum MigrationPolicy {
    /// Both.
    #[default]
    Bidirectional,
    /// Only from the classic protocol.
    Upgrade,
    /// Only to the classic protocol.
    Downgrade,
    /// Neither.
    Disabled,
}

impl MigrationPolicy {
    const WORDS: &'static [(&'static str, Self)] = &[
        ("bidirectional", Self::Bidirectional),
        ("upgrade", Self::Upgrade),
        ("downgrade", Self::Downgrade),
        ("disabled", Self::Disabled),
    ];

    pub const fn upgrades(self) -> bool {
        matches!(self, Self::Bidirectional | Self::Upgrade)
    }

    pub const fn downgrades(self) -> bool {
        matches!(self, Self::Bidirectional | Self::Downgrade)
    }
}

impl Value for MigrationPolicy {
    const TYPE: &'static str = "`bidirectional`, `upgrade`, `downgrade` or `disabled`";
    const KIND: ConfigKind = ConfigKind::String;

    fn read(text: &str, _: Option<&RangeInclusive<i64>>) -> Result<Self, String> {
        read_word(text, Self::WORDS)
    }

    fn show(&self) -> String {
        Self::WORDS.iter().filter(|(_, policy)| policy == self).map(|(word, _)| *word).collect()
    }
}
