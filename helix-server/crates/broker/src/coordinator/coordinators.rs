//! Starts a coordinator when this node becomes leader of a partition of the topic, and stops it when the
//! leadership ends.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use helix_kafka::coordinator_hash;
use helix_platform::env::{Env, Job, RestartPauses, Task};
use helix_platform::log_limit::LogLimit;
use helix_platform::ordered::CollectOrdered;
use helix_platform::watch;
use helix_raft::GroupId;
use helix_replication::controller::image::internal_topics::is_coordinated;
use helix_replication::controller::image::{ClusterImage, TopicImage};
use helix_replication::partition::view::{Leadership, PartitionView};
use parking_lot::RwLock;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;
use tracing::{debug, error};

use super::late_requests::Connections;
use super::machine::{CoordinatorError, Reply, StateMachine};
use super::partition_log::PartitionLog;
use super::room::Room;
use super::runtime::{Deliver, Ended, Runtime};
use crate::broker::Broker;

/// Calls that one coordinator queues; further callers wait until there is room.
const MAX_WAITING_CALLS: usize = 1024;

/// How long to wait before restarting a coordinator whose append was refused although the leadership goes on.
const RESTART_DELAY: Duration = Duration::from_millis(100);

/// Makes the state machine for a leadership of this partition with this epoch.
pub(super) type NewMachine<M> = Arc<dyn Fn(&PartitionView, i32, Connections) -> M + Send + Sync>;

/// The coordinators of this node that keep their logs in one topic.
pub struct Coordinators<M: StateMachine> {
    broker: Arc<Broker>,
    pub(super) topic: &'static str,
    new_machine: NewMachine<M>,
    deliver: Deliver<M>,
    /// The limits of their state, each with its name in the metrics.
    rooms: Vec<(&'static str, Room)>,
    /// By partition of the topic.
    handles: RwLock<BTreeMap<usize, Handle<M::Call>>>,
    /// The last one of each partition.
    tenures: RwLock<BTreeMap<usize, Tenure>>,
    /// For failures to create or write the topic.
    pub(super) failures: Arc<LogLimit>,
}

/// The time in which this node leads a partition.
#[derive(Debug, Clone)]
pub(super) struct Tenure {
    pub(super) epoch: i32,
    pub(super) connections: Connections,
    pub(super) ended: Option<Instant>,
}

/// Sends calls to one coordinator.
#[derive(Debug)]
struct Handle<C> {
    calls: mpsc::Sender<C>,
    stage: Arc<RwLock<Stage>>,
    /// The partition of its log.
    view: Arc<PartitionView>,
    /// The leadership epoch in which it runs.
    epoch: i32,
}

impl<C> Clone for Handle<C> {
    fn clone(&self) -> Self {
        let Self { calls, stage, view, epoch } = self;
        Self { calls: calls.clone(), stage: Arc::clone(stage), view: Arc::clone(view), epoch: *epoch }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    Loading,
    Serving,
    /// Its log has a record that this release cannot read.
    Unreadable,
}

impl<M: StateMachine> Coordinators<M> {
    pub(super) fn new(
        broker: Arc<Broker>,
        topic: &'static str,
        new_machine: NewMachine<M>,
        deliver: Deliver<M>,
        rooms: Vec<(&'static str, Room)>,
    ) -> Self {
        Self {
            broker,
            topic,
            new_machine,
            deliver,
            rooms,
            handles: RwLock::default(),
            tenures: RwLock::default(),
            failures: Arc::default(),
        }
    }

    pub fn rooms(&self) -> &[(&'static str, Room)] {
        &self.rooms
    }

    pub fn broker(&self) -> &Arc<Broker> {
        &self.broker
    }

    /// `None` if it does not exist yet.
    pub(super) fn topic_image(&self) -> Option<Arc<TopicImage>> {
        self.broker.image().topic_named(self.topic).filter(|topic| is_coordinated(topic)).cloned()
    }

    /// The partition to which a key hashes.
    fn partition_of(&self, key: &str) -> Result<usize, CoordinatorError> {
        let topic = self.topic_image().ok_or(CoordinatorError::NotCoordinator)?;
        Ok(coordinator_hash::partition_of(key, topic.partitions.len()))
    }

    /// Calls the coordinator of a key.
    ///
    /// # Errors
    /// If the coordinator is not on this node, or not ready.
    pub async fn call<T: Send + 'static>(
        &self,
        key: &str,
        call: impl FnOnce(Reply<T>) -> M::Call,
    ) -> Result<T, CoordinatorError> {
        self.handle(self.partition_of(key)?)?.call(call).await
    }

    /// As [`Self::call`], but linearizable: the response includes everything that any coordinator acknowledged
    /// before this call. Without this, a deposed coordinator that does not know it yet could return old
    /// state.
    ///
    /// # Errors
    /// If the coordinator is not on this node (any more), or not ready.
    pub async fn call_confirmed<T: Send + 'static>(
        &self,
        key: &str,
        call: impl FnOnce(Reply<T>) -> M::Call,
    ) -> Result<T, CoordinatorError> {
        self.call_partition_confirmed(self.partition_of(key)?, call).await
    }

