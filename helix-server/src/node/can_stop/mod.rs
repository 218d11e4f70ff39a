//! Answers `/health/can-stop`: whether all groups of this node could continue while it is stopped.
//!
//! What this node knows of the others may be out of date: one may have died, restarted or begun to stop a
//! moment ago. So it asks them before it counts them.

mod groups;
mod turn;

use std::collections::{BTreeSet, HashMap};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use futures_util::future::join_all;
use helix_api::handlers::Services;
use helix_broker::broker::Broker;
use helix_platform::config::topic::ISR_SHRINK;
use helix_platform::durable::founded::FoundedCluster;
use helix_platform::ops::readiness::{Readiness, ReadyClock};
use helix_raft::{GroupId, Membership, ReplicaId};
use helix_replication::cluster::peer_rules::stop::{Effect, Nodes};
use helix_replication::cluster::peer_rules::{PeerSnapshot, Reach};
use helix_replication::controller::commands::{BrokerRegistration, METADATA_GROUP};
use helix_replication::controller::image::ClusterImage;
use helix_replication::controller::levels::metadata_replicas;
use helix_replication::peers::handshake::hello::Identity;
use parking_lot::Mutex;
use tokio::time::Instant;

use self::groups::Groups;

/// How long the other nodes may take to respond.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
/// A node that has been ready for less than this doesn't count: leaders announce every second which replicas
/// are in sync, so they may not have noticed yet that it was restarted.
const LEAST_READY_TIME: Duration = Duration::from_secs(2);
/// A node whose disk has stalled for this long gives its groups nothing, whatever the others do.
const USELESS_AFTER_MS: u64 = 30_000;

/// Answers the question once the node belongs to a cluster.
#[derive(Clone, Default)]
pub(super) struct CanStop {
    member: Arc<OnceLock<Member>>,
    promise: Arc<Mutex<Option<Promise>>>,
}

/// The last positive answer.
struct Promise {
    at: Instant,
    counted: BTreeSet<ReplicaId>,
}

struct Member {
    me: Identity,
    founded: Arc<FoundedCluster>,
    /// They are gone when the node stops.
    services: Weak<Services>,
}

impl CanStop {
    /// The node belongs to this cluster.
    pub(super) fn join(&self, me: Identity, services: &Arc<Services>) {
        let founded = Arc::clone(&services.broker.parts.founded);
        let member = Member { me, founded, services: Arc::downgrade(services) };
        // A node joins only once.
        let _set = self.member.set(member);
    }

    /// Returns when this node, which was told to stop, has its turn or has waited long enough.
    pub(super) async fn wait_for_turn(&self, broker: &Broker, own: &ReadyClock) {
        // A stop relies on the nodes that a positive answer has counted, for as long as a restart may take.
        let lasts = Duration::from_millis(broker.config().stop_wait_ms);
        let promise = self.promise.lock().take().filter(|it| it.at.elapsed() < lasts);
        turn::wait(broker, own, promise.map(|it| it.counted).unwrap_or_default()).await;
    }

    /// Whether the node can be stopped, and which groups would be unavailable meanwhile.
    pub(super) async fn check(self) -> Readiness {
        let mut answer = self.check_groups().await;
        let Some(services) = self.member.get().and_then(|member| member.services.upgrade()) else {
            return answer;
        };
        let broker = &services.broker;
        if !answer.is_ready() {
            answer.reasons.extend(services.recovery.recent(broker).await.advice());
        }
        let health = broker.health().view();
        // A secondary directory goes offline first, and the others are still needed then.
        let more = if broker.dirs().is_single() {
            0
        } else {
            broker.config().dir_failure_timeout(false).as_millis() as u64
        };
        if health.own.stalled_for_ms >= USELESS_AFTER_MS + more {
            answer.warnings.append(&mut answer.reasons);
        }
        answer.warnings.extend(health.findings.iter().filter(|it| it.is_fault).map(ToString::to_string));
        answer
    }

    async fn check_groups(&self) -> Readiness {
        let Some(member) = self.member.get() else {
            return Readiness::unready("this node has not joined its cluster yet");
        };
        let Some(broker) = member.services.upgrade().map(|it| Arc::clone(&it.broker)) else {
            return Readiness::unready("this node is stopping already");
        };
        let image = broker.image();
        let registered = image.broker_of_replica(member.me.replica).map(|broker| broker.incarnation);
        if registered != Some(member.me.incarnation) {
            return Readiness::unready("this node doesn't know the cluster's current metadata yet");
        }
        // Each node answers for itself whether it is reachable, stopping or just back.
        let peers = PeerSnapshot::new(member.me.replica, broker.health().view(), Reach::default());
        let (ready, absent) = ask_others(&broker, &image, &peers).await;
        let nodes = Nodes { me: member.me.replica, ready: ready.into_iter().collect() };
        let members = changing_members(&broker, &image).await;
        let mut readiness = member.judge(&broker, &image, &peers, &nodes, &members);
        if readiness.is_ready() {
            *self.promise.lock() = Some(Promise { at: Instant::now(), counted: nodes.ready });
        } else {
            readiness.reasons.extend(absent);
        }
        readiness
    }
}

