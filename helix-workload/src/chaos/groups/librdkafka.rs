//! librdkafka consumers that read, commit, leave their group and rejoin it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use rdkafka::consumer::{BaseConsumer, CommitMode, Consumer, ConsumerContext, Rebalance};
use rdkafka::error::{KafkaError, KafkaResult, RDKafkaErrorCode};
use rdkafka::message::Message;
use rdkafka::{ClientConfig, ClientContext, Offset, TopicPartitionList};

use super::shared::{
    Commits, GROUPS, GroupsState, HEARTBEAT, MemberKind, REBALANCE_TIMEOUT, SESSION_TIMEOUT, Stage,
};
use crate::chaos::subscriber::Subscriber;

const POLL_TIMEOUT: Duration = Duration::from_millis(100);
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The timeout for responses. By default librdkafka waits much longer for a paused node, too long for a group
/// that has to become stable in time.
const SOCKET_TIMEOUT: Duration = Duration::from_secs(10);
/// The time between two manual commits.
const BETWEEN_COMMITS: Duration = Duration::from_millis(700);
const MEMBERSHIP_MS: std::ops::Range<u64> = 4_000..25_000;
/// Shorter, so that a group often has no member of the consumer protocol.
const MIGRATING_MEMBERSHIP_MS: std::ops::Range<u64> = 3_000..12_000;
const ABSENCE_MS: std::ops::Range<u64> = 200..4_000;

/// Starts a member that joins, leaves and rejoins its group until the run ends.
pub(super) fn start(
    shared: &Arc<GroupsState>,
    group: usize,
    number: usize,
) -> Result<JoinHandle<()>, KafkaError> {
    let mut member = Member {
        shared: Arc::clone(shared),
        group,
        number,
        has_consumer_protocol: false,
        random: SmallRng::seed_from_u64(shared.seed.wrapping_add(((group as u64) << 32) + number as u64)),
    };
    let first = member.join()?;
    Ok(std::thread::spawn(move || member.run(first)))
}

/// If the coordinator moves just as the library asks for committed offsets, it reports one of these errors, and
/// reads nothing until the next rebalance.
fn lacks_offsets(error: &KafkaError) -> bool {
    use RDKafkaErrorCode::{CoordinatorNotAvailable, NotCoordinator};
    matches!(error, KafkaError::MessageConsumption(NotCoordinator | CoordinatorNotAvailable))
}

struct Member {
    shared: Arc<GroupsState>,
    group: usize,
    number: usize,
    has_consumer_protocol: bool,
    random: SmallRng,
}

/// The state that the library's callbacks use.
struct Context {
    shared: Arc<GroupsState>,
    group: usize,
    commits: Commits,
    /// By partition, the offset to commit next.
    read: Mutex<BTreeMap<i32, i64>>,
}

impl ClientContext for Context {}

impl ConsumerContext for Context {
    fn pre_rebalance(&self, consumer: &BaseConsumer<Self>, rebalance: &Rebalance<'_>) {
        let (Rebalance::Revoke(partitions) | Rebalance::Assign(partitions)) = rebalance else { return };
        let revoked = matches!(rebalance, Rebalance::Revoke(_));
        let taken: BTreeMap<i32, i64> = {
            let mut read = self.read.lock();
            let partitions = partitions.elements();
            partitions
                .iter()
                .filter_map(|one| read.remove(&one.partition()).map(|next| (one.partition(), next)))
                .collect()
        };
        // Lost partitions already belong to another member, whose commits must not be overwritten.
        if revoked && !consumer.assignment_lost() {
            self.commit(consumer, &taken);
        }
        self.shared.checker.lock().rebalanced();
    }

    fn post_rebalance(&self, _: &BaseConsumer<Self>, _: &Rebalance<'_>) {
        self.shared.observe_soon(self.group);
    }

    fn commit_callback(&self, result: KafkaResult<()>, offsets: &TopicPartitionList) {
        if self.commits == Commits::Automatic && result.is_ok() {
            self.acknowledged(offsets);
        }
    }
}

impl Context {
    /// Waits for the response, because the next commit could overtake one in flight.
    fn commit(&self, consumer: &BaseConsumer<Self>, next: &BTreeMap<i32, i64>) {
        let mut offsets = TopicPartitionList::new();
        for (partition, offset) in next {
            // Partition and offset come from the library, so this can't fail.
            let _ =
                offsets.add_partition_offset(GROUPS[self.group].topic, *partition, Offset::Offset(*offset));
        }
        // A commit may be refused during a rebalance or a move of the coordinator. The records are then read
        // again.
        if offsets.count() > 0 && consumer.commit(&offsets, CommitMode::Sync).is_ok() {
            self.acknowledged(&offsets);
        }
    }

    fn acknowledged(&self, offsets: &TopicPartitionList) {
        let mut checker = self.shared.checker.lock();
        for one in offsets.elements() {
            if let (Ok(()), Offset::Offset(offset)) = (one.error(), one.offset()) {
                match self.commits {
                    Commits::Automatic => {
                        checker.acknowledged_to_library(self.group, one.partition(), offset);
                    }
                    Commits::Manual => checker.acknowledged(self.group, one.partition(), offset),
                }
            }
        }
    }
}

