//! The records of the offsets topic as JSON, for people.

use helix_kafka::wire::consumer::Decoder;
use serde_json::{Value, json};

use super::consumer::records::{self as consumers, Part};
use super::records::{Key, StoredMember, decode_group, decode_key, decode_offset};

const UNKNOWN: &str = "this kind of record is unknown";

pub(crate) fn key(bytes: &[u8]) -> Result<Value, String> {
    Ok(match decode_key(bytes)? {
        Key::Offset(group, key) => {
            json!({"type": "offset", "group": group, "topic": *key.topic, "partition": key.partition})
        }
        Key::Group(group) => json!({"type": "group", "group": group}),
        Key::Consumers(group, Part::Epochs) => json!({"type": "epochs", "group": group}),
        Key::Consumers(group, Part::ShareGroup) => json!({"type": "share group", "group": group}),
        Key::Consumers(group, Part::Matches) => json!({"type": "patterns", "group": group}),
        Key::Consumers(group, Part::Subscription(id)) => {
            json!({"type": "subscription", "group": group, "member": id})
        }
        Key::Consumers(group, Part::Assignment(id)) => {
            json!({"type": "assignment", "group": group, "member": id})
        }
        Key::Unknown => return Err(UNKNOWN.to_owned()),
    })
}

pub(crate) fn value(key: &[u8], bytes: &[u8]) -> Result<Value, String> {
    match decode_key(key)? {
        Key::Offset(..) => decode_offset(bytes).map(|it| {
            json!({
                "offset": it.offset,
                "leader_epoch": it.leader_epoch,
                "metadata": it.metadata,
                "committed_ms": it.committed_ms,
                "expires_ms": it.expires_ms,
            })
        }),
        Key::Group(_) => decode_group(bytes).map(|it| {
            json!({
                "protocol_type": it.protocol_type,
                "protocol": it.protocol,
                "generation": it.generation,
                "leader": it.leader,
                "since_ms": it.since_ms,
                "members": Value::from_iter(it.members.iter().map(member)),
            })
        }),
        Key::Consumers(_, part) => consumers::shown(&part, bytes),
        Key::Unknown => Err(UNKNOWN.to_owned()),
    }
}

fn member(member: &StoredMember) -> Value {
    json!({
        "id": member.id,
        "instance": member.instance_id,
        "client_id": member.client_id,
        "client_host": member.client_host,
        "session_timeout_ms": member.session_timeout_ms,
        "rebalance_timeout_ms": member.rebalance_timeout_ms,
        "assignment": assignment(&member.assignment).ok(),
    })
}

fn assignment(bytes: &[u8]) -> Result<Value, String> {
    let mut topics = json!({});
    Decoder::new(bytes)?
        .partitions(|topic, numbers| numbers.whole().map(|all| topics[topic] = all.collect()))?;
    Ok(topics)
}