    /// The same for the coordinator of a partition.
    pub(super) async fn call_partition_confirmed<T: Send + 'static>(
        &self,
        partition: usize,
        call: impl FnOnce(Reply<T>) -> M::Call,
    ) -> Result<T, CoordinatorError> {
        let handle = self.handle(partition)?;
        handle.check()?;
        // The coordinator has replayed all that it acknowledged itself, and it read the log of its
        // predecessors before it took calls. So it is enough to confirm that it is not deposed.
        if !self.broker.confirm_leadership(handle.view.group, handle.epoch).await {
            return Err(CoordinatorError::NotCoordinator);
        }
        handle.call(call).await
    }

    /// As [`Self::call`], but confirms the leadership afterwards if the response `may_be_outdated`.
    pub(super) async fn call_checked<T: Send + 'static>(
        &self,
        key: &str,
        call: impl FnOnce(Reply<T>) -> M::Call,
        may_be_outdated: impl FnOnce(&T) -> bool,
    ) -> Result<T, CoordinatorError> {
        let handle = self.handle(self.partition_of(key)?)?;
        let response = handle.call(call).await?;
        if may_be_outdated(&response)
            && !self.broker.confirm_leadership(handle.view.group, handle.epoch).await
        {
            return Err(CoordinatorError::NotCoordinator);
        }
        Ok(response)
    }