impl Member {
    /// `members` has the configurations of the groups whose voters may not be their targets.
    fn judge(
        &self,
        broker: &Broker,
        image: &ClusterImage,
        peers: &PeerSnapshot,
        nodes: &Nodes,
        members: &HashMap<GroupId, Membership>,
    ) -> Readiness {
        let (mut without_leader, mut stopped, mut paused) =
            (Groups::default(), Groups::default(), Groups::default());
        let (mut refusing, mut refusing_anyway) = (Groups::default(), Groups::default());
        let mut add = |effect, name: &dyn Fn() -> String| match effect {
            Effect::NoReplica | Effect::Continues => {}
            Effect::Pauses => paused.add(name),
            Effect::NoLeader => without_leader.add(name),
            Effect::Stops => stopped.add(name),
        };
        let metadata_replicas = metadata_replicas(&self.founded, image);
        let info = broker.leaders().get(METADATA_GROUP);
        let on_voters = members.get(&METADATA_GROUP).map(|members| nodes.effect_on(members, info.as_ref()));
        let effect =
            nodes.effect(&metadata_replicas, info.as_ref()).max(on_voters.unwrap_or(Effect::NoReplica));
        add(effect, &|| "the cluster's metadata".to_owned());
        let mut could_shrink = false;
        for topic in image.topics() {
            for (number, partition) in topic.partitions.iter().enumerate() {
                let info = broker.leaders().get(partition.group);
                let effect = match members.get(&partition.group) {
                    Some(members) => nodes.effect_on(members, info.as_ref()),
                    None => nodes.effect(&partition.target_replicas(), info.as_ref()),
                };
                let name = || format!("{}-{number}", topic.name);
                let least = broker
                    .partition(partition.group)
                    .map_or(1, |view| view.config().min_insync_replicas as usize);
                let is_pair = effect == Effect::Pauses && image.expected_in_sync(partition) == 2 && least < 2;
                let shrinks = is_pair && topic.shrinks_isr();
                could_shrink |= is_pair && !shrinks;
                let leaving_to = |partner| peers.effect_of_leaving_to(partition.group, partner);
                let effect = if shrinks { nodes.effect_on_pair(info.as_ref(), leaving_to) } else { effect };
                add(effect, &name);
                if effect == Effect::Continues && nodes.left_in_sync(info.as_ref()) < least {
                    if least < partition.replicas.len() {
                        refusing.add(name);
                    } else {
                        refusing_anyway.add(name);
                    }
                }
            }
        }
        let reasons = [
            without_leader.after("no leader is known"),
            stopped.after("too few other replicas are in sync on nodes that are ready"),
            refusing.after("fewer replicas than min.insync.replicas would be left"),
        ];
        let warnings = [
            paused.after("unavailable while this node is stopped, with only one or two replicas"),
            could_shrink.then(|| format!("topics with two replicas stay available with {ISR_SHRINK}=true")),
            refusing_anyway
                .after("no writes with acks=all while this node is stopped, because of min.insync.replicas"),
        ];
        Readiness {
            reasons: reasons.into_iter().flatten().collect(),
            warnings: warnings.into_iter().flatten().collect(),
        }
    }
}

/// The configurations of this node's groups whose voters may not be their targets.
async fn changing_members(broker: &Broker, image: &ClusterImage) -> HashMap<GroupId, Membership> {
    let changing = image.moves().iter().map(|(group, _)| group).chain([METADATA_GROUP]).collect();
    let standings = broker.parts.shards.standings(Some(&changing), false).await.into_iter();
    standings.filter_map(|status| Some((status.group, status.standing?.membership))).collect()
}

/// The disks of the other nodes that are ready, and why the rest is not.
async fn ask_others(
    broker: &Broker,
    image: &ClusterImage,
    peers: &PeerSnapshot,
) -> (Vec<ReplicaId>, Vec<String>) {
    let others: Vec<_> = image.brokers().filter(|other| other.node != broker.node()).collect();
    let answers = join_all(others.into_iter().map(|other| ask(broker, peers, other))).await;
    let (ready, absent): (Vec<_>, Vec<_>) = answers.into_iter().partition(Result::is_ok);
    (ready.into_iter().flatten().collect(), absent.into_iter().filter_map(Result::err).collect())
}

/// Asks a node whether it is ready.
async fn ask(broker: &Broker, peers: &PeerSnapshot, other: &BrokerRegistration) -> Result<ReplicaId, String> {
    if !peers.counts_without_me(other.replica) {
        return Err(format!("the disk of node {} stores no records", other.node));
    }
    let answer = if broker.liveness().is_alive(other.replica) {
        let deadline = Instant::now() + RESPONSE_TIMEOUT;
        broker.parts.leader_requests.ready_for(other.node, deadline).await
    } else {
        Err("it can't be reached".to_owned())
    };
    match answer {
        Ok(time) if time >= LEAST_READY_TIME => Ok(other.replica),
        Ok(_) => Err(format!("node {} has been ready only for a moment", other.node)),
        Err(reason) => Err(format!("node {} is not ready: {reason}", other.node)),
    }
}
