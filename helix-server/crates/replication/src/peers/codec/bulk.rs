//! Reassembles messages whose payloads were sent separately. Pure.
//!
//! Large appends are sent in two parts: the message on the data lane, where small messages can follow at
//! once, and its payloads on the bulk lane. Each message has a number, and both lanes carry numbers in
//! ascending order. The messages of a group stay in order: those that follow an incomplete append wait for
//! it. An append is dropped as soon as it is certain or likely that a part was lost, and Raft sends it again.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use helix_platform::ids::Incarnation;
use helix_raft::GroupId;
use tokio::time::Instant;

use crate::peers::events::{Inbound, ReceivePermit};

/// Payloads count as lost if nothing has arrived on the bulk lane for this time.
const PAYLOAD_TIMEOUT: Duration = Duration::from_secs(1);

/// A complete message.
#[derive(Debug)]
pub(crate) enum Ready {
    /// It came in one part.
    Whole(Inbound),
    /// It came in two parts.
    Joined {
        /// The message without its payloads.
        meta: Bytes,
        /// The payloads, concatenated.
        payloads: Bytes,
        /// Their share of the receive budget.
        permit: Option<ReceivePermit>,
    },
}

#[derive(Debug)]
enum Held {
    Ready(Ready),
    /// Its payloads have not arrived.
    Waiting {
        number: u64,
        meta: Bytes,
        since: Instant,
    },
}

#[derive(Debug)]
struct Payloads {
    payloads: Bytes,
    permit: Option<ReceivePermit>,
}

/// The incomplete messages of one process, and messages that wait for them.
#[derive(Debug)]
pub(crate) struct Reassembly {
    process: Incarnation,
    /// Payloads whose messages have not arrived, by number.
    payloads: BTreeMap<u64, Payloads>,
    /// Groups with waiting messages, or whose messages are being delivered.
    groups: HashMap<GroupId, VecDeque<Held>>,
    /// When data last arrived on the bulk lane.
    last_progress: Option<Instant>,
    /// A frame on the bulk lane is being read.
    reading: bool,
}

impl Reassembly {
    pub(crate) fn new() -> Self {
        let (payloads, groups) = (BTreeMap::new(), HashMap::new());
        Self { process: Incarnation(0), payloads, groups, last_progress: None, reading: false }
    }

    /// Selects the process whose messages follow. Parts from older processes are dropped.
    pub(crate) fn for_process(&mut self, process: Incarnation) -> &mut Self {
        if self.process < process {
            *self = Self { process, ..Self::new() };
        }
        self
    }

    /// Drops all waiting messages, because a connection of this process is gone.
    pub(crate) fn clear(&mut self, process: Incarnation) {
        if self.process == process {
            *self = Self { process, ..Self::new() };
        }
    }

    /// Adds a message that came in one part. Returns it if it does not have to wait for earlier ones.
    pub(crate) fn whole(&mut self, group: GroupId, message: Inbound) -> Option<Inbound> {
        match self.groups.get_mut(&group) {
            None => Some(message),
            Some(queue) => {
                queue.push_back(Held::Ready(Ready::Whole(message)));
                None
            }
        }
    }

    /// Adds a message without its payloads. Returns whether [`Self::next`] has a message to deliver.
    pub(crate) fn add_description(&mut self, now: Instant, group: GroupId, number: u64, meta: Bytes) -> bool {
        // The messages of payloads with lower numbers were lost, because the data lane is in order.
        self.payloads = self.payloads.split_off(&number);
        let held = match self.payloads.remove(&number) {
            Some(Payloads { payloads, permit }) => Held::Ready(Ready::Joined { meta, payloads, permit }),
            None => Held::Waiting { number, meta, since: now },
        };
        let is_ready = matches!(held, Held::Ready(_));
        let queue = self.groups.entry(group).or_default();
        queue.push_back(held);
        is_ready && queue.len() == 1
    }

    /// A frame on the bulk lane has started to arrive.
    pub(crate) fn begin_frame(&mut self, now: Instant) {
        (self.reading, self.last_progress) = (true, Some(now));
    }

    /// A frame on the bulk lane has arrived that belongs to no message of a group.
    pub(crate) fn end_other(&mut self, now: Instant) {
        (self.reading, self.last_progress) = (false, Some(now));
    }

