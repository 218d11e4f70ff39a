//! What `helix-server recover` does for a partition whose replica is out of service because of corruption.

use std::ops::Range;

use helix_raft::GroupId;

use super::takeover::Hosted;
use crate::broker::Broker;
use crate::entry::ToWal;
use crate::ops::force_election::{Forced, GroupReport, RecoverRequest, Selection};
use crate::shard::mailbox::{Damage, ShardMessage};
use crate::shard::repair::lost_entries::{DropError, LostEntries};

/// Gives up the damaged entries if the request allows that. The report then has the loss, or the next step.
pub(super) async fn answer(
    broker: &Broker,
    request: &RecoverRequest,
    partition: &Hosted,
    damage: Damage,
    report: &mut GroupReport,
) {
    let has_other_copies = partition.least_replicas > 2 && matches!(damage, Damage::Entry(_));
    if !request.force || (request.groups == Selection::All && !has_other_copies) {
        report.forced = Some(Forced::Refused(advice(damage).to_owned()));
        return;
    }
    let group = GroupId(report.group);
    let others = partition.replicas.iter().map(|place| place.node).filter(|node| *node != broker.node());
    let lost = LostEntries {
        repairs: broker.repairs(),
        group,
        numbering: broker.image().epoch_numbering(group),
        // A forced election does without the missing replicas too.
        others: if has_other_copies { Vec::new() } else { others.collect() },
        is_dry_run: false,
    };
    report.forced = Some(match give_up(broker, &lost, damage).await {
        Ok(dropped) => {
            report.name += &describe(&dropped);
            Forced::Begun
        }
        Err(error) => Forced::Refused(error.to_string()),
    });
}

/// Returns the offsets of the entries that have got substitutes.
async fn give_up(
    broker: &Broker,
    lost: &LostEntries<'_>,
    damage: Damage,
) -> Result<Vec<Range<i64>>, DropError> {
    let (group, mut dropped) = (lost.group, Vec::new());
    let cut_at = match damage {
        Damage::EntryOfOnlyCopy(index) => {
            dropped = lost.drop_from(index).await?;
            None
        }
        Damage::Entry(index) => lost.first_lost(index.to_wal()).await?.map(|_| index),
        Damage::WholeLog => Some(Damage::WHOLE_LOG),
    };
    match cut_at {
        Some(index) => broker.parts.shards.send(group, ShardMessage::CutLog(group, index)),
        None => broker.parts.shards.repaired(group),
    }
    Ok(dropped)
}

const fn advice(damage: Damage) -> &'static str {
    match damage {
        Damage::Entry(_) => {
            "an entry of its log is damaged and must be restored from another node: start all nodes of the \
             partition. If one is gone for good, drain it, and use --force --topic"
        }
        Damage::EntryOfOnlyCopy(_) => {
            "an entry of its log is damaged, and no other replica has supplied it. --force --topic drops the \
             records of that entry, and keeps all others"
        }
        Damage::WholeLog => {
            "its log is damaged beyond repair. --force --topic saves its readable records in a file, and starts \
             the partition again empty"
        }
    }
}

fn describe(dropped: &[Range<i64>]) -> String {
    let with_records = dropped.iter().filter(|offsets| !offsets.is_empty());
    let offsets =
        Vec::from_iter(with_records.map(|offsets| format!("{} to {}", offsets.start, offsets.end - 1)));
    if offsets.is_empty() {
        String::new()
    } else {
        format!(" (the corrupt records at offsets {} are LOST)", offsets.join(", "))
    }
}
