//! The types of property values, with their parsers and formats.

pub(super) mod address;
pub(super) mod host_names;
pub mod kind;
pub(crate) mod log_filter;
pub mod loggers;
pub(super) mod registry_url;
pub mod units;

use std::fmt::Display;
use std::ops::RangeInclusive;
use std::path::PathBuf;

use self::address::HostPort;
use self::kind::ConfigKind;
use super::sources::suggest;

/// The text for a value that is not set.
pub(super) const NOT_SET: &str = "not set";

/// Which timestamps records have.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum TimestampType {
    /// The producer's.
    #[default]
    CreateTime,
    /// The time of the append.
    LogAppendTime,
}

/// Which replica consumers read from (KIP-392).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum ReplicaSelector {
    /// Always the leader.
    #[default]
    Leader,
    /// A replica in the consumer's rack, if there is one.
    RackAware,
}

impl ReplicaSelector {
    /// The names of Kafka's classes, in full and without the package.
    const WORDS: &'static [(&'static str, Self)] = &[
        ("org.apache.kafka.common.replica.LeaderSelector", Self::Leader),
        ("org.apache.kafka.common.replica.RackAwareReplicaSelector", Self::RackAware),
        ("LeaderSelector", Self::Leader),
        ("RackAwareReplicaSelector", Self::RackAware),
    ];
}

/// How records are compressed before they are stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum CompressionType {
    /// As the producer has chosen.
    #[default]
    Producer,
    /// Without compression.
    Uncompressed,
    /// gzip.
    Gzip,
    /// Snappy.
    Snappy,
    /// LZ4.
    Lz4,
    /// Zstandard.
    Zstd,
}

impl CompressionType {
    const WORDS: &'static [(&'static str, Self)] = &[
        ("producer", Self::Producer),
        ("uncompressed", Self::Uncompressed),
        ("gzip", Self::Gzip),
        ("snappy", Self::Snappy),
        ("lz4", Self::Lz4),
        ("zstd", Self::Zstd),
    ];
}

/// A gzip level: 1 to 9, or -1 for the default level.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct GzipLevel(i32);

impl GzipLevel {
    /// The default level.
    pub(crate) const DEFAULT: Self = Self(-1);
    /// The level that -1 means in zlib.
    const ZLIB_DEFAULT: u32 = 6;

    /// Creates a level from a valid number.
    pub(super) const fn of(level: i32) -> Self {
        Self(level)
    }

    /// The level, from 1 to 9.
    pub(crate) fn level(self) -> u32 {
        u32::try_from(self.0).unwrap_or(Self::ZLIB_DEFAULT)
    }
}

/// A value that can be set as text.
pub(super) trait Value: Sized {
    /// The type in the documentation.
    const TYPE: &'static str;

    /// The type in Kafka.
    const KIND: ConfigKind;

    /// Parses a value. The error describes the valid values.
    fn read(text: &str, range: Option<&RangeInclusive<i64>>) -> Result<Self, String>;

    /// Formats the value so that it can be parsed again.
    fn show(&self) -> String;

    /// Whether this text unsets an optional property.
    fn means_unset(_text: &str) -> bool {
        false
    }
}

fn read_integer<T: TryFrom<i64> + std::str::FromStr + Display>(
    text: &str,
    range: Option<&RangeInclusive<i64>>,
) -> Result<T, String> {
    let range = range.expect("every integer property has a range");
    let expected = || format!("it must be a whole number from {} to {}", range.start(), range.end());
    let number: i64 = text.parse().map_err(|_| expected())?;
    if !range.contains(&number) {
        return Err(expected());
    }
    T::try_from(number).map_err(|_| expected())
}

macro_rules! integers {
    ($($type:ty: $kind:ident),+) => {$(
        impl Value for $type {
            const TYPE: &'static str = "integer";
            const KIND: ConfigKind = ConfigKind::$kind;

            fn read(text: &str, range: Option<&RangeInclusive<i64>>) -> Result<Self, String> {
                read_integer(text, range)
            }

            fn show(&self) -> String {
                self.to_string()
            }
        }
    )+};
}

