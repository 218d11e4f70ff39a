//! Carries out what the Raft core returns: entries go to the WAL (`log/writer.rs`), votes to their file,
//! messages to peers, and committed entries to the state machines (`apply.rs`).

use helix_platform::durable::state::suspect::SuspectLogUpdate;
use helix_platform::entry::Command;
use helix_platform::env::Event;
use helix_platform::env::relay::Gathering;
use helix_platform::invariant::impossible;
use helix_raft::{GroupId, HardState, Message, Ready, ReplicaId};
use tokio::time::Instant;

use crate::shard::core::Shard;
use crate::shard::mailbox::ShardMessage;

impl Shard {
    /// Carries out everything that the core returns, until it returns nothing more.
    pub(super) fn process_ready(&mut self) {
        self.tails.remove_closed();
        let gathering = Gathering::begin();
        let mut ready = std::mem::take(&mut self.ready);
        let mut leadership_changed = false;
        while let Some(group) = self.raft.next_ready(&mut ready) {
            leadership_changed |= ready.role_changed.is_some();
            self.guarded(group, |shard| shard.process(group, &mut ready));
        }
        drop(gathering);
        self.writer.write(&self.context, &mut self.replicas);
        self.ready = ready;
        self.announcer.announce_changes(&self.context);
        self.trim_tails();
        if leadership_changed {
            self.publish_digests();
        }
    }

    /// Reports the commit index to the simulation, before anything acts on it.
    fn show_committed(&self, group: GroupId, ready: &Ready<Command>) {
        let has_committed = !ready.committed.is_empty() || ready.committed_to_read.is_some();
        if has_committed
            && self.context.env.is_observed()
            && let Some(through) = self.raft.committed(group)
            && let Some(status) = self.raft.status(group)
        {
            let with_incarnation = |voter: &ReplicaId| (*voter, self.raft.incarnation_of(*voter));
            let incarnations: Vec<_> = status.membership.all_voters().iter().map(with_incarnation).collect();
            self.context.env.show(group, &Event::Committed { through, incarnations: &incarnations });
        }
    }

    fn process(&mut self, group: GroupId, ready: &mut Ready<Command>) {
        self.show_committed(group, ready);
        if let Some(state) = ready.hard_state {
            self.persist_vote(group, state);
        }
        if !ready.append.is_empty() {
            match self.replicas.get_mut(group) {
                Some(replica) => {
                    self.writer.append(&self.context, replica, group, &ready.append, ready.append_required);
                }
                None => impossible!("Raft has entries for group {group}, which is not open"),
            }
        }
        if let Some(position) = ready.sync {
            self.writer.request_sync(self.context.dir(group), group, position);
        }
        for message in ready.messages.drain(..) {
            self.send(message);
        }
        self.apply_all(group, &ready.committed);
        if let Some(range) = ready.committed_to_read {
            self.read_committed(group, range);
        }
        for request in ready.reads.drain(..) {
            self.read_for_follower(group, request);
        }
        for to in ready.needs_snapshot.drain(..) {
            self.provide_snapshot(group, to);
        }
        if let Some(snapshot) = ready.snapshot.take() {
            self.install(group, *snapshot);
        }
        if ready.unclean_recovery {
            self.on_unclean_recovery(group);
        }
        if ready.verified {
            self.assume_founders(group);
            self.context.env.show(group, &Event::Verified);
            if self.context.findings.send(SuspectLogUpdate::Verified(group)).is_err() {
                tracing::debug!(%group, "the node is stopping; the group is marked as verified after its next start");
            }
        }
        if let Some(committed) = &ready.membership {
            self.note_lone(group, &committed.membership);
            self.apply_durability(group);
            self.work.reconfiguring.insert(group);
            if self.may_shrink(group) {
                self.work.newly_led.insert(group);
            }
        }
        if let Some(change) = ready.role_changed {
            self.on_role_changed(group, change);
            self.assume_unchanged_founders(group);
        }
        if ready.leader_ready {
            self.on_leader_ready(group);
        }
        if let Some(round) = ready.confirmed {
            self.on_confirmed(group, round);
        }
        if let Some(position) = ready.diverged {
            self.reset_log(group, position);
        }
    }

    /// Sends a message, without the records that its receiver has downloaded.
    fn send(&mut self, message: Message<Command>) {
        let gaps = self.references.take_gaps(&message);
        if gaps.is_empty() {
            return self.context.cluster.send_raft(message);
        }
        self.context.env.show_path("reference_sent");
        let downloaded_bytes: usize = gaps.iter().map(|gap| gap.length()).sum();
        let saved_bytes = self.context.cluster.send_referring(message, gaps);
        let metrics = self.context.metrics.shared_objects();
        metrics.saved_bytes.inc_by(saved_bytes as u64);
        metrics.count_late(downloaded_bytes - saved_bytes);
    }

    fn persist_vote(&mut self, group: GroupId, state: HardState) {
        self.replicas.record_mut(group).hard_state = Some(state);
        let (shards, fatal) = (self.context.shards.clone(), self.context.fatal.clone());
        self.context.votes.persist(group, state, move |result| match result {
            Ok(()) => shards.send(group, ShardMessage::VotePersisted { group, state }),
            Err(error) => fatal.report_disk(format!("a vote could not be stored: {error}")),
        });
    }

    /// Drops the oldest entries from memory. Beyond `kept_tail_bytes`, entries stay only while a consumer is
    /// reading them.
    fn trim_tails(&mut self) {
        let (memory, shards) = (self.context.config.get().memory(), self.context.shards.count());
        while let Some((group, age_bytes)) = self.tails.oldest()
            && age_bytes > memory.kept_tail_bytes
        {
            if let Some(partition) = self.replicas.partition(group) {
                let has_room = age_bytes <= memory.tail_bytes;
                if has_room && partition.view().is_oldest_being_read(Instant::now()) {
                    break;
                }
                partition.view().drop_oldest();
            }
            self.tails.pop();
        }
        // Raft shares the memory of the same entries.
        let kept_bytes = memory.kept_tail_bytes;
        self.raft.set_max_tail_bytes(self.tails.bytes().clamp(kept_bytes / shards, kept_bytes));
        self.raft.trim_tails();
    }
}
