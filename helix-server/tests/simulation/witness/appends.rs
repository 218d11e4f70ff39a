//! Checks that an index and a term name one entry, and that no applied entry is replaced.

use helix_platform::entry::Command;
use helix_raft::{Body, Entry, GroupId, is_takeover_between};

use super::shadow::{Digest, Logged};
use super::{Inner, Path};
use crate::network::Place;

impl Inner {
    pub(super) fn on_appended(&mut self, place: Place, group: GroupId, entries: &[Entry<Command>]) {
        let mut logged = Vec::with_capacity(entries.len());
        for entry in entries {
            if !self.holdings.knows(group, entry.index, entry.term) {
                self.on_first_append(place, group, entry);
            }
            self.judge_lone_entry(place, group, entry);
            let (what, is_the_same) = self.holdings.record(group, entry);
            if !is_the_same {
                let text = format!(
                    "node {}, group {group}: two different entries at {} of {}",
                    place + 1,
                    entry.index,
                    entry.term
                );
                self.report_violation(text);
            }
            logged.push((entry.index, what));
        }
        let Some(first) = entries.first() else { return };
        let Some(replica) = self.replicas.get_mut(&(place, group)) else { return };
        if first.index <= replica.applied {
            let text = format!(
                "node {}, group {group}: {} is replaced, and {} is applied",
                place + 1,
                first.index,
                replica.applied
            );
            return self.report_violation(text);
        }
        replica.log.append(logged);
    }

    /// A leader appends a new entry.
    fn on_first_append(&mut self, place: Place, group: GroupId, entry: &Entry<Command>) {
        if let Body::Membership(members) = &entry.body {
            let logged = Logged { term: entry.term, digest: Digest::of(&entry.body) };
            self.configurations.entry(group).or_default().push((entry.index, logged, members.clone()));
            self.judge_shrinking(place, group, members);
            if members.is_joint() && [&members.voters, &members.outgoing].iter().any(|half| half.len() == 2) {
                self.changed_pairs.insert(group);
            }
        }
        let takes_over = is_takeover_between(entry.prev_term, entry.term);
        if takes_over {
            self.seen.reach(Path::Takeover);
            self.committed.learn_members(group, entry.term, &entry.body);
        }
        let Some(replica) = self.replicas.get_mut(&(place, group)) else { return };
        replica.takes_over = takes_over;
        let is_old = self.diverged_before.get(&group).is_some_and(|term| entry.term < *term);
        if is_old && Digest::of(&entry.body).base_offset().is_some() {
            self.report_violation(format!(
                "node {}, group {group}: it takes records after a takeover",
                place + 1
            ));
        }
    }
}