// The type of Kafka's property of the same name, not of the field: Kafka's numbers are signed.
integers!(i16: Int, i32: Int, i64: Long, u32: Int, u64: Long, usize: Int);

impl<T: Value> Value for Option<T> {
    const TYPE: &'static str = T::TYPE;
    const KIND: ConfigKind = T::KIND;

    fn read(text: &str, range: Option<&RangeInclusive<i64>>) -> Result<Self, String> {
        if T::means_unset(text) { Ok(None) } else { T::read(text, range).map(Some) }
    }

    fn show(&self) -> String {
        self.as_ref().map_or_else(|| NOT_SET.to_owned(), T::show)
    }
}

/// Parses one of a few words, ignoring case.
pub(super) fn read_word<T: Copy>(text: &str, words: &[(&'static str, T)]) -> Result<T, String> {
    if let Some((_, value)) = words.iter().find(|(word, _)| word.eq_ignore_ascii_case(text)) {
        return Ok(*value);
    }
    let all: Vec<&str> = words.iter().map(|(word, _)| *word).collect();
    let nearest = suggest::nearest(text, words.iter().map(|(word, _)| *word));
    Err(format!("it must be {}{}", all.join(" or "), suggest::hint(nearest)))
}

impl Value for bool {
    const TYPE: &'static str = "true or false";
    const KIND: ConfigKind = ConfigKind::Boolean;

    fn read(text: &str, _: Option<&RangeInclusive<i64>>) -> Result<Self, String> {
        match text.to_ascii_lowercase().as_str() {
            "true" => Ok(true),
            "false" => Ok(false),
            _ => {
                let meant = suggest::truth(text).map(|truth| if truth { "true" } else { "false" });
                Err(format!("it must be true or false{}", suggest::hint(meant)))
            }
        }
    }

    fn show(&self) -> String {
        self.to_string()
    }
}

impl Value for String {
    const TYPE: &'static str = "a text";
    const KIND: ConfigKind = ConfigKind::String;

    fn read(text: &str, _: Option<&RangeInclusive<i64>>) -> Result<Self, String> {
        Ok(text.trim().to_owned())
    }

    fn show(&self) -> String {
        self.clone()
    }
}

/// A text that keeps the spaces at its ends.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Verbatim(pub String);

impl Value for Verbatim {
    const TYPE: &'static str = String::TYPE;
    const KIND: ConfigKind = String::KIND;

    fn read(text: &str, _: Option<&RangeInclusive<i64>>) -> Result<Self, String> {
        Ok(Self(text.to_owned()))
    }

    fn show(&self) -> String {
        self.0.clone()
    }
}

/// A text that a command leaves in the cluster's configuration, to read it again later.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Remark(String);

impl Value for Remark {
    const TYPE: &'static str = "text";
    const KIND: ConfigKind = ConfigKind::String;

    fn read(text: &str, _: Option<&RangeInclusive<i64>>) -> Result<Self, String> {
        Ok(Self(text.to_owned()))
    }

    fn show(&self) -> String {
        self.0.clone()
    }

    fn means_unset(text: &str) -> bool {
        text.is_empty()
    }
}

impl Value for HostPort {
    const TYPE: &'static str = "HOST:PORT";
    const KIND: ConfigKind = ConfigKind::String;

    fn read(text: &str, _: Option<&RangeInclusive<i64>>) -> Result<Self, String> {
        text.trim().parse::<Self>().map_err(|error| error.to_string())
    }

    fn show(&self) -> String {
        self.to_string()
    }

    fn means_unset(text: &str) -> bool {
        ["", NOT_SET].contains(&text.trim())
    }
}

impl Value for PathBuf {
    const TYPE: &'static str = "a path";
    const KIND: ConfigKind = ConfigKind::String;

    fn read(text: &str, _: Option<&RangeInclusive<i64>>) -> Result<Self, String> {
        if text.trim().is_empty() { Err("it must not be empty".to_owned()) } else { Ok(text.trim().into()) }
    }

    fn show(&self) -> String {
        self.display().to_string()
    }
}

/// A path that an empty value turns off by name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OptionalPath(pub Option<PathBuf>);

impl Value for OptionalPath {
    const TYPE: &'static str = PathBuf::TYPE;
    const KIND: ConfigKind = PathBuf::KIND;

    fn read(text: &str, range: Option<&RangeInclusive<i64>>) -> Result<Self, String> {
        if text.trim().is_empty() { Ok(Self(None)) } else { Value::read(text, range).map(Self) }
    }

    fn show(&self) -> String {
        self.0.show()
    }
}

impl Value for TimestampType {
    const TYPE: &'static str = "`CreateTime` or `LogAppendTime`";
    const KIND: ConfigKind = ConfigKind::String;

    fn read(text: &str, _: Option<&RangeInclusive<i64>>) -> Result<Self, String> {
        read_word(text, &[("CreateTime", Self::CreateTime), ("LogAppendTime", Self::LogAppendTime)])
    }

    fn show(&self) -> String {
        match self {
            Self::CreateTime => "CreateTime".to_owned(),
            Self::LogAppendTime => "LogAppendTime".to_owned(),
        }
    }
}

impl Value for ReplicaSelector {
    const TYPE: &'static str =
        "`LeaderSelector` or `RackAwareReplicaSelector`, with or without `org.apache.kafka.common.replica.`";
    const KIND: ConfigKind = ConfigKind::String;

    fn read(text: &str, _: Option<&RangeInclusive<i64>>) -> Result<Self, String> {
        read_word(text, Self::WORDS)
    }

    fn show(&self) -> String {
        match self {
            Self::Leader => "LeaderSelector".to_owned(),
            Self::RackAware => "RackAwareReplicaSelector".to_owned(),
        }
    }
}

impl Value for CompressionType {
    const TYPE: &'static str = "`producer`, `uncompressed`, `gzip`, `snappy`, `lz4` or `zstd`";
    const KIND: ConfigKind = ConfigKind::String;

    fn read(text: &str, _: Option<&RangeInclusive<i64>>) -> Result<Self, String> {
        read_word(text, Self::WORDS)
    }

    fn show(&self) -> String {
        let word = Self::WORDS.iter().find(|(_, value)| value == self);
        word.map_or("producer", |(word, _)| word).to_owned()
    }
}

impl Value for GzipLevel {
    const TYPE: &'static str = "-1, or 1 to 9";
    const KIND: ConfigKind = ConfigKind::Int;

    fn read(text: &str, _: Option<&RangeInclusive<i64>>) -> Result<Self, String> {
        match text.parse() {
            Ok(level @ (-1 | 1..=9)) => Ok(Self(level)),
            _ => Err("it must be a whole number from 1 to 9, or -1".to_owned()),
        }
    }

    fn show(&self) -> String {
        self.0.to_string()
    }
}

/// What `acks=all` guarantees.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WriteDurability {
    /// In the page cache of a majority: survives the crash of every process, and of any minority of machines.
    ReplicationOnly,
    /// Synced to disk by a majority: also survives a power loss of every machine at once.
    Fsync,
}

impl WriteDurability {
    /// Its name.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::ReplicationOnly => "replication-only",
            Self::Fsync => "fsync",
        }
    }
}

/// The names of the two modes.
pub(super) const DURABILITIES: &[(&str, WriteDurability)] =
    &[("replication-only", WriteDurability::ReplicationOnly), ("fsync", WriteDurability::Fsync)];

/// What a node with a blank data directory does if it had another one before.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum DiskReplacement {
    /// Waits until no partition is changing its members.
    #[default]
    Wait,
    /// Joins at once.
    Now,
}

impl DiskReplacement {
    /// Its name.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Wait => "wait",
            Self::Now => "now",
        }
    }
}

pub(super) const DISK_REPLACEMENTS: &[(&str, DiskReplacement)] =
    &[("wait", DiskReplacement::Wait), ("now", DiskReplacement::Now)];

/// The format of log messages.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum LogFormat {
    /// Lines for people.
    #[default]
    Text,
    /// One JSON object on each line, for programs that collect logs.
    Json,
}

impl LogFormat {
    /// Its name.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Text => "text",
            Self::Json => "json",
        }
    }
}

pub(super) const LOG_FORMATS: &[(&str, LogFormat)] = &[("text", LogFormat::Text), ("json", LogFormat::Json)];