impl Member {
    fn join(&mut self) -> Result<Subscriber<Context>, KafkaError> {
        let shape = GROUPS[self.group];
        let (strategy, is_static, commits) = match shape.kind {
            MemberKind::Librdkafka { strategy, is_static, commits } => (strategy, is_static, commits),
            MemberKind::Migrating { strategy, commits } => (strategy, false, commits),
            MemberKind::Direct => ("range", false, Commits::Automatic),
        };
        let mut config = ClientConfig::new();
        config
            .set("bootstrap.servers", &self.shared.bootstrap)
            .set("group.id", shape.name)
            .set("max.poll.interval.ms", REBALANCE_TIMEOUT.as_millis().to_string())
            .set("socket.timeout.ms", SOCKET_TIMEOUT.as_millis().to_string())
            .set("enable.auto.commit", (commits == Commits::Automatic).to_string())
            .set("auto.commit.interval.ms", "1000")
            // Otherwise the library also commits records that it drops from its queue while it closes.
            .set("enable.auto.offset.store", "false")
            .set("auto.offset.reset", "earliest")
            .set("allow.auto.create.topics", "false")
            .set("check.crcs", "true");
        if self.has_consumer_protocol {
            config.set("group.protocol", "consumer");
        } else {
            config
                .set("partition.assignment.strategy", strategy)
                .set("session.timeout.ms", SESSION_TIMEOUT.as_millis().to_string())
                .set("heartbeat.interval.ms", HEARTBEAT.as_millis().to_string());
        }
        if is_static {
            config.set("group.instance.id", format!("{}-{}", shape.name, self.number));
        }
        let context =
            Context { shared: Arc::clone(&self.shared), group: self.group, commits, read: Mutex::default() };
        let consumer: BaseConsumer<Context> = config.create_with_context(context)?;
        consumer.subscribe(&[shape.topic])?;
        Ok(Subscriber::new(consumer))
    }

    fn run(mut self, first: Subscriber<Context>) {
        let mut consumer = first;
        let migrates =
            self.shared.migrates && matches!(GROUPS[self.group].kind, MemberKind::Migrating { .. });
        loop {
            let membership_ms = if migrates { MIGRATING_MEMBERSHIP_MS } else { MEMBERSHIP_MS };
            let end = Instant::now() + Duration::from_millis(self.random.random_range(membership_ms));
            self.read(&consumer, end);
            // When it is dropped, the library leaves the group, unless the member is static and expected to
            // return.
            drop(consumer);
            self.has_consumer_protocol = migrates && !self.has_consumer_protocol;
            consumer = loop {
                self.stay_away();
                if self.shared.stage() == Stage::Ending {
                    return;
                }
                match self.join() {
                    Ok(consumer) => break consumer,
                    Err(error) => {
                        self.shared
                            .checker
                            .lock()
                            .refused(self.group, &format!("a member can't start: {error}"));
                    }
                }
            };
        }
    }

    /// Reads until `end`, or until the end of the run if all members should stay.
    fn read(&self, consumer: &BaseConsumer<Context>, end: Instant) {
        let context = consumer.context();
        let mut committed = Instant::now();
        let mut last_error = None;
        loop {
            match self.shared.stage() {
                Stage::Churning if Instant::now() >= end => break,
                Stage::Churning | Stage::Settling => {}
                Stage::Ending => return self.note_state(consumer, last_error.as_ref()),
            }
            // The library stops working after a fatal error, for example if another member has the same
            // instance id.
            if let Some((code, text)) = consumer.client().fatal_error() {
                let mut checker = self.shared.checker.lock();
                match self.shared.stage() {
                    // No fault explains a fatal error of the consumer protocol.
                    Stage::Churning if !self.has_consumer_protocol => checker.given_up(),
                    _ => {
                        checker.refused(
                            self.group,
                            &format!("a member ended with a fatal error, {code}: {text}"),
                        );
                    }
                }
                break;
            }
            let polled = consumer.poll(POLL_TIMEOUT);
            if let Some(Err(error)) = polled {
                if lacks_offsets(&error) {
                    break;
                }
                // Other errors concern unreachable brokers; the library recovers by itself.
                last_error = Some(error);
            } else if let Some(Ok(record)) = polled {
                let offset = record.offset();
                let mut checker = self.shared.checker.lock();
                checker.delivered(self.group, record.partition(), u64::try_from(offset).unwrap_or(0));
                drop(checker);
                match context.commits {
                    Commits::Manual => {
                        context.read.lock().insert(record.partition(), offset + 1);
                    }
                    // This fails if the partition was revoked in the meantime; its next owner then reads the
                    // record again.
                    Commits::Automatic => drop(consumer.store_offset_from_message(&record)),
                }
            }
            if context.commits == Commits::Manual && committed.elapsed() > BETWEEN_COMMITS {
                let next = std::mem::take(&mut *context.read.lock());
                context.commit(consumer, &next);
                committed = Instant::now();
            }
        }
    }

    /// Tells a member that lacks its partitions from one that has stopped fetching, or has skipped records.
    fn note_state(&self, consumer: &BaseConsumer<Context>, last_error: Option<&KafkaError>) {
        let positions = consumer.position().map(|positions| positions.to_topic_map());
        let state = format!("member {} is at {positions:?}, with the last error {last_error:?}", self.number);
        self.shared.last_states.lock()[self.group].push(state);
    }

    fn stay_away(&mut self) {
        let until = Instant::now() + Duration::from_millis(self.random.random_range(ABSENCE_MS));
        while Instant::now() < until && self.shared.stage() == Stage::Churning {
            std::thread::sleep(POLL_INTERVAL);
        }
    }
}
