//! Makes entries of the batches that producers send, and of the node's own commands, and proposes them to
//! Raft.

use std::ops::Bound::{Excluded, Unbounded};

use bytes::Bytes;
use helix_platform::entry::Command;
use helix_platform::ids::Offset;
use helix_platform::invariant::impossible;
use helix_raft::{GroupId, Index, ProposeError, Term, planted};
use helix_wal::{Payload, SpaceClass};
use tokio::sync::oneshot;
use tokio::time::Instant;
use tracing::debug;

use crate::controller::commands::proposed::Proposed;
use crate::partition::Fate;
use crate::partition::append::batcher::Gather;
use crate::partition::append::request::{AppendError, AppendRequest};
use crate::shard::core::Shard;
use crate::shard::replicas::replica::{Machine, PendingCommand, Replica};

impl Shard {
    pub(super) fn on_append(&mut self, request: AppendRequest) {
        let group = request.group;
        self.guarded(group, |shard| {
            // Without a replica the request is dropped, which tells the client that another node leads.
            if let Some(partition) = shard.replicas.partition(group) {
                partition.gather(request, Instant::now());
                shard.work.gathering.insert(group);
            }
        });
    }

    /// Makes entries of the gathered batches that are due. Returns when the next ones are.
    pub(super) fn flush_gathered(&mut self) -> Option<Instant> {
        let mut waiting = self.work.gathering.first().copied();
        let now = waiting.map(|_| Instant::now())?;
        let mut next: Option<Instant> = None;
        while let Some(group) = waiting {
            self.work.gathering.remove(&group);
            self.guarded(group, |shard| {
                if shard.poll_gathered(group, now) == Gather::Flush {
                    shard.flush(group, now);
                }
                // Batches that did not fit into the entry wait for the next one.
                let due = match shard.poll_gathered(group, now) {
                    Gather::Empty => return,
                    Gather::Until(due) => due,
                    Gather::Flush => now,
                };
                next = Some(next.map_or(due, |n| n.min(due)));
                shard.work.gathering.insert(group);
            });
            waiting = self.work.gathering.range((Excluded(group), Unbounded)).next().copied();
        }
        next
    }

    /// Proposes all gathered batches of a group, because a leadership transfer would refuse them.
    pub(super) fn flush_before_transfer(&mut self, group: GroupId) {
        let now = Instant::now();
        while self.poll_gathered(group, now) != Gather::Empty {
            self.flush(group, now);
        }
    }

    fn poll_gathered(&mut self, group: GroupId, now: Instant) -> Gather {
        let partition = self.replicas.partition(group);
        partition.map_or(Gather::Empty, |partition| partition.poll(now))
    }

    /// Makes one entry of a partition's gathered batches and proposes it.
    fn flush(&mut self, group: GroupId, now: Instant) {
        let others_lack_space = self.peers.has_full_disks_elsewhere() && self.needs_full_disk(group);
        let Some(partition) = self.replicas.partition(group) else {
            return impossible!("group {group} has batches, but no open partition");
        };
        let max_bytes = self.context.config.get().max_entry_bytes();
        let lacks_space = |class| self.context.dir(group).wal.check_space(max_bytes, class).is_err();
        if lacks_space(SpaceClass::Normal) || others_lack_space {
            partition.refuse_uncritical(&AppendError::DiskFull, now);
            if partition.gathered() == 0 || lacks_space(SpaceClass::Critical) {
                return partition.refuse_gathered(&AppendError::DiskFull, now);
            }
        }
        let is_outvoted = self.context.cluster.split().is_some_and(|it| it.majority().is_some());
        if partition.view().tier_status().refuses_writes || is_outvoted {
            partition.refuse_uncritical(&AppendError::Overloaded, now);
        }
        let Some(term) = partition.serving_term() else {
            partition.refuse_gathered(&AppendError::NotLeader, now);
            return;
        };
        // During a leadership transfer nothing new is appended. Batches appended earlier still get their own
        // outcome: if they were refused, clients would resend data that is about to commit. If the transfer
        // fails, this replica continues to serve.
        if self.raft.transferring_to(group).is_some() && !planted("transfer-ends-serving") {
            partition.refuse_gathered(&AppendError::NotLeader, now);
            return;
        }
        // Only a node that knows of the promotion lets a batch get here.
        self.seal(group);
        self.propose_gathered(group, term, now);
    }