    /// Adds payloads. Returns the groups for which [`Self::next`] has a message to deliver.
    pub(crate) fn payloads(
        &mut self,
        now: Instant,
        number: u64,
        payloads: Bytes,
        permit: Option<ReceivePermit>,
    ) -> Vec<GroupId> {
        (self.reading, self.last_progress) = (false, Some(now));
        let mut unclaimed = Some(Payloads { payloads, permit });
        let is_lost = |waiting: u64, _| waiting < number;
        let ready = self.resolve(is_lost, |waiting, meta| {
            (waiting == number)
                .then(|| unclaimed.take())
                .flatten()
                .map(|Payloads { payloads, permit }| Ready::Joined { meta: meta.clone(), payloads, permit })
        });
        if let Some(unclaimed) = unclaimed {
            self.payloads.insert(number, unclaimed);
        }
        ready
    }

    /// Drops messages whose payloads are overdue. Returns the groups for which [`Self::next`] has a message
    /// to deliver.
    pub(crate) fn drop_overdue(&mut self, now: Instant) -> Vec<GroupId> {
        let last_progress = self.last_progress;
        let is_overdue = |since: Instant| {
            now.duration_since(last_progress.map_or(since, |last_progress| last_progress.max(since)))
                >= PAYLOAD_TIMEOUT
        };
        if self.reading || self.groups.is_empty() {
            return Vec::new();
        }
        self.resolve(|_, since| is_overdue(since), |_, _| None)
    }

    /// Completes or drops waiting messages, and returns the groups that have a message to deliver as a
    /// result.
    fn resolve(
        &mut self,
        is_lost: impl Fn(u64, Instant) -> bool,
        mut complete: impl FnMut(u64, &Bytes) -> Option<Ready>,
    ) -> Vec<GroupId> {
        let mut ready = Vec::new();
        for (group, queue) in &mut self.groups {
            let mut changed = false;
            queue.retain_mut(|held| {
                let Held::Waiting { number, meta, since } = held else { return true };
                if let Some(complete) = complete(*number, meta) {
                    *held = Held::Ready(complete);
                    changed = true;
                } else if is_lost(*number, *since) {
                    changed = true;
                    return false;
                }
                true
            });
            if changed && !matches!(queue.front(), Some(Held::Waiting { .. })) {
                ready.push(*group);
            }
        }
        ready
    }

