//! The records of a partition that a share group has got and not finished. Pure.

use std::ops::Range;
use std::sync::Arc;

use helix_platform::config::group::ShareSettings;
use tokio::time::Instant;

use super::runs::{ALL, Runs};
use crate::coordinator::groups::share::progress::{Fate, Open, Progress};

/// A member, for as long as its share session lasts.
#[derive(Debug)]
pub(crate) struct Holder {
    pub(crate) member: String,
    pub(crate) client_id: String,
}

/// Another user may have chosen the same id.
impl PartialEq for Holder {
    fn eq(&self, other: &Self) -> bool {
        std::ptr::eq(self, other)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Acknowledgement {
    Accept,
    Release,
    Reject,
    Renew,
}

/// In ascending order, without overlaps.
pub type Acknowledgements = Vec<(Range<i64>, Acknowledgement)>;
/// Offsets in ascending order, with the number of this delivery.
pub type Acquired = Vec<(Range<i64>, u8)>;

#[derive(Debug, Clone, PartialEq)]
pub(super) struct State {
    pub(super) failures: u8,
    pub(super) fate: Fate,
    pub(super) lock: Option<(Arc<Holder>, Instant)>,
}

impl State {
    const NEW: Self = Self { failures: 0, fate: Fate::Delivery, lock: None };

    pub(super) const fn is_dead(&self) -> bool {
        matches!(self.fate, Fate::Rejected | Fate::Exhausted)
    }

    const fn is_available(&self) -> bool {
        self.lock.is_none() && !self.is_dead()
    }

    fn is_held_by(&self, holder: &Holder) -> bool {
        self.lock.as_ref().is_some_and(|(it, _)| **it == *holder)
    }
}

/// A batch of the log.
#[derive(Debug, Clone)]
pub(super) struct Batch {
    pub(super) offsets: Range<i64>,
    /// It is not empty, no marker, and not left out as aborted.
    pub(super) has_records: bool,
}

/// How many records a fetch takes.
#[derive(Debug, Clone, Copy)]
pub struct Demand {
    pub records: i64,
    /// Otherwise it is rounded up to the end of a batch.
    pub is_exact: bool,
}

#[derive(Debug)]
pub(super) struct Window {
    pub(super) settings: ShareSettings,
    /// Whether the member that is being served may get suspects on their last deliveries.
    pub(super) has_turn: bool,
    /// It rises with each change that has to be stored.
    pub(super) version: u64,
    /// The offsets that have reached the limit of deliveries, until the owner takes them.
    pub(super) exhausted: Vec<Range<i64>>,
    /// The first offset that was never delivered. Earlier ones are open, or else done.
    end: i64,
    open: Runs<State>,
}

impl Window {
    pub(super) fn new(settings: ShareSettings) -> Self {
        Self { settings, has_turn: false, version: 0, exhausted: Vec::new(), end: 0, open: Runs::default() }
    }

    /// From `same_below` on, the log may have other records than those that the progress is about.
    pub(super) fn restore(&mut self, progress: Progress, same_below: i64) {
        self.end = progress.end.min(same_below);
        self.version += u64::from(self.end < progress.end);
        for Open { offsets, failures, fate } in progress.open {
            self.open.put(offsets.start..offsets.end.min(self.end), State { failures, fate, lock: None });
        }
    }

    pub(super) fn progress(&self, leader_epoch: i32) -> Progress {
        let mut open = Vec::from_iter(self.open().map(|(offsets, it)| Open {
            offsets,
            failures: it.failures,
            fate: it.fate,
        }));
        open.dedup_by(|next, kept| {
            let continues = (kept.offsets.end, kept.failures, kept.fate)
                == (next.offsets.start, next.failures, next.fate);
            if continues {
                kept.offsets.end = next.offsets.end;
            }
            continues
        });
        Progress { end: self.end, open, leader_epoch: Some(leader_epoch) }
    }

    pub(super) fn open(&self) -> impl Iterator<Item = (Range<i64>, &State)> {
        self.open.within(ALL)
    }

    pub(super) fn runs(&self) -> usize {
        self.open.len()
    }

    pub(super) fn holds(&self, holder: &Holder) -> bool {
        self.open().any(|(_, it)| it.is_held_by(holder))
    }

    /// A member with a record on its last delivery gets no other, so a failure is that record's own.
    pub(super) fn may_take(&self, holder: &Holder) -> bool {
        !self.open().any(|(_, it)| self.is_last(it) && it.is_held_by(holder))
    }

    pub(super) fn needs_turn(&self, state: &State) -> bool {
        state.fate == Fate::Suspect && self.narrowed(state, 1).is_some()
    }

    pub(super) fn has_waiting_suspects(&self) -> bool {
        self.open().any(|(_, it)| it.is_available() && self.needs_turn(it))
    }

    fn is_last(&self, state: &State) -> bool {
        state.failures >= self.settings.delivery_limit - 1
    }

    /// The first of these offsets that can be delivered now.
    pub(super) fn offer(&self, among: Range<i64>) -> Option<(Range<i64>, State)> {
        let is_offered = |it: &State| it.is_available() && (self.has_turn || !self.needs_turn(it));
        let again = self.open.within(among.clone()).find(|(_, it)| is_offered(it));
        let has_new = among.contains(&self.end) && self.open.offsets() < self.settings.max_locks;
        again
            .map(|(offsets, it)| (offsets, it.clone()))
            .or(has_new.then_some((self.end..among.end, State::NEW)))
    }

    /// Locks records of the batches that a read at `from` has returned.
    pub(super) fn acquire(
        &mut self,
        holder: &Arc<Holder>,
        mut from: i64,
        batches: &[Batch],
        demand: Demand,
        now: Instant,
    ) -> Acquired {
        let (mut acquired, mut taken, mut allowed) = (Acquired::new(), 0, demand);
        let lock = Some((Arc::clone(holder), now + self.settings.lock_duration));
        for Batch { offsets, has_records } in batches {
            let mut at = if *has_records { offsets.start.max(from) } else { offsets.end };
            self.skip(std::mem::replace(&mut from, offsets.end)..at);
            while let Some((offered, state)) = self.offer(at..offsets.end) {
                if let Some(records) = self.narrowed(&state, demand.records) {
                    allowed = Demand { records: records.min(allowed.records), is_exact: true };
                }
                if taken >= allowed.records {
                    return acquired;
                }
                at = offered.start
                    + self.portion(&offered, Demand { records: allowed.records - taken, ..allowed });
                (taken, self.end) = (taken + at - offered.start, self.end.max(at));
                let count = state.failures.saturating_add(1);
                match acquired.last_mut() {
                    Some((last, its)) if (last.end, *its) == (offered.start, count) => last.end = at,
                    _ => acquired.push((offered.start..at, count)),
                }
                self.open.take(offered.start..at, |_| true);
                self.open.put(offered.start..at, State { lock: lock.clone(), ..state });
            }
        }
        acquired
    }

    /// How many records are worth reading at an offered offset. A last delivery must be the first in its
    /// response.
    pub(super) fn wanted(&self, offset: i64, records: i64, is_first: bool) -> Option<i64> {
        let Some((_, state)) = self.open.within(offset..offset + 1).next() else {
            return Some(records.min(self.settings.max_locks - self.open.offsets()));
        };
        (is_first || !self.is_last(state))
            .then(|| self.narrowed(state, records).unwrap_or(records).min(self.settings.max_locks))
    }

    /// From half the limit on, each delivery has half as many records, and the last has one.
    fn narrowed(&self, state: &State, records: i64) -> Option<i64> {
        let halvings = state.failures.checked_sub(self.settings.delivery_limit.div_ceil(2))?;
        Some(if self.is_last(state) {
            1
        } else {
            (records.min(self.open.offsets()) >> (halvings + 1)).max(1)
        })
    }

    /// How many of the offered records fit the demand and the limit of locks, which redeliveries ignore.
    fn portion(&self, offered: &Range<i64>, demand: Demand) -> i64 {
        let (records, max_locks) = if demand.is_exact {
            (demand.records, self.settings.max_locks)
        } else {
            (i64::MAX, 2 * self.settings.max_locks)
        };
        let room = if offered.start < self.end { i64::MAX } else { max_locks - self.open.offsets() };
        (offered.end - offered.start).min(records).min(room)
    }

    /// These offsets have no records to deliver.
    pub(super) fn skip(&mut self, offsets: Range<i64>) {
        let moves_end = offsets.contains(&self.end);
        if moves_end {
            self.end = offsets.end;
        }
        self.version += u64::from(!self.open.take(offsets, State::is_available).is_empty() || moves_end);
    }

    /// Applies all, or none and returns false.
    pub(super) fn acknowledge(&mut self, holder: &Arc<Holder>, all: &Acknowledgements, now: Instant) -> bool {
        let start = self.open().next().map_or(self.end, |(first, _)| first.start);
        let is_valid = |(offsets, kind): &(Range<i64>, Acknowledgement)| {
            let held = self.open.within(offsets.clone()).filter(|(_, it)| it.is_held_by(holder));
            let held: i64 = held.map(|(it, _)| it.end - it.start).sum();
            match kind {
                Acknowledgement::Renew => self.settings.may_renew && held == offsets.end - offsets.start,
                _ => held >= offsets.end - offsets.start.max(start),
            }
        };
        if !all.iter().all(is_valid) {
            return false;
        }
        for (offsets, kind) in all {
            for (part, state) in self.open.take(offsets.clone(), |_| true) {
                match kind {
                    Acknowledgement::Accept => {}
                    Acknowledgement::Release => self.fail(part, &state, Fate::Delivery),
                    Acknowledgement::Reject => self.fail(part, &state, Fate::Rejected),
                    Acknowledgement::Renew => self.open.put(
                        part,
                        State {
                            lock: Some((Arc::clone(holder), now + self.settings.lock_duration)),
                            ..state
                        },
                    ),
                }
            }
        }
        self.version += 1;
        true
    }

    /// Ends the locks for which `is_over` holds, as failed deliveries.
    pub(super) fn end_locks(&mut self, is_over: impl Fn(&Holder, Instant) -> bool) {
        for (offsets, state) in
            self.open.take(ALL, |it| it.lock.as_ref().is_some_and(|(by, until)| is_over(by, *until)))
        {
            self.fail(offsets, &state, Fate::Suspect);
            self.version += 1;
        }
    }

    /// Any record that was released may be the reason why a member has gone.
    pub(super) fn suspect_released(&mut self) {
        for (offsets, state) in self.open.take(ALL, |it| it.failures > 0 && it.fate == Fate::Delivery) {
            self.open.put(offsets, State { fate: Fate::Suspect, ..state });
            self.version += 1;
        }
    }

    fn fail(&mut self, offsets: Range<i64>, state: &State, mut fate: Fate) {
        if fate != Fate::Rejected && self.is_last(state) {
            fate = Fate::Exhausted;
            self.exhausted.push(offsets.clone());
        } else if (fate, state.fate) == (Fate::Delivery, Fate::Suspect) {
            fate = Fate::Suspect;
        }
        let state = State { failures: state.failures.saturating_add(1), fate, lock: None };
        if !state.is_dead() || self.settings.dead_letter_topic.is_some() {
            self.open.put(offsets, state);
        }
    }

    /// The dead letter of this offset is written.
    pub(super) fn bury(&mut self, offset: i64) {
        self.open.take(offset..offset + 1, State::is_dead);
        self.version += 1;
    }
}
