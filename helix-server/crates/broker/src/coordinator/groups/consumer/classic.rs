//! Members of the classic protocol in a group of the consumer protocol. The coordinator assigns their
//! partitions too, so none of them leads, and none waits for another. Its epoch is a member's generation. Pure.

use bytes::Bytes;
use helix_platform::config::group::assignment::MigrationPolicy;
use uuid::Uuid;

use super::call::Cluster;
use super::embedded::{self, PROTOCOL_TYPE};
use super::member::{Classic, Subscription};
use super::members::{Member, Members};
use crate::coordinator::groups::call::{
    GroupError, Heartbeat, JoinGroup, JoinRefused, JoinResult, Joined, JoinedMember, LeavingMember,
    LeftMember, SyncGroup, SyncResult, Synced,
};
use crate::coordinator::groups::space::Space;
use crate::coordinator::machine::Now;

impl Classic {
    fn preferred(&self) -> Option<String> {
        self.protocols.first().map(|(name, _)| name.clone())
    }

    pub(super) fn metadata_for(&self, protocol: &str) -> Option<&[u8]> {
        self.protocols.iter().find(|(name, _)| name == protocol).map(|(_, metadata)| &metadata[..])
    }
}

impl Members {
    /// Whether all members of the classic protocol have this one, except the one with this id. The group needs
    /// that to turn back.
    pub(super) fn is_common(&self, protocol: &str, except: &str) -> bool {
        let others = self.all.iter().filter(|(id, _)| ***id != *except);
        others
            .filter_map(|(_, it)| it.subscription.classic.as_ref())
            .all(|it| it.metadata_for(protocol).is_some())
    }

    /// `uuid` is for the id of a new member.
    pub(super) fn join_classic(
        &mut self,
        request: JoinGroup,
        uuid: Uuid,
        cluster: &Cluster,
        space: &Space<'_>,
        now: Now,
    ) -> JoinResult {
        let refused = |error| JoinRefused { error, member: request.member.clone() };
        let subscribed = self.check_classic_join(&request, cluster).map_err(refused)?;
        let id = match request.member.as_str() {
            "" => format!("{}-{uuid}", request.instance.as_ref().unwrap_or(&request.client_id)),
            id => id.to_owned(),
        };
        if request.member.is_empty() && request.instance.is_none() && request.requires_known_member_id {
            return Err(JoinRefused { error: GroupError::MemberIdRequired, member: id });
        }
        let protocols = request.protocols.into_iter().map(|it| (it.name, it.metadata.to_vec())).collect();
        let classic = Classic { session_timeout_ms: request.session_timeout_ms, protocols };
        let protocol = classic.preferred();
        let subscription = Subscription {
            instance: request.instance,
            rack: subscribed.rack,
            client_id: request.client_id,
            client_host: request.client_host,
            rebalance_timeout_ms: request.rebalance_timeout_ms,
            topics: subscribed.topics.into(),
            classic: Some(classic),
            ..Subscription::default()
        };
        let (was_mixed, epoch) = (!self.are_all_classic(), self.epochs.group);
        self.admit(&id, &subscription, 0, space)
            .and_then(|()| self.subscribe(&id, subscription, now))
            .map_err(|error| JoinRefused { error, member: id.clone() })?;
        self.refresh_target(cluster, space, now);
        self.step(&id, (0, Some(&subscribed.owned)));
        // It has the whole timeout for its SyncGroup.
        self.renew(&id, false, &cluster.settings, now);
        self.renew(&id, true, &cluster.settings, now);
        // A static member has replaced the last one of the consumer protocol. As the leader, it watches the
        // topics once the group has turned back.
        let leads = was_mixed && self.are_all_classic() && cluster.settings.migration.downgrades();
        self.next_leader = leads.then(|| (id.clone(), epoch));
        // As after the restart of a static leader, it is told so only if it can skip the assignment
        // (KIP-814).
        let skip_assignment = leads && request.can_skip_assignment;
        Ok(Joined {
            generation: self.all[id.as_str()].assignment.epoch,
            protocol_type: Some(PROTOCOL_TYPE.to_owned()),
            protocol,
            leader: if skip_assignment { id.clone() } else { String::new() },
            member: id,
            skip_assignment,
            members: if skip_assignment { self.joined_members() } else { Vec::new() },
        })
    }

