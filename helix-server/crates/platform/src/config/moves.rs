//! The properties about moving partitions.

use std::ops::RangeInclusive;

use super::value::kind::ConfigKind;
use super::value::{Value, read_word};

/// When replicas and leaders move by themselves.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Balance {
    /// Only away from a node that is drained.
    Off,
    /// Also after a node has joined.
    #[default]
    Joined,
    /// Whenever the nodes are uneven.
    Always,
}

impl Balance {
    const WORDS: &'static [(&'static str, Self)] =
        &[("off", Self::Off), ("joined", Self::Joined), ("always", Self::Always)];
}

impl Value for Balance {
    const TYPE: &'static str = "`off`, `joined` or `always`";
    const KIND: ConfigKind = ConfigKind::String;

    fn read(text: &str, _: Option<&RangeInclusive<i64>>) -> Result<Self, String> {
        read_word(text, Self::WORDS)
    }

    fn show(&self) -> String {
        Self::WORDS.iter().filter(|(_, balance)| balance == self).map(|(word, _)| *word).collect()
    }
}

/// A rate in bytes per second; `None` for a value below 1, which sets no limit.
pub fn limit(bytes_per_s: i64) -> Option<u64> {
    u64::try_from(bytes_per_s).ok().filter(|rate| *rate > 0)
}