    /// Calls the coordinator of a partition, which has this Raft group.
    pub(super) async fn call_partition<T: Send + 'static>(
        &self,
        partition: usize,
        group: GroupId,
        call: impl FnOnce(Reply<T>) -> M::Call,
    ) -> Result<T, CoordinatorError> {
        let handle = Some(self.handle(partition)?).filter(|handle| handle.view.group == group);
        handle.ok_or(CoordinatorError::NotCoordinator)?.call(call).await
    }

    fn handle(&self, partition: usize) -> Result<Handle<M::Call>, CoordinatorError> {
        self.handles.read().get(&partition).cloned().ok_or(CoordinatorError::NotCoordinator)
    }

    pub(super) fn last_tenure(&self, key: &str) -> Option<Tenure> {
        self.tenures.read().get(&self.partition_of(key).ok()?).cloned()
    }

    fn all_handles(&self) -> Vec<Handle<M::Call>> {
        self.handles.read().values().cloned().collect()
    }

    /// Calls every coordinator on this node.
    ///
    /// # Errors
    /// If one of them is not ready.
    pub async fn call_all<T: Send + 'static>(
        &self,
        call: impl Fn(Reply<T>) -> M::Call,
    ) -> Result<Vec<T>, CoordinatorError> {
        let partitions: Vec<usize> = self.handles.read().keys().copied().collect();
        let mut responses = Vec::with_capacity(partitions.len());
        for partition in partitions {
            let response = match self.handle(partition) {
                Ok(handle) => handle.call(&call).await,
                Err(error) => Err(error),
            };
            match response {
                Ok(response) => responses.push(response),
                // It has moved to another node, which the client asks too.
                Err(CoordinatorError::NotCoordinator) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(responses)
    }

    /// As [`Self::call_all`], but skips coordinators that are not ready or do not respond before `until`.
    pub async fn call_serving<T: Send + 'static>(
        &self,
        until: Instant,
        call: impl Fn(Reply<T>) -> M::Call,
    ) -> Vec<T> {
        self.call_each(until, call).await.into_iter().flatten().collect()
    }

    /// The same with `None` for each coordinator that is skipped. A slow one delays no other.
    pub async fn call_each<T: Send + 'static>(
        &self,
        until: Instant,
        call: impl Fn(Reply<T>) -> M::Call,
    ) -> Vec<Option<T>> {
        let mut handles = self.all_handles();
        // A deposed coordinator may stay until the next change of any leader.
        handles.retain(Handle::leads);
        let calls = handles.iter().map(|handle| tokio::time::timeout_at(until, handle.call(&call)));
        join_all(calls).await.into_iter().map(|response| response.ok()?.ok()).collect()
    }

    /// Starts and stops coordinators as this node gains and loses leaderships, until `stop` is true.
    pub async fn follow_leadership(self: Arc<Self>, mut stop: watch::Receiver<bool>) {
        let mut leaders = self.broker.leaders().watch();
        let mut topics = self.broker.metadata_applied();
        let mut running: BTreeMap<usize, Running> = BTreeMap::new();
        let mut known = self.broker.image();
        loop {
            leaders.mark_unchanged();
            topics.mark_unchanged();
            self.update_running(&mut running).await;
            self.announce_deleted_topics(&mut known);
            tokio::select! {
                biased;
                _ = stop.wait_for(|stop| *stop) => break,
                changed = leaders.changed() => if changed.is_err() { break },
                changed = topics.changed() => if changed.is_err() { break },
            }
        }
        self.handles.write().clear();
        for (_, coordinator) in running {
            coordinator.stop().await;
        }
    }

    /// The partitions of the topic that this node leads: number, view and epoch.
    fn led(&self) -> BTreeMap<usize, (Arc<PartitionView>, i32)> {
        let Some(topic) = self.topic_image() else { return BTreeMap::new() };
        let led = topic.partitions.iter().enumerate().filter_map(|(number, partition)| {
            let view = self.broker.partition(partition.group)?;
            let leadership = view.leadership();
            leadership.serving.then_some((number, (view, leadership.epoch)))
        });
        led.collect_map()
    }

    async fn update_running(&self, running: &mut BTreeMap<usize, Running>) {
        let led = self.led();
        let ended = running
            .iter()
            .filter(|(partition, coordinator)| !coordinator.leadership.is_current(led.get(partition)));
        let ended: Vec<usize> = ended.map(|(partition, _)| *partition).collect();
        for partition in ended {
            self.handles.write().remove(&partition);
            self.tenures.write().entry(partition).and_modify(|it| it.ended = Some(Instant::now()));
            if let Some(coordinator) = running.remove(&partition) {
                let (topic, epoch) = (self.topic, coordinator.leadership.epoch);
                debug!(topic, partition, epoch, "stopping a coordinator: its leadership has ended");
                coordinator.stop().await;
            }
        }
        for (partition, (view, epoch)) in led {
            running.entry(partition).or_insert_with(|| self.start(partition, view, epoch));
        }
    }

    fn start(&self, partition: usize, view: Arc<PartitionView>, epoch: i32) -> Running {
        let (calls, queue) = mpsc::channel(MAX_WAITING_CALLS);
        let (stop, stopped) = watch::channel(false);
        let stage = Arc::new(RwLock::new(Stage::Loading));
        let leadership = LeadershipId { group: view.group, epoch };
        let handle = Handle { calls, stage: Arc::clone(&stage), view: Arc::clone(&view), epoch };
        self.handles.write().insert(partition, handle);
        let log = PartitionLog::new(
            Arc::clone(&self.broker),
            Arc::clone(&view),
            epoch,
            self.topic,
            Arc::clone(&self.failures),
        );
        let (topic, connections) = (self.topic, self.begin_tenure(partition, epoch));
        let (new_machine, deliver) = (Arc::clone(&self.new_machine), Arc::clone(&self.deliver));
        let env = self.broker.env().clone();
        let task = self.broker.env().spawn(async move {
            let new_runtime = |is_first| {
                Runtime::new(
                    log.clone(),
                    new_machine(&view, epoch, connections.clone()),
                    Arc::clone(&deliver),
                    is_first,
                )
            };
            let ended = run_until_deposed(&env, &log, new_runtime, queue, stopped, &stage).await;
            debug!(topic, partition, epoch, ?ended, "coordinator ended");
        });
        Running { leadership, stop, task }
    }

    fn begin_tenure(&self, partition: usize, epoch: i32) -> Connections {
        let mut tenures = self.tenures.write();
        let connections = match tenures.remove(&partition) {
            // A handover has failed, so no other node has had requests.
            Some(last) if last.epoch == epoch => last.connections,
            Some(last) => last.connections.next(last.epoch, self.broker.next_connection(), last.ended),
            None => Connections::starting_at(self.broker.next_connection(), None),
        };
        tenures.insert(partition, Tenure { epoch, connections: connections.clone(), ended: None });
        connections
    }

    /// Notifies the coordinators of deleted topics, so that they delete the offsets committed for them.
    fn announce_deleted_topics(&self, known: &mut Arc<ClusterImage>) {
        let now = self.broker.image();
        let changes = now.topics_changed_since(known).into_iter();
        let deleted: Vec<String> = changes
            .filter(|change| change.now.is_none())
            .filter_map(|change| Some(change.before?.name.clone()))
            .collect();
        *known = now;
        if deleted.is_empty() {
            return;
        }
        let handles = self.all_handles();
        // In a task of its own: a coordinator that is still loading takes no calls yet, and must not delay
        // the start and stop of others.
        self.broker.env().spawn(async move {
            for handle in handles {
                let Some(call) = M::topics_deleted(&deleted) else { return };
                if handle.calls.send(call).await.is_err() {
                    debug!("a coordinator stopped before it was notified of deleted topics");
                }
            }
        });
    }
}

