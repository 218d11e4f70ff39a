//! Replication on the leader: sends entries, processes the responses, and advances the commit index.

use crate::group::state::Group;
use crate::log::RaftLog;
use crate::message::{Append, AppendResponse, AppendResult, MessageBody, Snapshot};
use crate::peers::Context;
use crate::planted::planted;
use crate::progress::{Progress, ProgressState};
use crate::quorum;
use crate::ready::ReadRequest;
use crate::types::{Durability, Entry, Index, Payload, Position, ReplicaId, Term};

/// The maximum size of the entries in a probe, since the follower may refuse it.
const PROBE_BYTES: usize = 4096;

/// The next step for one follower.
enum Step<P> {
    Nothing,
    RequestSnapshot,
    Read { from: Index },
    Append { prev: Position, entries: Vec<Entry<P>> },
}

impl<P: Payload> Group<P> {
    // -------------------------------------------------------------------------------------------------------
    // Sending

    /// Sends everything that the windows of the followers allow.
    pub(super) fn replicate(&mut self, cx: &Context, tell_commits: bool) {
        if self.is_shrinking_unsynced(cx) {
            return;
        }
        let Some(leading) = &mut self.leading else { return };
        let tell_commits = std::mem::take(&mut leading.ticked) || tell_commits;
        let mut done = 0;
        while let Some(&to) = self.leading.as_ref().and_then(|leading| leading.progress.keys().nth(done)) {
            done += 1;
            while self.replicate_once(cx, to) {}
            if tell_commits {
                self.send_commit(cx, to);
            }
        }
    }

    fn progress_mut(&mut self, replica: ReplicaId) -> Option<&mut Progress> {
        self.leading.as_mut()?.progress.get_mut(&replica)
    }

    /// The last entry that the driver has to read for a follower.
    fn last_read_for(&self, cx: &Context, to: ReplicaId) -> Index {
        let before_tail = self.log.tail_first().prev();
        // A learner that is being removed must not get the whole tail at once either.
        if cx.config.reads_for_learners && !self.membership().is_voter(to) {
            before_tail.max(self.memberships.current_index().prev().min(self.log.stored()))
        } else {
            before_tail
        }
    }

    /// Does one step for a follower; returns whether there may be more.
    fn replicate_once(&mut self, cx: &Context, to: ReplicaId) -> bool {
        let through = self.last_read_for(cx, to);
        let step = match self.leading.as_ref().and_then(|leading| leading.progress.get(&to)) {
            Some(progress) => next_step(&self.log, progress, through, cx.config.max_append_bytes),
            None => return false,
        };
        match step {
            Step::Nothing => false,
            Step::RequestSnapshot => {
                if let Some(progress) = self.progress_mut(to) {
                    progress.become_snapshot();
                }
                self.out.needs_snapshot.push(to);
                false
            }
            Step::Read { from } => {
                let mut max_bytes = cx.config.max_append_bytes;
                if let Some(progress) = self.progress_mut(to) {
                    progress.reading = Some(from);
                    max_bytes = max_bytes.min(progress.inflights.available_bytes().unwrap_or(0)).max(1);
                }
                self.out.reads.push(ReadRequest { to, from, through, max_bytes });
                false
            }
            Step::Append { prev, entries } => {
                self.send_append(cx, to, prev, entries);
                true
            }
        }
    }

    fn send_append(&mut self, cx: &Context, to: ReplicaId, prev: Position, entries: Vec<Entry<P>>) {
        let commit = self.log.committed();
        let last = entries.last().map_or(prev.index, |entry| entry.index);
        let synced = self.requires_sync_through(last);
        let Some(progress) = self.progress_mut(to) else { return };
        let seq = progress.next_seq();
        match progress.state {
            ProgressState::Replicate => {
                progress.next = last.next();
                progress.inflights.add(last, entries.iter().map(Entry::len_bytes).sum());
            }
            _ => progress.probe_seq = Some(seq),
        }
        progress.commit_sent = progress.commit_sent.max(commit.min(last));
        progress.sync_wanted = if synced { last } else { Index::ZERO };
        let append = Append {
            seq,
            prev_index: prev.index,
            prev_term: prev.term,
            entries,
            commit,
            required: if synced { Durability::Synced } else { Durability::PageCache },
            verify_through: progress.verify_through,
        };
        self.send(cx, to, MessageBody::Append(append));
    }

