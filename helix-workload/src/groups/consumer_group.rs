//! Runs the members of one group with the consumer protocol.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::runtime::Runtime;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::timeout;

use super::consumer_member::{Beat, ConsumerMember};
use super::observer::GroupObserver;
use super::owners::{MemberStates, Owners};
use crate::client::TopicSpec;
use crate::transactions::RequestError;
use crate::wait::{self, TimedOut};

/// A group could not be run, or its coordinator has made a mistake.
#[derive(Debug, thiserror::Error)]
pub enum GroupError {
    /// The members' thread could not be started.
    #[error("starting members: {0}")]
    Start(#[from] io::Error),
    /// A member could not connect.
    #[error(transparent)]
    Request(#[from] RequestError),
    /// Something took too long.
    #[error(transparent)]
    TimedOut(#[from] TimedOut),
    /// A partition had two owners, or a member got an error that ends a client.
    #[error("{0}")]
    Fault(String),
}

/// What the members report.
struct Reports {
    owners: Owners,
    /// By member, when it sent its last heartbeat that was accepted.
    accepted: BTreeMap<usize, Instant>,
}

/// Members that subscribe to one topic. They are numbered from 0. Dropping it ends them without leaving.
pub struct ConsumerGroup {
    runtime: Runtime,
    observer: GroupObserver,
    partitions: i32,
    reports: Arc<Mutex<Reports>>,
    connected: Vec<ConsumerMember>,
    /// A member leaves when its sender is dropped.
    running: BTreeMap<usize, (oneshot::Sender<()>, JoinHandle<()>)>,
}

impl ConsumerGroup {
    /// Connects the members one after the other, so that they don't overflow a broker's listen queue.
    pub fn connect(
        bootstrap: &str,
        group: &str,
        topic: &TopicSpec,
        members: usize,
    ) -> Result<Self, GroupError> {
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
        let connect = |_| runtime.block_on(ConsumerMember::connect(bootstrap, group, &topic.name));
        let connected = (0..members).map(connect).collect::<Result<_, _>>()?;
        let brokers: Vec<String> = bootstrap.split(',').map(str::to_owned).collect();
        let partitions = topic.partitions.cast_signed();
        let owners = Owners::new(members, topic.partitions as usize);
        Ok(Self {
            runtime,
            observer: GroupObserver::new(&brokers, group, &topic.name, partitions),
            partitions,
            reports: Arc::new(Mutex::new(Reports { owners, accepted: BTreeMap::new() })),
            connected,
            running: BTreeMap::new(),
        })
    }

    /// Lets all members join at once, and does not wait for them.
    pub fn join(&mut self) {
        for (number, member) in self.connected.drain(..).enumerate() {
            let (stay, stays) = oneshot::channel();
            let reports = Arc::clone(&self.reports);
            let task = self.runtime.spawn(async move {
                if let Err(error) = run_member(member, number, &reports, stays).await {
                    reports.lock().owners.fault.get_or_insert(format!("member {number}: {error}"));
                }
            });
            self.running.insert(number, (stay, task));
        }
    }

    /// Waits until all members have the same epoch, and the partitions are spread evenly over them.
    pub fn await_stable(&self, deadline: Duration) -> Result<MemberStates, GroupError> {
        self.await_members("the group to be stable", deadline, |reports| reports.owners.unstable())
    }

    /// Waits until the coordinator has accepted a new heartbeat of every member.
    pub fn await_heartbeats(&self, deadline: Duration) -> Result<MemberStates, GroupError> {
        let since = Instant::now();
        self.await_members("a heartbeat of every member", deadline, |reports| {
            let is_silent = |number: &&usize| reports.accepted.get(*number).is_none_or(|sent| *sent < since);
            reports.owners.members.keys().find(is_silent).map(|number| format!("none of member {number}"))
        })
    }

    fn await_members(
        &self,
        what: &str,
        deadline: Duration,
        complaint: impl Fn(&Reports) -> Option<String>,
    ) -> Result<MemberStates, GroupError> {
        wait::until(what, deadline, || {
            let reports = self.reports.lock();
            match &reports.owners.fault {
                Some(fault) => Ok(Err(GroupError::Fault(fault.clone()))),
                None => complaint(&reports).map_or_else(|| Ok(Ok(reports.owners.members.clone())), Err),
            }
        })?
    }

    /// Waits until the coordinator describes the group as stable, with one owner for each partition.
    pub fn await_described_as_stable(&mut self, deadline: Duration) -> Result<(), GroupError> {
        Ok(wait::until("the description of a stable group", deadline, || {
            let group = self.runtime.block_on(self.observer.describe()).map_err(|error| error.to_string())?;
            let mut owned: Vec<i32> = group.members.iter().flat_map(|(_, owned)| owned).copied().collect();
            owned.sort_unstable();
            let is_whole = owned.iter().copied().eq(0..self.partitions);
            if group.is_stable() && group.members.len() == self.running.len() && is_whole {
                return Ok(());
            }
            Err(format!("{} with {} members, which own {}", group.state, group.members.len(), owned.len()))
        })?)
    }

    /// Lets these members leave at once, and waits until they have.
    pub fn leave(&mut self, members: impl IntoIterator<Item = usize>) -> Result<(), GroupError> {
        let leaving = members.into_iter().filter_map(|number| self.running.remove(&number));
        let tasks: Vec<JoinHandle<()>> = leaving.map(|(_, task)| task).collect();
        for task in tasks {
            self.runtime.block_on(task).map_err(|error| GroupError::Fault(error.to_string()))?;
        }
        self.reports.lock().owners.fault.clone().map_or(Ok(()), |fault| Err(GroupError::Fault(fault)))
    }
}

async fn run_member(
    mut member: ConsumerMember,
    number: usize,
    reports: &Mutex<Reports>,
    mut stays: oneshot::Receiver<()>,
) -> Result<(), RequestError> {
    loop {
        let sent = Instant::now();
        let beat = member.heartbeat().await?;
        reports.lock().record(number, &member, beat, sent);
        if timeout(beat.pause(), &mut stays).await.is_ok() {
            reports.lock().owners.leaves(number);
            return member.leave().await;
        }
    }
}

impl Reports {
    fn record(&mut self, number: usize, member: &ConsumerMember, beat: Beat, sent: Instant) {
        self.owners.owns(number, member.epoch(), member.partitions().collect());
        match beat {
            Beat::Accepted(_) => drop(self.accepted.insert(number, sent)),
            Beat::Fenced => self.owners.fenced(number),
            Beat::Failed => {}
        }
    }
}