impl<C> Handle<C> {
    async fn call<T: Send + 'static>(&self, call: impl FnOnce(Reply<T>) -> C) -> Result<T, CoordinatorError> {
        self.check()?;
        let (reply, response) = oneshot::channel();
        if self.calls.send(call(Reply::new(reply))).await.is_err() {
            return Err(CoordinatorError::NotCoordinator);
        }
        response.await.map_err(|_| CoordinatorError::NotCoordinator)
    }

    fn leads(&self) -> bool {
        self.view.leadership() == Leadership { epoch: self.epoch, serving: true }
    }

    fn check(&self) -> Result<(), CoordinatorError> {
        // Without contact to a majority, another node may already lead and have newer state. The same holds
        // if leadership has ended but this handle has not been removed yet.
        if !self.leads() || !self.view.quorum_contact() {
            return Err(CoordinatorError::NotCoordinator);
        }
        match *self.stage.read() {
            Stage::Loading => Err(CoordinatorError::Loading),
            Stage::Serving => Ok(()),
            Stage::Unreadable => Err(CoordinatorError::NotAvailable),
        }
    }
}

/// Identifies the leadership during which a coordinator runs.
#[derive(Debug, Clone, Copy)]
struct LeadershipId {
    /// The Raft group of the partition. A recreated topic has new groups, which may be in the same epoch.
    group: GroupId,
    epoch: i32,
}

impl LeadershipId {
    fn is_current(self, led: Option<&(Arc<PartitionView>, i32)>) -> bool {
        led.is_some_and(|(view, epoch)| (view.group, *epoch) == (self.group, self.epoch))
    }
}

