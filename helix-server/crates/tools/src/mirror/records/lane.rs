//! Copies the partitions that have the same leader in the source, and the same in Helix.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use helix_platform::ops::reports::mirror_fields::tagged;
use helix_platform::ordered::CollectOrdered;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::ProduceRequest;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use tokio::time::{Instant, sleep};

use super::cursor::{Cursor, Route};
use super::position::{Position, Step, has_whole_batch};
use crate::client::records::fetch_session::{FetchSession, PartitionId, Read};
use crate::mirror::link::{Link, Side};
use crate::mirror::lookups::{Bound, EpochEnds, Lookup, Reports};
use crate::mirror::shared::{History, Shared, now_ms};
use crate::mirror::topics::facts::Stored;
use crate::mirror::topics::settings::Rules;

const MAX_WAIT_MS: i32 = 500;
const IDLE_PAUSE: Duration = Duration::from_millis(50);
const MAX_THROTTLE_MS: i32 = 30_000;
/// A larger batch goes alone, so that no other partition fails with it.
pub(crate) const MAX_REQUEST_BYTES: usize = 4 << 20;
/// What a partition counts for in a request, besides its batches.
pub(crate) const PARTITION_BYTES: usize = 2 << 10;

/// The work of a lane.
#[derive(Default)]
pub(super) struct Assignment {
    pub(super) routes: Vec<(Route, Rules)>,
    pub(super) fetch_bytes: i32,
}

pub(super) type Inbox = Rc<Cell<Option<Assignment>>>;

pub(super) struct Lane<'a> {
    source: Link,
    helix: Link,
    shared: &'a Shared,
    /// By their ids in the source.
    cursors: BTreeMap<PartitionId, Cursor>,
    session: FetchSession,
    fetch_bytes: i32,
    /// The connection to the source on which the positions were compared.
    connection: u64,
    connected: Instant,
}

impl<'a> Lane<'a> {
    pub(super) fn new(source: Link, helix: Link, shared: &'a Shared) -> Self {
        Self {
            source,
            helix,
            shared,
            cursors: BTreeMap::new(),
            session: FetchSession::default(),
            fetch_bytes: 0,
            connection: 1,
            connected: shared.note_connection(),
        }
    }

    pub(super) async fn run(mut self, inbox: Inbox) {
        loop {
            if let Some(assignment) = inbox.take() {
                self.assign(assignment);
            }
            if let Err(error) = self.round().await {
                self.cursors.values_mut().for_each(|cursor| cursor.fail(&error, self.shared));
            }
        }
    }

    fn assign(&mut self, assignment: Assignment) {
        let mut old = std::mem::take(&mut self.cursors);
        self.fetch_bytes = assignment.fetch_bytes;
        for (route, rules) in assignment.routes {
            let id = (route.source_id, route.partition.1);
            let mut cursor =
                old.remove(&id).filter(|it| it.route == route).unwrap_or_else(|| Cursor::new(route, rules));
            // Another copier may have changed the note of an idle partition.
            cursor.position.take_if(|_| cursor.rules.read_ms != rules.read_ms);
            cursor.rules = rules;
            self.shared.publish((cursor.route.mirror_id, id.1), &cursor.history);
            self.cursors.insert(id, cursor);
        }
    }

    async fn round(&mut self) -> Result<(), String> {
        self.find_positions().await?;
        let was_held = !self.shared.gate.get().allows_copies(self.connected);
        let asked_ms = self.fetch(was_held).await?;
        if std::mem::replace(&mut self.connection, self.source.connections) != self.connection {
            self.cursors.values_mut().for_each(Cursor::distrust);
            self.connected = self.shared.note_connection();
        }
        let (now_ms, gate) = (now_ms(), self.shared.gate.get());
        let is_held = was_held || !gate.allows_copies(self.connected);
        let steps = self.cursors.iter_mut().filter_map(|(id, cursor)| {
            Some((*id, cursor.pass(gate, is_held).then(|| cursor.step(asked_ms, now_ms))??))
        });
        let mut steps = Vec::from_iter(steps).into_iter().peekable();
        while let Some(first) = steps.next() {
            let mut bytes = first.1.batches.len();
            let fitting = std::iter::from_fn(|| {
                steps.next_if(|(_, step)| {
                    bytes += PARTITION_BYTES + step.batches.len();
                    bytes <= MAX_REQUEST_BYTES
                })
            });
            self.send([first].into_iter().chain(fitting).collect()).await;
        }
        Ok(())
    }

