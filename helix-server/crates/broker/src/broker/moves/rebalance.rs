//! Evens out the cluster once, for `node rebalance`.

use std::collections::BTreeSet;
use std::sync::Arc;

use helix_platform::ids::NodeId;
use helix_platform::ops::reports::moves::{MoveLine, Rebalance, RebalancePlan};
use helix_replication::controller::commands::Command;
use helix_replication::controller::image::ClusterImage;
use helix_replication::controller::moves::{Reason, Reassignment};
use tokio::time::Instant;

use super::planning::{Facts, SUBMIT_TIMEOUT};
use super::report::{MAX_LINES, QUEUED};
use crate::broker::Broker;

impl Broker {
    /// The error is for the operator.
    pub async fn rebalance(&self, wanted: &Rebalance) -> Result<RebalancePlan, String> {
        let mut image = ClusterImage::clone(&self.image());
        check(&image)?;
        let topic = |name: &String| {
            image
                .topic_named(name)
                .map(|it| it.topic_id)
                .ok_or_else(|| format!("there is no topic {name:.300}"))
        };
        let topics: BTreeSet<_> = wanted.release.iter().map(topic).collect::<Result<_, _>>()?;
        let release = Command::Release(topics.into_iter().collect());
        release.clone().apply_to(&mut image).map_err(|error| error.to_string())?;
        let facts = Arc::new(self.facts(&image).await);
        if let Some(node) = image.staying_nodes().find(|node| !facts.responds(*node) && !image.is_dead(*node))
        {
            return Err(format!("node {node} does not respond: start or drain it first"));
        }
        let plan = self.plan(&facts, |balancer| balancer.spread()).await;
        let mut moves: Vec<MoveLine> = plan.iter().filter_map(|one| line(&image, &facts, one)).collect();
        let (partitions, bytes) = (moves.len(), moves.iter().filter_map(|line| line.bytes_left).sum());
        moves.truncate(MAX_LINES);
        if !wanted.dry_run {
            // This also shows that the metadata has a leader.
            let released = self.controller().submit_until(release, Instant::now() + SUBMIT_TIMEOUT).await;
            released.map_err(|error| error.to_string())?;
            self.carry_out(plan, Reason::Balance).await.map_err(|error| error.to_string())?;
        }
        Ok(RebalancePlan { partitions, bytes, moves, placed_by_hand: image.intents().by_hand.len() })
    }
}

fn check(image: &ClusterImage) -> Result<(), String> {
    if !image.moves().is_empty() || image.staying_nodes().count() < image.brokers().count() {
        return Err(
            "partitions are moving, or a node is being drained: wait with `helix-server node status --wait`"
                .to_owned(),
        );
    }
    Ok(())
}

fn line(image: &ClusterImage, facts: &Facts, one: &Reassignment) -> Option<MoveLine> {
    let (topic, from, to) = (image.topic(one.topic_id)?, one.expected.as_ref()?, one.replicas.as_ref()?);
    let bytes = facts.disks.sizes.get(&topic.partitions.get(one.partition as usize)?.group);
    let ids = |nodes: &[NodeId]| nodes.iter().map(|node| node.get()).collect();
    Some(MoveLine {
        topic: topic.name.clone(),
        partition: one.partition,
        from: ids(from),
        to: ids(to),
        bytes_left: bytes.map(|bytes| bytes * to.iter().filter(|node| !from.contains(node)).count() as u64),
        waits_for: QUEUED.to_owned(),
        is_stuck: false,
    })
}