struct Running {
    leadership: LeadershipId,
    stop: watch::Sender<bool>,
    task: Task<()>,
}

impl Running {
    async fn stop(self) {
        self.stop.send_replace(true);
        if let Err(error) = self.task.await {
            error!(%error, "a coordinator's task failed");
        }
    }
}

/// Runs a coordinator until its leadership ends. During a handover of leadership, appends are refused. If the
/// handover then fails, this node keeps leading and the coordinator starts again, as it does after a panic.
async fn run_until_deposed<M: StateMachine>(
    env: &Env,
    log: &PartitionLog,
    new_runtime: impl Fn(bool) -> Runtime<M> + Send + Sync,
    mut queue: mpsc::Receiver<M::Call>,
    mut stop: watch::Receiver<bool>,
    stage: &RwLock<Stage>,
) -> Ended {
    let mut first = true;
    let mut pauses = RestartPauses::new();
    loop {
        let begun = Instant::now();
        let serve = || *stage.write() = Stage::Serving;
        let run = Box::pin(async { new_runtime(first).run(&mut queue, &mut stop, serve).await });
        let ended = env.run_job(Job::PartitionCoordinator, run).await;
        *stage.write() = if ended == Some(Ended::Unreadable) { Stage::Unreadable } else { Stage::Loading };
        let pause = match ended {
            Some(Ended::NotLeader) if log.is_led() => RESTART_DELAY,
            Some(ended) => return ended,
            None => pauses.after_run_of(begun.elapsed()),
        };
        tokio::select! {
            biased;
            _ = stop.wait_for(|stop| *stop) => return Ended::Stopped,
            () = tokio::time::sleep(pause) => first = false,
        }
    }
}

#[cfg(test)]
mod tests {
    use helix_platform::config::BrokerConfig;
    use helix_platform::config::topic::TopicConfig;

    use super::*;

    fn view() -> Arc<PartitionView> {
        let config = Arc::new(TopicConfig::resolve(&Default::default(), &BrokerConfig::default()));
        Arc::new(PartitionView::new(GroupId(1), config, 0, 0, Default::default()))
    }

    #[test]
    fn a_coordinator_belongs_to_one_leadership_of_one_group() {
        let led = (view(), 3);
        assert!(LeadershipId { group: GroupId(1), epoch: 3 }.is_current(Some(&led)));
        assert!(!LeadershipId { group: GroupId(1), epoch: 2 }.is_current(Some(&led)));
        assert!(
            !LeadershipId { group: GroupId(9), epoch: 3 }.is_current(Some(&led)),
            "the topic was recreated"
        );
        assert!(!LeadershipId { group: GroupId(1), epoch: 3 }.is_current(None));
    }

    #[test]
    fn a_handle_refuses_calls_after_its_leadership_has_ended() {
        let view = view();
        let (calls, _queue) = mpsc::channel::<()>(1);
        let stage = Arc::new(RwLock::new(Stage::Loading));
        let handle = Handle { calls, stage: Arc::clone(&stage), view: Arc::clone(&view), epoch: 3 };
        assert_eq!(handle.check(), Err(CoordinatorError::NotCoordinator), "the node does not lead");
        view.set_leadership(Leadership { epoch: 3, serving: true });
        assert_eq!(handle.check(), Err(CoordinatorError::NotCoordinator), "no contact to a majority");
        view.set_quorum_contact(true, 1);
        assert_eq!(handle.check(), Err(CoordinatorError::Loading));
        *stage.write() = Stage::Serving;
        assert_eq!(handle.check(), Ok(()));
        for ended in [Leadership { epoch: 3, serving: false }, Leadership { epoch: 4, serving: true }] {
            view.set_leadership(ended);
            assert_eq!(handle.check(), Err(CoordinatorError::NotCoordinator), "{ended:?}");
        }
        view.set_leadership(Leadership { epoch: 3, serving: true });
        *stage.write() = Stage::Unreadable;
        assert_eq!(handle.check(), Err(CoordinatorError::NotAvailable));
    }
}
