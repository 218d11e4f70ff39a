//! Steers a producer to the replica in its own rack, which stands in for the leader.
//!
//! Producers send no rack, so they put `helix_rack=NAME` into their client id.

use std::sync::atomic::Ordering;

use helix_kafka::batch::TimestampRule;
use helix_platform::config::topic::{TopicConfig, tier, via_store};
use helix_platform::ids::NodeId;
use helix_platform::ops::conditions::Fitness;
use helix_raft::{GroupId, ReplicaId};
use helix_replication::cluster::leaders::CurrentLeader;
use helix_replication::controller::image::{ClusterImage, TopicImage};
use helix_replication::partition::view::PartitionView;
use helix_replication::peers::handshake::hello::Protocol;
use tokio::time::Instant;

use crate::broker::Broker;

const RACK_KEY: &str = "helix_rack=";

/// Whether a client asks to be steered, to whichever rack.
pub fn names_rack(client_id: &str) -> bool {
    client_id.contains(RACK_KEY)
}

/// A client id that operators recognize, and that is not steered.
pub fn without_rack(client_id: &str) -> String {
    client_id.replace(RACK_KEY, "helix_rack:")
}

/// The longest of these racks that a client id names. Kafka Streams and Spring append to a client id, so the
/// name may go on after anything but a letter or a digit.
fn named_rack<'a>(client_id: &str, racks: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let (_, name) = client_id.split_once(RACK_KEY)?;
    let is_named =
        |rack: &&str| name.strip_prefix(rack).is_some_and(|it| !it.starts_with(char::is_alphanumeric));
    racks.filter(is_named).max_by_key(|rack| rack.len())
}

/// The rack that a client id names, if a node is there.
pub fn rack_of_client<'a>(image: &'a ClusterImage, client_id: &str) -> Option<&'a str> {
    named_rack(client_id, image.brokers().filter_map(|it| it.rack.as_deref()))
}

/// Only the leader may stamp records with its time, and take the copies of a mirror.
fn is_steered(topic: &TopicImage, timestamps: impl FnOnce() -> TimestampRule) -> bool {
    via_store::is_enabled(&topic.configs)
        && !topic.is_mirror()
        && timestamps() != TimestampRule::LogAppendTime
}

impl Broker {
    /// The rack to which a client is steered for this topic, if any.
    pub fn steered_rack<'a>(
        &self,
        image: &'a ClusterImage,
        topic: &TopicImage,
        client_id: &str,
    ) -> Option<&'a str> {
        let timestamps = || TopicConfig::resolve(&topic.configs, &self.config()).timestamps;
        rack_of_client(image, client_id).filter(|_| is_steered(topic, timestamps))
    }

    /// The follower that a client in `rack` should take for the leader of a steered partition; `None` for the
    /// leader itself.
    pub fn stand_in(&self, topic: &TopicImage, group: GroupId, rack: &str, listener: &str) -> Option<NodeId> {
        let (image, is_stopping) = (self.parts.image.load(), self.dirs().is_stopping.load(Ordering::Relaxed));
        let leader = self.live_leader(group).filter(|it| !self.takes_calls_at_any_age(*it))?;
        self.follower_in_rack(group, leader, rack, |follower| {
            !(is_stopping && follower.node == self.node())
                && self.endpoint(&image, follower.node, listener).is_some()
                && self.is_fit_to_stand_in(topic, group, follower.replica)
        })
    }

    /// The leader of a partition as this client should know it, with the true epoch.
    pub fn leader_for(
        &self,
        topic: &TopicImage,
        group: GroupId,
        client_id: &str,
        listener: &str,
    ) -> Option<CurrentLeader> {
        let (leader, image) = (self.current_leader(group)?, self.parts.image.load());
        let rack = self.steered_rack(&image, topic, client_id);
        let stand_in = rack.and_then(|rack| self.stand_in(topic, group, rack, listener));
        Some(CurrentLeader { node: stand_in.unwrap_or(leader.node), ..leader })
    }

    /// Whether this node acts as the leader of a partition for this client. It must do so whenever nodes that
    /// know the same would name it, or the client would go in a circle. So any follower in the client's rack
    /// does, and one that stops goes on until its connections close: the others name it until it is gone.
    pub fn stands_in(&self, topic: &TopicImage, view: &PartitionView, client_id: &str) -> bool {
        let (image, me) = (self.parts.image.load(), self.parts.cluster.own_disk());
        let is_in_sync = || self.leaders().get(view.group).is_some_and(|it| it.in_sync.contains(&me));
        rack_of_client(&image, client_id).is_some_and(|rack| Some(rack) == self.rack())
            && is_steered(topic, || view.config().timestamps)
            && self.live_leader(view.group).is_some_and(|leader| leader != self.node())
            && is_in_sync()
            && self.is_fit_to_stand_in(topic, view.group, me)
    }

    /// Whether this follower sends a producer without idempotence to the leader, although it stands in for
    /// that. Counts as a visit of the producer.
    pub fn redirects(&self, group: GroupId, client: u64) -> bool {
        self.leader_node(group).is_some_and(|it| self.takes_calls_at_any_age(it))
            && self.tier().shared.redirects.lock().refuses(client, Instant::now())
    }

    /// A leader of 0.4.0 may append a forwarded batch after its retry.
    pub(super) fn takes_calls_at_any_age(&self, leader: NodeId) -> bool {
        self.parts.cluster.is_older(leader, Protocol::SAFE_DEFAULTS)
    }

    /// A replica that should lead nothing stands in for nobody, because its clients would know no other node.
    fn is_fit_to_stand_in(&self, topic: &TopicImage, group: GroupId, disk: ReplicaId) -> bool {
        let health = self.health().view();
        let stores = &health.stores;
        let is_own = disk == self.parts.cluster.own_disk();
        let report = if is_own { Some(&stores.own) } else { stores.report_of(disk) };
        let lacks_history = report.is_some_and(|it| !it.is_sound)
            && tier::is_enabled(&topic.configs)
            && stores.reports().any(|it| it.is_sound);
        health.of_replica(disk, group).fitness < Fitness::Demoted && !lacks_history
    }
}

#[test]
fn a_client_id_names_the_longest_rack_that_fits() {
    let rack = |client_id| named_rack(client_id, ["a", "a-1", "eu-west-1b"].into_iter());
    assert_eq!(rack("helix_rack=a"), Some("a"));
    assert_eq!(rack("orders,helix_rack=a-1,team=x"), Some("a-1"));
    assert_eq!(rack("helix_rack=eu-west-1b-StreamThread-1-producer"), Some("eu-west-1b"));
    assert_eq!([rack("a"), rack("helix_rack="), rack("helix_rack=ab"), rack("helix_rack=A")], [None; 4]);
}
