//! Reads partitions from where the user wants to begin to where they want to stop.

use std::time::Duration;

use helix_kafka::batch::{Allowance, BatchError, BatchHeader, Effort};

use super::held_back::HeldBack;
use super::printer::Printer;
use crate::client::cluster::Cluster;
use crate::client::records::consumer::{Consumer, Polled};
use crate::client::records::offsets::{Isolation, LATEST, Offsets};
use crate::client::topics::TopicPartition;
use crate::commands::failure::Failure;
use crate::commands::input::position::{Position, limits};
use crate::commands::input::time;
use crate::commands::output::{counted, warn};

/// How long a member without partitions waits before it asks its group again.
const IDLE_PAUSE: Duration = Duration::from_millis(250);

/// Which records to read.
#[derive(Debug, Clone, Copy)]
pub(super) struct Range {
    pub(super) from: Position,
    pub(super) until_ms: Option<i64>,
    pub(super) follows: bool,
    pub(super) isolation: Isolation,
}

pub(super) struct Reader<'a> {
    range: Range,
    /// How many more records may be printed.
    left: u64,
    printer: Printer<'a>,
    consumer: Consumer,
    /// Where to stop; `None` while new records are wanted.
    ends: Option<Offsets>,
    held_back: HeldBack,
    /// Everything before these offsets has reached standard output.
    printed: Offsets,
}

impl<'a> Reader<'a> {
    pub(super) fn new(range: Range, count: Option<u64>, printer: Printer<'a>) -> Self {
        let consumer = Consumer::new(Offsets::new(), range.isolation);
        Self {
            range,
            left: count.unwrap_or(u64::MAX),
            printer,
            consumer,
            ends: None,
            held_back: HeldBack::default(),
            printed: Offsets::new(),
        }
    }

    /// Reads these partitions from now on. Those with a committed offset begin there.
    pub(super) async fn start(
        &mut self,
        cluster: &mut Cluster,
        partitions: &[TopicPartition],
        committed: &Offsets,
    ) -> Result<(), Failure> {
        let (first, all) = limits(cluster, partitions).await?;
        self.warn_if_beyond(all.iter().filter(|(partition, _)| !committed.contains_key(partition)));
        let mut next = all.clone();
        // An open transaction would keep the reader waiting for the end.
        next.extend(cluster.list_offsets(partitions, LATEST, self.range.isolation).await?);
        self.printed = self.range.from.offsets(cluster, partitions, &first, &next).await?;
        for (partition, position) in &mut self.printed {
            let Some((offset, first)) = committed.get(partition).zip(first.get(partition)) else { continue };
            if offset < first {
                let (topic, index) = partition;
                warn(&format!(
                    "offsets {offset} to {} of {topic}-{index} were deleted before the group read them",
                    first - 1
                ));
            }
            *position = *offset.max(first);
        }
        self.consumer = Consumer::new(self.printed.clone(), self.range.isolation);
        // A group must not get an offset that doesn't exist.
        self.printed.retain(|it, at| (first.get(it)..=next.get(it)).contains(&Some(&*at)));
        match HeldBack::find(cluster, all, &next).await {
            found if self.range.follows => found.warn("some records have to wait"),
            found => self.held_back = found,
        }
        self.ends = (!self.range.follows).then_some(next);
        self.leave_ended();
        Ok(())
    }

