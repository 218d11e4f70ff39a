//! Models the stored log of one replica, and what a crash may leave of it.

use std::collections::{BTreeMap, VecDeque};

use helix_platform::entry::Command;
use helix_raft::{Body, Durability, Index, Term};
use helix_wal::disk::Crash;

/// A short form of an entry's content.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Digest {
    hash: u32,
    kind: u8,
    base_offset: u64,
    records: u32,
}

impl Digest {
    pub(crate) fn of(body: &Body<Command>) -> Self {
        match body {
            Body::NoOp => Self { hash: 0, kind: 0, base_offset: 0, records: 0 },
            Body::Membership(membership) => {
                let hash = crc32fast::hash(format!("{membership:?}").as_bytes());
                Self { hash, kind: 3, base_offset: 0, records: 0 }
            }
            Body::Data(command) => {
                let mut hasher = crc32fast::Hasher::new();
                for chunk in command.payload.chunks() {
                    hasher.update(chunk);
                }
                Self {
                    hash: hasher.finalize(),
                    kind: command.tag.as_u8(),
                    base_offset: command.base_offset.get(),
                    records: command.offset_count,
                }
            }
        }
    }

    pub(crate) fn is_membership(&self) -> bool {
        self.kind == 3
    }

    pub(crate) fn offsets(&self) -> std::ops::Range<u64> {
        self.base_offset..self.base_offset + u64::from(self.records)
    }

    /// The offset of its first record, if it has records.
    pub(crate) fn base_offset(&self) -> Option<u64> {
        (self.records > 0).then_some(self.base_offset)
    }
}

/// An entry in a log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Logged {
    pub(crate) term: Term,
    pub(crate) digest: Digest,
}

type Entries = BTreeMap<Index, Logged>;

/// A write that was passed to the WAL.
#[derive(Debug, Clone)]
enum Write {
    /// Entries that replace everything from the first of them on.
    Entries(Vec<(Index, Logged)>),
    /// A snapshot: the log begins after this entry.
    Start(Index, Term),
}

impl Write {
    fn end(&self) -> (Index, Term) {
        match self {
            Self::Entries(entries) => {
                let (index, logged) = entries.last().expect("an append has entries");
                (*index, logged.term)
            }
            Self::Start(index, term) => (*index, *term),
        }
    }
}

#[derive(Debug, Default, Clone)]
struct Log {
    start: (Index, Term),
    entries: Entries,
}

impl Log {
    fn end(&self) -> (Index, Term) {
        self.entries.last_key_value().map_or(self.start, |(index, logged)| (*index, logged.term))
    }

    fn put(&mut self, index: Index, logged: Logged) {
        self.entries.split_off(&index);
        self.entries.insert(index, logged);
    }

    /// Truncates the log after this entry. Returns whether the log had the entry.
    fn cut(&mut self, (index, term): (Index, Term)) -> bool {
        self.entries.split_off(&index.next());
        self.end() == (index, term)
    }

    fn take(&mut self, write: &Write) {
        match write {
            Write::Entries(entries) => entries.iter().for_each(|(index, logged)| self.put(*index, *logged)),
            Write::Start(index, term) => *self = Self { start: (*index, *term), entries: Entries::new() },
        }
    }
}

/// The log of one replica: its synced part, and the writes since.
#[derive(Debug, Default, Clone)]
pub(crate) struct Shadow {
    synced: Log,
    /// The writes since then, oldest first.
    unsynced: VecDeque<Write>,
    /// The number of these that are in the page cache, from the oldest on.
    cached: usize,
    /// The log with all writes that were passed to the WAL.
    newest: Log,
    /// The same log as if there had been no crash. Entries that a crash has truncated stay in their file,
    /// after a gap, until others replace them. If the footer that omits them is damaged, they come back
    /// (docs/internals/wal-format.md).
    left_out: Log,
    /// The log is being discarded or deleted.
    doubtful: bool,
}

impl Shadow {
    /// From now on, the content of the log is unknown.
    pub(crate) fn doubt(&mut self) {
        self.doubtful = true;
    }

    /// What was not synced may be gone.
    pub(crate) const fn doubt_cache(&mut self) {
        self.cached = 0;
    }

