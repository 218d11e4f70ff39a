//! Encodes the records of the offsets topic in Kafka's formats: keys of versions 1 (offset) and 2 (group),
//! values of versions 1, 3 and 4.

use std::collections::BTreeMap;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use helix_kafka::varint;
use helix_kafka::wire::fields::{
    blob, compact_text, ended, optional, put_blob, put_compact_text, put_optional, put_text, short, take,
    text, varint,
};
use helix_platform::versioned;
use helix_raft::GroupId;

use super::committed::{CommittedOffset, OffsetKey};
use super::consumer::records::{self as consumers, Part};
use crate::coordinator::machine::LogRecord;

const OFFSET_KEY: i16 = 1;
const GROUP_KEY: i16 = 2;
/// With an expiry time, which clients can set before version 5 of OffsetCommit.
const OFFSET_VALUE_EXPIRING: i16 = 1;
const OFFSET_VALUE: i16 = 3;
/// With tagged fields.
const OFFSET_VALUE_TAGGED: i16 = 4;
/// The Raft group of the partition, in 8 bytes. Kafka does not know this tag and skips it.
const INCARNATION_TAG: u32 = 10_000;
const GROUP_VALUE: i16 = 3;

/// The key of a record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Key {
    /// A committed offset of a group.
    Offset(String, OffsetKey),
    /// A group and its members.
    Group(String),
    /// A part of a group of the consumer protocol.
    Consumers(String, Part),
    /// A key of a later release.
    Unknown,
}

impl Key {
    /// Whether this release can read the value of this key: it knows the version, with which every value
    /// begins.
    pub(super) fn can_read(&self, mut value: &[u8]) -> bool {
        // A value without a version is damaged, which decoding reports.
        let Ok(version) = value.try_get_i16() else { return *self != Self::Unknown };
        match self {
            Self::Offset(..) => {
                matches!(version, OFFSET_VALUE_EXPIRING | OFFSET_VALUE | OFFSET_VALUE_TAGGED)
            }
            Self::Group(_) => version == GROUP_VALUE,
            Self::Consumers(..) => version == consumers::VALUE_VERSION,
            Self::Unknown => false,
        }
    }
}

/// A group as it is stored.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct StoredGroup {
    pub(super) protocol_type: String,
    pub(super) generation: i32,
    pub(super) protocol: Option<String>,
    /// With members, `None` means that the group has returned from the consumer protocol, and must rebalance.
    pub(super) leader: Option<String>,
    /// When its state last changed.
    pub(super) since_ms: i64,
    pub(super) members: Vec<StoredMember>,
}

impl StoredGroup {
    /// Its memory.
    pub(super) fn bytes(&self) -> usize {
        let members = self.members.iter().map(|it| {
            let texts = [&it.id, &it.client_id, &it.client_host].into_iter().chain(&it.instance_id);
            size_of::<StoredMember>()
                + texts.map(String::len).sum::<usize>()
                + it.subscription.len()
                + it.assignment.len()
        });
        let texts = self.protocol.iter().chain(&self.leader).chain([&self.protocol_type]);
        texts.map(String::len).chain(members).sum()
    }
}

/// A member as it is stored.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct StoredMember {
    pub(super) id: String,
    pub(super) instance_id: Option<String>,
    pub(super) client_id: String,
    pub(super) client_host: String,
    pub(super) rebalance_timeout_ms: i32,
    pub(super) session_timeout_ms: i32,
    pub(super) subscription: Bytes,
    pub(super) assignment: Bytes,
}

pub(super) fn offset_record(group: &str, key: &OffsetKey, value: Option<&CommittedOffset>) -> LogRecord {
    let mut out = BytesMut::new();
    out.put_i16(OFFSET_KEY);
    put_text(&mut out, group);
    put_text(&mut out, &key.topic);
    out.put_i32(key.partition);
    LogRecord { key: out.freeze(), value: value.map(encode_offset) }
}

pub(super) fn group_record(group: &str, value: Option<&StoredGroup>) -> LogRecord {
    let mut out = BytesMut::new();
    out.put_i16(GROUP_KEY);
    put_text(&mut out, group);
    LogRecord { key: out.freeze(), value: value.map(encode_group) }
}

