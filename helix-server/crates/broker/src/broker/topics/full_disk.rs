//! Lets retention free a full disk. Its replicas have fallen behind, so they never get to the entries that
//! delete their records. The node asks their leaders instead.

use std::time::Duration;

use helix_platform::ids::NodeId;
use helix_platform::ops::conditions::Fitness;
use helix_raft::GroupId;
use helix_replication::shard::mailbox::{LogStartMessage, ShardMessage};
use tokio::time::Instant;

use crate::broker::Broker;
use crate::broker::calls::typed_request::TypedRequest;

const INTERVAL: Duration = Duration::from_secs(5);
const GROUPS_PER_REQUEST: usize = 2000;

impl Broker {
    /// Runs until it is dropped.
    pub async fn trim_while_full(&self) {
        loop {
            tokio::time::sleep(INTERVAL).await;
            let (health, me) = (self.health().view(), self.parts.cluster.own_disk());
            if !health.has_full_replicas(me) {
                continue;
            }
            for leader in self
                .image()
                .brokers()
                .filter(|it| self.parts.cluster.is_connected(it.node))
                .collect::<Vec<_>>()
            {
                let led = self.leaders().groups_of(leader.replica).into_iter();
                let followed = Vec::from_iter(led.filter(|group| {
                    self.partition(*group).is_some() && health.of_replica(me, *group).fitness == Fitness::Full
                }));
                for groups in followed.chunks(GROUPS_PER_REQUEST) {
                    self.follow_log_starts(leader.node, groups).await;
                }
            }
        }
    }

    async fn follow_log_starts(&self, leader: NodeId, groups: &[GroupId]) {
        let request = |it| TypedRequest::LogStarts(groups.to_vec(), it);
        let starts = self.parts.leader_requests.ask(leader, request, Instant::now() + INTERVAL).await;
        for (group, (epoch, start)) in starts.unwrap_or_default() {
            let of_leader = LogStartMessage::OfLeader { epoch, log_start: start };
            self.parts.shards.send(group, ShardMessage::LogStart(group, of_leader));
        }
    }
}