    pub(crate) fn sync_all(&mut self) {
        self.cached = 0;
        self.unsynced.drain(..).for_each(|write| self.synced.take(&write));
    }

    /// The term of the last entry that was written.
    pub(crate) fn last_term(&self) -> Term {
        self.newest.end().1
    }

    /// Whether a log that now ends with this entry has lost some that were reported as stored.
    pub(crate) fn has_lost(&self, (index, term): (Index, Term)) -> bool {
        let stored = self.unsynced.iter().take(self.cached).next_back().map_or(self.synced.end(), Write::end);
        // A later write may have replaced them by entries of an older term.
        let was_replaced = self.unsynced.iter().skip(self.cached).any(|write| write.end().1 != stored.1);
        !self.doubtful && !was_replaced && (term, index) < (stored.1, stored.0)
    }

    pub(crate) fn is_doubtful(&self) -> bool {
        self.doubtful
    }

    /// Whether the log has ended with this entry at some time.
    pub(crate) fn has_had(&self, (index, term): (Index, Term)) -> bool {
        let has = |log: &Log| {
            log.start == (index, term) || log.entries.get(&index).is_some_and(|it| it.term == term)
        };
        // A snapshot that waits for a hung disk has replaced them in the newest log.
        let mut written = self.synced.clone();
        let was_written = |write| {
            written.take(write);
            has(&written)
        };
        [&self.newest, &self.synced, &self.left_out].into_iter().any(has)
            || self.unsynced.iter().any(was_written)
    }

    pub(crate) fn holds(&self, index: Index, logged: Logged) -> bool {
        // Entries before the start were committed, and are the same everywhere.
        self.doubtful || index <= self.newest.start.0 || self.has(index, logged)
    }

    /// Whether the log has the entry itself.
    pub(crate) fn has(&self, index: Index, logged: Logged) -> bool {
        self.newest.entries.get(&index).is_some_and(|held| *held == logged)
    }

    /// All entries that were written and not replaced.
    pub(crate) fn positions(&self) -> Vec<(Index, Logged)> {
        self.newest.entries.iter().map(|(index, logged)| (*index, *logged)).collect()
    }

    /// The entries after `after`, up to `through`.
    pub(crate) fn between(&self, after: Index, through: Index) -> Vec<(Index, Logged)> {
        if after >= through {
            return Vec::new();
        }
        self.newest.entries.range(after.next()..=through).map(|(index, logged)| (*index, *logged)).collect()
    }

    pub(crate) fn append(&mut self, entries: Vec<(Index, Logged)>) {
        self.write(Write::Entries(entries));
    }

    /// A snapshot was passed to the WAL.
    pub(crate) fn begin_install(&mut self, index: Index, term: Term) {
        self.write(Write::Start(index, term));
    }

    /// The snapshot is stored. It is always synced before anything else is written.
    pub(crate) fn install(&mut self, index: Index, term: Term) {
        self.stored(index, term, Durability::Synced);
        self.doubtful = false;
    }

    fn write(&mut self, write: Write) {
        self.newest.take(&write);
        self.left_out.take(&write);
        self.unsynced.push_back(write);
    }

    /// Entries up to `index` are no longer needed. They may still exist.
    pub(crate) fn forget_through(&mut self, index: Index) {
        let kept = self.newest.entries.split_off(&index.next());
        let forgotten = std::mem::replace(&mut self.newest.entries, kept);
        if let Some((index, logged)) = forgotten.last_key_value() {
            self.newest.start = (*index, logged.term);
        }
    }

    /// The log is stored up to this entry. Returns the entries that are newly stored.
    pub(crate) fn stored(
        &mut self,
        index: Index,
        term: Term,
        durability: Durability,
    ) -> Vec<(Index, Logged)> {
        let searched = match durability {
            Durability::PageCache => self.cached,
            Durability::Synced => 0,
        };
        let found = self.unsynced.iter().skip(searched).position(|write| write.end() == (index, term));
        let Some(found) = found.map(|found| searched + found + 1) else { return Vec::new() };
        let news = self.unsynced.iter().take(found).skip(searched);
        let news = news.flat_map(|write| match write {
            Write::Entries(entries) => entries.clone(),
            Write::Start(..) => Vec::new(),
        });
        let news = news.collect();
        match durability {
            Durability::PageCache => self.cached = found,
            Durability::Synced => {
                self.cached = self.cached.saturating_sub(found);
                for write in self.unsynced.drain(..found) {
                    self.synced.take(&write);
                }
            }
        }
        news
    }

