//! Collects the metrics of topics, partitions and consumer groups. It reads what their owners publish, on a
//! thread of its own. Only coordinators get requests, and leaders of partitions that have no replica on this
//! node.

mod broker;
mod remote;
mod uncommitted;

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use helix_broker::broker::Broker;
use helix_broker::coordinator::groups::call::{GroupCall, GroupMetrics, OffsetMetrics};
use helix_broker::coordinator::lag::{self, EmptyEnds};
use helix_broker::coordinator::node_call::Place;
use helix_broker::coordinator::transactions::call::TransactionCall;
use helix_platform::budget::Budget;
use helix_platform::ops::journal::NO_COMMIT;
use helix_platform::ops::metrics::{
    BrokerSample, ClusterSample, CompactedSample, GroupSample, OfflinePartition, OffsetSample,
    PartitionSample, QuorumSample, Surveyed, TopicRequests, TopicSample, Traffic,
};
use helix_platform::ops::reports::share_offsets::Backlog;
use helix_platform::ordered::{CollectOrdered, OrderBy};
use helix_raft::GroupId;
use helix_replication::controller::commands::METADATA_GROUP;
use helix_replication::controller::image::hosted::HostedPartitions;
use helix_replication::controller::image::{ClusterImage, TopicImage};
use helix_replication::partition::reader::{by_time, dirt};
use helix_replication::partition::view::PartitionView;
use parking_lot::Mutex;
use tokio::time::{Instant, timeout_at};
use uuid::Uuid;

use self::remote::Growth;
use crate::handlers::Services;
use crate::monitor::open_transactions;

/// How long coordinators and other nodes may take to respond. Prometheus gives up after 10 s.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);

/// The transactions that a node names. Each has a series of its own.
const MAX_NAMED_TRANSACTIONS: usize = 10;

/// Takes surveys for the metrics, and remembers the last one.
pub struct Surveyor {
    /// Allows one survey at a time.
    turn: Budget,
    memory: Arc<Mutex<Memory>>,
    is_for_console: bool,
}

/// What a survey needs to know of the last one.
#[derive(Default)]
struct Memory {
    /// Traffic by topic. The counts of a replica restart at 0 when it is opened again; these never go down.
    topics: HashMap<Uuid, Traffic>,
    /// The part of each replica in `topics`.
    counted: HashMap<GroupId, Traffic>,
    requests: HashMap<Uuid, TopicRequests>,
    /// When the first records after committed offsets were written; `None` if the survey has put that off.
    /// This saves reading the log's index again for groups that don't move.
    written_ms: HashMap<(GroupId, i64), Option<i64>>,
    /// By committed offset, where the next record is at the earliest. A marker in between may be much older.
    next_records: HashMap<(GroupId, i64), i64>,
    /// Partitions without a replica on this node.
    growth: HashMap<GroupId, Growth>,
    /// The partitions without a leader, and the versions of what they were found in.
    without_leader: Option<(Arc<[OfflinePartition]>, Versions)>,
}

/// Of the metadata and the leaders, and which nodes run.
type Versions = (u64, u64, Vec<bool>);

impl Surveyor {
    pub fn new() -> Self {
        Self { turn: Budget::new(1), memory: Arc::default(), is_for_console: false }
    }

    /// Its surveys also have the partitions in which a group has yet to commit, but no [`BrokerSample`].
    pub(crate) fn for_console() -> Self {
        Self { is_for_console: true, ..Self::new() }
    }

    /// Collects everything that this node reports; `None` if the node is stopping, or a disk fails meanwhile.
    pub async fn survey(self: &Arc<Self>, services: Arc<Services>) -> Option<Surveyed> {
        let (surveyor, turns) = (Arc::clone(self), services.turns.clone());
        let client = turns.key(("survey", self.is_for_console));
        turns.run(client, async move { surveyor.survey_in_turns(services).await }).await?
    }