    fn propose_gathered(&mut self, group: GroupId, term: Term, now: Instant) {
        let Some(Replica { track, machine: Machine::Partition(partition), .. }) =
            self.replicas.get_mut(group)
        else {
            return impossible!("group {group} has batches, but no open partition");
        };
        let (index, next_offset) = (track.last_index().next(), track.next_offset());
        let Some(mut prepared) = partition.prepare(index, term, next_offset, now) else { return };
        let (batches, downloaded) = (prepared.batches, std::mem::take(&mut prepared.downloaded));
        let (command, waiting) = prepared.into_parts();
        let command = command.appended_at(self.context.env.stamp_ms());
        self.context.metrics.entry_proposed(command.payload.len(), batches);
        let proposed = self.propose(group, command);
        let Some(partition) = self.replicas.partition(group) else {
            return impossible!("a proposal has closed group {group}");
        };
        match proposed {
            Ok(at) => {
                assert_eq!(
                    at,
                    (index, term),
                    "an entry must be at the index and term for which its offsets were assigned"
                );
                partition.proposed(index, term, waiting);
                self.references.add(group, term, index, downloaded);
            }
            Err(refused) => {
                tracing::debug!(%group, %refused, "lost leadership while preparing an entry");
                partition.stop_serving(term);
            }
        }
    }

    pub(super) fn on_propose_metadata(&mut self, command: Bytes, reply: oneshot::Sender<Proposed>) {
        let group = crate::controller::commands::METADATA_GROUP;
        self.guarded(group, |shard| {
            let Some(replica) = shard.replicas.get_mut(group) else { return };
            let Machine::Metadata(metadata) = &replica.machine else {
                return impossible!("the metadata group has the state of a partition");
            };
            if !replica.leads() {
                // Only a serving leader knows every committed command, and can judge this one.
                // Dropping the reply makes the caller retry.
                return;
            }
            let (tag, address) = match shard.context.admit(&metadata.machine, &command) {
                // The caller retries, and is then compared with the earlier registration.
                Ok((_, address @ Some(_))) if metadata.pending.iter().any(|it| it.address == address) => {
                    return;
                }
                Ok(admitted) => admitted,
                Err(refused) => {
                    // The caller may have given up.
                    drop(reply.send(Proposed::Applied { index: Index::ZERO, result: Err(refused) }));
                    return;
                }
            };
            let payload = Payload::from_chunks(vec![command]);
            if shard.context.dir(group).wal.check_space(payload.len() as u64, SpaceClass::Critical).is_err() {
                // Dropping the reply makes the caller retry until its deadline.
                return;
            }
            let command = Command::without_offsets(tag, replica.track.next_offset(), payload);
            // On an error the reply is dropped: this node does not lead.
            if let Ok((index, term)) = shard.propose(group, command)
                && let Some(replica) = shard.replicas.get_mut(group)
                && let Machine::Metadata(metadata) = &mut replica.machine
            {
                metadata.pending.push_back(PendingCommand { index, term, address, reply });
            }
        });
    }

    /// Proposes a command to a group that this node leads, and advances the offsets for the next proposal.
    pub(super) fn propose(
        &mut self,
        group: GroupId,
        command: Command,
    ) -> Result<(Index, Term), ProposeError> {
        let next_offset = command.next_offset();
        let (index, term) = self.raft.propose(group, command)?;
        if let Some(replica) = self.replicas.get_mut(group) {
            replica.track.propose(index, next_offset);
        }
        Ok((index, term))
    }

    /// Proposes an entry that compacts or tiers records, unless the log has decided for the other.
    pub(super) fn propose_fate(
        &mut self,
        group: GroupId,
        fate: Fate,
        command: impl FnOnce(Offset) -> Command,
    ) {
        let Some(replica) = self.replicas.get_mut(group) else { return };
        let next_offset = replica.track.next_offset();
        if replica.partition().is_some_and(|it| it.may_become(fate))
            && let Ok((index, _)) = self.propose(group, command(next_offset))
            && let Some(partition) = self.replicas.partition(group)
        {
            partition.fate_proposed(fate, index);
        }
    }

    pub(super) fn propose_maintenance(&mut self, group: GroupId, command: Command) {
        if let Err(refused) = self.propose(group, command) {
            debug!(%group, %refused, "lost leadership; maintenance is left to the next leader");
        }
    }
}