fn encode_offset(offset: &CommittedOffset) -> Bytes {
    let mut out = BytesMut::new();
    match (offset.expires_ms, offset.incarnation) {
        (Some(expires_ms), _) => {
            out.put_i16(OFFSET_VALUE_EXPIRING);
            out.put_i64(offset.offset);
            put_text(&mut out, &offset.metadata);
            out.put_i64(offset.committed_ms);
            out.put_i64(expires_ms);
        }
        (None, None) if offset.other_fields.is_empty() => {
            out.put_i16(OFFSET_VALUE);
            out.put_i64(offset.offset);
            out.put_i32(offset.leader_epoch);
            put_text(&mut out, &offset.metadata);
            out.put_i64(offset.committed_ms);
        }
        (None, incarnation) => {
            out.put_i16(OFFSET_VALUE_TAGGED);
            out.put_i64(offset.offset);
            out.put_i32(offset.leader_epoch);
            put_compact_text(&mut out, &offset.metadata);
            out.put_i64(offset.committed_ms);
            put_tagged(&mut out, incarnation, &offset.other_fields);
        }
    }
    out.freeze()
}

fn encode_group(group: &StoredGroup) -> Bytes {
    let mut out = BytesMut::new();
    out.put_i16(GROUP_VALUE);
    put_text(&mut out, &group.protocol_type);
    out.put_i32(group.generation);
    put_optional(&mut out, group.protocol.as_deref());
    put_optional(&mut out, group.leader.as_deref());
    out.put_i64(group.since_ms);
    out.put_i32(i32::try_from(group.members.len()).expect("members fit into memory"));
    for member in &group.members {
        put_text(&mut out, &member.id);
        put_optional(&mut out, member.instance_id.as_deref());
        put_text(&mut out, &member.client_id);
        put_text(&mut out, &member.client_host);
        out.put_i32(member.rebalance_timeout_ms);
        out.put_i32(member.session_timeout_ms);
        put_blob(&mut out, &member.subscription);
        put_blob(&mut out, &member.assignment);
    }
    out.freeze()
}

/// The tagged fields of an offset, in the order of their tags.
fn put_tagged(out: &mut BytesMut, incarnation: Option<GroupId>, others: &BTreeMap<u32, Bytes>) {
    varint::put_u32(out, others.len() as u32 + u32::from(incarnation.is_some()));
    let mut put = |tag: u32, value: &[u8]| {
        varint::put_u32(out, tag);
        varint::put_u32(out, value.len() as u32);
        out.put_slice(value);
    };
    for (tag, value) in others.range(..INCARNATION_TAG) {
        put(*tag, value);
    }
    if let Some(incarnation) = incarnation {
        put(INCARNATION_TAG, &incarnation.0.to_be_bytes());
    }
    for (tag, value) in others.range(INCARNATION_TAG..) {
        put(*tag, value);
    }
}

/// Decodes a key.
///
/// # Errors
/// If the version is known and the key is malformed.
pub(super) fn decode_key(mut bytes: &[u8]) -> Result<Key, String> {
    let key = match bytes.try_get_i16().map_err(short)? {
        0 | OFFSET_KEY => {
            let group = text(&mut bytes)?;
            let topic = text(&mut bytes)?;
            let partition = bytes.try_get_i32().map_err(short)?;
            Key::Offset(group, OffsetKey { topic: topic.into(), partition })
        }
        GROUP_KEY => Key::Group(text(&mut bytes)?),
        consumers::KEY_TYPE => {
            let group = text(&mut bytes)?;
            return Ok(versioned::decode(bytes).map_or(Key::Unknown, |part| Key::Consumers(group, part)));
        }
        _ => return Ok(Key::Unknown),
    };
    ended(bytes)?;
    Ok(key)
}

/// The group that a key belongs to, also if this release does not know its version: every key that Kafka has
/// begins with the name of the group.
pub(super) fn group_of(mut key: &[u8]) -> Option<String> {
    let _version = key.try_get_i16().ok()?;
    text(&mut key).ok()
}