    /// The next complete message of a group. Callers have to deliver each message before they ask for the
    /// next, until there is none. Messages that arrive meanwhile are queued.
    pub(crate) fn next(&mut self, group: GroupId) -> Option<Ready> {
        let queue = self.groups.get_mut(&group)?;
        match queue.pop_front() {
            Some(Held::Ready(ready)) => Some(ready),
            Some(waiting) => {
                queue.push_front(waiting);
                None
            }
            None => {
                self.groups.remove(&group);
                None
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use helix_raft::{Message, MessageBody, ReplicaId, Term};

    use super::*;

    const GROUP: GroupId = GroupId(7);

    fn message(term: u64) -> Inbound {
        let message = Message {
            group: GROUP,
            from: ReplicaId(1),
            to: ReplicaId(2),
            from_incarnation: Incarnation(1),
            to_incarnation: Incarnation(1),
            term: Term(term),
            body: MessageBody::TimeoutNow,
        };
        Inbound { message, permit: None }
    }

    fn bytes(text: &'static str) -> Bytes {
        Bytes::from_static(text.as_bytes())
    }

    /// The deliverable messages as text: the term of a whole message, or meta and payloads of a reassembled
    /// one.
    fn delivered(reassembly: &mut Reassembly) -> Vec<String> {
        std::iter::from_fn(|| reassembly.next(GROUP))
            .map(|ready| match ready {
                Ready::Whole(inbound) => inbound.message.term.get().to_string(),
                Ready::Joined { meta, payloads, .. } => {
                    format!("{}+{}", String::from_utf8_lossy(&meta), String::from_utf8_lossy(&payloads))
                }
            })
            .collect()
    }

    #[tokio::test]
    async fn parts_are_joined_in_either_order() {
        let (mut reassembly, now) = (Reassembly::new(), Instant::now());
        assert!(!reassembly.add_description(now, GROUP, 1, bytes("one")));
        assert_eq!(reassembly.payloads(now, 1, bytes("first"), None), [GROUP]);
        assert_eq!(delivered(&mut reassembly), ["one+first"]);
        assert!(reassembly.payloads(now, 2, bytes("second"), None).is_empty());
        assert!(reassembly.add_description(now, GROUP, 2, bytes("two")));
        assert_eq!(delivered(&mut reassembly), ["two+second"]);
        assert!(reassembly.groups.is_empty() && reassembly.payloads.is_empty());
    }

    #[tokio::test]
    async fn later_messages_of_the_group_wait_but_other_groups_do_not() {
        let (mut reassembly, now) = (Reassembly::new(), Instant::now());
        reassembly.add_description(now, GROUP, 1, bytes("one"));
        assert!(reassembly.whole(GROUP, message(11)).is_none());
        assert!(reassembly.whole(GroupId(8), message(12)).is_some());
        assert!(!reassembly.add_description(now, GROUP, 2, bytes("two")));
        assert!(reassembly.whole(GROUP, message(13)).is_none());
        assert_eq!(delivered(&mut reassembly), [""; 0]);
        reassembly.payloads(now, 1, bytes("first"), None);
        // While messages are being delivered, new ones have to queue.
        assert!(matches!(reassembly.next(GROUP), Some(Ready::Joined { .. })));
        assert!(reassembly.whole(GROUP, message(14)).is_none());
        assert_eq!(delivered(&mut reassembly), ["11"]);
        assert_eq!(reassembly.payloads(now, 2, bytes("second"), None), [GROUP]);
        assert_eq!(delivered(&mut reassembly), ["two+second", "13", "14"]);
        assert!(reassembly.whole(GROUP, message(15)).is_some());
    }

    #[tokio::test]
    async fn gaps_in_the_numbers_reveal_lost_parts() {
        let (mut reassembly, now) = (Reassembly::new(), Instant::now());
        reassembly.add_description(now, GROUP, 1, bytes("one"));
        reassembly.whole(GROUP, message(11));
        reassembly.add_description(now, GROUP, 3, bytes("three"));
        // The payloads of message 1 were lost.
        assert_eq!(reassembly.payloads(now, 3, bytes("third"), None), [GROUP]);
        assert_eq!(delivered(&mut reassembly), ["11", "three+third"]);
        // Message 4 was lost, but not its payloads.
        reassembly.payloads(now, 4, bytes("fourth"), None);
        reassembly.add_description(now, GROUP, 5, bytes("five"));
        assert!(reassembly.payloads.is_empty());
    }

    #[tokio::test]
    async fn payloads_count_as_lost_if_the_bulk_lane_is_silent_but_not_if_it_is_slow() {
        let (mut reassembly, now) = (Reassembly::new(), Instant::now());
        reassembly.add_description(now, GROUP, 1, bytes("one"));
        reassembly.whole(GROUP, message(11));
        reassembly.begin_frame(now);
        assert!(reassembly.drop_overdue(now + 2 * PAYLOAD_TIMEOUT).is_empty());
        let later = now + 3 * PAYLOAD_TIMEOUT;
        reassembly.payloads(later, 0, bytes("other"), None);
        assert!(reassembly.drop_overdue(later + PAYLOAD_TIMEOUT / 2).is_empty());
        assert_eq!(reassembly.drop_overdue(later + PAYLOAD_TIMEOUT), [GROUP]);
        assert_eq!(delivered(&mut reassembly), ["11"]);
    }

    #[tokio::test]
    async fn a_new_process_starts_without_waiting_messages() {
        let (mut reassembly, now) = (Reassembly::new(), Instant::now());
        reassembly.for_process(Incarnation(1)).add_description(now, GROUP, 9, bytes("nine"));
        reassembly.for_process(Incarnation(1)).payloads(now, 12, bytes("twelve"), None);
        assert!(!reassembly.for_process(Incarnation(2)).add_description(now, GROUP, 1, bytes("one")));
        // A connection of the old process ends.
        reassembly.clear(Incarnation(1));
        assert_eq!(reassembly.for_process(Incarnation(2)).payloads(now, 1, bytes("first"), None), [GROUP]);
        assert_eq!(delivered(&mut reassembly), ["one+first"]);
    }
}
