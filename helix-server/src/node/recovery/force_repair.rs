//! What `helix-server recover` does for a partition whose replica is out of service because of corruption.

use helix_broker::broker::Broker;
use helix_platform::entry::ToWal;
use helix_platform::ops::reports::compaction::Repaired;
use helix_platform::ops::reports::force_election::{Forced, GroupReport};
use helix_raft::GroupId;
use helix_replication::shard::mailbox::{Damage, DamageMessage, ShardMessage};
use helix_replication::shard::repair::lost_entries::{DropError, LostEntries};

use super::takeover::Hosted;

/// What an operator wants for some groups.
#[derive(Clone, Copy)]
pub(super) struct Order {
    pub(super) force: bool,
    /// The operator has named the groups, which allows greater losses than `--all`.
    pub(super) is_named: bool,
}

/// Gives up the damaged entries if the order allows that. The report then has the loss, or the next step.
pub(super) async fn answer(
    broker: &Broker,
    order: Order,
    partition: &Hosted,
    damage: Damage,
    report: &mut GroupReport,
) {
    if damage == Damage::LostEnd {
        return answer_lost_end(broker, order, report).await;
    }
    let has_other_copies = partition.least_replicas > 2 && matches!(damage, Damage::Entry(_));
    if !order.force || (!order.is_named && !has_other_copies) {
        report.forced = Some(Forced::Refused(advice(damage).to_owned()));
        return;
    }
    let group = GroupId(report.group);
    let others = partition.replicas.iter().map(|place| place.node).filter(|node| *node != broker.node());
    let lost = LostEntries {
        repairs: broker.repairs(),
        group,
        view: None,
        numbering: broker.image().epoch_numbering(group),
        // A forced election does without the missing replicas too.
        others: if has_other_copies { Vec::new() } else { others.collect() },
        is_dry_run: false,
    };
    report.forced = Some(match give_up(broker, &lost, damage).await {
        Ok(loss) => {
            report.name += &loss;
            Forced::Begun
        }
        Err(error) => Forced::Refused(error.to_string()),
    });
}

/// The replica is open, so its shard has forced the election if the order says so.
async fn answer_lost_end(broker: &Broker, order: Order, report: &mut GroupReport) {
    let group = GroupId(report.group);
    let (end, in_doubt) = match broker.repairs().open_at_end(group).await {
        Ok(found) => found,
        Err(error) => return report.name += &format!(" (its log can't be examined: {error})"),
    };
    if order.force {
        report.name +=
            &format!(" (any records from offset {end} on are LOST, and these offsets are used again)");
    } else {
        report.name += &format!(" (its intact records end before offset {end})");
        report.forced = Some(Forced::Refused(advice(Damage::LostEnd).to_owned()));
    }
    for first in in_doubt {
        report.name += &format!(
            " (the transaction from offset {first} may have lost its marker: keep its producer stopped until \
             `helix-server transactions list` no longer shows it)"
        );
    }
}

/// Returns a remark on the loss, which is empty if there is none.
async fn give_up(broker: &Broker, lost: &LostEntries<'_>, damage: Damage) -> Result<String, DropError> {
    let (group, mut dropped) = (lost.group, Repaired::default());
    let cut_at = match damage {
        Damage::EntryOfOnlyCopy(index) => {
            dropped = lost.drop_from(index).await?;
            None
        }
        Damage::Entry(index) => lost.first_lost(index.to_wal()).await?.map(|_| index),
        Damage::WholeLog => Some(Damage::WHOLE_LOG),
        Damage::LostEnd => None,
    };
    if let Some(index) = cut_at {
        broker.parts.shards.send(group, ShardMessage::Damage(group, DamageMessage::CutLog(index)));
        return Ok(" (its log is cut at the corruption; later records go to a given-up file)".to_owned());
    }
    let log = broker.dirs().of_group(group).wal.bounds(group.to_wal());
    let is_at_end = dropped
        .damaged
        .last()
        .zip(log)
        .is_some_and(|((offsets, _), log)| offsets.end == log.next_offset.0 as i64);
    broker.parts.shards.repaired(group);
    Ok(describe(&dropped)
        + if is_at_end { " (the log ends there: any later records are LOST too)" } else { "" })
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
        Damage::LostEnd => {
            "corruption in the write-ahead log may have destroyed its newest records, and there is no other \
             replica. --force with --topic or --all continues without them"
        }
    }
}

fn describe(dropped: &Repaired) -> String {
    let lost = dropped.damaged.iter().map(|(offsets, _)| match offsets.is_empty() {
        true => format!(" (a corrupt internal entry before offset {} is dropped)", offsets.start),
        false => {
            format!(" (the corrupt records at offsets {} to {} are LOST)", offsets.start, offsets.end - 1)
        }
    });
    let aborted = dropped
        .aborted
        .iter()
        .map(|first| format!(" (the transaction from offset {first} is ABORTED: its outcome is unknown)"));
    let in_doubt = dropped.in_doubt.iter().map(|first| {
        format!(" (the transaction from offset {first} may have lost its marker: restart its producer)")
    });
    lost.chain(aborted).chain(in_doubt).collect()
}
