//! AlterReplicaLogDirs (key 34): moves replicas between the log directories of this node (KIP-113).

use std::collections::BTreeMap;
use std::path::Path;

use helix_broker::broker::Broker;
use helix_broker::broker::fetch::unless_stalled;
use helix_platform::durable::log_dirs::directories::{DirChange, DirId};
use helix_platform::entry::ToWal;
use helix_raft::GroupId;
use helix_replication::log_dirs::{Location, LogDir};
use helix_replication::partition::reader::stored_bytes;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::alter_replica_log_dirs_response::{
    AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult,
};
use kafka_protocol::messages::{AlterReplicaLogDirsRequest, AlterReplicaLogDirsResponse, TopicName};
use kafka_protocol::protocol::StrBytes;

use crate::handlers::context::Context;

pub(crate) async fn handle(
    context: &mut Context,
    request: AlterReplicaLogDirsRequest,
) -> AlterReplicaLogDirsResponse {
    let (broker, mut recorded) = (context.broker(), None);
    let (image, dirs) = (broker.image(), broker.dirs());
    let mut promised = promised(broker);
    let response = respond(&request, |topic, number, path| {
        let partition =
            image.topic_named(topic).and_then(|it| it.partitions.get(usize::try_from(number).ok()?));
        let (group, future) =
            future_of(broker, partition.map(|it| it.group), Path::new(path), &mut promised)?;
        if !dirs.is_single() {
            recorded = Some(dirs.record(DirChange::Future(group, future)));
        }
        // As in Kafka, the directory is remembered for a replica that is yet to come.
        broker.hosted().find(group).map(drop).ok_or(ResponseError::ReplicaNotAvailable)
    });
    // The state file takes changes in their order.
    if let Some(last) = recorded
        && !matches!(unless_stalled(broker, last).await, Ok(Ok(())))
    {
        return refuse(&request, ResponseError::RequestTimedOut);
    }
    response
}

/// By file system, the bytes that earlier moves have yet to write.
fn promised(broker: &Broker) -> BTreeMap<u64, u64> {
    let mut all = BTreeMap::new();
    for (group, id) in broker.dirs().futures() {
        let Some(dir) = broker.dirs().with_id(id) else { continue };
        let copied_bytes = dir.wal.bounds(group.to_wal()).map_or(0, |it| it.bytes);
        *all.entry(dir.device).or_default() += growth_bytes(broker, group, dir).saturating_sub(copied_bytes);
    }
    all
}

fn size_bytes(broker: &Broker, group: GroupId) -> u64 {
    broker.partition(group).and_then(|view| stored_bytes(broker.wal(&view), &view)).unwrap_or(0)
}

/// Within a file system, a move frees what it takes.
fn growth_bytes(broker: &Broker, group: GroupId, target: &LogDir) -> u64 {
    if broker.dirs().of_group(group).device == target.device { 0 } else { size_bytes(broker, group) }
}

/// The directory in which a replica is already cancels its move.
fn future_of(
    broker: &Broker,
    group: Option<GroupId>,
    path: &Path,
    promised: &mut BTreeMap<u64, u64>,
) -> Result<(GroupId, Option<DirId>), ResponseError> {
    let dirs = broker.dirs();
    let target = dirs.online().find(|dir| dir.path == path).ok_or_else(|| {
        match dirs.offline().iter().any(|dir| dir.path == path) {
            true => ResponseError::KafkaStorageError,
            false => ResponseError::LogDirNotFound,
        }
    })?;
    let group = group.ok_or(ResponseError::ReplicaNotAvailable)?;
    let promised_bytes = promised.entry(target.device).or_default();
    match dirs.locate(group) {
        Location::Online(number) if number == target.number => Ok((group, None)),
        Location::Offline(_) | Location::Lost => Err(ResponseError::KafkaStorageError),
        _ if broker.config().is_cordoned(path) => Err(ResponseError::InvalidReplicaAssignment),
        _ if dirs.future_of(group) == Some(target.id) => Ok((group, Some(target.id))),
        _ if target.usage().room.takes(*promised_bytes + size_bytes(broker, group), false) => {
            *promised_bytes += growth_bytes(broker, group, target);
            Ok((group, Some(target.id)))
        }
        _ => Err(ResponseError::KafkaStorageError),
    }
}

/// For each topic and partition, the last directory that names it.
pub(crate) fn targets(
    request: &AlterReplicaLogDirsRequest,
) -> BTreeMap<&TopicName, BTreeMap<i32, &StrBytes>> {
    let mut wanted = BTreeMap::<_, BTreeMap<_, _>>::new();
    for dir in &request.dirs {
        for topic in dir.topics.iter().filter(|it| !it.partitions.is_empty()) {
            wanted
                .entry(&topic.name)
                .or_default()
                .extend(topic.partitions.iter().map(|number| (*number, &dir.path)));
        }
    }
    wanted
}

/// Answers each partition once.
fn respond(
    request: &AlterReplicaLogDirsRequest,
    mut alter: impl FnMut(&str, i32, &str) -> Result<(), ResponseError>,
) -> AlterReplicaLogDirsResponse {
    let results = targets(request).into_iter().map(|(name, partitions)| {
        let results = partitions.into_iter().map(|(number, path)| {
            let code = alter(name, number, path).err().map_or(0, |error| error.code());
            AlterReplicaLogDirPartitionResult::default().with_partition_index(number).with_error_code(code)
        });
        AlterReplicaLogDirTopicResult::default()
            .with_topic_name(name.clone())
            .with_partitions(results.collect())
    });
    AlterReplicaLogDirsResponse::default().with_results(results.collect())
}

pub(crate) fn refuse(
    request: &AlterReplicaLogDirsRequest,
    error: ResponseError,
) -> AlterReplicaLogDirsResponse {
    let of = |number: &i32| {
        AlterReplicaLogDirPartitionResult::default()
            .with_partition_index(*number)
            .with_error_code(error.code())
    };
    let results = request.dirs.iter().flat_map(|dir| &dir.topics).map(|topic| {
        AlterReplicaLogDirTopicResult::default()
            .with_topic_name(topic.name.clone())
            .with_partitions(topic.partitions.iter().map(of).collect())
    });
    AlterReplicaLogDirsResponse::default().with_results(results.collect())
}