    async fn survey_in_turns(&self, services: Arc<Services>) -> Option<Surveyed> {
        let turn = self.turn.acquire(1).await;
        let deadline = Instant::now() + RESPONSE_TIMEOUT;
        let broker = Arc::clone(&services.broker);
        let groups = services.groups.call_each(deadline, GroupCall::Survey).await;
        let silent_coordinators = groups.iter().filter(|it| it.is_none()).count() as u64;
        let mut groups: Vec<GroupMetrics> = groups.into_iter().flatten().flatten().collect();
        if self.is_for_console {
            uncommitted::add(&broker.image(), &mut groups);
        }
        let (quorum, remote_high_watermarks, empty_ends, counts) = tokio::join!(
            self.quorum(&broker, deadline),
            remote::high_watermarks(&broker, &groups, deadline),
            lag::empty_ends(&broker, partitions_of(&broker.image(), &groups)),
            services.transactions.call_serving(deadline, TransactionCall::Count),
        );
        let unread = self.unread_elsewhere(&broker, &groups, &remote_high_watermarks);
        let remote_written_ms = lag::written_at(&broker, unread).await;
        let (memory, has_broker) = (Arc::clone(&self.memory), !self.is_for_console);
        let (env, dirs) = (broker.env().clone(), Arc::clone(broker.dirs()));
        let collect = move || {
            let before = std::mem::take(&mut *memory.lock());
            let survey = Survey::new(&broker, before, remote_high_watermarks, empty_ends);
            let (sample, now) = Survey { remote_written_ms, ..survey }.collect(groups, has_broker);
            *memory.lock() = now;
            sample
        };
        // The thread continues even if the caller is gone, so a task holds the turn.
        let collecting = env.spawn_blocking(collect);
        let collected = env.spawn(async move {
            let _turn = turn;
            dirs.unless_failed(collecting).await
        });
        let Surveyed { cluster: mut sample, broker } = collected.await.ok()??.ok()?;
        sample.transactional_ids = counts.iter().map(|(ids, _)| *ids as u64).sum();
        sample.open_transactional_ids = counts.iter().map(|(_, open)| *open as u64).sum();
        sample.transactions.blocking.truncate(MAX_NAMED_TRANSACTIONS);
        open_transactions::add_ids(&services.transactions, &mut sample.transactions.blocking).await;
        Some(Surveyed {
            cluster: sample,
            broker: broker.map(|it| BrokerSample { quorum, silent_coordinators, ..it }),
        })
    }

    async fn quorum(&self, broker: &Broker, deadline: Instant) -> Option<QuorumSample> {
        if self.is_for_console {
            return None;
        }
        let status = timeout_at(deadline, broker.parts.shards.status(METADATA_GROUP)).await.ok()??;
        Some(broker::quorum(broker, &status))
    }

    /// The first unread records of these groups in the partitions with these high watermarks.
    fn unread_elsewhere(
        &self,
        broker: &Broker,
        groups: &[GroupMetrics],
        high_watermarks: &HashMap<GroupId, Option<i64>>,
    ) -> BTreeSet<Place> {
        let (image, memory) = (broker.image(), self.memory.lock());
        let unread = groups.iter().flat_map(|group| &group.offsets).filter_map(
            |OffsetMetrics { key, offset, .. }| {
                let group = remote::group_of(&image, &key.topic, key.partition)?;
                let next = memory.next_records.get(&(group, *offset)).unwrap_or(offset);
                (*high_watermarks.get(&group)? > Some(*next)).then_some((group, *next))
            },
        );
        unread.collect_set()
    }
}

/// The partitions for which these groups have offsets.
fn partitions_of(image: &ClusterImage, groups: &[GroupMetrics]) -> BTreeSet<GroupId> {
    let keys = groups.iter().flat_map(|group| &group.offsets).map(|committed| &committed.key);
    keys.filter_map(|key| remote::group_of(image, &key.topic, key.partition)).collect()
}

/// One survey.
struct Survey<'a> {
    broker: &'a Broker,
    image: Arc<ClusterImage>,
    max_series: usize,
    /// High watermarks of partitions without a replica on this node.
    remote_high_watermarks: HashMap<GroupId, Option<i64>>,
    /// When their first unread records were written.
    remote_written_ms: HashMap<Place, i64>,
    empty_ends: EmptyEnds,
    before: Memory,
    now: Memory,
}

impl<'a> Survey<'a> {
    fn new(
        broker: &'a Broker,
        mut before: Memory,
        remote_high_watermarks: HashMap<GroupId, Option<i64>>,
        empty_ends: EmptyEnds,
    ) -> Self {
        let max_series = broker.config().metrics_max_series;
        let now_ms = broker.env().unix_ms();
        let grown = remote_high_watermarks.iter().map(|(group, high_watermark)| {
            let mut growth = before.growth.remove(group).unwrap_or_default();
            if let Some(high_watermark) = high_watermark {
                growth.record(now_ms, *high_watermark);
            }
            (*group, growth)
        });
        let now = Memory { growth: grown.collect(), ..Memory::default() };
        let (image, remote_written_ms) = (broker.image(), HashMap::new());
        Self { broker, image, max_series, remote_high_watermarks, remote_written_ms, empty_ends, before, now }
    }

