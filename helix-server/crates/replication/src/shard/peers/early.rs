//! Keeps messages for replicas that this node does not have yet.
//!
//! The first replica of a new partition requests votes as soon as its node learns of the topic. Other nodes
//! may learn of it a moment later. If they dropped the request, the partition would have no leader until the
//! next election. So they keep the request and respond once they have created their replica.

use std::collections::BTreeMap;

use helix_platform::entry::Command;
use helix_raft::{Body, GroupId, Message, MessageBody};

/// How long messages are kept. After that the sender has repeated them, or the group has been deleted.
const MAX_AGE_TICKS: u64 = 40;
/// The most messages that a shard keeps.
const MAX_MESSAGES: usize = 50_000;

/// The kept messages, by group.
#[derive(Debug, Default)]
pub(crate) struct EarlyMessages {
    groups: BTreeMap<GroupId, Early>,
    count: usize,
}

/// The messages for one group, in order of arrival.
#[derive(Debug)]
struct Early {
    since_tick: u64,
    messages: Vec<Message<Command>>,
}

impl EarlyMessages {
    /// Keeps a message if it belongs to an election or directly follows one, and there is room.
    pub(crate) fn keep(&mut self, now_tick: u64, message: Message<Command>) {
        if self.count < MAX_MESSAGES && is_election_message(&message.body) {
            let new = || Early { since_tick: now_tick, messages: Vec::new() };
            self.groups.entry(message.group).or_insert_with(new).messages.push(message);
            self.count += 1;
        }
    }

    /// Returns the messages for a replica that has just been created.
    pub(crate) fn take(&mut self, group: GroupId) -> Vec<Message<Command>> {
        let messages = self.groups.remove(&group).map(|early| early.messages).unwrap_or_default();
        self.count -= messages.len();
        messages
    }

    /// Drops messages that are too old.
    pub(crate) fn expire(&mut self, now_tick: u64) {
        self.groups.retain(|_, early| {
            let keep = now_tick - early.since_tick < MAX_AGE_TICKS;
            self.count -= if keep { 0 } else { early.messages.len() };
            keep
        });
    }
}

/// Whether a message belongs to an election. Messages with records are excluded, because no budget covers
/// their memory here.
fn is_election_message(body: &MessageBody<Command>) -> bool {
    match body {
        MessageBody::Append(append) => append.entries.iter().all(|entry| matches!(entry.body, Body::NoOp)),
        MessageBody::Heartbeat { .. } => true,
        other => other.is_control(),
    }
}

#[cfg(test)]
mod tests {
    use helix_platform::ids::{Incarnation, Index, ReplicaId, Term};

    use super::*;

    fn request(group: u64, term: u64) -> Message<Command> {
        Message {
            group: GroupId(group),
            from: ReplicaId(1),
            to: ReplicaId(2),
            from_incarnation: Incarnation(1),
            to_incarnation: Incarnation(1),
            term: Term(term),
            body: MessageBody::Vote { last_index: Index(0), last_term: Term(0), unclean: false },
        }
    }

    #[test]
    fn messages_are_kept_in_order_and_expire() {
        let mut early = EarlyMessages::default();
        let (first, second) = (request(5, 1), request(5, 2));
        early.keep(10, first.clone());
        early.keep(12, second.clone());
        early.keep(12, request(6, 1));
        assert_eq!(early.take(GroupId(5)), [first, second]);
        assert_eq!(early.take(GroupId(5)), []);
        early.expire(12 + MAX_AGE_TICKS - 1);
        assert_eq!(early.count, 1);
        early.expire(12 + MAX_AGE_TICKS);
        assert_eq!((early.take(GroupId(6)), early.count), (vec![], 0));
    }

    #[test]
    fn the_number_of_messages_is_limited() {
        let mut early = EarlyMessages::default();
        (0..MAX_MESSAGES as u64 + 10).for_each(|group| early.keep(0, request(group, 1)));
        assert_eq!(early.count, MAX_MESSAGES);
    }
}
