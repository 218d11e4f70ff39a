//! Converts the members of a group from the classic protocol, and back. They keep their partitions. Pure.

use bytes::Bytes;
use helix_replication::controller::image::ClusterImage;

use super::embedded::{self, PROTOCOL_TYPE};
use super::member::{Assignment, Classic, PARTITION_BYTES, Partitions, Subscription};
use super::members::Members;
use super::records::Epochs;
use super::subscriptions::Subscriptions;
use crate::coordinator::groups::classic::membership::{Member, Membership, State};
use crate::coordinator::groups::records::{StoredGroup, StoredMember};
use crate::coordinator::groups::space::Space;
use crate::coordinator::machine::Now;

impl Members {
    /// # Errors
    /// With the reason, if the broker can't take over the assignment of these members.
    pub(super) fn from_classic(
        classic: &Membership,
        image: &ClusterImage,
        space: &Space<'_>,
        now: Now,
    ) -> Result<Self, String> {
        if !classic.members.is_empty() && classic.protocol_type.as_deref() != Some(PROTOCOL_TYPE) {
            return Err("its members are not consumers".to_owned());
        }
        let epoch = if classic.members.is_empty() { 1 } else { classic.generation.max(1) };
        let epochs = Epochs { group: epoch, target: epoch, since_ms: now.unix_ms, ..Epochs::default() };
        let (mut members, mut taken) = (Self::new(epochs, now), Partitions::new());
        let (mut converted, assignor) = (Vec::new(), classic.protocol.as_deref().unwrap_or_default());
        let (mut subscriptions, mut partitions) = (Subscriptions::default(), 0);
        // The others have nothing yet, and join again.
        for member in classic.members.values().filter(|it| !it.is_new || !it.assignment.is_empty()) {
            let unreadable =
                |reason| format!("what member {} has sent can't be converted: {reason}", member.id);
            let (mut subscription, owned) = subscription_of(member, image).map_err(unreadable)?;
            let mut target = embedded::assignment(&member.assignment, assignor, image).map_err(unreadable)?;
            target.retain(|partition| taken.insert(*partition));
            subscriptions.add(&member.id, &mut subscription);
            partitions += target.union(&owned).count();
            let bytes =
                subscriptions.bytes + partitions * PARTITION_BYTES + 2 * converted.len() * space.group.len();
            space.admit(bytes.saturating_sub(classic.bytes()), false).map_err(|error| error.to_string())?;
            converted.push((&member.id, subscription, target, owned));
        }
        for (id, subscription, target, owned) in converted {
            // In a cooperative rebalance, a member still has what the leader has taken from it.
            let revoking = owned.into_iter().filter(|it| taken.insert(*it)).map(|it| (it, epoch)).collect();
            let assigned = target.iter().map(|partition| (*partition, epoch)).collect();
            members.insert(
                id,
                subscription,
                Assignment { epoch, previous_epoch: epoch, assigned, revoking, target },
                now,
            );
        }
        if classic.state == State::Stable {
            // If a static member only takes its own place, the others need not join again.
            members.epochs.topics_checksum = members.checksum_if_complete(image).unwrap_or_default();
        }
        Ok(members)
    }

    /// `None` unless all members are classic, have the same generation, and are not in the middle of a step.
    pub(super) fn to_classic(&self, image: &ClusterImage, now: Now) -> Option<StoredGroup> {
        let first = self.all.values().next()?;
        let generation = first.assignment.epoch;
        let is_at_rest = self.all.values().all(|it| {
            it.assignment.epoch == generation
                && it.assignment.revoking.is_empty()
                && it.rebalance_until.is_none()
        });
        let mut protocols = first.subscription.classic.as_ref().filter(|_| is_at_rest)?.protocols.iter();
        let (protocol, _) = protocols.find(|(name, _)| self.is_common(name, ""))?;
        let members = self.all.iter().map(|(id, member)| {
            let (subscription, classic) = (&member.subscription, member.subscription.classic.as_ref()?);
            Some(StoredMember {
                id: id.to_string(),
                instance_id: subscription.instance.clone(),
                client_id: subscription.client_id.clone(),
                client_host: subscription.client_host.clone(),
                rebalance_timeout_ms: subscription.rebalance_timeout_ms,
                session_timeout_ms: classic.session_timeout_ms,
                subscription: Bytes::copy_from_slice(classic.metadata_for(protocol)?),
                assignment: embedded::encode_assignment(member.assignment.assigned.keys(), image),
            })
        });
        Some(StoredGroup {
            protocol_type: PROTOCOL_TYPE.to_owned(),
            generation,
            protocol: Some(protocol.clone()),
            leader: self.leader_without_rebalance(image),
            since_ms: now.unix_ms,
            members: members.collect::<Option<_>>()?,
        })
    }

    /// A group that turns back without a leader rebalances.
    fn leader_without_rebalance(&self, image: &ClusterImage) -> Option<String> {
        let (id, epoch) = self.next_leader.as_ref()?;
        let is_settled = *epoch == self.epochs.group
            && self.all.contains_key(id.as_str())
            && self.all.values().all(|it| it.assignment.is_reconciled(*epoch));
        (is_settled && self.checksum_if_complete(image).is_some()).then(|| id.clone())
    }
}

/// Also returns what the member owned when it last joined.
fn subscription_of(member: &Member, image: &ClusterImage) -> Result<(Subscription, Partitions), String> {
    let preferred = member.protocols.first().ok_or("it has no protocol")?;
    let subscribed = embedded::subscription(&preferred.metadata, image)?;
    let ms = |duration: std::time::Duration| i32::try_from(duration.as_millis()).unwrap_or(i32::MAX);
    let protocols = member.protocols.iter().map(|it| (it.name.clone(), it.metadata.to_vec())).collect();
    let subscription = Subscription {
        instance: member.instance.clone(),
        rack: subscribed.rack,
        client_id: member.client_id.clone(),
        client_host: member.client_host.clone(),
        rebalance_timeout_ms: ms(member.rebalance_timeout),
        topics: subscribed.topics.into(),
        classic: Some(Classic { session_timeout_ms: ms(member.session_timeout), protocols }),
        ..Subscription::default()
    };
    Ok((subscription, subscribed.owned))
}
