//! An operator who runs `helix-server cluster recover --execute --yes`, and does what it says. Pauses pass in
//! simulated time.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use helix_platform::ops::http::ClusterHandler;
use helix_raft::GroupId;
use serde_json::{Value, json};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};

use crate::clients::call::Nodes;
use crate::clients::{admin, damaged, mover};
use crate::network::Place;
use crate::process::Process;
use crate::world::World;

const ROUND_PAUSE: Duration = Duration::from_secs(1);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
/// The operator interrupts the command after this time, and repeats it on the next node.
const PATIENCE: Duration = Duration::from_secs(20);
const GIVE_UP_HISTORY: [(&str, &str); 2] =
    [("remote.storage.enable", "false"), ("helix.recover.without.history", "true")];

/// The way to one process.
pub(crate) struct AdminSocket {
    pub(crate) process: Arc<Process>,
    pub(crate) handler: Arc<ClusterHandler>,
}

impl AdminSocket {
    pub(crate) async fn ask(&self, request: Value) -> Result<Value, String> {
        let (handler, (reply, response)) = (Arc::clone(&self.handler), tokio::sync::oneshot::channel());
        self.process.spawn(async move { drop(reply.send(handler(request.to_string().into()).await)) });
        let response = timeout(RESPONSE_TIMEOUT, response).await.ok().and_then(Result::ok);
        Ok(serde_json::from_str(&response.ok_or("no response")??).expect("JSON"))
    }
}

#[derive(Default)]
pub(crate) struct Operator {
    /// The machines that are gone, until the cluster has removed their nodes.
    lost: BTreeSet<Place>,
    /// Tells whether it has ended with success.
    command: Option<JoinHandle<bool>>,
    /// Runs `topics drop-damaged`.
    dropping: Option<JoinHandle<()>>,
    turns: usize,
}

impl Operator {
    pub(crate) fn note_lost(&mut self, place: Place) {
        self.lost.insert(place);
        // Its outcome would say nothing about this machine.
        self.command.take().inspect(JoinHandle::abort);
    }

    pub(crate) fn has_lost_machines(&self) -> bool {
        !self.lost.is_empty()
    }

    /// Starts the command on the next node, unless it is still running.
    pub(crate) async fn act(&mut self, world: &mut World) {
        if let Some(ended) = self.command.take_if(|it| it.is_finished())
            && ended.await.expect("the command doesn't panic")
        {
            self.replace_machines(world);
        }
        if self.command.is_none()
            && let Some(socket) = self.next_socket(world)
        {
            let lost = self.lost.iter().map(|place| place + 1).collect();
            let members = world.members().map(|place| place + 1).collect();
            self.command =
                Some(tokio::spawn(Command { socket, nodes: world.nodes.clone(), lost, members }.run()));
        }
    }

    /// Gives up the corrupt records of the partitions that the plan names, unless it is still doing that.
    pub(crate) fn drop_corrupt_records(&mut self, world: &World) {
        if self.dropping.as_ref().is_none_or(JoinHandle::is_finished)
            && let Some(socket) = world.members().find_map(|it| world.machines[it].admin_socket())
        {
            self.dropping = Some(tokio::spawn(drop_corrupt_records(socket, world.nodes.clone())));
        }
    }

    fn next_socket(&mut self, world: &World) -> Option<AdminSocket> {
        let mut sockets = Vec::from_iter(world.members().filter_map(|it| world.machines[it].admin_socket()));
        self.turns += 1;
        let place = self.turns.checked_rem(sockets.len())?;
        Some(sockets.swap_remove(place))
    }

    fn replace_machines(&mut self, world: &mut World) {
        let is_registered = |place: &Place| {
            world.image().map_or(true, |image| image.brokers().any(|it| it.node.get() as usize == place + 1))
        };
        if !self.lost.iter().any(is_registered) {
            for _ in std::mem::take(&mut self.lost) {
                world.join();
            }
        }
    }
}

/// Repeats the command on one node until it succeeds, and releases nothing.
pub(crate) async fn recover(world: &World, place: Place, lost: &[Place]) {
    loop {
        let socket = world.machines[place].admin_socket().expect("the node runs");
        let lost = lost.iter().map(|place| place + 1).collect();
        let mut command = Command { socket, nodes: world.nodes.clone(), lost, members: vec![place + 1] };
        if command.follow_plans().await.is_ok() {
            return;
        }
        sleep(ROUND_PAUSE).await;
    }
}

struct Command {
    socket: AdminSocket,
    nodes: Nodes,
    lost: Vec<usize>,
    /// The nodes that the operator could start.
    members: Vec<usize>,
}

