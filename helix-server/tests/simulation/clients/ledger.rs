//! Checks the responses to clients: an acknowledged message stays at its offset forever, once, and in the
//! order of its producer.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use helix_raft::GroupId;
use parking_lot::Mutex;

use super::message::MessageId;
use crate::witness::Witness;

/// The beginning of the names of topics that are deleted again.
pub(crate) const TEMPORARY: &str = "passing";

/// A partition of a topic.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Partition {
    pub(crate) topic: String,
    pub(crate) number: i32,
}

/// What clients know of one offset.
#[derive(Debug, Clone, Copy)]
struct Slot {
    message: MessageId,
    acknowledged: bool,
    read: bool,
}

#[derive(Debug, Default)]
struct Contents {
    slots: BTreeMap<i64, Slot>,
    /// The first offset that retention has left, as far as readers know.
    log_start: i64,
}

/// What a producer may expect of the order of its messages.
#[derive(Debug, Clone, Copy)]
enum Order {
    /// They are stored once and in order.
    Strict,
    /// Copies of a message come before the next one.
    WithCopies,
}

/// The knowledge of all clients.
pub(crate) struct Ledger {
    witness: Arc<Witness>,
    contents: Mutex<BTreeMap<Partition, Contents>>,
    groups: Mutex<HashMap<Partition, GroupId>>,
    /// The furthest position of any reader. A reader that keeps its own offsets would continue there.
    bookmarks: Mutex<HashMap<Partition, i64>>,
    /// The lanes that keep an order.
    orders: Mutex<HashMap<u32, Order>>,
}

impl Ledger {
    pub(crate) fn new(witness: Arc<Witness>) -> Arc<Self> {
        Arc::new(Self {
            witness,
            contents: Mutex::default(),
            groups: Mutex::default(),
            bookmarks: Mutex::default(),
            orders: Mutex::default(),
        })
    }

    pub(crate) fn report_violation(&self, text: String) {
        self.witness.report_violation(text);
    }

    pub(crate) fn witness(&self) -> &Witness {
        &self.witness
    }

    /// Adds a lane; `strict` if its producer is idempotent.
    pub(crate) fn begin_lane(&self, lane: u32, strict: bool) {
        self.orders.lock().extend(strict.then_some((lane, Order::Strict)));
    }

    /// Adds a lane whose producer has no idempotence, and one message in flight.
    pub(crate) fn begin_orderly_lane(&self, lane: u32) {
        self.orders.lock().insert(lane, Order::WithCopies);
    }

    /// Sets the Raft group of a partition.
    pub(crate) fn set_group(&self, partition: &Partition, group: GroupId) {
        self.groups.lock().insert(partition.clone(), group);
        if !partition.topic.starts_with(TEMPORARY) {
            self.witness.note_lasting(group);
        }
    }

    /// The Raft group of a partition that exists.
    pub(crate) fn group(&self, partition: &Partition) -> GroupId {
        self.groups.lock()[partition]
    }

    /// The first offset of the partition that unclean recoveries have taken. Later offsets are not checked
    /// any more.
    fn lost_from(&self, partition: &Partition) -> Option<i64> {
        let group = *self.groups.lock().get(partition)?;
        self.witness.lost_from(group).map(|offset| offset as i64)
    }

    /// Forgets a topic that a client deletes.
    pub(crate) fn forget(&self, topic: &str) {
        self.contents.lock().retain(|partition, _| partition.topic != topic);
    }

    /// Whether an unclean recovery has taken anything from the partition.
    pub(crate) fn has_lost(&self, partition: &Partition) -> bool {
        self.lost_from(partition).is_some()
    }

    /// Messages were acknowledged with `acks=all`.
    pub(crate) fn acknowledged(&self, partition: &Partition, base_offset: i64, first: MessageId, count: u32) {
        self.check_bookmark(partition, base_offset, first);
        self.record(partition, base_offset, first, count, |slot| slot.acknowledged = true);
    }