    fn collect(mut self, groups: Vec<GroupMetrics>, has_broker: bool) -> (Surveyed, Memory) {
        let mut sample = ClusterSample {
            is_controller: self.broker.leader_node(METADATA_GROUP) == Some(self.broker.node()),
            is_cut_off: self.broker.is_cut_off(),
            transactions: open_transactions::led_here(self.broker),
            max_series: self.max_series,
            ..ClusterSample::default()
        };
        let hosted = self.broker.hosted();
        // A topic that has moved away keeps its counters.
        let ids =
            hosted.topics().map(|it| it.topic_id).chain(self.before.topics.keys().copied()).collect_set();
        let mut topics = Vec::from_iter(ids.into_iter().filter_map(|id| hosted.image.topic(id)));
        // Older topics come first, so that new ones don't displace them when series are left out.
        topics.order_by_key(|topic| topic.partitions.first().map(|first| first.group));
        let brokers = self.brokers_to_report();
        let offline = if brokers.is_some() { self.without_leader() } else { Arc::default() };
        sample.without_leader = offline.len() as u64;
        self.now.requests = std::mem::take(&mut self.before.requests);
        let broker = has_broker.then(|| BrokerSample {
            brokers,
            offline,
            ..broker::sample(self.broker, &hosted, &topics, &mut self.now.requests)
        });
        for topic in topics {
            let topic = self.topic(&hosted, topic, &mut sample);
            if !topic.partitions.is_empty() || topic.traffic != Traffic::default() {
                sample.topics.push(topic);
            }
        }
        sample.groups = groups.into_iter().map(|group| self.group(group)).collect();
        (Surveyed { cluster: sample, broker }, self.now)
    }

    /// The number of running nodes, if this one reports for the whole cluster: it has the lowest id of them.
    /// The leader of the metadata can't do it, because it may be missing for the same reason as other
    /// leaders.
    fn brokers_to_report(&self) -> Option<u64> {
        let mut running = self.image.brokers().map(|it| it.node).filter(|node| self.broker.is_running(*node));
        (running.next()? == self.broker.node()).then(|| 1 + running.count() as u64)
    }

    /// Looks at all partitions, but only after a change.
    fn without_leader(&mut self) -> Arc<[OfflinePartition]> {
        let (broker, index, image) = (self.broker, self.broker.metadata_index(), self.broker.image());
        let running = image.brokers().map(|it| broker.is_running(it.node)).collect();
        let versions = (index, broker.leaders().watch().get(), running);
        let offline = match self.before.without_leader.take() {
            Some((offline, known)) if known == versions => offline,
            _ => broker::offline_partitions(broker, &image),
        };
        self.now.without_leader = Some((Arc::clone(&offline), versions));
        offline
    }

    fn topic(
        &mut self,
        hosted: &HostedPartitions,
        topic: &TopicImage,
        sample: &mut ClusterSample,
    ) -> TopicSample {
        let mut traffic = self.before.topics.get(&topic.topic_id).copied().unwrap_or_default();
        let (name, mut partitions) = (Arc::<str>::from(topic.name.as_str()), Vec::new());
        for (number, partition) in hosted.of(topic) {
            let Some(view) = self.broker.partition(partition.group) else { continue };
            let counts = view.traffic();
            if counts != Traffic::default() {
                traffic.add(
                    counts.since(self.before.counted.get(&partition.group).copied().unwrap_or_default()),
                );
                self.now.counted.insert(partition.group, counts);
            }
            if let Some(report) = dirt::report(self.broker.wal(&view), &view) {
                let delay_ms =
                    report.due_since_ms.map_or(0, |since_ms| self.broker.env().unix_ms() - since_ms);
                sample.compaction_delay_seconds =
                    sample.compaction_delay_seconds.max(delay_ms.max(0) as u64 / 1000);
                sample.compacted.push(CompactedSample {
                    topic: Arc::clone(&name),
                    partition: number,
                    report,
                });
            }
            if !view.leadership().serving {
                continue;
            }
            let (in_sync, replicas) =
                (u64::from(view.in_sync()), self.image.expected_in_sync(partition) as u64);
            sample.under_replicated += u64::from(in_sync < replicas);
            sample.below_min_isr += u64::from(in_sync < u64::from(view.min_in_sync()));
            partitions.push(PartitionSample {
                partition: number,
                log_start: view.log_start(),
                high_watermark: view.high_watermark(),
                in_sync,
                replicas,
            });
        }
        self.now.topics.insert(topic.topic_id, traffic);
        let leads_first = partitions.first().is_some_and(|first| first.partition == 0);
        TopicSample {
            name,
            partition_count: leads_first.then_some(topic.partitions.len() as u64),
            traffic,
            partitions,
        }
    }