    /// Sends the commit index to a follower that has all entries, one message at a time.
    fn send_commit(&mut self, cx: &Context, to: ReplicaId) {
        let (committed, last) = (self.log.committed(), self.log.last().index);
        let Some(progress) = self.progress_mut(to) else { return };
        let commit = committed.min(progress.matched);
        let streaming = progress.state == ProgressState::Replicate && progress.next > last;
        if !streaming
            || progress.commit_seq.is_some()
            || commit <= progress.commit_sent.max(progress.commit_known)
        {
            return;
        }
        let seq = progress.next_seq();
        progress.commit_seq = Some(seq);
        progress.commit_sent = commit;
        self.send(cx, to, MessageBody::Heartbeat { seq, commit });
    }

    /// The driver has read entries that are no longer in memory.
    pub(crate) fn entries_read(
        &mut self,
        cx: &Context,
        to: ReplicaId,
        from: Index,
        prev_term: Term,
        entries: Vec<Entry<P>>,
    ) {
        let term = self.hard.term;
        let Some(progress) = self.progress_mut(to) else { return };
        if progress.reading != Some(from) {
            return;
        }
        progress.reading = None;
        let prev = Position::new(from.prev(), prev_term);
        let wanted = progress.state == ProgressState::Replicate && progress.next == from;
        let append = Append {
            seq: 0,
            prev_index: prev.index,
            prev_term,
            entries,
            commit: Index::ZERO,
            required: Durability::PageCache,
            verify_through: None,
        };
        let usable = !append.entries.is_empty() && append.is_well_formed(term);
        if !wanted {
            return;
        }
        if usable && self.is_in_log(prev, &append.entries) {
            self.send_append(cx, to, prev, append.entries);
        } else if let Some(progress) = self.progress_mut(to) {
            // The entries could not be read or have been replaced: probes again after a pause.
            progress.become_probe(from);
            progress.probe_seq = Some(progress.seq.saturating_add(1));
        }
    }

    fn is_in_log(&self, prev: Position, entries: &[Entry<P>]) -> bool {
        let in_log = |position: Position| self.log.term_at(position.index) == Some(position.term);
        in_log(prev) && entries.last().is_some_and(|last| in_log(last.position()))
    }

    /// The driver has created the snapshot that a follower needs.
    pub(crate) fn snapshot_provided(&mut self, cx: &Context, to: ReplicaId, snapshot: Snapshot<P>) {
        let committed = self.log.committed();
        let Some(progress) = self.progress_mut(to) else { return };
        if progress.state == ProgressState::Snapshot && snapshot.index <= committed {
            progress.silent_ticks = 0;
            self.send(cx, to, MessageBody::InstallSnapshot { snapshot: Box::new(snapshot) });
        }
    }

    // -------------------------------------------------------------------------------------------------------
    // Responses

    pub(super) fn on_append_response(&mut self, from: ReplicaId, response: &AppendResponse) {
        let last = self.log.last().index;
        let start = self.log.start().index;
        let committed = self.log.committed();
        let Some(leading) = &mut self.leading else { return };
        let verification_point = leading.verification_point(committed);
        let Some(progress) = leading.progress.get_mut(&from) else { return };
        if response.seq < progress.first_seq {
            return;
        }
        let silent_ticks = progress.silent_ticks;
        progress.on_response(response.seq);
        let confirms = progress.confirm_round(response.seq);
        update_recovery(progress, response.recovering, verification_point);
        match response.result {
            AppendResult::Matched { stored, synced, received, commit } => {
                let received = received.min(last);
                progress.commit_known = progress.commit_known.max(commit);
                let advanced = progress.maybe_update(stored.min(received), synced.min(received));
                progress.lag.update(progress.matched, last);
                if progress.is_up_to_date(last, Index::ZERO) {
                    progress.timeout_doublings = 0;
                }
                let found = match progress.state {
                    ProgressState::Probe => progress.probe_seq.is_some_and(|seq| response.seq >= seq),
                    ProgressState::Snapshot => received >= start,
                    ProgressState::Replicate => false,
                };
                if found {
                    progress.become_replicate(received);
                } else if response.seq == progress.seq {
                    progress.on_all_received(received);
                }
                if confirms && !advanced && !found {
                    // A response to a confirmation round says nothing about entries in flight, however many
                    // rounds there are.
                    progress.silent_ticks = silent_ticks;
                }
                if advanced || !response.recovering {
                    self.try_commit();
                }
            }
            AppendResult::Mismatch { prev_index, hint_index, hint_term } => {
                let hint = self.log.find_conflict_by_term(hint_index, hint_term);
                on_mismatch(progress, response.seq, prev_index, hint_index, hint.index);
            }
            AppendResult::OldTerm => {}
        }
    }

