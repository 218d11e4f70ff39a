//! Loads and stores progress for the leaders of partitions. Both write, so a deposed coordinator confirms
//! neither.

use helix_platform::ops::reports::share_offsets::{SHARE_MARK, partitions_at_reset};
use helix_platform::versioned;

use super::call::{LeaderCall, LeaderResponse, ShareCall};
use super::progress::{Owned, Owner, PROGRESS_TAG, Progress, Refusal};
use crate::coordinator::groups::Groups;
use crate::coordinator::groups::call::GroupCall;
use crate::coordinator::groups::committed::{CommittedOffset, OffsetKey};
use crate::coordinator::groups::continuation::{Action, Effects};
use crate::coordinator::groups::group::Group;
use crate::coordinator::groups::undecided::Change;
use crate::coordinator::machine::{Now, Reply};
use crate::coordinator::transactions::state::Member;

impl Groups {
    pub(super) fn answer_leader(
        &self,
        group: &mut Group,
        (partition, call): (Member, LeaderCall),
        reply: Reply<LeaderResponse>,
        now: Now,
        effects: &mut Effects,
    ) {
        let key = key_of(&partition);
        if group.undecided.has_offset(&key) {
            // So every decision rests on committed state.
            let call = ShareCall::FromLeader(partition, call, reply);
            return group.consumers.parked.push(GroupCall::Share(group.id.clone(), call));
        }
        let (owned, response) = match self.decide(group, &partition, call, now) {
            Ok(decided) => decided,
            Err(refusal) => return reply.send(LeaderResponse::Refused(refusal)),
        };
        let committed = CommittedOffset {
            offset: owned.progress.start(),
            leader_epoch: owned.progress.leader_epoch.unwrap_or(-1),
            metadata: owned.progress.backlog().to_string(),
            committed_ms: now.unix_ms,
            expires_ms: None,
            incarnation: Some(partition.group),
            other_fields: [(PROGRESS_TAG, versioned::encode(&owned).into())].into(),
        };
        let mut change = Change::default();
        change.reserved_bytes = key.bytes_with(SHARE_MARK) + group.id.len();
        change.set_offset(&group.id, key, &committed);
        let reply = reply
            .after(|is_stored| if is_stored { response } else { LeaderResponse::Refused(Refusal::TryAgain) });
        group.write(change, Action::ProgressStored(reply), effects);
    }

    fn decide(
        &self,
        group: &mut Group,
        partition: &Member,
        call: LeaderCall,
        now: Now,
    ) -> Result<(Owned, LeaderResponse), Refusal> {
        let stored = group.offsets.get(&key_of(partition));
        if stored.is_some_and(|it| it.incarnation != Some(partition.group)) {
            // The topic was created again. The leader or this node has yet to learn that.
            return Err(Refusal::TryAgain);
        }
        match (call, stored.and_then(owned_of)) {
            (LeaderCall::Load { leader_epoch, start }, owned) => {
                let first =
                    start.map(|end| Progress { end, open: Vec::new(), leader_epoch: Some(leader_epoch) });
                let owned =
                    owned.map_or_else(|| self.begin(group, partition, first), Ok)?.load(leader_epoch)?;
                Ok((owned.clone(), LeaderResponse::Loaded(owned)))
            }
            (LeaderCall::Store { .. }, _) => Err(Refusal::TryAgain),
            (LeaderCall::StoreWithTurns { owner, progress, wish }, owned) => {
                let owned = owned.ok_or(Refusal::Fenced)?.store(owner, progress)?;
                Ok((
                    owned,
                    LeaderResponse::StoredWithTurns(group.turns.grant(partition.group, wish, now.instant)),
                ))
            }
        }
    }

    /// Begins a generation: at the offset of a reset, or else at `first`.
    fn begin(&self, group: &Group, partition: &Member, first: Option<Progress>) -> Result<Owned, Refusal> {
        let (key, image) = (key_of(partition), (self.cluster)(&group.id).image);
        let topic = image
            .topic_named(&key.topic)
            .filter(|it| Member::of(it, key.partition).as_ref() == Some(partition));
        let partitions = topic.ok_or(Refusal::TryAgain)?.partitions.len();
        let lowest = group
            .offsets
            .range(OffsetKey { partition: 0, ..key.clone() }..)
            .next()
            .filter(|(it, _)| it.topic == key.topic);
        let partitions = lowest.map_or(partitions, |(_, it)| {
            owned_of(it).map_or(partitions_at_reset(&it.metadata), |it| it.partitions)
        });

        let progress = if let Some(reset) = group.offsets.get(&key) {
            Progress { end: reset.offset, ..Progress::default() }
        } else if group.subscribed_topics([&key]).is_none_or(|topics| topics.is_empty()) {
            return Err(Refusal::Unknown);
        } else {
            let growth = key.bytes_with(SHARE_MARK) + group.id.len();
            group.space(&self.config.limits).admit(growth, true).map_err(|_| Refusal::Unknown)?;
            // Producers may find a new partition before the members do.
            let was_added = partition.partition as usize >= partitions;
            was_added.then(Progress::default).or(first).ok_or(Refusal::NeedsStart)?
        };
        Ok(Owned {
            owner: Owner { generation: (self.new_uuid)().as_u64_pair().1, ..Owner::default() },
            progress,
            partitions,
        })
    }
}

fn key_of(partition: &Member) -> OffsetKey {
    OffsetKey { topic: partition.topic.as_str().into(), partition: partition.partition }
}

fn owned_of(committed: &CommittedOffset) -> Option<Owned> {
    Owned::decode(committed.other_fields.get(&PROGRESS_TAG)?)
}
