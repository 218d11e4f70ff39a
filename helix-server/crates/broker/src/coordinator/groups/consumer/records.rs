//! The records of a group of the consumer protocol. Each holds the whole value of one [`Part`], so the newest
//! record of each key is all that a coordinator needs.
//!
//! The key has a type that Kafka lacks and its tools skip. Like Kafka's keys, it continues with the group's id.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use helix_kafka::wire::fields::{put_text, short};
use helix_platform::versioned;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json, to_value};

use super::member::{Assignment, Pattern, Subscription};
use crate::coordinator::machine::LogRecord;

pub(in super::super) const KEY_TYPE: i16 = 10_001;
pub(in super::super) const VALUE_VERSION: i16 = 0;

/// What a record is about. Members are named by their ids.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(in super::super) enum Part {
    Epochs,
    Matches,
    Subscription(String),
    Assignment(String),
    /// Its presence says that the members share their partitions.
    ShareGroup,
}

impl Part {
    /// About what its record takes without a value.
    pub(super) fn key_bytes(&self, group: &str) -> usize {
        let member = match self {
            Self::Epochs | Self::Matches | Self::ShareGroup => 0,
            Self::Subscription(id) | Self::Assignment(id) => id.len(),
        };
        size_of::<Self>() + group.len() + member
    }
}

/// The epochs of a group.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Epochs {
    /// It rises when members, subscriptions or topics change.
    pub(super) group: i32,
    /// The group's epoch when the target was computed.
    pub(super) target: i32,
    /// The metadata from which the target was computed, and a checksum of its topics.
    pub(super) metadata_index: u64,
    pub(super) topics_checksum: u32,
    /// When the group's epoch last rose, in milliseconds since 1970.
    pub(super) since_ms: i64,
}

/// The topics of each pattern.
pub(super) type Matches = BTreeMap<Pattern, BTreeSet<String>>;

/// The committed values of a group. They take less memory when they are encoded.
#[derive(Debug, Default)]
pub(in super::super) struct Stored(BTreeMap<Part, Bytes>);

impl Stored {
    /// # Errors
    /// If the value is malformed.
    pub(in super::super) fn replay(&mut self, part: Part, value: Option<&[u8]>) -> Result<(), String> {
        let Some(value) = value else {
            self.0.remove(&part);
            return Ok(());
        };
        check(&part, value)?;
        self.0.insert(part, Bytes::copy_from_slice(value));
        Ok(())
    }

    pub(in super::super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(in super::super) fn is_share_group(&self) -> bool {
        self.0.contains_key(&Part::ShareGroup)
    }

    pub(super) fn get<T: DeserializeOwned>(&self, part: &Part) -> Option<T> {
        decode(self.0.get(part)?).ok()
    }

    pub(super) fn members(&self) -> impl Iterator<Item = (Arc<str>, Subscription, Assignment)> {
        self.0.keys().filter_map(|part| match part {
            Part::Subscription(id) => {
                Some((id.as_str().into(), self.get(part)?, self.get(&Part::Assignment(id.clone()))?))
            }
            _ => None,
        })
    }

    pub(in super::super) fn records(&self, group: &str) -> impl Iterator<Item = LogRecord> {
        self.0.iter().map(move |(part, value)| record(group, part, Some(value.clone())))
    }

    pub(in super::super) fn tombstones(&self, group: &str) -> impl Iterator<Item = LogRecord> {
        self.0.keys().map(move |part| record(group, part, None))
    }
}

pub(super) fn record(group: &str, part: &Part, value: Option<Bytes>) -> LogRecord {
    let mut key = BytesMut::new();
    key.put_i16(KEY_TYPE);
    put_text(&mut key, group);
    key.put_slice(&versioned::encode(part));
    LogRecord { key: key.freeze(), value }
}

pub(super) fn encode(value: &impl Serialize) -> Bytes {
    [&VALUE_VERSION.to_be_bytes()[..], &versioned::encode(value)].concat().into()
}

fn decode<T: DeserializeOwned>(mut bytes: &[u8]) -> Result<T, String> {
    let _version = bytes.try_get_i16().map_err(short)?;
    versioned::decode(bytes).map_err(|error| error.to_string())
}

fn check(part: &Part, value: &[u8]) -> Result<(), String> {
    match part {
        Part::ShareGroup => decode(value),
        Part::Epochs => decode::<Epochs>(value).map(drop),
        Part::Matches => decode::<Matches>(value).map(drop),
        Part::Subscription(_) => decode::<Subscription>(value).map(drop),
        Part::Assignment(_) => decode::<Assignment>(value).map(drop),
    }
}

/// A value as JSON, for people.
pub(in super::super) fn shown(part: &Part, value: &[u8]) -> Result<Value, String> {
    let json = match part {
        Part::ShareGroup => Ok(json!({})),
        Part::Epochs => to_value(decode::<Epochs>(value)?),
        Part::Matches => to_value(Vec::from_iter(decode::<Matches>(value)?)),
        Part::Subscription(_) => to_value(decode::<Subscription>(value)?),
        Part::Assignment(_) => {
            let Assignment { epoch, assigned, revoking, target, .. } = decode(value)?;
            let [assigned, revoking] = [assigned, revoking].map(|it| Vec::from_iter(it.into_keys()));
            Ok(json!({"epoch": epoch, "assigned": assigned, "revoking": revoking, "target": target}))
        }
    };
    json.map_err(|error| error.to_string())
}
