//! The registry's coordinator. Requests are decided elsewhere, on a snapshot; it writes their records only if
//! nothing has changed since.

use std::convert::Infallible;
use std::sync::Arc;

use helix_platform::budget::{Budget, Permit};
use helix_raft::planted;
use helix_replication::partition::append::request::Role;
use tokio::time::Instant;

use super::records::Key;
use super::state::State;
use crate::coordinator::machine::{EffectsOf, LogRecord, Now, Reply, StateMachine, WriteError};

/// A load of the log, and the number of writes since.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Revision {
    load: u64,
    pub(crate) writes: u64,
}

/// False if the state has changed, and nothing was written.
pub(crate) type Written = Reply<Result<bool, WriteError>>;

pub enum Call {
    Snapshot(Reply<(Arc<State>, Revision)>),
    Write(Revision, Vec<LogRecord>, Written),
}

pub struct Subjects {
    /// A write copies it only while a request still reads it.
    state: Arc<State>,
    revision: Revision,
    is_writing: bool,
    memory: Permit,
}

impl Subjects {
    /// `load` differs each time.
    pub(crate) fn new(load: u64, memory: &Budget) -> Self {
        Self {
            state: Arc::default(),
            revision: Revision { load, writes: 0 },
            is_writing: false,
            memory: memory.overdraw(0),
        }
    }
}

impl StateMachine for Subjects {
    type Call = Call;
    type Continuation = Written;
    type Message = Infallible;

    const HAS_OTHER_WRITERS: bool = true;

    fn barrier() -> LogRecord {
        LogRecord { key: Key::NoOp.encode(), value: None }
    }

    fn replay(&mut self, record: &LogRecord) -> Result<(), String> {
        Arc::make_mut(&mut self.state).replay(record);
        self.memory.resize(self.state.memory_bytes);
        Ok(())
    }

    fn loaded(&mut self, _: Now, _: &mut EffectsOf<Self>) {}

    fn handle(&mut self, call: Call, _: Now, effects: &mut EffectsOf<Self>) {
        match call {
            Call::Snapshot(reply) => reply.send((Arc::clone(&self.state), self.revision)),
            Call::Write(seen, _, reply)
                if (self.is_writing || seen != self.revision) && !planted("two-changes-at-once") =>
            {
                reply.send(Ok(false));
            }
            Call::Write(_, records, reply) => {
                self.is_writing = true;
                effects.write(records, Role::Plain, reply);
            }
        }
    }

    fn committed(&mut self, reply: Written, _: Now, _: &mut EffectsOf<Self>) {
        self.is_writing = false;
        self.revision.writes += 1;
        reply.send(Ok(true));
    }

    fn refused(&mut self, reply: Written, error: &WriteError, _: Now, _: &mut EffectsOf<Self>) {
        self.is_writing = false;
        reply.send(Err(error.clone()));
    }

    fn next_deadline(&self) -> Option<Instant> {
        None
    }

    fn expire(&mut self, _: Now, _: &mut EffectsOf<Self>) {}

    fn snapshot(&self) -> Vec<LogRecord> {
        unreachable!("a log with other writers is never rewritten")
    }
}
