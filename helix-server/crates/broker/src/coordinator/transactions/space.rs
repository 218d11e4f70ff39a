//! Decides whether a transactional id may be created, or its transaction may grow. Pure.
//!
//! Ids and open transactions have separate limits, so that known producers go on when no new id fits. Large
//! ones get only a part of each, so that a few of them can't crowd out the ordinary ones.

use helix_platform::budget::Permit;
use helix_platform::config::BrokerConfig;

use super::state::Transaction;
use crate::coordinator::room::Room;

const ORDINARY_ID_BYTES: usize = 255;
const ORDINARY_TRANSACTION_BYTES: usize = 64 << 10;
/// What an open transaction, and each of its partitions, takes besides names.
const OPEN_BYTES: usize = 1536;
const MEMBER_BYTES: usize = 96;

/// The limits of this node.
#[derive(Debug, Clone)]
pub(in super::super) struct Limits {
    /// Only the names: the rest of an idle id has a fixed size, and their number has a limit.
    pub(super) ids: Room,
    pub(super) open: Room,
}

impl Limits {
    pub(in super::super) fn of(config: &BrokerConfig) -> Self {
        Self {
            ids: Room::new(config.transactional_ids_limit()),
            open: Room::new(config.open_transactions_limit()),
        }
    }

    pub(in super::super) fn rooms(&self) -> Vec<(&'static str, Room)> {
        vec![("transactional_ids", self.ids.clone()), ("open_transactions", self.open.clone())]
    }

    /// Takes the room for a change while it is written. `None` if there is none.
    pub(super) fn reserve(
        &self,
        id: &str,
        before: Option<&Transaction>,
        after: &Transaction,
    ) -> Option<Permit> {
        let bytes = open_bytes(id, after);
        let (room, growth, eighths) = match before {
            None => (&self.ids, id.len(), if id.len() > ORDINARY_ID_BYTES { 2 } else { 8 }),
            Some(before) => {
                let eighths = if bytes > ORDINARY_TRANSACTION_BYTES { 6 } else { 8 };
                (&self.open, bytes.saturating_sub(open_bytes(id, before)), eighths)
            }
        };
        room.admits(id, growth, eighths).then(|| room.hold(growth))
    }
}

/// What an id takes more while its transaction is open.
pub(super) fn open_bytes(id: &str, state: &Transaction) -> usize {
    let members: usize = state.members.iter().map(|member| MEMBER_BYTES + member.topic.len()).sum();
    if state.phase.is_open() { OPEN_BYTES + id.len() + members } else { 0 }
}
