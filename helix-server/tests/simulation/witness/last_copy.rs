//! Checks that no intact record is left to a sick disk, or given up while another replica has it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use helix_kafka::batch::BATCH_HEADER_BYTES;
use helix_platform::entry::EntryTag;
use helix_raft::{Body, Entry, GroupId, Index, Term};
use rand::RngExt;
use rand::rngs::SmallRng;
use rand::seq::IteratorRandom;
use tokio::time::Instant;

use super::{Command, Inner, Place, Witness};

/// A shard learns of its node's condition at its next tick.
const KNOWN_AFTER: Duration = Duration::from_millis(200);

#[derive(Default)]
pub(super) struct LastCopies {
    /// Since when each node has reported that it can't read its disk, and a pair that has shrunk to it
    /// meanwhile.
    unreadable: BTreeMap<Place, (Instant, Option<GroupId>)>,
    /// The first bytes of each committed entry with records.
    headers: BTreeMap<(GroupId, Index), Bytes>,
    /// The entries that were chosen to be corrupt.
    corrupt: BTreeSet<(Place, GroupId, Index)>,
    /// The operator may give up these nodes.
    drained: BTreeSet<Place>,
}

impl Witness {
    /// A pair that has shrunk counts only if its node reports the condition both before and after.
    pub(crate) fn note_unreadable(&self, place: Place, is_reported: bool) {
        let mut inner = self.inner.lock();
        if !is_reported {
            inner.last_copies.unreadable.remove(&place);
        } else if let (_, Some(group)) =
            *inner.last_copies.unreadable.entry(place).or_insert((Instant::now(), None))
        {
            inner.report_violation(format!(
                "node {}, group {group}: it can't read its disk, and goes alone",
                place + 1
            ));
        }
    }

    pub(crate) fn note_drain(&self, place: Place) {
        self.inner.lock().last_copies.drained.insert(place);
    }

    /// The operator gives up corrupt records from this offset on.
    pub(crate) fn accept_loss(&self, group: GroupId, offset: u64) {
        self.inner.lock().committed.note_loss(group, offset);
    }

    /// Chooses an entry of an only voter, often the last one that the `stopped` node has too. Returns its
    /// node and its first bytes.
    pub(crate) fn recent_record(&self, stopped: Place, random: &mut SmallRng) -> Option<(Place, Bytes)> {
        let (inner, is_shared) = (&mut *self.inner.lock(), random.random_bool(0.7));
        let only = inner
            .replicas
            .iter()
            .filter(|((_, group), it)| it.opened && it.leads.is_some() && inner.voters(*group) == 1);
        let entries = only.filter_map(|(&(place, group), replica)| {
            let other = inner.replicas.get(&(stopped, group)).filter(|_| is_shared);
            // Damage to the very last entry looks like a torn write.
            let end = other.map_or(replica.applied, |it| it.applied.next().min(replica.applied));
            let ((_, index), bytes) =
                inner.last_copies.headers.range((group, Index::ZERO)..(group, end)).next_back()?;
            Some(((place, group, *index), bytes.clone()))
        });
        let (chosen, bytes) = entries.choose(random)?;
        inner.last_copies.corrupt.insert(chosen);
        Some((chosen.0, bytes))
    }
}

impl Inner {
    pub(super) fn note_going_alone(&mut self, place: Place, group: GroupId) {
        if let Some((since, shrunk)) = self.last_copies.unreadable.get_mut(&place)
            && since.elapsed() >= KNOWN_AFTER
        {
            *shrunk = Some(group);
        }
    }

    pub(super) fn note_header(&mut self, group: GroupId, index: Index, body: &Body<Command>) {
        if let Body::Data(command) = body
            && command.tag == EntryTag::Data
            && self.promises.few_replicas
        {
            let header =
                command.payload.chunks().iter().flatten().copied().take(BATCH_HEADER_BYTES).collect();
            self.last_copies.headers.insert((group, index), header);
        }
    }

    /// A replica opens with a log that ends at `last`.
    pub(super) fn judge_cut(&mut self, place: Place, group: GroupId, last: Index) {
        let is_lone = self.is_shrunk(group) && self.may_vote(place, group);
        let cut = self.replicas.get(&(place, group)).and_then(|it| it.log.between(last, last.next()).pop());
        if let Some((index, logged)) = cut
            && is_lone
            && self.last_copies.corrupt.contains(&(place, group, index))
        {
            self.check(self.is_nowhere_intact(place, group, (index, logged.term), "its lone log is cut at"));
        }
    }

    pub(super) fn on_substitute(&mut self, place: Place, group: GroupId, entry: &Entry<Command>) {
        self.check(self.is_nowhere_intact(place, group, (entry.index, entry.term), "it drops"));
        self.holdings.allow_substitute(group, entry);
        if let Body::Data(command) = &entry.body {
            self.committed.note_loss(group, command.base_offset.0);
        }
    }

    /// Counts only members that have applied the entry, and that no fault can have taken it from.
    fn is_nowhere_intact(
        &self,
        place: Place,
        group: GroupId,
        (index, term): (Index, Term),
        deed: &str,
    ) -> Result<(), String> {
        let is_member = |at| {
            self.committed
                .members(group)
                .zip(self.holdings.disk(at))
                .is_some_and(|(all, disk)| all.contains(disk))
        };
        let mut others = self.replicas.iter().filter(|((at, of), it)| {
            *of == group
                && *at != place
                && is_member(*at)
                && !self.last_copies.drained.contains(at)
                && !(it.damaged || it.has_left || it.may_lack_cache || it.log.is_doubtful())
        });
        let holder = others.find(|(_, it)| {
            it.applied >= index && it.log.between(index.prev(), index).iter().any(|held| held.1.term == term)
        });
        holder.map_or(Ok(()), |((at, _), _)| {
            Err(format!("node {}, group {group}: {deed} {index}, which node {} has", place + 1, at + 1))
        })
    }

    /// Whether damage can have reached all replicas of a majority.
    pub(super) fn is_majority_damaged(&self, group: GroupId) -> bool {
        let damaged = self.replicas.iter().filter(|((_, of), it)| *of == group && it.damaged).count();
        damaged > self.voters(group) / 2
    }
}
