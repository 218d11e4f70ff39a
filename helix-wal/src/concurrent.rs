//! Waits for several files at the same time.
//!
//! On a busy disk a sync takes longer than it takes to fill a segment, however little it has to write. The
//! kernel serves syncs that wait together with one flush of the device.

use std::thread;

/// Limits the threads, and the memory for encoded footers.
pub(crate) const MAX_AT_ONCE: usize = 8;

/// How to work on several segments.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Schedule {
    Concurrent,
    /// For a log without threads. Its crashes then leave what those of concurrent work can leave.
    NewestFirst,
}

impl Schedule {
    /// Does `work` for all items. Whichever ends first, `report` gets the outcomes in the order of the items.
    pub(crate) fn run<T: Sync, R: Send, E>(
        self,
        items: &[T],
        work: impl Fn(&T) -> R + Sync,
        mut report: impl FnMut(&T, R) -> Result<(), E>,
    ) -> Result<(), E> {
        items.chunks(MAX_AT_ONCE).try_for_each(|items| match self {
            Self::Concurrent => run_on_threads(items, &work, &mut report),
            Self::NewestFirst => {
                let outcomes: Vec<_> = items.iter().rev().map(|item| (item, work(item))).collect();
                outcomes.into_iter().rev().try_for_each(|(item, outcome)| report(item, outcome))
            }
        })
    }
}

/// The calling thread does the first item, and those for which no thread can be started.
fn run_on_threads<T: Sync, R: Send, E>(
    items: &[T],
    work: &(impl Fn(&T) -> R + Sync),
    mut report: impl FnMut(&T, R) -> Result<(), E>,
) -> Result<(), E> {
    thread::scope(|scope| {
        let start = |item| thread::Builder::new().spawn_scoped(scope, move || work(item)).ok();
        let threads: Vec<_> = std::iter::once(None).chain(items.iter().skip(1).map(start)).collect();
        items.iter().zip(threads).try_for_each(|(item, thread)| {
            let outcome = match thread {
                Some(thread) => thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)),
                None => work(item),
            };
            report(item, outcome)
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_items_are_worked_on_at_once() {
        let (begun, changed) = (parking_lot::Mutex::new(0), parking_lot::Condvar::new());
        let meet = |_: &u8| {
            let mut begun = begun.lock();
            *begun += 1;
            changed.notify_all();
            changed.wait_while_for(&mut begun, |begun| *begun < 3, std::time::Duration::from_secs(60));
            *begun
        };
        assert_eq!(Schedule::Concurrent.run(&[7, 8, 9], meet, |_, met| Err(met)), Err(3));
    }

    #[test]
    fn outcomes_are_reported_in_order_up_to_the_first_error() {
        let items: Vec<u8> = (0..30).collect();
        for schedule in [Schedule::Concurrent, Schedule::NewestFirst] {
            let mut reported = Vec::new();
            let report = |item: &u8, outcome| {
                reported.push(outcome);
                if *item == 10 { Err(outcome) } else { Ok(()) }
            };
            assert_eq!(schedule.run(&items, |item| *item, report), Err(10));
            assert_eq!(reported, items[..=10]);
        }
    }
}