    /// All stored entries by durability.
    pub(crate) fn held(&self) -> [(Durability, Vec<(Index, Logged)>); 2] {
        let mut cached = self.synced.clone();
        self.unsynced.iter().take(self.cached).for_each(|write| cached.take(write));
        let list = |log: &Log| log.entries.iter().map(|(index, logged)| (*index, *logged)).collect();
        [(Durability::Synced, list(&self.synced)), (Durability::PageCache, list(&cached))]
    }

    /// The log was opened again and ends with this entry.
    ///
    /// A crash of the process leaves all stored entries, and any prefix of the writes in flight. A crash of
    /// the machine leaves the synced part, and any prefix of the rest. A damaged log may be truncated
    /// anywhere, or end where it did before an earlier crash.
    pub(crate) fn reopen(
        &mut self,
        end: (Index, Term),
        crash: Crash,
        may_be_cut: bool,
    ) -> Result<(), String> {
        if self.doubtful {
            (self.synced, self.cached) = (Log::default(), 0);
            self.unsynced.clear();
            return Ok(());
        }
        let certain = match crash {
            Crash::Process => self.cached,
            Crash::Machine => 0,
        };
        let mut log = self.synced.clone();
        let mut writes = std::mem::take(&mut self.unsynced);
        let mut kept: VecDeque<Write> = writes.drain(..certain).inspect(|write| log.take(write)).collect();
        let claimed = log.clone();
        if log.end() == end || take_until(&mut log, &mut kept, writes, end) {
            self.continue_with(log, kept, crash);
            return Ok(());
        }
        let claimed_end = claimed.end();
        if may_be_cut && (self.is_cut(claimed, end) || self.has_grown(end)) {
            return Ok(());
        }
        Err(format!("stored through {claimed_end:?} for certain, and written through {:?}", log.end()))
    }

    fn continue_with(&mut self, log: Log, kept: VecDeque<Write>, crash: Crash) {
        self.newest = log;
        match crash {
            Crash::Process => {
                self.cached = kept.len();
                self.unsynced = kept;
            }
            // Everything that is left is on the disk.
            Crash::Machine => {
                self.cached = 0;
                self.synced = self.newest.clone();
            }
        }
    }

    /// Whether the log is a prefix of the `claimed` one, up to this entry.
    fn is_cut(&mut self, mut claimed: Log, end: (Index, Term)) -> bool {
        if !claimed.cut(end) {
            return false;
        }
        self.synced.cut(end);
        let unsynced =
            claimed.entries.iter().filter(|(index, logged)| self.synced.entries.get(*index) != Some(*logged));
        let unsynced: Vec<_> = unsynced.map(|(index, logged)| (*index, *logged)).collect();
        if !unsynced.is_empty() {
            self.unsynced = VecDeque::from([Write::Entries(unsynced)]);
        }
        self.cached = self.unsynced.len();
        self.newest = claimed;
        true
    }

    /// Whether the log ended with this entry before a crash truncated it.
    fn has_grown(&mut self, end: (Index, Term)) -> bool {
        let mut before_cuts = self.left_out.clone();
        if !before_cuts.cut(end) {
            return false;
        }
        self.newest = before_cuts.clone();
        self.synced = before_cuts;
        self.cached = 0;
        true
    }
}

/// Applies `writes` to the log until it ends with this entry, and returns whether it ever does. `kept` gets
/// the applied writes.
fn take_until(
    log: &mut Log,
    kept: &mut VecDeque<Write>,
    writes: VecDeque<Write>,
    end: (Index, Term),
) -> bool {
    for write in writes {
        match write {
            Write::Start(..) => {
                log.take(&write);
                kept.push_back(write);
                if log.end() == end {
                    return true;
                }
            }
            Write::Entries(entries) => {
                let mut part = Vec::new();
                for (index, logged) in entries {
                    log.put(index, logged);
                    part.push((index, logged));
                    if log.end() == end {
                        kept.push_back(Write::Entries(part));
                        return true;
                    }
                }
                kept.push_back(Write::Entries(part));
            }
        }
    }
    false
}
