//! Counts the memory of a group's subscriptions, and lets equal lists of topics share theirs. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::member::Subscription;
use crate::coordinator::groups::space::{MEMBER_BYTES, TEXT_BYTES};

/// The part of [`MEMBER_BYTES`] that is for a list of topics.
const SHORT_LIST_BYTES: usize = 1 << 10;
/// The least that a topic counts for each member: a description of the group repeats the list.
const NAME_BYTES: usize = 32;

#[derive(Debug, Default)]
pub(super) struct Subscriptions {
    /// Each with the number of its members.
    lists: BTreeMap<Arc<BTreeSet<String>>, usize>,
    pub(super) bytes: usize,
}

impl Subscriptions {
    pub(super) fn add(&mut self, id: &str, subscription: &mut Subscription) {
        self.bytes += self.bytes_of(id, subscription, 0);
        let entry = self.lists.entry(Arc::clone(&subscription.topics));
        subscription.topics = Arc::clone(entry.key());
        *entry.or_default() += 1;
    }

    pub(super) fn remove(&mut self, id: &str, subscription: &Subscription) {
        self.bytes -= self.bytes_of(id, subscription, 1);
        match self.lists.get_mut(&subscription.topics) {
            Some(count @ 2..) => *count -= 1,
            _ => drop(self.lists.remove(&subscription.topics)),
        }
    }

    /// What a member adds, perhaps in the place of another.
    pub(super) fn growth(
        &self,
        id: &str,
        new: &Subscription,
        before: Option<(&str, &Subscription)>,
    ) -> usize {
        let freed =
            before.map_or(0, |(id, old)| self.bytes_of(id, old, usize::from(old.topics != new.topics)));
        self.bytes_of(id, new, 0).saturating_sub(freed)
    }

    /// The list of topics counts only if it has this number of `members`.
    fn bytes_of(&self, id: &str, subscription: &Subscription, members: usize) -> usize {
        let Subscription { topics, instance, classic, .. } = subscription;
        let names: usize = topics.iter().map(|name| name.len() + 1).sum();
        let list = (names + topics.len() * TEXT_BYTES).saturating_sub(SHORT_LIST_BYTES);
        let has_list = self.lists.get(topics).copied().unwrap_or(0) == members;
        let keys = 4 * id.len() + instance.as_ref().map_or(0, String::len);
        let protocols = classic.as_ref().map_or(0, |it| it.protocols.len() * TEXT_BYTES);
        // Everything is held as a value, and as a record, but the value of the list is shared.
        let own = MEMBER_BYTES / 2
            + keys
            + protocols
            + 2 * (subscription.len_bytes() - names)
            + names.max(topics.len() * NAME_BYTES);
        own.max(MEMBER_BYTES) + if has_list { list } else { 0 }
    }
}