    fn group(&mut self, group: GroupMetrics) -> GroupSample {
        let (mut offsets, mut late_topic) = (Vec::with_capacity(group.offsets.len()), None);
        for committed in group.offsets {
            // Each topic gets one age at least, so that no late group goes unnoticed.
            let needs_age = late_topic.as_ref() != Some(&committed.key.topic);
            let Some(offset) = self.offset(committed, needs_age) else { continue };
            if offset.lag_seconds.is_some_and(|seconds| seconds > 0.0) {
                late_topic = Some(Arc::clone(&offset.topic));
            }
            offsets.push(offset);
        }
        GroupSample { id: group.id, members: group.members as u64, offsets }
    }

    /// The lag of a committed offset; `None` if the partition no longer exists.
    fn offset(&mut self, committed: OffsetMetrics, needs_age: bool) -> Option<OffsetSample> {
        let OffsetMetrics { key, offset, backlog } = committed;
        let topic = self.image.topic_named(&key.topic)?;
        let group = topic.partitions.get(usize::try_from(key.partition).ok()?)?.group;
        let view = remote::current_replica(self.broker, group);
        let high_watermark = match &view {
            Some(view) => Some(view.high_watermark()),
            None => self.remote_high_watermarks.get(&group).copied().flatten(),
        };
        let is_behind = view.is_none() && self.broker.partition(group).is_some();
        let records_end = high_watermark.map(|end| {
            // A replica that is behind has found an earlier end.
            let empty = self.empty_ends.get(&group).filter(|_| !is_behind);
            empty.map_or(end, |empty| empty.start)
        });
        let unread = match (offset, &view) {
            (NO_COMMIT, Some(view)) => Some(view.log_start()),
            // The start is unknown here, but a leader knows no time if retention has emptied its partition.
            (NO_COMMIT, None) => self.remote_written_ms.contains_key(&(group, offset)).then_some(0),
            _ => Some(offset),
        };
        let losses = self.image.recoveries().losses_of(group);
        let lag =
            records_end.zip(unread).map(|(end, unread)| Backlog::lag(backlog, unread, end, losses) as u64);
        let next = self.next_record(group, offset);
        let written_ms = match (lag, &view) {
            (None | Some(0), _) => None,
            (Some(_), Some(view)) => self.written_ms(view, next, needs_age),
            (Some(_), None) => {
                let estimate = || self.now.growth.get(&group)?.written_ms(next);
                self.remote_written_ms.get(&(group, next)).copied().or_else(estimate)
            }
        };
        let age = |written_ms: i64| (self.broker.env().unix_ms() - written_ms).max(0) as f64 / 1000.0;
        let lag_seconds = if lag == Some(0) { Some(0.0) } else { written_ms.map(age) };
        Some(OffsetSample { topic: key.topic, partition: key.partition, offset, lag, lag_seconds })
    }

    /// Skips the markers that followed a committed offset when its group had no lag.
    fn next_record(&mut self, group: GroupId, offset: i64) -> i64 {
        let empty = self.empty_ends.get(&group).filter(|empty| empty.contains(&offset));
        let next = empty.map(|empty| empty.end).or(self.before.next_records.get(&(group, offset)).copied());
        self.now.next_records.extend(next.map(|next| ((group, offset), next)));
        next.unwrap_or(offset)
    }

    /// When the first remaining record at or after `offset` was written. That may need the disk, so beyond
    /// `max_series` it is put off until the next survey finds that the group has not moved.
    fn written_ms(&mut self, view: &PartitionView, offset: i64, is_needed: bool) -> Option<i64> {
        let at = (view.group, offset.max(view.log_start()));
        let is_due = is_needed
            || self.now.written_ms.len() < self.max_series
            || self.before.written_ms.contains_key(&at);
        let known = [&self.now, &self.before].into_iter().find_map(|it| *it.written_ms.get(&at)?);
        let read = || is_due.then(|| by_time::written_ms(self.broker.wal(view), view, at.1))?;
        let written_ms = known.or_else(read);
        self.now.written_ms.insert(at, written_ms);
        written_ms
    }
}
