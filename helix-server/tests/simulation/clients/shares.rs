//! A share group that reads a plain and a compacted topic. No record has two holders, none returns after a
//! confirmed acknowledgement, none is skipped, and each rejected one gets its dead letter.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Buf;
use futures_util::future::join_all;
use helix_platform::watch;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::{
    ApiKey, DescribeShareGroupOffsetsResponse, FetchResponse, ListOffsetsRequest, ListOffsetsResponse,
};
use kafka_protocol::records::{Record, RecordBatchDecoder};
use parking_lot::Mutex;
use rand::RngExt;
use tokio::time::sleep;

use super::call::{Nodes, topic_name};
use super::ledger::{Ledger, Partition};
use super::member::GROUPS_TOPIC;
use super::share_member::{GROUP_RESOURCE, Member};
use super::sharing::{self, ACCEPT, GROUP, REJECT, RELEASE, RENEW};
use super::transactor::{Target, connect_to_coordinator};
use super::{admin, keyed, reader};
use crate::plan::{GROUPS_PARTITIONS, TOPIC};
use crate::witness::Path;

const DEAD_LETTER_TOPIC: &str = "dlq.workers";
const PAUSE: Duration = Duration::from_millis(100);

/// What the members know of a record. Times are steps.
#[derive(Debug, Default, Clone, Copy)]
struct Known {
    /// When the last request that got it was sent.
    asked_at: u64,
    /// When its acceptance or rejection was first confirmed.
    done_at: Option<u64>,
    may_be_accepted: bool,
}

struct Workers<'a> {
    nodes: &'a Nodes,
    ledger: &'a Ledger,
    topic: &'static str,
    stop: watch::Receiver<bool>,
    known: Mutex<BTreeMap<i64, Known>>,
    steps: AtomicU64,
}

pub(crate) async fn run(nodes: Nodes, ledger: Arc<Ledger>, stop: watch::Receiver<bool>) {
    let settings = [
        ("share.auto.offset.reset", "earliest"),
        ("errors.deadletterqueue.topic.name", DEAD_LETTER_TOPIC),
        ("errors.deadletterqueue.copy.record.enable", "true"),
    ];
    admin::configure_resource(&nodes, GROUP_RESOURCE, GROUP, &settings).await;
    Member::join(&nodes, "first", TOPIC).await;
    admin::note_groups(&nodes, &ledger, GROUPS_TOPIC).await;
    admin::create_with(
        &nodes,
        &ledger,
        DEAD_LETTER_TOPIC,
        (1, 3),
        &[("errors.deadletterqueue.group.enable", "true"), ("retention.bytes", "-1"), ("retention.ms", "-1")],
    )
    .await;
    let of = |topic| Workers {
        nodes: &nodes,
        ledger: &ledger,
        topic,
        stop: stop.clone(),
        known: Mutex::default(),
        steps: 0.into(),
    };
    join_all([of(TOPIC).run(3), of(keyed::TABLE).run(1)]).await;
}

