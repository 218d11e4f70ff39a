//! Describes the replicas of this node that have no leader.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use helix_platform::entry::{ToRaft, ToWal};
use helix_platform::ids::{METADATA_GROUP, NodeId};
use helix_platform::ops::reports::recovery_plan::CopyState;
use helix_raft::{GroupId, Index};
use helix_replication::controller::levels;
use helix_replication::controller::recovery::rules::{Corruption, Log, Replica, Survey};
use helix_replication::shard::mailbox::{Damage, ReplicaStatus};
use helix_replication::shard::repair::lost_entries::LostEntries;
use tokio::time::{Instant, timeout_at};

use crate::broker::Broker;

/// After this time, the extent of further corruption counts as unknown.
const SEARCH_TIME: Duration = Duration::from_secs(2);

pub async fn of_this_node(broker: &Broker) -> Survey {
    let (mut led, mut waiting, until) = (Vec::new(), Vec::new(), Instant::now() + SEARCH_TIME);
    for status in broker.parts.shards.standings(None, false).await {
        // A replica that is out of service knows only the last leader that was announced.
        let is_vouched = status.standing.is_some() || broker.running_leader(status.group).is_some();
        if status.leader.is_some() && is_vouched {
            led.push(status.group);
        } else {
            waiting.push((status.group, describe(broker, status, until).await));
        }
    }
    let in_logs = broker.repairs().beyond_repair().into_keys();
    let in_clean_sections = broker.repairs().snapshot_transfers().beyond_repair();
    Survey {
        disk: broker.parts.cluster.own_disk(),
        led,
        waiting,
        corrupt: in_logs.chain(in_clean_sections).collect(),
        down: down_nodes(broker),
        heard: heard_nodes(broker),
    }
}

/// The other nodes of the cluster that this one doesn't know to be down.
pub fn heard_nodes(broker: &Broker) -> BTreeSet<NodeId> {
    let mut nodes = BTreeSet::from_iter(levels::nodes(&broker.parts.founded, &broker.image()));
    let down = BTreeMap::from_iter(down_nodes(broker));
    nodes.retain(|node| *node != broker.node() && !down.contains_key(node));
    nodes
}

/// The nodes that neither this one nor a witness reaches, each with the time since then. One that refuses
/// this node is running.
pub fn down_nodes(broker: &Broker) -> Vec<(NodeId, Duration)> {
    let (image, founded, cluster) = (broker.image(), &broker.parts.founded, &broker.parts.cluster);
    let down_for = |node: NodeId| {
        let registered = image.broker(node).map(|it| it.replica).or(founded.replica_of(node));
        // The node may run with a disk that could not register.
        let disks = cluster.supported_by(node).map(|(disk, _)| disk).into_iter().chain(registered);
        Some((node, disks.map(|disk| broker.liveness().down_for(disk)).min()??))
    };
    levels::nodes(founded, &image)
        .into_iter()
        .filter(|node| *node != broker.node() && cluster.refusal_by(*node).is_none())
        .filter_map(down_for)
        .collect()
}

async fn describe(broker: &Broker, status: ReplicaStatus, until: Instant) -> Replica {
    let ReplicaStatus { group, standing, damage, .. } = status;
    if broker.dirs().is_offline(group) {
        return Replica::unknown(CopyState::Offline);
    }
    let state = match &standing {
        _ if damage.is_some() => CopyState::Corrupt,
        Some(it) if it.recovering => CopyState::Recovering,
        Some(_) => CopyState::Sound,
        None => return Replica::unknown(CopyState::Opening),
    };
    let log = stored_log(broker, group, standing.as_ref().map(|it| it.last.1)).await;
    let corruption = match damage {
        Some(damage) => Some(corruption(broker, group, damage, log.offsets.end, until).await),
        None => None,
    };
    Replica { state, standing, log: Some(log), corruption }
}

/// A log that was cut at corruption ends before its stored entries do.
async fn stored_log(broker: &Broker, group: GroupId, last_index: Option<Index>) -> Log {
    let Some(bounds) = broker.dirs().of_group(group).wal.bounds(group.to_wal()) else {
        return Log { last: Default::default(), offsets: 0..0, committed_end: 0 };
    };
    let last = (bounds.last_term.to_raft(), bounds.last_index.to_raft());
    if group == METADATA_GROUP {
        let end = last_index.unwrap_or(last.1).0 as i64;
        return Log {
            last,
            offsets: 0..end,
            committed_end: end.min(broker.metadata_applied().get().0 as i64),
        };
    }
    let end = match last_index.filter(|index| *index < last.1) {
        Some(index) => offset_at(broker, group, index.next()).await,
        None => bounds.next_offset.0 as i64,
    };
    let view = broker.parts.partitions.get(group);
    let start = view.as_ref().map_or(bounds.start_offset.0 as i64, |view| view.log_start());
    let committed_end = view.map_or(start, |view| view.high_watermark());
    Log { last, offsets: start.min(end)..end, committed_end: committed_end.min(end) }
}

async fn corruption(broker: &Broker, group: GroupId, damage: Damage, end: i64, until: Instant) -> Corruption {
    match damage {
        Damage::LostEnd => Corruption::From(end),
        Damage::WholeLog => Corruption::From(0),
        Damage::Entry(index) => Corruption::From(offset_at(broker, group, index).await),
        Damage::EntryOfOnlyCopy(index) => {
            let numbering = broker.image().epoch_numbering(group);
            let lost = LostEntries {
                repairs: broker.repairs(),
                group,
                view: None,
                numbering,
                others: Vec::new(),
                is_dry_run: true,
            };
            match timeout_at(until, lost.drop_from(index)).await {
                Ok(Ok(found)) => {
                    let ranges = found.damaged.into_iter().map(|(offsets, _)| offsets);
                    // An aborted transaction takes its earlier records with it.
                    let first_aborted = found.aborted.into_iter().min();
                    first_aborted.map_or_else(|| Corruption::Entries(ranges.collect()), Corruption::From)
                }
                _ => Corruption::From(offset_at(broker, group, index).await),
            }
        }
    }
}

/// No record below this offset is in that entry or a later one.
async fn offset_at(broker: &Broker, group: GroupId, index: Index) -> i64 {
    let dir = broker.dirs().of_group(group);
    let wal = dir.wal.clone();
    let find = move || {
        let base_of = |index: Index| wal.base_offset_at(group.to_wal(), index.to_wal()).ok().flatten();
        base_of(index).or_else(|| base_of(index.prev()))
    };
    let found = dir.while_online(dir.env.spawn_blocking(find)).await;
    found.and_then(Result::ok).flatten().map_or(0, |offset| offset.0 as i64)
}