/// Decodes a committed offset.
///
/// # Errors
/// If the value is malformed or has an unknown version.
pub(super) fn decode_offset(mut bytes: &[u8]) -> Result<CommittedOffset, String> {
    let version = bytes.try_get_i16().map_err(short)?;
    let offset = bytes.try_get_i64().map_err(short)?;
    let leader_epoch = match version {
        OFFSET_VALUE | OFFSET_VALUE_TAGGED => bytes.try_get_i32().map_err(short)?,
        OFFSET_VALUE_EXPIRING => -1,
        other => return Err(format!("unknown version {other} of a committed offset")),
    };
    let metadata = match version {
        OFFSET_VALUE_TAGGED => compact_text(&mut bytes)?,
        _ => text(&mut bytes)?,
    };
    let committed_ms = bytes.try_get_i64().map_err(short)?;
    let expires_ms = match version {
        OFFSET_VALUE_EXPIRING => Some(bytes.try_get_i64().map_err(short)?),
        _ => None,
    };
    let (incarnation, other_fields) = match version {
        OFFSET_VALUE_TAGGED => tagged(&mut bytes)?,
        _ => (None, BTreeMap::new()),
    };
    ended(bytes)?;
    Ok(CommittedOffset {
        offset,
        leader_epoch,
        metadata,
        committed_ms,
        expires_ms,
        incarnation,
        other_fields,
    })
}

/// Decodes a group.
///
/// # Errors
/// If the value is malformed or has an unknown version.
pub(super) fn decode_group(mut bytes: &[u8]) -> Result<StoredGroup, String> {
    let version = bytes.try_get_i16().map_err(short)?;
    if version != GROUP_VALUE {
        return Err(format!("unknown version {version} of a group"));
    }
    let mut group = StoredGroup {
        protocol_type: text(&mut bytes)?,
        generation: bytes.try_get_i32().map_err(short)?,
        protocol: optional(&mut bytes)?,
        leader: optional(&mut bytes)?,
        since_ms: bytes.try_get_i64().map_err(short)?,
        members: Vec::new(),
    };
    for _ in 0..bytes.try_get_i32().map_err(short)? {
        group.members.push(StoredMember {
            id: text(&mut bytes)?,
            instance_id: optional(&mut bytes)?,
            client_id: text(&mut bytes)?,
            client_host: text(&mut bytes)?,
            rebalance_timeout_ms: bytes.try_get_i32().map_err(short)?,
            session_timeout_ms: bytes.try_get_i32().map_err(short)?,
            subscription: blob(&mut bytes)?,
            assignment: blob(&mut bytes)?,
        });
    }
    ended(bytes)?;
    Ok(group)
}