impl Workers<'_> {
    async fn run(self, members: u32) {
        tokio::select! {
            biased;
            () = self.audit() => {}
            _ = join_all((0..members).map(|number| self.work(number))) => {}
        }
    }

    async fn work(&self, number: u32) {
        loop {
            self.read(Member::join(self.nodes, &format!("{}-{number}", self.topic), self.topic).await).await;
        }
    }

    /// Returns at the first failure.
    async fn read(&self, mut member: Member) -> Option<()> {
        let mut verdicts = Vec::new();
        loop {
            let (asked_at, max_records) = (self.step(), self.nodes.random(|it| it.random_range(1..400)));
            let (held, now) = (member.fetch(&verdicts, max_records).await?, self.step());
            for (offset, _) in verdicts.iter().filter(|(_, kind)| *kind != RELEASE) {
                self.note(*offset, |it| it.done_at = it.done_at.or(Some(now)));
            }
            for (offset, _) in &held {
                let known = self.note(*offset, |it| it.asked_at = it.asked_at.max(asked_at));
                self.check(
                    known.done_at.is_none_or(|at| at > asked_at),
                    *offset,
                    "returns after it was done",
                );
            }
            if !self.stop.get() {
                // Some take longer than their locks.
                sleep(Duration::from_millis(
                    self.nodes
                        .random(|it| it.random_range(0..200) + 3000 * u64::from(it.random_ratio(1, 50))),
                ))
                .await;
                if self.nodes.random(|it| it.random_ratio(1, 3)) {
                    self.renew(&mut member, &held, now).await?;
                }
            }
            verdicts = held.into_iter().map(|(offset, count)| (offset, self.judge(offset, count))).collect();
        }
    }

    /// A renewal succeeds only for a member that has held the records all the time.
    async fn renew(&self, member: &mut Member, held: &[(i64, i16)], since: u64) -> Option<()> {
        let taken = held.iter().find(|(offset, _)| self.known.lock()[offset].asked_at > since);
        member.fetch(&Vec::from_iter(held.iter().map(|(offset, _)| (*offset, RENEW))), 0).await?;
        taken.inspect(|(offset, _)| self.check(false, *offset, "has two holders"));
        Some(())
    }

    fn judge(&self, offset: i64, count: i16) -> i8 {
        if count > 1 {
            self.nodes.witness().reach(Path::Redelivery);
        }
        let kind = match self.nodes.random(|it| it.random_range(0..200)) {
            0 => REJECT,
            1..10 => RELEASE,
            _ => ACCEPT,
        };
        self.note(offset, |it| it.may_be_accepted |= kind == ACCEPT);
        kind
    }

    /// After the faults, each record is accepted or has a dead letter.
    async fn audit(&self) {
        let _stopped = self.stop.clone().wait_for(|stop| *stop).await;
        let end = self.records(self.topic).await.last().map_or(0, |last| last.offset + 1);
        while self.start().await < Some(end) && !self.ledger.has_lost(&first(self.topic)) {
            sleep(PAUSE).await;
        }
        let mut dead = BTreeSet::new();
        for dead_letter in self
            .records(DEAD_LETTER_TOPIC)
            .await
            .iter()
            .filter(|it| it.headers[0].as_deref() == Some(self.topic.as_bytes()))
        {
            self.nodes.witness().reach(Path::DeadLetter);
            dead.extend(
                dead_letter.headers[2]
                    .as_deref()
                    .and_then(|it| String::from_utf8_lossy(it).parse::<i64>().ok()),
            );
        }
        // Another replica may have compacted more.
        let mut keys = BTreeSet::new();
        let lasting = self
            .records(self.topic)
            .await
            .into_iter()
            .rev()
            .filter(|it| self.topic == TOPIC || (keys.insert(it.key.clone()) && it.value.is_some()));
        for Record { offset, .. } in
            lasting.filter(|it| it.offset < end && !self.ledger.has_lost(&first(DEAD_LETTER_TOPIC)))
        {
            self.check(
                self.note(offset, |_| ()).may_be_accepted || dead.contains(&offset),
                offset,
                "is neither accepted nor a dead letter",
            );
        }
    }

    async fn start(&self) -> Option<i64> {
        let coordinator = connect_to_coordinator(self.nodes, Target::Group, GROUP).await?;
        let response: DescribeShareGroupOffsetsResponse =
            coordinator.ask(ApiKey::DescribeShareGroupOffsets, 0, &sharing::starts()).await?;
        Some(
            response.groups[0].topics.iter().find(|it| it.topic_name.as_str() == self.topic)?.partitions[0]
                .start_offset,
        )
    }

    async fn records(&self, topic: &str) -> Vec<Record> {
        let (mut all, mut offset) = (Vec::new(), 0);
        loop {
            match self.read_on(topic, &mut offset, &mut all).await {
                Some(true) => return all,
                Some(false) => {}
                None => sleep(PAUSE).await,
            }
        }
    }

    /// Returns whether it has reached the end.
    async fn read_on(&self, topic: &str, offset: &mut i64, all: &mut Vec<Record>) -> Option<bool> {
        let leader = self.nodes.connect_to_leader(topic, 0).await?;

        let request = reader::request(&first(topic), *offset, 1 << 20).with_rack_id("".into());
        let mut response: FetchResponse = leader.ask(ApiKey::Fetch, reader::FETCH_VERSION, &request).await?;
        let found = response.responses.pop()?.partitions.pop()?;
        if found.error_code == ResponseError::OffsetOutOfRange.code() {
            let earliest = vec![ListOffsetsPartition::default().with_timestamp(-2)];
            let request = ListOffsetsRequest::default().with_replica_id((-1).into()).with_topics(vec![
                ListOffsetsTopic::default().with_name(topic_name(topic)).with_partitions(earliest),
            ]);
            *offset = leader.ask::<ListOffsetsResponse>(ApiKey::ListOffsets, 1, &request).await?.topics[0]
                .partitions[0]
                .offset;
        }
        let mut batches = found.records.unwrap_or_default();
        while !batches.is_empty() {
            let from = std::mem::replace(
                offset,
                (&batches[..]).get_i64() + i64::from((&batches[23..]).get_i32()) + 1,
            );
            all.extend(
                RecordBatchDecoder::decode(&mut batches)
                    .expect("a whole batch")
                    .records
                    .into_iter()
                    .filter(|it| it.offset >= from),
            );
        }
        (found.error_code == 0).then_some(*offset >= found.high_watermark)
    }

    fn step(&self) -> u64 {
        self.steps.fetch_add(1, Ordering::Relaxed)
    }

    fn note(&self, offset: i64, change: impl FnOnce(&mut Known)) -> Known {
        let mut all = self.known.lock();
        let known = all.entry(offset).or_default();
        change(known);
        *known
    }

    fn check(&self, holds: bool, offset: i64, fault: &str) {
        let of_groups = (0..GROUPS_PARTITIONS).map(|number| Partition { number, ..first(GROUPS_TOPIC) });
        if !holds && !of_groups.chain([first(self.topic)]).any(|it| self.ledger.has_lost(&it)) {
            self.ledger.report_violation(format!("share group: offset {offset} of {} {fault}", self.topic));
        }
    }
}

fn first(topic: &str) -> Partition {
    Partition { topic: topic.to_owned(), number: 0 }
}
