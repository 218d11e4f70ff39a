//! Runs `fdatasync` in parallel with the writer. One round covers everything written before it began and runs
//! all completions that wait for that; later requests wait for the next round.

use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::error::FatalError;
use crate::shared::{WalShared, WriterCommand};

/// Runs the syncer until it is told to stop.
pub(crate) fn run(shared: &Arc<WalShared>) {
    let wait = Duration::from_millis(shared.options.background_sync_ms.max(1));
    while let Some(time_is_up) = shared.wait_for_sync(wait) {
        step(shared, time_is_up);
    }
}

/// Runs one round if it is due. With `background`, any unsynced data makes it due.
pub(crate) fn step(shared: &WalShared, background: bool) -> bool {
    let Some(round) = shared.sync_round(background) else {
        return background && shared.take_mark_due() && shared.enqueue(WriterCommand::Mark).is_ok();
    };
    let begun = Instant::now();
    if let Some(last) = round.last()
        && let Err(error) = shared.names.sync(last.segment.id, &*shared.disk)
    {
        shared.fail(&FatalError::new("syncing the directory", error));
        return true;
    }
    for part in &round {
        // A round on a busy disk takes seconds. The sealer need not wait for its end.
        shared.complete_synced();
        let segment = &part.segment;
        if let Err(error) = segment.file.sync_data() {
            shared.fail(&FatalError::new(format!("syncing segment {}", segment.id), error));
            return true;
        }
        shared.synced(part);
    }
    if !round.is_empty() {
        shared.stats.syncs.add(1);
        shared.stats.sync_latency.record(begun.elapsed());
    }
    shared.complete_synced();
    true
}
