//! The records and markers of transactions in the log of the groups.

use helix_kafka::batch::Marker;
use helix_raft::planted;
use helix_replication::partition::append::request::Role;

use super::Groups;
use super::call::Reply;
use super::continuation::{Action, Continuation, Effects};
use super::group::Group;
use super::records::{self, Key};
use crate::coordinator::machine::LogRecord;

impl Groups {
    pub(super) fn add_pending(&mut self, producer_id: i64, record: &LogRecord) -> Result<(), String> {
        let (Key::Offset(id, key), Some(value)) = (records::decode_key(&record.key)?, &record.value) else {
            return Err("a transaction has something other than an offset".to_owned());
        };
        let offset = records::decode_offset(value)?;
        self.in_transaction.entry(producer_id).or_default().insert(id.clone());
        let group = self.groups.entry(id).or_insert_with_key(|id| Group::new(id, offset.committed_ms));
        group.pending.add(key, producer_id, offset);
        Ok(())
    }

    pub(super) fn end_pending(&mut self, producer_id: i64, is_commit: bool) {
        for id in self.in_transaction.remove(&producer_id).unwrap_or_default() {
            self.with(&id, |_, group| {
                let committed = group.pending.end(producer_id, is_commit);
                group.exists |= !committed.is_empty();
                committed.into_iter().for_each(|(key, offset)| group.offsets.insert(key, offset));
            });
        }
    }

    /// Writes a marker. The response follows its replay, so that the next consumer finds the offsets.
    pub(super) fn write_marker(marker: Marker, reply: Reply<bool>, effects: &mut Effects) {
        let action = if planted("marker-answered-early") {
            reply.send(true);
            Action::Expired
        } else {
            Action::MarkerWritten(reply)
        };
        let continuation = Continuation {
            group: String::new(),
            includes_group: false,
            offsets: Vec::new(),
            reserved_bytes: 0,
            action,
        };
        effects.write(Vec::new(), Role::Marker(marker), continuation);
    }
}