    /// A late response may be for the message that the reader has got before the loss.
    fn check_bookmark(&self, partition: &Partition, offset: i64, message: MessageId) {
        let Some(group) = self.groups.lock().get(partition).copied() else { return };
        let bookmark = self.bookmarks.lock().get(partition).copied().unwrap_or(0);
        let earlier = self.contents.lock().get(partition).and_then(|it| it.slots.get(&offset).copied());
        if offset < bookmark
            && earlier.is_some_and(|it| it.message != message)
            && self.witness.is_closed(group, offset as u64)
        {
            self.report_violation(format!(
                "{partition:?}: a reader that had got to {bookmark} skips offset {offset}, written after a recovery"
            ));
        }
    }

    /// Retention has removed all records before this offset.
    pub(crate) fn retired(&self, partition: &Partition, log_start: i64) {
        let mut all = self.contents.lock();
        let contents = all.entry(partition.clone()).or_default();
        contents.log_start = log_start.max(contents.log_start);
    }

    /// A message was read.
    pub(crate) fn read(&self, partition: &Partition, offset: i64, message: MessageId) {
        self.bookmarks
            .lock()
            .entry(partition.clone())
            .and_modify(|it| *it = (offset + 1).max(*it))
            .or_insert(offset + 1);
        self.record(partition, offset, message, 1, |slot| slot.read = true);
    }

    fn record(
        &self,
        partition: &Partition,
        base_offset: i64,
        first: MessageId,
        count: u32,
        mark: impl Fn(&mut Slot),
    ) {
        let mut all = self.contents.lock();
        let lost_from = self.lost_from(partition).unwrap_or(i64::MAX);
        let contents = all.entry(partition.clone()).or_default();
        for ordinal in 0..count {
            let offset = base_offset + i64::from(ordinal);
            if offset >= lost_from {
                continue;
            }
            let message = MessageId { lane: first.lane, number: first.number + u64::from(ordinal) };
            let fresh = || Slot { message, acknowledged: false, read: false };
            let slot = contents.slots.entry(offset).or_insert_with(fresh);
            if slot.message != message {
                let known = *slot;
                self.report_violation(format!(
                    "{partition:?}: offset {offset} is {known:?}, and now {message:?}"
                ));
            }
            mark(slot);
        }
    }

    /// The next offset of a reader that has read everything acknowledged.
    pub(crate) fn end(&self, partition: &Partition) -> i64 {
        let all = self.contents.lock();
        let Some(contents) = all.get(partition) else { return 0 };
        let lost_from = self.lost_from(partition).unwrap_or(i64::MAX);
        let acknowledged = |(_, slot): &(&i64, &Slot)| slot.acknowledged;
        contents.slots.range(..lost_from).rev().find(acknowledged).map_or(0, |(offset, _)| offset + 1)
    }

    /// Number of acknowledged messages.
    pub(crate) fn count(&self) -> u64 {
        let all = self.contents.lock();
        all.values().flat_map(|contents| contents.slots.values()).filter(|slot| slot.acknowledged).count()
            as u64
    }

    /// Checks all messages after everything was read.
    pub(crate) fn judge(&self) {
        let all = self.contents.lock();
        let orders = self.orders.lock();
        for (partition, contents) in &*all {
            let mut newest: HashMap<u32, u64> = HashMap::new();
            let lost_from = self.lost_from(partition).unwrap_or(i64::MAX);
            for (offset, slot) in contents.slots.range(..lost_from) {
                if slot.acknowledged && !slot.read && *offset >= contents.log_start {
                    self.report_violation(format!(
                        "{partition:?}: offset {offset} was acknowledged but is missing"
                    ));
                }
                let MessageId { lane, number } = slot.message;
                let earlier = newest.insert(lane, number);
                let is_out_of_order = match orders.get(&lane).zip(earlier) {
                    Some((Order::Strict, earlier)) => earlier >= number,
                    Some((Order::WithCopies, earlier)) => earlier > number,
                    None => false,
                };
                if is_out_of_order {
                    self.report_violation(format!(
                        "{partition:?}: offset {offset} has message {number} of lane {lane} after {earlier:?}"
                    ));
                }
            }
        }
    }
}