    /// Asks where the mirrors end, and whether the source still has the same history up to there.
    async fn find_positions(&mut self) -> Result<(), String> {
        let now = Instant::now();
        let due =
            Vec::from_iter(self.cursors.values_mut().filter(|it| it.position.is_none() && it.due <= now));
        let partitions = Vec::from_iter(due.iter().map(|it| it.route.partition.clone()));
        let reports = Reports.over(&mut self.helix, &partitions).await?;
        let stored = |route: &Route| Stored::read(reports.of(&route.partition)?);
        // Before the epochs: a start from after a truncation would delete the records of the mirror.
        let starts = Bound::LogStart.over(&mut self.source, &partitions).await?;
        let epoch = |route: &Route| {
            Some((route.partition.clone(), (route.source_epoch, stored(route).ok()?.epoch()?)))
        };
        let epochs = EpochEnds(due.iter().filter_map(|it| epoch(&it.route)).collect_map());
        let epoch_ends = epochs.over(&mut self.source, &epochs.partitions()).await?;
        let position = |route: &Route| {
            let (stored, start) = (stored(route)?, *starts.of(&route.partition)?);
            let epoch_end = stored.epoch().map(|_| epoch_ends.of(&route.partition).copied()).transpose()?;
            Ok::<_, String>(Position::new(stored, route.source_id, start, epoch_end))
        };
        for cursor in due {
            // Only a full response tells the ends of an idle partition.
            self.session.restart();
            match position(&cursor.route) {
                Ok(position) if position.stored.report.is_writable => cursor.overtaken(),
                Ok(position) => cursor.place(position),
                Err(error) => cursor.fail(&error, self.shared),
            }
        }
        Ok(())
    }

    /// Returns the time of the request, if the response has named every change. While the lane `is_held`, it
    /// only compares histories.
    async fn fetch(&mut self, is_held: bool) -> Result<Option<i64>, String> {
        let read = |it: &Cursor| {
            if is_held && it.history.get() != History::Unknown {
                return None;
            }
            Some(Read { offset: it.position.as_ref()?.fetch_offset()?, leader_epoch: it.route.source_epoch })
        };
        let wanted =
            Vec::from_iter(self.cursors.iter().filter_map(|(id, cursor)| Some((*id, read(cursor)?))));
        if wanted.is_empty() {
            sleep(IDLE_PAUSE).await;
            return Ok(None);
        }
        let is_filling = self.cursors.values().flat_map(|it| &it.position).any(Position::is_filling);
        let request = self.session.request(wanted).with_max_bytes(self.fetch_bytes);
        let asked_ms = now_ms();
        let response = self
            .source
            .call(&request.with_max_wait_ms(if is_filling { 0 } else { MAX_WAIT_MS }), 13..=13)
            .await?;
        self.session.note(&response);
        Side::Source.check(response.error_code, None)?;
        let partitions = || response.responses.iter().flat_map(|topic| &topic.partitions);
        let is_first = !partitions().any(has_whole_batch);
        let bytes: usize = partitions().flat_map(|it| &it.records).map(|records| records.len()).sum();
        for topic in response.responses {
            for data in topic.partitions {
                if let Some(cursor) = self.cursors.get_mut(&(topic.topic_id, data.partition_index)) {
                    cursor.fetched(data, is_first, self.shared);
                }
            }
        }
        let had_room = bytes < self.fetch_bytes as usize / 2 && response.throttle_time_ms == 0;
        self.cursors.values_mut().for_each(|cursor| cursor.check_starved(had_room));
        obey(response.throttle_time_ms).await;
        Ok((response.throttle_time_ms == 0 && !is_held).then_some(asked_ms))
    }

    async fn send(&mut self, steps: Vec<(PartitionId, Step)>) {
        let (mut request, mut sent) = (copies(), Vec::new());
        for (id, step) in steps {
            let mirror = (self.cursors[&id].route.mirror_id, id.1);
            sent.push((id, step.batches.len() as u64, add_copy(&mut request, mirror, step)));
        }
        let response = self.helix.call(&request, 13..=13).await;
        // Helix responds in the order of the request.
        let mut results =
            response.iter().flat_map(|it| &it.responses).flat_map(|topic| &topic.partition_responses);
        for (id, bytes, after) in sent {
            let cursor = self.cursors.get_mut(&id).expect("only an assignment removes cursors");
            let Some(result) = results.next() else {
                cursor.fail(
                    response.as_ref().err().map_or("the response lacks a partition", String::as_str),
                    self.shared,
                );
                continue;
            };
            match Side::Helix.check(result.error_code, result.error_message.as_ref()) {
                Ok(()) => {
                    self.shared.copied_bytes.update(|total| total + bytes);
                    cursor.copied(after);
                }
                Err(_) if result.error_code == ResponseError::OutOfOrderSequenceNumber.code() => {
                    cursor.overtaken();
                }
                Err(error) => cursor.fail(&error, self.shared),
            }
        }
        obey(response.map_or(0, |it| it.throttle_time_ms)).await;
    }
}

pub(crate) fn copies() -> ProduceRequest {
    ProduceRequest::default().with_acks(-1).with_unknown_tagged_fields(tagged(&()))
}

/// Returns the mirror after the copy.
pub(crate) fn add_copy(request: &mut ProduceRequest, (topic_id, index): PartitionId, step: Step) -> Stored {
    let data = PartitionProduceData::default()
        .with_index(index)
        .with_records(Some(step.batches.into()))
        .with_unknown_tagged_fields(tagged(&step.header));
    request
        .topic_data
        .push(TopicProduceData::default().with_topic_id(topic_id).with_partition_data(vec![data]));
    step.after
}

/// Waits as long as a quota demands.
pub(crate) async fn obey(throttle_time_ms: i32) {
    if throttle_time_ms > 0 {
        sleep(Duration::from_millis(throttle_time_ms.min(MAX_THROTTLE_MS) as u64)).await;
    }
}