/// Reads the tagged fields of an offset: the incarnation, if it is among them, and the others.
fn tagged(bytes: &mut &[u8]) -> Result<(Option<GroupId>, BTreeMap<u32, Bytes>), String> {
    let (mut incarnation, mut others) = (None, BTreeMap::new());
    for _ in 0..varint(bytes)? {
        let tag = varint(bytes)?;
        let len = varint(bytes)?;
        let mut value = take(bytes, len as usize)?;
        if tag == INCARNATION_TAG {
            incarnation = Some(GroupId(value.try_get_u64().map_err(short)?));
            ended(value)?;
        } else {
            others.insert(tag, Bytes::copy_from_slice(value));
        }
    }
    Ok((incarnation, others))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn offsets() -> impl Strategy<Value = CommittedOffset> {
        let tags = any::<u32>().prop_filter("this release knows the tag", |tag| *tag != INCARNATION_TAG);
        let fields = prop::collection::btree_map(tags, prop::collection::vec(any::<u8>(), 0..20), 0..3);
        let tagged = (any::<Option<u64>>(), fields);
        (any::<i64>(), any::<i32>(), ".{0,20}", any::<i64>(), any::<Option<i64>>(), tagged).prop_map(
            |(offset, epoch, metadata, committed_ms, expires_ms, (incarnation, fields))| {
                let has_fields = expires_ms.is_none();
                let fields = fields.into_iter().map(|(tag, value)| (tag, value.into()));
                CommittedOffset {
                    offset,
                    leader_epoch: if has_fields { epoch } else { -1 },
                    metadata,
                    committed_ms,
                    expires_ms,
                    incarnation: incarnation.filter(|_| has_fields).map(GroupId),
                    other_fields: fields.filter(|_| has_fields).collect(),
                }
            },
        )
    }

    fn members() -> impl Strategy<Value = StoredMember> {
        (".{0,9}", any::<Option<String>>(), any::<i32>(), prop::collection::vec(any::<u8>(), 0..20)).prop_map(
            |(id, instance_id, timeout_ms, bytes)| StoredMember {
                client_id: format!("client of {id}"),
                client_host: "/127.0.0.1".to_owned(),
                id,
                instance_id,
                rebalance_timeout_ms: timeout_ms,
                session_timeout_ms: timeout_ms.wrapping_add(1),
                subscription: bytes.clone().into(),
                assignment: bytes.into(),
            },
        )
    }

    proptest! {
        #[test]
        fn offsets_survive_encoding(
            group in ".{0,9}",
            topic in ".{0,9}",
            partition in any::<i32>(),
            offset in offsets(),
        ) {
            let key = OffsetKey { topic: topic.into(), partition };
            let record = offset_record(&group, &key, Some(&offset));
            prop_assert_eq!(decode_key(&record.key), Ok(Key::Offset(group, key)));
            prop_assert_eq!(decode_offset(&record.value.unwrap()), Ok(offset));
        }

        #[test]
        fn groups_survive_encoding(
            name in ".{0,9}",
            protocol in any::<Option<String>>(),
            generation in any::<i32>(),
            members in prop::collection::vec(members(), 0..4),
        ) {
            let leader = members.first().map(|member| member.id.clone());
            let protocol_type = "consumer".to_owned();
            let group = StoredGroup { protocol_type, generation, protocol, leader, since_ms: 5, members };
            let record = group_record(&name, Some(&group));
            prop_assert_eq!(decode_key(&record.key), Ok(Key::Group(name)));
            prop_assert_eq!(decode_group(&record.value.unwrap()), Ok(group));
        }

        #[test]
        fn decoding_never_panics(bytes in prop::collection::vec(any::<u8>(), 0..80)) {
            let (key, offset, group) = (decode_key(&bytes), decode_offset(&bytes), decode_group(&bytes));
            // What can be decoded is encoded to the same bytes.
            if let Ok(Key::Group(name)) = key {
                prop_assert_eq!(group_record(&name, None).key, &bytes[..]);
            }
            if let Ok(offset) = offset {
                // Except for the order of tagged fields.
                prop_assert_eq!(decode_offset(&encode_offset(&offset)), Ok(offset));
            }
            if let Ok(group) = group {
                prop_assert_eq!(encode_group(&group), &bytes[..]);
            }
        }
    }

    #[test]
    fn formats_match_kafka() {
        let key = OffsetKey { topic: "t".into(), partition: 2 };
        let offset = CommittedOffset {
            offset: 5,
            leader_epoch: 1,
            metadata: "m".to_owned(),
            committed_ms: 7,
            expires_ms: None,
            incarnation: None,
            other_fields: BTreeMap::new(),
        };
        let record = offset_record("g", &key, Some(&offset));
        assert_eq!(record.key, &b"\0\x01\0\x01g\0\x01t\0\0\0\x02"[..]);
        let value = b"\0\x03\0\0\0\0\0\0\0\x05\0\0\0\x01\0\x01m\0\0\0\0\0\0\0\x07";
        assert_eq!(record.value.unwrap(), &value[..]);
        assert_eq!(decode_key(b"\0\x09whatever"), Ok(Key::Unknown));
        let tagged = CommittedOffset { incarnation: Some(GroupId(6)), ..offset };
        let value =
            b"\0\x04\0\0\0\0\0\0\0\x05\0\0\0\x01\x02m\0\0\0\0\0\0\0\x07\x01\x90\x4e\x08\0\0\0\0\0\0\0\x06";
        assert_eq!(encode_offset(&tagged), &value[..]);
        // As Kafka writes it, with the topic id as a tagged field.
        let mut kafka = b"\0\x04\0\0\0\0\0\0\0\x05\0\0\0\x01\x02m\0\0\0\0\0\0\0\x07\x01\0\x10".to_vec();
        kafka.extend([7; 16]);
        let other_fields = BTreeMap::from([(0, Bytes::from_static(&[7; 16]))]);
        let read = CommittedOffset { incarnation: None, other_fields, ..tagged };
        assert_eq!(encode_offset(&read), &kafka[..], "a rewritten log has the topic id too");
        assert_eq!(decode_offset(&kafka), Ok(read));
    }
}