    fn joined_members(&self) -> Vec<JoinedMember> {
        let members = self.all.iter().filter_map(|(id, member)| {
            let (_, metadata) = member.subscription.classic.as_ref()?.protocols.first()?;
            let instance = member.subscription.instance.clone();
            Some(JoinedMember { id: id.to_string(), instance, metadata: Bytes::copy_from_slice(metadata) })
        });
        members.collect()
    }

    fn check_classic_join(
        &self,
        request: &JoinGroup,
        cluster: &Cluster,
    ) -> Result<embedded::Subscribed, GroupError> {
        let (id, instance) = (request.member.as_str(), request.instance.as_deref());
        let place = self.id_of_instance(instance).map_or(id, |known| known);
        let is_new = !self.all.contains_key(place);
        if request.protocol_type != PROTOCOL_TYPE
            || !request.protocols.iter().any(|protocol| self.is_common(&protocol.name, place))
            || (is_new && cluster.settings.migration == MigrationPolicy::Disabled)
        {
            return Err(GroupError::InconsistentGroupProtocol);
        }
        if !id.is_empty() && (instance.is_some() || !is_new) {
            self.classic_sender(id, instance)?;
        }
        self.check_room(place, cluster.settings.max_size)?;
        embedded::subscription(&request.protocols[0].metadata, &cluster.image)
            .map_err(|_| GroupError::InconsistentGroupProtocol)
    }

    fn classic_sender(&self, id: &str, instance: Option<&str>) -> Result<(&Member, &Classic), GroupError> {
        let member = self.sender(id, instance)?;
        Ok((member, member.subscription.classic.as_ref().ok_or(GroupError::UnknownMemberId)?))
    }

    fn of_generation(
        &self,
        id: &str,
        instance: Option<&str>,
        generation: i32,
    ) -> Result<(&Member, &Classic), GroupError> {
        let (member, classic) = self.classic_sender(id, instance)?;
        if member.assignment.epoch == generation {
            Ok((member, classic))
        } else {
            Err(GroupError::IllegalGeneration)
        }
    }

    pub(super) fn sync_classic(&mut self, request: &SyncGroup, cluster: &Cluster, now: Now) -> SyncResult {
        let (member, classic) =
            self.of_generation(&request.member, request.instance.as_deref(), request.generation)?;
        if request.protocol_type.as_ref().is_some_and(|it| it != PROTOCOL_TYPE)
            || request.protocol.as_ref().is_some_and(|it| classic.metadata_for(it).is_none())
        {
            return Err(GroupError::InconsistentGroupProtocol);
        }
        // It learns nothing later unless it joins again, so it must not miss a topic that this node doesn't
        // know yet.
        if cluster.metadata_index < self.epochs.metadata_index
            && member.assignment.assigned.keys().any(|(id, _)| cluster.image.topic(*id).is_none())
        {
            return Err(GroupError::RebalanceInProgress);
        }
        let synced = Synced {
            protocol_type: Some(PROTOCOL_TYPE.to_owned()),
            protocol: request.protocol.clone().or_else(|| classic.preferred()),
            assignment: embedded::encode_assignment(member.assignment.assigned.keys(), &cluster.image),
        };
        self.renew(&request.member, false, &cluster.settings, now);
        Ok(synced)
    }

    /// Tells a member to join again if it can take a step.
    pub(super) fn heartbeat_classic(
        &mut self,
        request: &Heartbeat,
        cluster: &Cluster,
        space: &Space<'_>,
        now: Now,
    ) -> Result<(), GroupError> {
        self.of_generation(&request.member, request.instance.as_deref(), request.generation)?;
        self.refresh_target(cluster, space, now);
        let member = &self.all[request.member.as_str()];
        let can_step = member.assignment.can_step(self.epochs.target, &self.held);
        self.renew(&request.member, can_step || member.rebalance_until.is_some(), &cluster.settings, now);
        if can_step { Err(GroupError::RebalanceInProgress) } else { Ok(()) }
    }

    /// LeaveGroup. Administrators remove members of both protocols with it, and name only the instance id of
    /// a static one.
    pub(super) fn leave(&mut self, who: LeavingMember, now: Now) -> LeftMember {
        let instance = who.instance.as_deref();
        let known = self.id_of_instance(instance).filter(|_| who.member.is_empty());
        let id = known.map_or_else(|| who.member.clone(), ToString::to_string);
        let error = self.sender(&id, instance).err();
        if error.is_none() {
            self.remove(&id, now);
        }
        LeftMember { who, error }
    }
}
