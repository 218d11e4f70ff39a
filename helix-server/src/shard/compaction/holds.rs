//! Keeps passes away from the records that active consumers have yet to read.
//!
//! Each replica asks for itself, so that it can ignore the answer on a full disk.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_util::future::BoxFuture;
use helix_raft::GroupId;
use tokio::time::Instant;

use crate::ordered::CollectOrdered;

/// The consumers and groups of a node that has failed are expected elsewhere within this time.
const FAILOVER_TIME: Duration = Duration::from_secs(60);

/// What the nodes of a cluster know of the consumers of some partitions.
#[derive(Debug, Default)]
pub(crate) struct Unread {
    /// The lowest offset that a consumer needs.
    pub(crate) first: BTreeMap<GroupId, i64>,
    pub(crate) has_all_nodes: bool,
    pub(crate) has_all_groups: bool,
}

/// Asks them. It is set once this node serves clients.
pub(crate) type FindUnread =
    Arc<OnceLock<Box<dyn Fn(Vec<GroupId>) -> BoxFuture<'static, Unread> + Send + Sync>>>;

/// Bridges the time in which answers are incomplete.
#[derive(Default)]
pub(super) struct Holds {
    known: HashMap<GroupId, (i64, Instant)>,
    lacks_groups_since: Option<Instant>,
}

impl Holds {
    /// Returns the offset from which the records of each of these partitions are held, if they are.
    pub(super) fn update(
        &mut self,
        groups: &[GroupId],
        unread: &Unread,
        now: Instant,
    ) -> BTreeMap<GroupId, i64> {
        self.lacks_groups_since = (!unread.has_all_groups).then(|| self.lacks_groups_since.unwrap_or(now));
        let holds_all = self.lacks_groups_since.is_some_and(|since| now < since + FAILOVER_TIME);
        self.known.retain(|_, (_, at)| now < *at + FAILOVER_TIME);
        let hold = |group: &GroupId| {
            let before = self.known.remove(group).filter(|_| !unread.has_all_nodes);
            let lowest = unread
                .first
                .get(group)
                .map(|offset| (*offset, now))
                .into_iter()
                .chain(before)
                .min_by_key(|it| it.0);
            self.known.extend(lowest.map(|lowest| (*group, lowest)));
            Some((*group, if holds_all { 0 } else { lowest?.0 }))
        };
        groups.iter().filter_map(hold).collect_map()
    }
}

#[test]
fn incomplete_answers_hold_records_for_a_while() {
    let (mut holds, group, start) = (Holds::default(), GroupId(1), Instant::now());
    for (second, first, has_all_nodes, has_all_groups, held) in [
        (0, Some(5), true, true, Some(5)),
        (1, None, true, true, None),
        (2, Some(7), true, true, Some(7)),
        (3, Some(9), false, true, Some(7)),
        (62, Some(9), false, true, Some(9)),
        (63, None, true, false, Some(0)),
        (123, None, true, false, None),
    ] {
        let unread = Unread {
            first: first.map(|offset| (group, offset)).into_iter().collect(),
            has_all_nodes,
            has_all_groups,
        };
        let found = holds.update(&[group], &unread, start + Duration::from_secs(second));
        assert_eq!(found.get(&group).copied(), held, "after {second} s");
    }
}
