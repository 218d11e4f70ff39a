//! Reports the status of groups to an operator, and forces elections in groups without a leader.

use helix_platform::ops::reports::force_election::{Forced, ReplicaState};
use helix_raft::{GroupId, Role};
use tracing::warn;

use crate::controller::recovery::takeover_rules::Standing;
use crate::shard::core::Shard;
use crate::shard::mailbox::{Damage, ReplicaStatus, StatusRequest};
use crate::shard::replicas::life_cycle::State;
use crate::shard::replicas::record::ReplicaRecord;

impl Shard {
    pub(crate) fn report_status(&mut self, request: StatusRequest) {
        let StatusRequest { groups, force, reply } = request;
        let is_selected = |group: &GroupId| groups.as_ref().is_none_or(|groups| groups.contains(group));
        let in_service = self.replicas.groups().into_iter().filter(is_selected);
        let mut statuses: Vec<ReplicaStatus> =
            in_service.filter_map(|group| self.replica_status(group, force)).collect();
        statuses.extend(self.out_of_service(force).into_iter().filter(|status| is_selected(&status.group)));
        // The caller may have given up.
        let _sent = reply.send(statuses);
    }

    fn replica_status(&mut self, group: GroupId, force: bool) -> Option<ReplicaStatus> {
        let status = self.raft.status(group)?;
        // A leader announces itself once it can serve clients.
        let announced = self.context.leaders.get(group).filter(|announced| announced.term == status.term);
        let serving = match status.role {
            Role::Leader => status.leader_ready,
            _ => announced.is_some_and(|announced| announced.leader == status.leader),
        };
        let leader = status.leader.filter(|_| serving && status.quorum_contact);
        let last_term = self.raft.term_at(group, status.last_index).unwrap_or_default();
        let vote = self.context.image.load().arbiter().vote_in(group);
        let is_admitted = vote.is_none_or(|it| it.admits(self.context.me, last_term));
        let damage = (self.copies(group).may_have_only_copy() && self.copies(group).may_have_lost_end())
            .then_some(Damage::LostEnd);
        let forced = (force && leader.is_none()).then(|| self.force_election(group));
        let replica = if status.recovering { ReplicaState::Recovering } else { ReplicaState::Sound };
        Some(ReplicaStatus {
            group,
            leader,
            voters: status.membership.all_voters().len(),
            answered: status.ballots.answered,
            sound: status.ballots.verified,
            replica,
            standing: Some(Standing {
                term: status.term,
                last: (last_term, status.last_index),
                recovering: status.recovering,
                may_campaign: status.may_campaign
                    && (is_admitted || helix_raft::planted("takeover-ignores-vote")),
                membership: status.membership,
            }),
            forced,
            damage,
        })
    }

    fn force_election(&mut self, group: GroupId) -> Forced {
        warn!(%group, "an operator forces an election: entries that only missing replicas have are lost");
        self.allow_vote(group);
        match self.raft.force_recover(group) {
            Ok(()) => Forced::Begun,
            Err(refused) => Forced::Refused(refused.to_string()),
        }
    }

    /// Without an operator, a damaged one of two replicas gives no vote.
    pub(crate) fn allow_vote(&mut self, group: GroupId) {
        if self.replicas.contains(group) && self.context.damaged.contains(group) {
            self.limit_damage(group);
        }
    }

    /// The status of replicas that are out of service. Another node may lead their groups.
    fn out_of_service(&self, force: bool) -> Vec<ReplicaStatus> {
        let status = |(group, record): (GroupId, &ReplicaRecord)| {
            let replica = match record.state {
                State::Open => return None,
                State::Resetting(_) => ReplicaState::BeginsAnew,
                _ => ReplicaState::AwaitsRepair,
            };
            let voters = record.assignment.target_replicas.len();
            let leader = self.context.leaders.get(group).and_then(|info| info.leader);
            let refused = || {
                let advice = match self.context.dirs.is_offline(group) {
                    true => "its log directory is offline: see `helix-server cluster health`",
                    false => "this replica is out of service: try again once it is back in service",
                };
                Forced::Refused(advice.to_owned())
            };
            let forced = (self.context.dirs.is_offline(group) || (force && leader.is_none())).then(refused);
            Some(ReplicaStatus {
                group,
                leader,
                voters,
                answered: 0,
                sound: 0,
                replica,
                standing: None,
                forced,
                damage: self.copies(group).damage(),
            })
        };
        self.replicas.hosted().filter_map(status).collect()
    }
}
