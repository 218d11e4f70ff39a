//! Records of a later release.

use super::*;

const LATER: &str = "later";

fn record(key: &[u8], value: &[u8]) -> LogRecord {
    LogRecord { key: Bytes::copy_from_slice(key), value: Some(Bytes::copy_from_slice(value)) }
}

/// A key of a version that this release does not know. It begins with the group, as all keys of Kafka.
pub(super) fn member_key(group: &str) -> Bytes {
    let mut out = BytesMut::new();
    out.put_i16(5);
    out.put_i16(group.len() as i16);
    out.put_slice(group.as_bytes());
    out.put_slice(b"\0\x06member");
    out.freeze()
}

/// A value of a version that this release does not know.
pub(super) fn later_value(content: u8) -> Bytes {
    vec![0, 99, content].into()
}

fn group_key(group: &str) -> Bytes {
    records::group_record(group, None).key
}

fn offset_key(group: &str, topic: &str) -> Bytes {
    records::offset_record(group, &key(topic), None).key
}

/// Another coordinator of this release reads these records, and rewrites the log.
fn rewritten(log: &[LogRecord]) -> Vec<LogRecord> {
    let mut world = World::new();
    world.log = log.to_vec();
    world.fail_over();
    world.groups.snapshot()
}

#[test]
fn records_of_a_later_release_survive_every_rewrite() {
    let log = [
        record(&member_key(LATER), b""),
        record(b"\0\x63no group", b"1"),
        record(&group_key(LATER), &later_value(1)),
        record(&offset_key(LATER, "topic"), &later_value(2)),
        record(&member_key("alpha"), b"\0\0member"),
    ];
    assert_eq!(rewritten(&log), log, "unchanged and in the same order");
    assert_eq!(rewritten(&rewritten(&log)), log);
}

#[test]
fn only_the_latest_record_of_a_key_is_kept() {
    let (old, new) = (record(&member_key(LATER), b"old"), record(&member_key(LATER), b"new"));
    let other = record(&member_key("alpha"), b"other");
    assert_eq!(rewritten(&[old.clone(), other.clone(), new.clone()]), [other.clone(), new]);
    let deleted = LogRecord { value: None, ..old.clone() };
    assert_eq!(rewritten(&[old, other.clone(), deleted]), [other]);
}

#[test]
fn the_latest_value_decides_whether_this_release_can_read_it() {
    let mut world = World::new();
    world.commit_offset("", -1, offset("topic", 5));
    world.commit();
    let readable = world.groups.snapshot();
    let later = record(&offset_key(GROUP, "topic"), &later_value(1));
    let mut log = [readable[0].clone(), later];
    assert_eq!(rewritten(&log), log[1..]);
    log.reverse();
    assert_eq!(rewritten(&log), readable);
}

/// A group with a member, an old offset, and this record of a later release.
fn world_with(later: LogRecord) -> World {
    let mut world = World::new();
    world.stable(1);
    world.log.push(records::offset_record(GROUP, &key("topic"), Some(&committed_long_ago())));
    world.log.push(later);
    world.fail_over();
    world
}

fn committed_long_ago() -> committed::CommittedOffset {
    committed::CommittedOffset {
        offset: 5,
        leader_epoch: 1,
        metadata: String::new(),
        committed_ms: 0,
        expires_ms: None,
        incarnation: Some(GroupId(1)),
        other_fields: BTreeMap::new(),
    }
}

#[test]
fn a_group_of_a_later_release_is_refused() {
    let later = [
        record(&member_key(GROUP), b"member"),
        record(&group_key(GROUP), &later_value(1)),
        record(&offset_key(GROUP, "other"), &later_value(1)),
    ];
    for later in later {
        let mut world = world_with(later);
        let refused = GroupError::LaterRelease;
        assert_eq!(world.newcomer("client").refused().error, refused);
        assert_eq!(world.heartbeat("member", 1), Err(GroupError::UnknownMemberId), "it joins again");
        assert_eq!(world.leave("member", None), Some(GroupError::UnknownMemberId));
        let answer = world.commit_offset("", -1, offset("topic", 6));
        assert_eq!(answer.now(), [(key("topic"), Some(refused.clone()))]);
        let request = FetchOffsets {
            member: None,
            requires_stable: false,
            lists_pending: false,
            group: GROUP.to_owned(),
            partitions: None,
        };
        let fetched = world.call(|reply| GroupCall::FetchOffsets(request, reply)).now();
        assert_eq!(fetched, Err(refused.clone()), "the consumer must not start anywhere");
        assert_eq!(world.delete_offset("topic"), Err(refused.clone()));
        assert_eq!(world.delete().now(), Err(refused));
        assert_eq!(world.listed(), Some(("Unknown", String::new())));
        assert_eq!(world.state(), Some("Unknown"));
        assert!(world.writes.is_empty());
    }
}

#[test]
fn a_group_of_a_later_release_does_not_expire() {
    let mut world = world_with(record(&member_key(GROUP), b"member"));
    let before = world.groups.snapshot();
    assert_eq!(before.len(), 3, "the group, its offset and its record of a later release");
    for _ in 0..10 {
        world.wait_for_retention_check();
    }
    assert_eq!(world.groups.snapshot(), before);
}

#[test]
fn a_deleted_topic_takes_only_offsets_along_that_this_release_can_read() {
    let later = record(&offset_key(GROUP, "other"), &later_value(1));
    let mut world = world_with(later.clone());
    world.gone.store(1, Ordering::Relaxed);
    world.topics_deleted("topic");
    world.topics_deleted("other");
    world.commit();
    let left = world.groups.snapshot();
    assert_eq!((left.len(), left.last()), (2, Some(&later)), "the group, and the offset of a later release");
}
