//! A compacted topic that is updated throughout a run, and restored after every fault.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::thread::{self, JoinHandle};

use crate::table::{Table, TableError};

const UPDATES_PER_S: u64 = 300;
/// Several passes run during each fault, and tombstones go.
const SETTINGS: [(&str, &str); 3] =
    [("min.cleanable.dirty.ratio", "0"), ("segment.ms", "500"), ("delete.retention.ms", "3000")];

#[derive(Default)]
struct Shared {
    sent: AtomicU64,
    stops: AtomicBool,
}

pub(super) struct Compacted {
    table: Table,
    bootstrap: String,
    shared: Arc<Shared>,
    writer: Option<JoinHandle<Result<(), TableError>>>,
}

impl Compacted {
    pub(super) fn start(bootstrap: &str, replicas: u32) -> Result<Self, TableError> {
        let (table, shared) = (Table::small("table", replicas, &SETTINGS), Arc::<Shared>::default());
        table.create(bootstrap)?;
        let write = {
            let (table, bootstrap, shared) = (table.clone(), bootstrap.to_owned(), Arc::clone(&shared));
            move || {
                let proceeds = |number| {
                    shared.sent.store(number + 1, SeqCst);
                    !shared.stops.load(SeqCst)
                };
                table.write_while(&bootstrap, 0..u64::MAX, Some(UPDATES_PER_S), proceeds).map(drop)
            }
        };
        Ok(Self { table, bootstrap: bootstrap.to_owned(), shared, writer: Some(thread::spawn(write)) })
    }

    /// Restores the table from the leader.
    pub(super) fn check(&self) -> Result<(), TableError> {
        let restore = || self.table.restore(&self.bootstrap, || self.shared.sent.load(SeqCst)).map(drop);
        match restore() {
            // The reader may have been too slow for the tombstone. A fault of the broker stays.
            Err(TableError::Back { .. }) => restore(),
            outcome => outcome,
        }
    }

    /// Ends the updates. Then all of them must be there, and compacted.
    pub(super) fn finish(mut self) -> Result<(), TableError> {
        self.shared.stops.store(true, SeqCst);
        if let Some(writer) = self.writer.take() {
            writer.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))?;
        }
        let (end, written) =
            (self.table.await_compacted(&self.bootstrap)?.end, self.shared.sent.load(SeqCst) - 1);
        if end == written {
            Ok(())
        } else {
            Err(TableError::Wrong(format!("{written} updates end at offset {end}")))
        }
    }
}

impl Drop for Compacted {
    fn drop(&mut self) {
        self.shared.stops.store(true, SeqCst);
    }
}
