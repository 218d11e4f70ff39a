//! Shared by the APIs that treat mirrors differently: who may change them, and what copiers are told.

use std::sync::Arc;

use helix_broker::broker::Broker;
use helix_broker::broker::fetch::unless_stalled;
use helix_platform::config::topic::MIRROR_REPORT;
use helix_platform::entry::{EntryTag, ToWal};
use helix_platform::ops::reports::mirror_fields::{
    Fingerprint, Lineage, MirrorReport, Run, Tags, is_tagged, tagged,
};
use helix_platform::security::acl::Operation;
use helix_replication::controller::commands::METADATA_GROUP;
use helix_replication::controller::image::TopicImage;
use helix_replication::partition::append::request::AppendError;
use helix_wal::{LogIndex, ReadLimit, RecordKind, Wal};
use kafka_protocol::ResponseError;

use crate::handlers::access::rights::Rights;
use crate::handlers::context::{Context, Session};
use crate::handlers::response::errors::ApiError;

/// Whether a request comes from a copier. An error if it says so, but may not.
pub(crate) type ByCopier = Result<bool, ApiError>;

pub(crate) fn by_copier(context: &Context, tags: &Tags) -> ByCopier {
    if is_tagged(tags) {
        may_copy(&context.services.broker, &context.session).map(|()| true)
    } else {
        Ok(false)
    }
}

pub(crate) fn may_copy(broker: &Arc<Broker>, session: &Arc<Session>) -> Result<(), ApiError> {
    if Rights::of(broker, session).is_some_and(|rights| !rights.cluster(Operation::Alter)) {
        return Err(ApiError::new(
            ResponseError::ClusterAuthorizationFailed,
            "mirrors need the right Alter on the cluster",
        ));
    }
    Ok(())
}

/// Only a copier changes a mirror, and it changes nothing else: the topic may have been promoted meanwhile.
pub(super) fn check_change(topic: &TopicImage, by_copier: bool) -> Result<(), ApiError> {
    match (topic.is_mirror(), by_copier) {
        (true, false) => Err(read_only(ResponseError::PolicyViolation)),
        (false, true) => Err(no_mirror()),
        _ => Ok(()),
    }
}

pub(super) fn read_only(error: ResponseError) -> ApiError {
    ApiError::new(error, AppendError::ReadOnlyMirror.to_string())
}

pub(crate) fn no_mirror() -> ApiError {
    ApiError::new(ResponseError::PolicyViolation, "the topic is no mirror any more")
}

pub(crate) fn reserved(name: &str) -> ApiError {
    ApiError::new(
        ResponseError::InvalidConfig,
        format!("only `helix-server mirror` changes {name}: leave it out"),
    )
}

/// `None` unless this node leads the partition.
pub(crate) fn report(broker: &Broker, topic: &str, partition: i32) -> Option<MirrorReport> {
    let image = broker.image();
    let topic = image.topic_named(topic)?;
    let view = broker.leading_view_of(topic, partition, -1).ok()?;
    // No note or seal is applied while this is locked.
    let state = view.mirrored();
    // Before its first note, a mirror has at most the history that a restore has attached.
    let first_end = if topic.is_mirror() { view.high_watermark() } else { 0 };
    Some(MirrorReport {
        log_start: view.log_start(),
        end: state.as_ref().map_or(first_end, |it| it.seal.map_or(view.high_watermark(), |(_, end)| end)),
        note: state.as_ref().map(|it| it.note.clone()),
        is_writable: !topic.is_mirror(),
    })
}

pub(crate) async fn lineage(broker: &Broker, asked_index: Option<u64>) -> Lineage {
    // In this order, the image has all entries before the end.
    let (end, image) = (broker.metadata_applied().get().next().0, broker.image());
    let runs = image.brokers().map(|it| Run {
        disk: it.replica.0,
        incarnation: it.incarnation.0,
        process: image.process_of(it.replica),
    });
    let (runs, starts) = (runs.collect(), broker.parts.starts.get().cloned().unwrap_or_default());
    let (wal, indexes) = (broker.dirs().primary().wal.clone(), [end.checked_sub(1), asked_index]);
    let read = move || indexes.map(|index| fingerprint(&wal, index.filter(|it| *it < end)?));
    let entries = unless_stalled(broker, broker.env().spawn_blocking(read)).await;
    let [last_entry, asked_entry] = entries.ok().and_then(Result::ok).unwrap_or_default();
    Lineage { end, runs, starts, last_entry, asked_entry }
}

fn fingerprint(wal: &Wal, index: u64) -> Option<Fingerprint> {
    let limit = ReadLimit { max_bytes: 0, max_records: 1 };
    let record = wal.scan(METADATA_GROUP.to_wal(), LogIndex(index), limit).ok()?.pop()?.record;
    // Each node encodes the entries of Raft itself, so only commands have the same bytes in every release.
    let commands = [EntryTag::Metadata, EntryTag::Extended].map(|it| RecordKind::Entry { tag: it.as_u8() });
    let checksum = if commands.contains(&record.kind) { record.payload.crc32() } else { 0 };
    Some(Fingerprint { index, term: record.term.0, checksum })
}

/// What a copier has left in a mirror.
pub(crate) fn last_report(broker: &Broker, topic: &str) -> Option<Tags> {
    broker.image().topic_named(topic)?.configs.get(MIRROR_REPORT).map(tagged)
}