    /// The follower has installed a snapshot through `index`. The leader then probes its log like any other.
    pub(super) fn on_install_snapshot_response(&mut self, from: ReplicaId, index: Index) {
        let index = index.min(self.log.committed());
        let Some(progress) = self.progress_mut(from) else { return };
        if progress.state == ProgressState::Snapshot {
            progress.silent_ticks = 0;
            progress.become_probe(index.next());
        }
    }

    /// Advances the commit index to the last entry of this term that a majority has stored as durably as
    /// required.
    pub(super) fn try_commit(&mut self) {
        let Some(leading) = &self.leading else { return };
        let committed = self.log.committed();
        let reached = |durability| {
            quorum::majority_index(self.memberships.current(), |voter| match leading.progress.get(&voter) {
                Some(progress) => progress.counted_index(durability),
                None => self.log.durable(durability),
            })
        };
        let synced = reached(Durability::Synced);
        let mut candidate = synced;
        if !self.syncs_everything() {
            let must_be_synced = self.memberships.first_after(committed.max(synced));
            let stored = reached(Durability::PageCache);
            candidate = synced.max(must_be_synced.map_or(stored, |index| stored.min(index.prev())));
        }
        let own_term =
            planted("commit-of-an-earlier-term") || self.log.term_at(candidate) == Some(self.hard.term);
        if candidate > committed && own_term {
            self.log.commit_to(candidate);
        }
    }
}

/// Decides on the next step for one follower.
fn next_step<P: Payload>(
    log: &RaftLog<P>,
    progress: &Progress,
    read_through: Index,
    max_append_bytes: usize,
) -> Step<P> {
    let prev_index = progress.next.prev();
    let last = log.last().index;
    let probing = progress.state == ProgressState::Probe;
    if progress.state == ProgressState::Snapshot || (probing && progress.probe_seq.is_some()) {
        return Step::Nothing;
    }
    let Some(prev_term) = log.term_at(prev_index) else { return Step::RequestSnapshot };
    let prev = Position::new(prev_index, prev_term);
    if probing {
        let mut entries = log.slice(progress.next, last, PROBE_BYTES.min(max_append_bytes));
        if entries.first().is_some_and(|first| first.len_bytes() > PROBE_BYTES) {
            entries.clear();
        }
        return Step::Append { prev, entries };
    }
    let Some(available) =
        progress.inflights.available_bytes().filter(|_| progress.next <= last && progress.reading.is_none())
    else {
        return Step::Nothing;
    };
    if progress.next <= read_through {
        return Step::Read { from: progress.next };
    }
    let entries = log.slice(progress.next, last, max_append_bytes.min(available));
    let bytes: usize = entries.iter().map(Entry::len_bytes).sum();
    if bytes > available && !progress.inflights.is_empty() {
        return Step::Nothing;
    }
    Step::Append { prev, entries }
}

/// Tracks the recovery of a follower. The first response that reaches a leader with a verification point sets
/// the index through which the follower's log must match: the commit index, once an entry of the leader's
/// term is committed, or before that the end of the log with which the leader won an unclean election.
fn update_recovery(progress: &mut Progress, recovering: bool, verification_point: Option<Index>) {
    progress.recovering = recovering;
    if !recovering {
        progress.verify_through = None;
    } else if progress.verify_through.is_none() && verification_point.is_some() {
        progress.verify_through = verification_point;
        progress.become_probe(progress.next);
    }
}

/// The logs differ at `prev_index`. They may match through `theirs` as the follower sees it, and through
/// `ours` as this log shows.
fn on_mismatch(progress: &mut Progress, seq: u64, prev_index: Index, theirs: Index, ours: Index) {
    let current = match progress.state {
        ProgressState::Probe if progress.probe_seq == Some(seq) => {
            // The follower cannot lack entries that it has stored, unless it was removed, deleted its log and
            // was added again.
            progress.limit_matched(theirs.min(prev_index.prev()));
            true
        }
        ProgressState::Probe => false,
        ProgressState::Replicate => prev_index > progress.matched,
        ProgressState::Snapshot => false,
    };
    if current {
        progress.become_probe(ours.min(prev_index.prev()).next());
    }
}
