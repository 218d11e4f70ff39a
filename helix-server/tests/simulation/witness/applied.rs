//! Checks that all replicas apply the same entries in order, and in the end all of them.

use helix_platform::entry::{Command, EntryTag};
use helix_raft::{Body, GroupId, Index, Term};
use helix_replication::controller::commands::METADATA_GROUP;

use super::shadow::{Digest, Logged};
use super::{Inner, Path, Witness};
use crate::network::Place;

impl Witness {
    /// Checks that every replica of every group has applied everything committed, and names one that has not.
    pub(crate) fn agreement(&self) -> Result<(), String> {
        let inner = self.inner.lock();
        for ((place, group), replica) in &inner.replicas {
            if inner.deleted.contains(group) || replica.has_left {
                continue;
            }
            if !replica.opened {
                return Err(format!("node {} has not opened group {group}", place + 1));
            }
            let last = inner.committed.last(*group);
            if replica.applied < last {
                return Err(format!(
                    "node {} has applied {} of {last} in group {group}",
                    place + 1,
                    replica.applied
                ));
            }
        }
        Ok(())
    }
}

impl Inner {
    pub(super) fn on_applied(
        &mut self,
        place: Place,
        group: GroupId,
        index: Index,
        term: Term,
        body: &Body<Command>,
    ) {
        let Some(replica) = self.replicas.get_mut(&(place, group)) else { return };
        if index != replica.applied.next() {
            let text =
                format!("node {}, group {group}: {index} is applied after {}", place + 1, replica.applied);
            return self.report_violation(text);
        }
        replica.applied = index;
        if self.is_left_behind(group, &self.replicas[&(place, group)]) {
            return;
        }
        let logged = Logged { term, digest: self.holdings.digest_of(group, index, term, body) };
        match self.committed.apply(group, index, logged) {
            Ok(true) => self.on_first_commit(place, group, index, term, body),
            Ok(false) => {}
            Err(other) => self.report_violation(format!(
                "node {}, group {group}: {index} is committed with {other:?} and applied with {logged:?}",
                place + 1
            )),
        }
    }

    /// An entry is applied for the first time on any node.
    fn on_first_commit(
        &mut self,
        place: Place,
        group: GroupId,
        index: Index,
        term: Term,
        body: &Body<Command>,
    ) {
        self.seen.reach(Path::Commit);
        self.note_header(group, index, body);
        self.note_entry(group, Digest::of(body).offsets());
        if let (Some(payloads), Body::Data(command)) = (self.payloads.get_mut(&group), body) {
            payloads.extend((command.tag == EntryTag::Data).then(|| command.payload.to_bytes()));
        }
        if !self.holdings.knows(group, index, term) {
            self.report_violation(format!(
                "node {}, group {group}: {index} of {term} is applied, but was never appended",
                place + 1
            ));
        }
        if self.committed.learn_members(group, term, body) {
            self.seen.reach(Path::MembershipChanged);
        }
    }

    pub(super) fn on_installed(&mut self, place: Place, group: GroupId, index: Index, term: Term) {
        self.seen.reach(if group == METADATA_GROUP {
            Path::MetadataInstalled
        } else {
            Path::SnapshotInstalled
        });
        let Some(replica) = self.replicas.get_mut(&(place, group)) else { return };
        replica.log.install(index, term);
        replica.applied = index;
    }
}