    fn warn_if_beyond<'o>(&self, ends: impl Iterator<Item = (&'o TopicPartition, &'o i64)>) {
        let Position::Offset(offset) = self.range.from else { return };
        let shorter = Vec::from_iter(ends.filter(|(_, end)| **end < offset));
        if let Some(((topic, index), end)) = shorter.first() {
            let (partitions, formats) = (counted(shorter.len(), "partition"), time::FORMATS);
            warn(&format!(
                "offset {offset} is beyond the end of {partitions}: {topic}-{index} ends at {end}. For a time, write {formats}"
            ));
        }
    }

    pub(super) fn printed(&self) -> &Offsets {
        &self.printed
    }

    pub(super) fn is_finished(&self) -> bool {
        self.left == 0 || (self.ends.is_some() && self.consumer.positions().is_empty())
    }

    /// Prints the next records. There may be none, after a short wait.
    pub(super) async fn print_more(&mut self, cluster: &mut Cluster) -> Result<(), Failure> {
        if self.consumer.positions().is_empty() {
            tokio::time::sleep(IDLE_PAUSE).await;
        } else {
            self.print_polled(cluster).await?;
        }
        // A partition without new records would never reach the time.
        if self.ends.is_none() && self.range.until_ms.is_some_and(|until_ms| time::now_ms() >= until_ms) {
            let partitions: Vec<TopicPartition> = self.consumer.positions().keys().cloned().collect();
            let all = cluster.offsets_at(&partitions, LATEST).await?;
            let ends = cluster.list_offsets(&partitions, LATEST, self.range.isolation).await?;
            (self.held_back, self.ends) = (HeldBack::find(cluster, all, &ends).await, Some(ends));
        }
        self.leave_ended();
        Ok(())
    }

    async fn print_polled(&mut self, cluster: &mut Cluster) -> Result<(), Failure> {
        let polled = self.consumer.poll(cluster).await?;
        let mut reached = self.consumer.positions().clone();
        for polled in polled {
            if let Some(offset) = self.print_batches(&polled).await? {
                self.consumer.leave(&polled.partition);
                reached.insert(polled.partition, offset);
            }
        }
        self.printer.flush()?;
        self.printed.extend(reached);
        Ok(())
    }

    /// Returns the offset of the first record that is not wanted, if there is one.
    async fn print_batches(&mut self, polled: &Polled) -> Result<Option<i64>, Failure> {
        let (Polled { partition, from, batches }, allowance) = (polled, Allowance::new(Effort::Command));
        let end = self.ends.as_ref().and_then(|ends| ends.get(partition)).copied().unwrap_or(i64::MAX);
        for batch in batches {
            if self.left == 0 || batch.header.base_offset >= end {
                return Ok(Some(batch.header.base_offset.max(*from)));
            }
            let failed = |error| unreadable(partition, &batch.header, &error);
            let mut records = batch.records(&allowance).map_err(failed)?;
            while let Some(record) = records.next().map_err(failed)? {
                if record.offset < *from {
                    continue;
                }
                let is_late = self.range.until_ms.is_some_and(|until_ms| record.timestamp_ms >= until_ms);
                if is_late {
                    self.held_back.forget(partition);
                }
                if self.left == 0 || record.offset >= end || is_late {
                    return Ok(Some(record.offset));
                }
                self.printer.print(partition, record).await?;
                self.left -= 1;
            }
        }
        Ok(None)
    }

    fn leave_ended(&mut self) {
        let Some(ends) = &self.ends else { return };
        let positions = self.consumer.positions().iter();
        let ended = positions.filter(|(partition, at)| ends.get(*partition).is_none_or(|end| *at >= end));
        let ended: Vec<TopicPartition> = ended.map(|(partition, _)| partition.clone()).collect();
        ended.iter().for_each(|partition| self.consumer.leave(partition));
        if self.left > 0 && self.is_finished() {
            std::mem::take(&mut self.held_back).warn("the output is partial");
        }
    }
}

fn unreadable((topic, index): &TopicPartition, header: &BatchHeader, error: &BatchError) -> Failure {
    let (first, next) = (header.base_offset, header.next_offset());
    let hint = format!(
        "to go on after it, use --partition {index} --from {next}, or for a group \
         `groups reset-offsets GROUP --topic {topic}:{index} --to {next} --execute`"
    );
    Failure::new(format!("partition {index} of {topic} at offset {first}: {error}; {hint}"))
}
