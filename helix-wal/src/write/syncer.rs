//! Runs `fdatasync` in parallel with the writer. One round covers everything written before it began and runs
//! all completions that wait for that; later requests wait for the next round.

use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::concurrent::Schedule;
use crate::error::FatalError;
use crate::shared::{DirtySegment, WalShared, WriterCommand};

/// Runs the syncer until it is told to stop.
pub(crate) fn run(shared: &Arc<WalShared>) {
    let wait = Duration::from_millis(shared.options.background_sync_ms.max(1));
    while let Some(time_is_up) = shared.wait_for_sync(wait) {
        run_round(shared, time_is_up, Schedule::Concurrent);
    }
}

/// Runs one round if it is due. With `background`, any unsynced data makes it due.
pub(crate) fn step(shared: &WalShared, background: bool) -> bool {
    run_round(shared, background, Schedule::NewestFirst)
}

fn run_round(shared: &WalShared, background: bool, schedule: Schedule) -> bool {
    let Some(round) = shared.sync_round(background) else {
        return background && shared.take_mark_due() && shared.enqueue(WriterCommand::Mark).is_ok();
    };
    match sync_segments(shared, &round, schedule) {
        Ok(()) => shared.complete_synced(),
        Err(error) => shared.fail(&error),
    }
    true
}

fn sync_segments(shared: &WalShared, round: &[DirtySegment], schedule: Schedule) -> Result<(), FatalError> {
    let Some(newest) = round.last().map(|part| part.segment.id) else { return Ok(()) };
    let begun = Instant::now();
    shared
        .names
        .sync(newest, &*shared.disk)
        .map_err(|error| FatalError::new("syncing the directory", error))?;
    let report = |part: &DirtySegment, outcome: io::Result<()>| {
        outcome.map_err(|error| FatalError::new(format!("syncing segment {}", part.segment.id), error))?;
        if let Some(inventory) = shared.inventory.get() {
            inventory
                .on_sync(&shared.index, part.segment.id, part.last_lsn)
                .map_err(|error| FatalError::new("writing the inventory", error))?;
        }
        shared.synced(part);
        // A round on a busy disk takes seconds. The sealer need not wait for its end.
        if part.segment.id != newest {
            shared.complete_synced();
        }
        Ok(())
    };
    shared.complete_synced();
    schedule.run(round, |part| part.segment.file.sync_data(), report)?;
    shared.stats.syncs.add(1);
    shared.stats.sync_latency.record(begun.elapsed());
    Ok(())
}
