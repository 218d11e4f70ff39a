//! DescribeGroups, ListGroups and DeleteGroups, and the groups' metrics.

use std::collections::BTreeSet;
use std::sync::Arc;

use helix_platform::ops::reports::share_offsets::Backlog;

use super::Groups;
use super::call::{
    DescribedGroup, DescribedMember, GroupError, GroupMetrics, ListedGroup, OffsetMetrics, Reply,
};
use super::classic::membership::{Member, State};
use super::consumer::members::Members;
use super::continuation::{Action, Effects};
use super::offsets::{admit_tombstones, keep_one_write};
use super::undecided::Change;

/// Kafka's name for the state of a group that it cannot tell.
const UNKNOWN_STATE: &str = "Unknown";
/// The types of group.
const CLASSIC: &str = "classic";
const CONSUMER: &str = "consumer";
const SHARE: &str = "share";

/// Members may name any number of topics.
const MAX_SURVEYED_TOPICS: usize = 1000;

impl Groups {
    /// `None` if there is no such group of the classic protocol.
    pub(super) fn describe(&self, id: &str) -> Option<DescribedGroup> {
        if self.later.has_group(id) {
            return Some(DescribedGroup {
                state: UNKNOWN_STATE,
                protocol_type: String::new(),
                protocol: String::new(),
                members: Vec::new(),
            });
        }
        let group =
            self.groups.get(id).filter(|group| group.is_visible() && group.consumers.members.is_none())?;
        // During a rebalance no protocol is selected, but members still have their last assignment.
        let stable = group.classic.state == State::Stable;
        let protocol = group.classic.protocol.as_deref().filter(|_| stable);
        let member = |member: &Member| DescribedMember {
            id: member.id.clone(),
            instance: member.instance.clone(),
            client_id: member.client_id.clone(),
            client_host: member.client_host.clone(),
            metadata: member.metadata_for(protocol),
            assignment: member.assignment.clone(),
        };
        Some(DescribedGroup {
            state: group.classic.state.name(),
            protocol_type: group.classic.protocol_type.clone().unwrap_or_default(),
            protocol: protocol.unwrap_or_default().to_owned(),
            members: group.classic.members.values().map(member).collect(),
        })
    }

    pub(super) fn list(&self) -> Vec<ListedGroup> {
        let known =
            self.groups.values().filter(|group| group.is_visible() && !self.later.has_group(&group.id));
        let known = known.map(|group| {
            let (kind, protocol_type, state) = match &group.consumers.members {
                Some(members) if group.is_share_group() => (SHARE, Some(SHARE), members.state()),
                Some(members) => (CONSUMER, Some(CONSUMER), members.state()),
                None => (CLASSIC, group.classic.protocol_type.as_deref(), group.classic.state.name()),
            };
            ListedGroup {
                id: group.id.clone(),
                protocol_type: protocol_type.unwrap_or_default().to_owned(),
                state,
                kind,
            }
        });
        let later = self.later.groups().map(|id| ListedGroup {
            id: id.clone(),
            protocol_type: String::new(),
            state: UNKNOWN_STATE,
            kind: CLASSIC,
        });
        known.chain(later).collect()
    }

    pub(super) fn survey(&self) -> Vec<GroupMetrics> {
        let known = self.groups.values().filter(|group| group.is_visible());
        let surveyed = known.map(|group| {
            let offsets = group.offsets.iter();
            let mut topics = BTreeSet::new();
            group.for_each_topic(|topic| {
                if topics.len() < MAX_SURVEYED_TOPICS && !topics.contains(topic) {
                    topics.insert(Arc::from(topic));
                }
            });
            GroupMetrics {
                topics,
                id: group.id.clone(),
                members: group.consumers.members.as_ref().map_or(group.classic.members.len(), Members::len),
                offsets: offsets
                    .map(|(key, committed)| OffsetMetrics {
                        key: key.clone(),
                        offset: committed.offset,
                        backlog: Backlog::parse(&committed.metadata),
                    })
                    .collect(),
            }
        });
        surveyed.collect()
    }

    pub(super) fn delete(&mut self, id: &str, reply: Reply<Result<(), GroupError>>, effects: &mut Effects) {
        let Some(group) = self.groups.get_mut(id) else {
            return reply.send(Err(GroupError::GroupIdNotFound));
        };
        if !group.is_empty() {
            return reply.send(Err(GroupError::NonEmptyGroup));
        }
        // Includes offsets that are being committed: once the client learns that the group is deleted, it
        // must not find them.
        let mut keys: Vec<_> = group.expected_offsets().into_keys().collect();
        if let Err(error) = admit_tombstones(group, keys.iter().copied()) {
            return reply.send(Err(error));
        }
        let count = keys.len();
        keep_one_write(id, &mut keys);
        let (mut change, has_more) = (Change::default(), keys.len() < count);
        keys.into_iter().for_each(|key| change.delete_offset(id, key.clone()));
        if has_more {
            return group.write(change, Action::PartDeleted(reply), effects);
        }
        group.write(change.group(id, None), Action::GroupDeleted(reply), effects);
    }
}
