//! The writer of the file of terms and votes. It runs on a thread, or a simulation steps it.

use std::io;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::thread::JoinHandle;
use std::time::Duration;

use helix_raft::HardState;
use parking_lot::Mutex;

use super::{VoteChange, VoteError, VoteStore};
use crate::ids::GroupId;

/// Pause before another attempt to store votes after the disk was full.
const RETRY: Duration = Duration::from_secs(1);

type Done = Box<dyn FnOnce(Result<(), VoteError>) + Send>;

struct Request {
    change: VoteChange,
    done: Done,
}

/// Stores terms and votes. Everything that is queued while one batch is being synced forms the next batch.
///
/// The queue is bounded because a group only requests its next change after the last one is done.
pub struct VoteWriter {
    /// `None` once closed.
    requests: Mutex<Option<Sender<Request>>>,
    engine: Engine,
}

/// How the writer runs.
enum Engine {
    Thread(Mutex<Option<JoinHandle<()>>>),
    /// The caller runs each step after `on_work` was called.
    Stepped {
        batches: Mutex<Batches>,
        on_work: Box<dyn Fn() + Send + Sync>,
    },
}

impl VoteWriter {
    /// Starts the thread. It passes all its work to `watch`, which runs it and may report a panic.
    ///
    /// # Errors
    /// If the system can't start another thread.
    #[expect(clippy::disallowed_methods, reason = "`Env` calls this in production alone")]
    pub(crate) fn start(
        store: VoteStore,
        watch: impl FnOnce(Box<dyn FnOnce()>) + Send + 'static,
    ) -> io::Result<Self> {
        let (sender, requests) = channel();
        let batches = Batches { store, requests, waiting: Vec::new() };
        let run = move || watch(Box::new(move || batches.run()));
        let thread = std::thread::Builder::new().name("helix-votes".to_owned()).spawn(run)?;
        Ok(Self { requests: Mutex::new(Some(sender)), engine: Engine::Thread(Mutex::new(Some(thread))) })
    }

    /// A writer without a thread. It calls `on_work` when [`VoteWriter::step`] has something to do.
    pub(crate) fn stepped(store: VoteStore, on_work: impl Fn() + Send + Sync + 'static) -> Self {
        let (sender, requests) = channel();
        let batches = Mutex::new(Batches { store, requests, waiting: Vec::new() });
        let engine = Engine::Stepped { batches, on_work: Box::new(on_work) };
        Self { requests: Mutex::new(Some(sender)), engine }
    }

    /// Stores everything queued as one batch, and returns whether there was anything. Does nothing for a
    /// writer with a thread.
    pub(crate) fn step(&self) -> bool {
        match &self.engine {
            Engine::Thread(_) => false,
            Engine::Stepped { batches, .. } => batches.lock().step(),
        }
    }

    /// Stores term and vote of a group. The writer calls `done` once they are durable or have failed; `done`
    /// must be quick. On an error the node must stop.
    pub fn persist(
        &self,
        group: GroupId,
        state: HardState,
        done: impl FnOnce(Result<(), VoteError>) + Send + 'static,
    ) {
        self.submit(VoteChange::Persist(group, state), Box::new(done));
    }

    /// Removes a group that has left this node. Its place is reused once that is durable.
    pub fn remove(&self, group: GroupId, done: impl FnOnce(Result<(), VoteError>) + Send + 'static) {
        self.submit(VoteChange::Remove(group), Box::new(done));
    }

    fn submit(&self, change: VoteChange, done: Done) {
        let refused = match &*self.requests.lock() {
            Some(sender) => sender.send(Request { change, done }).err().map(|error| error.0.done),
            None => Some(done),
        };
        match (refused, &self.engine) {
            (Some(done), _) => {
                done(Err(VoteError::new(io::Error::other("the file of terms and votes is closed"))));
            }
            (None, Engine::Stepped { on_work, .. }) => on_work(),
            (None, Engine::Thread(_)) => {}
        }
    }

    /// Stores everything queued and ends the thread. Waits for both.
    pub fn close(&self) {
        *self.requests.lock() = None;
        match &self.engine {
            Engine::Stepped { .. } => while self.step() {},
            Engine::Thread(thread) => {
                let thread = thread.lock().take();
                if let Some(thread) = thread
                    && thread.join().is_err()
                {
                    tracing::error!("the thread that stores terms and votes has panicked");
                }
            }
        }
    }
}

impl Drop for VoteWriter {
    /// Ends the thread. A stepped writer just disappears, as if its process had been killed.
    fn drop(&mut self) {
        if matches!(self.engine, Engine::Thread(_)) {
            self.close();
        }
    }
}

/// The file and the changes to store.
struct Batches {
    store: VoteStore,
    requests: Receiver<Request>,
    /// Changes for which there was no space.
    waiting: Vec<Request>,
}

impl Batches {
    fn run(mut self) {
        loop {
            let first = match self.waiting.is_empty() {
                true => self.requests.recv().map_err(RecvTimeoutError::from),
                false => self.requests.recv_timeout(RETRY),
            };
            match first {
                Ok(first) => self.store(Some(first)),
                Err(RecvTimeoutError::Timeout) => self.store(None),
                Err(RecvTimeoutError::Disconnected) => return,
            }
        }
    }

