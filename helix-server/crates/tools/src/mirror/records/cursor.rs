//! A partition in its lane: what follows from each success and failure.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use helix_platform::backoff::Backoff;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::fetch_response::PartitionData;
use tokio::time::Instant;
use uuid::Uuid;

use super::marks::Marks;
use super::position::{Position, Step};
use crate::client::topics::TopicPartition;
use crate::mirror::link::Side;
use crate::mirror::shared::{Gate, History, Shared};
use crate::mirror::topics::facts::{Stored, Trouble};
use crate::mirror::topics::settings::Rules;

const BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), LONGEST_PAUSE);
/// A stopped partition is tried again after this time.
const LONGEST_PAUSE: Duration = Duration::from_secs(5);
/// How long a copier leaves a partition to another one.
const YIELD_FOR: Duration = Duration::from_secs(1);
/// Bad responses in a row that stop a partition.
const MAX_TRIES: u32 = 3;
/// Kafka sends neither records nor an error from a batch with a damaged length. A slow store ends sooner.
const STARVED_AFTER: Duration = Duration::from_secs(30);
/// Fewer failures in a row are what an election causes.
const REPORTED_FAILURES: u32 = 6;

/// Both ends of a partition. After any change, the histories are compared again.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Route {
    pub(crate) partition: TopicPartition,
    pub(crate) source_id: Uuid,
    pub(crate) source_epoch: i32,
    pub(crate) mirror_id: Uuid,
    pub(crate) mirror_epoch: i32,
}

pub(crate) struct Cursor {
    pub(super) route: Route,
    pub(super) rules: Rules,
    /// `None` until both clusters have been asked, which is not before `due`.
    pub(crate) position: Option<Position>,
    pub(super) due: Instant,
    marks: Marks,
    /// Nothing has failed since the source showed the last batch.
    is_confirmed: bool,
    pub(super) history: Rc<Cell<History>>,
    /// The source's last log start that has passed the gate, and one that waits there.
    max_start: i64,
    seen_start: Option<(i64, Instant)>,
    starved_since: Option<Instant>,
    tries: u32,
    failures: u32,
    failed_at: Instant,
}

impl Cursor {
    pub(crate) fn new(route: Route, rules: Rules) -> Self {
        let now = Instant::now();
        Self {
            route,
            rules,
            position: None,
            due: now,
            marks: Marks::default(),
            is_confirmed: false,
            history: Rc::default(),
            max_start: 0,
            seen_start: None,
            starved_since: None,
            tries: 0,
            failures: 0,
            failed_at: now,
        }
    }

    pub(crate) fn place(&mut self, mut position: Position) {
        if !self.is_confirmed {
            position.confirm();
            position.frees_first = true;
        }
        self.position = Some(position);
    }

    /// The source may have restarted with less than it had.
    pub(super) fn distrust(&mut self) {
        (self.position, self.is_confirmed) = (None, false);
        self.history.update(|it| if it == History::Truncated { it } else { History::Unknown });
    }

    /// After each fetch. Returns whether a step may follow: while the lane `is_held`, one may only note a
    /// truncation.
    pub(crate) fn pass(&mut self, gate: Gate, is_held: bool) -> bool {
        let Some(position) = &mut self.position else { return false };
        if position.is_truncated() {
            self.history.set(History::Truncated);
        } else if self.is_confirmed || position.trouble.is_some() {
            self.history.set(History::Compared);
        }
        if position.source_start > self.max_start {
            self.seen_start.get_or_insert_with(|| (position.source_start, Instant::now()));
        }
        if let Some((start, _)) = self.seen_start.take_if(|(_, seen)| gate.allows_deletion(*seen)) {
            self.max_start = start;
        }
        position.max_start = self.max_start;
        if is_held {
            position.drop_batches();
            self.starved_since = None;
        }
        !is_held || position.is_truncated()
    }

    /// After each fetch. Without `had_room`, other partitions or a quota may have taken its place.
    pub(crate) fn check_starved(&mut self, had_room: bool) {
        let Some(position) =
            self.position.as_mut().filter(|it| it.source_ends.is_some() && it.trouble.is_none())
        else {
            return;
        };
        let is_over = self.starved_since.is_some_and(|since| since.elapsed() > STARVED_AFTER);
        self.starved_since = (position.is_starved() && (had_room || is_over))
            .then(|| self.starved_since.unwrap_or_else(Instant::now));
        if is_over && position.is_starved() {
            position.trouble = Some(Trouble::new(&format!(
                "the source sends no records from offset {}: check its files for damage",
                position.end()
            )));
        }
    }

    fn pause(&mut self, time: Duration) {
        (self.position, self.due) = (None, Instant::now() + time);
    }

    pub(super) fn fail(&mut self, error: &str, shared: &Shared) {
        self.distrust();
        let is_in_a_row = self.failed_at.elapsed() < 30 * LONGEST_PAUSE;
        (self.failures, self.failed_at) = (if is_in_a_row { self.failures + 1 } else { 1 }, Instant::now());
        self.pause(BACKOFF.doubled(self.failures));
        shared.outdated.notify_one();
        if self.failures >= REPORTED_FAILURES {
            shared.report(format!("topic {}: {error}", self.route.partition.0));
        }
    }

    pub(crate) fn fetched(&mut self, data: PartitionData, is_first: bool, shared: &Shared) {
        use ResponseError::{CorruptMessage, KafkaStorageError};
        let Some(position) = &mut self.position else { return };
        let error = ResponseError::try_from_code(data.error_code);
        let Err(reason) =
            Side::Source.check(data.error_code, None).and_then(|()| position.take(data, is_first))
        else {
            (self.tries, self.is_confirmed) =
                (0, position.unconfirmed.is_none() && position.trouble.is_none());
            return;
        };
        let is_lasting =
            error.is_none_or(|it| !it.is_retriable() || matches!(it, CorruptMessage | KafkaStorageError));
        self.tries += u32::from(is_lasting);
        if is_lasting && self.tries >= MAX_TRIES {
            position.trouble = Some(Trouble::new(&reason));
        } else if error.is_some() {
            self.fail(&reason, shared);
        }
    }

    /// `asked_ms` is the time of the last fetch, if its response has named every change.
    pub(crate) fn step(&mut self, asked_ms: Option<i64>, now_ms: i64) -> Option<Step> {
        let position = self.position.as_mut()?;
        if let Some(((stable_end, _), asked_ms)) =
            position.source_ends.zip(asked_ms).filter(|_| self.tries == 0)
        {
            self.marks.note_source(stable_end, asked_ms, position.end());
        }
        if self.rules.compacts {
            self.marks.note_settings(self.rules.read_ms, now_ms, position.end());
        }
        let step = position.step(&self.rules, &self.marks, now_ms);
        if step.is_none() && position.trouble.is_some() {
            self.pause(LONGEST_PAUSE);
        } else if step.is_none() && position.waits_at_gap() {
            self.pause(YIELD_FOR);
        }
        step
    }

    pub(super) fn copied(&mut self, after: Stored) {
        self.failures = 0;
        if let Some(position) = &mut self.position {
            position.stored = after;
        }
    }

    pub(super) fn overtaken(&mut self) {
        self.pause(YIELD_FOR);
    }
}