impl Command {
    async fn run(mut self) -> bool {
        let outcome = self.follow_plans().await;
        tracing::info!(?outcome, "the operator's command has ended");
        outcome.is_ok() && timeout(PATIENCE, mover::release_hold(&self.nodes)).await.is_ok()
    }

    async fn follow_plans(&mut self) -> Result<(), String> {
        let begun = Instant::now();
        let mut plan = self.plan().await?;
        // Closed nodes tell no offsets of groups. The command waits for those as long as the operator
        // usually would.
        let until = begun + if plan["closed_nodes"] == json!([]) { PATIENCE } else { 2 * PATIENCE };
        while Instant::now() < until {
            let progress = self.socket.ask(json!({ "execute": { "plan": plan["id"] } })).await?;
            tracing::info!(%progress, "the operator executes the plan");
            if progress["offline"] == 0 && progress["lost"] == json!([]) {
                return Ok(());
            } else if progress["unannounced"] != 0 {
                plan = self.plan().await?;
            } else if progress["offline"] != 0 && progress["blocked"] == progress["offline"] {
                return Err("it needs a step of the operator".to_owned());
            }
            if progress["remarks"].to_string().contains("Run this command on that node too") {
                return Err("it must run on another node".to_owned());
            }
            self.heed_remarks(&plan, &progress).await;
            sleep(ROUND_PAUSE).await;
        }
        Err("it was interrupted".to_owned())
    }

    /// Gets a plan, and accepts its loss. A node that the cluster doesn't know is left out.
    async fn plan(&mut self) -> Result<Value, String> {
        let plan = loop {
            let error = match self.socket.ask(json!({ "plan": { "lost": self.lost } })).await {
                Ok(plan) => match self.retired_node_to_start(&plan) {
                    Some(node) => {
                        self.lost.push(node);
                        continue;
                    }
                    None => break plan,
                },
                Err(error) => error,
            };
            let unknown = self.lost.iter().position(|node| error.contains(&format!("knows no node {node}:")));
            self.lost.remove(unknown.ok_or(error)?);
        };
        tracing::info!(%plan, "the operator accepts a plan");
        self.nodes.witness().note_plan(plan["finishes_itself"] == true);
        for partition in partitions(&plan).filter(|it| it["steps"] == json!([])) {
            let group = GroupId(partition["group"].as_u64().expect("a group"));
            self.nodes.witness().announce_loss(group, lost_offsets(&partition["loss"]));
        }
        Ok(plan)
    }

    /// Metadata without a quorum may not know yet that a node has left the cluster.
    fn retired_node_to_start(&self, plan: &Value) -> Option<usize> {
        let steps = plan["metadata"]["steps"].as_array()?;
        let mut nodes = steps.iter().filter_map(|step| Some(step["start_node"].as_u64()? as usize));
        nodes.find(|node| !self.members.contains(node) && !self.lost.contains(node))
    }

    async fn heed_remarks(&self, plan: &Value, progress: &Value) {
        let remarks = progress["remarks"].as_array().into_iter().flatten().filter_map(Value::as_str);
        // The operator knows that the store is mounted.
        let is_hopeless =
            |it: &&str| ["it was not described", "has never written"].iter().any(|why| it.contains(why));
        for remark in remarks.filter(is_hopeless) {
            let mut topics = partitions(plan).filter_map(|it| it["topic"].as_str());
            if let Some(topic) = topics.rfind(|topic| remark.starts_with(&format!("{topic}-"))) {
                let change = admin::configure(&self.nodes, Some(topic), &GIVE_UP_HISTORY);
                let _is_repeated = timeout(PATIENCE, change).await;
            }
        }
    }
}

async fn drop_corrupt_records(socket: AdminSocket, nodes: Nodes) {
    let Ok(plan) = socket.ask(json!({ "plan": { "lost": [] } })).await else { return };
    let named = plan["corrupt"].as_array().expect("a list").iter();
    for topic in BTreeSet::from_iter(named.map(|it| it[0].as_str().expect("a topic"))) {
        damaged::drop_all(nodes.clone(), topic.to_owned()).await;
    }
}

fn partitions(plan: &Value) -> std::slice::Iter<'_, Value> {
    plan["partitions"].as_array().expect("a list").iter()
}

fn lost_offsets(loss: &Value) -> Vec<Range<u64>> {
    let offset = |value: &Value| value.as_u64().expect("an offset");
    let exact = loss["offsets"].as_array().into_iter().flatten();
    let from = loss["unknown"]["doubtful_from"].as_u64().or(loss["unknown"]["from"].as_u64());
    exact.map(|it| offset(&it["start"])..offset(&it["end"])).chain(from.map(|it| it..u64::MAX)).collect()
}