    /// Changes that wait for space are tried again with the next request.
    fn step(&mut self) -> bool {
        let first = self.requests.try_recv();
        first.map(|first| self.store(Some(first))).is_ok()
    }

    /// Stores one batch: changes that waited for space, `first`, and everything else that is queued.
    fn store(&mut self, first: Option<Request>) {
        let mut batch = std::mem::take(&mut self.waiting);
        let waited = !batch.is_empty();
        batch.extend(first.into_iter().chain(self.requests.try_iter()));
        let mut result = self.persist(&batch);
        if let Err(error) = &result
            && error.is_out_of_space()
        {
            if !waited {
                tracing::warn!(%error, "no space for the terms and votes of new groups, trying again");
            }
            (batch, self.waiting) =
                batch.into_iter().partition(|request| self.store.has_pair(request.change.group()));
            result = self.persist(&batch);
        }
        for request in batch {
            (request.done)(result.clone());
        }
    }

    fn persist(&mut self, batch: &[Request]) -> Result<(), VoteError> {
        let changes: Vec<VoteChange> = batch.iter().map(|request| request.change).collect();
        self.store.persist(&changes)
    }
}

#[cfg(test)]
mod tests {
    use helix_wal::disk::{Crash, FaultyDisk};

    use super::*;
    use crate::durable::votes::StoredVote;
    use crate::ids::Term;

    fn state(term: u64) -> HardState {
        HardState { term: Term(term), vote: None }
    }

    #[test]
    fn requests_are_done_when_they_are_durable() {
        let disk = FaultyDisk::new(7);
        let writer = VoteWriter::start(VoteStore::open(&disk).unwrap().0, |work| work()).unwrap();
        let (sender, results) = channel();
        for group in 0..500 {
            let sender = sender.clone();
            writer.persist(GroupId(group), state(group + 1), move |result| {
                sender.send((group, result.is_ok())).unwrap();
            });
        }
        drop(sender);
        let mut stored: Vec<u64> = results.iter().take(100).map(|(group, _)| group).collect();
        disk.crash(Crash::Machine);
        stored.extend(results.iter().filter(|(_, stored)| *stored).map(|(group, _)| group));
        let loaded = VoteStore::open(&disk).unwrap().1;
        assert!(stored.len() >= 100);
        for group in stored {
            assert_eq!(loaded.of(GroupId(group)), StoredVote::Promised(state(group + 1)));
        }
    }

    #[test]
    fn closing_stores_everything_queued() {
        let disk = FaultyDisk::new(7);
        let writer = VoteWriter::start(VoteStore::open(&disk).unwrap().0, |work| work()).unwrap();
        for group in 0..500 {
            writer.persist(GroupId(group), state(group + 1), |result| result.unwrap());
        }
        writer.remove(GroupId(3), |result| result.unwrap());
        writer.close();
        disk.crash(Crash::Machine);
        assert_eq!(VoteStore::open(&disk).unwrap().1.states().len(), 499);
    }

    #[test]
    fn a_stepped_writer_stores_a_batch_per_step() {
        let disk = FaultyDisk::new(7);
        let (sender, results) = channel();
        let work = sender.clone();
        let store = VoteStore::open(&disk).unwrap().0;
        let writer = VoteWriter::stepped(store, move || work.send("work").unwrap());
        for group in 0..2 {
            let sender = sender.clone();
            writer.persist(GroupId(group), state(1), move |result| {
                result.unwrap();
                sender.send("done").unwrap();
            });
        }
        assert!(writer.step());
        assert!(!writer.step());
        assert_eq!(results.try_iter().collect::<Vec<_>>(), ["work", "work", "done", "done"]);
    }

    #[test]
    fn groups_without_space_do_not_delay_the_others() {
        let disk = FaultyDisk::new(7);
        let writer = VoteWriter::stepped(VoteStore::open(&disk).unwrap().0, || {});
        let (sender, results) = channel();
        let persist = |group: u64, term| {
            let sender = sender.clone();
            writer.persist(GroupId(group), state(term), move |result| {
                result.unwrap();
                sender.send(group).unwrap();
            });
        };
        persist(0, 1);
        assert!(writer.step());
        disk.set_capacity_bytes(disk.used_bytes());
        (0..300).for_each(|group| persist(group, 2));
        assert!(writer.step());
        assert_eq!(results.try_iter().collect::<Vec<_>>(), [0, 0]);
        disk.set_capacity_bytes(u64::MAX);
        persist(0, 3);
        assert!(writer.step());
        assert_eq!(results.try_iter().count(), 300);
    }

    #[test]
    fn failures_and_a_closed_writer_are_reported() {
        let disk = FaultyDisk::new(1);
        let writer = VoteWriter::start(VoteStore::open(&disk).unwrap().0, |work| work()).unwrap();
        disk.fail_syncs(true);
        let (sender, results) = channel();
        let failed = sender.clone();
        writer.persist(GroupId(1), state(1), move |result| failed.send(result.is_err()).unwrap());
        assert!(results.recv().unwrap());
        writer.close();
        writer.persist(GroupId(1), state(1), move |result| sender.send(result.is_err()).unwrap());
        assert!(results.recv().unwrap());
    }
}
