//! Reports what recoveries have left behind, and takes the operator's decisions about it.

use std::sync::Arc;
use std::time::Duration;

use helix_platform::config::moves::Balance;
use helix_platform::config::topic::TopicConfig;
use helix_platform::ids::{GroupId, NodeId};
use helix_platform::levels::Level;
use helix_platform::ops::reports::losses::{Lost, RecoveryReport};
use helix_platform::ops::reports::moves::Warning;
use helix_platform::ops::reports::recovery_plan::disk_digest;
use helix_replication::controller::commands::Command;
use helix_replication::controller::image::{ClusterImage, PartitionImage, TopicImage};
use helix_replication::controller::recovery::PartitionId;
use helix_replication::partition::reader::by_time;
use helix_replication::partition::view::PartitionView;
use tokio::time::Instant;

use super::Broker;
use super::controller::SubmitError;
use super::moves::planning::SUBMIT_TIMEOUT;

const PARTITIONS_PER_COMMAND: usize = 1000;
const ELECTION_TIME: Duration = Duration::from_secs(6);

impl Broker {
    /// A client that read now could take the end before the gap for the real one, and be reset.
    pub(super) fn awaits_gap(&self, view: &PartitionView) -> bool {
        view.high_watermark() < self.parts.image.load().recoveries().continues_at(view.group)
            && !self.hosted().is_mirror(view.group)
    }

    /// Names this node's disk to a command that is about to give the node up.
    pub fn disk_digest(&self) -> String {
        disk_digest(self.cluster_id(), self.parts.cluster.own_disk())
    }

    pub fn recovery_report(&self) -> RecoveryReport {
        let image = self.image();
        let recoveries = image.recoveries();
        let held = || image.topics().filter(|it| image.is_held(it)).map(|it| it.name.clone()).collect();
        let has_new_disk = |node: &NodeId| {
            self.parts.cluster.supported_by(*node).is_some_and(|(disk, _)| {
                image.broker_of_replica(disk).is_none() && self.liveness().down_for(disk).is_none()
            })
        };
        RecoveryReport {
            held: recoveries.is_holding().then(held),
            with_new_disks: image.brokers().map(|it| it.node).filter(has_new_disk).collect(),
        }
    }

    /// By topic and partition. Looks at all partitions.
    pub fn losses(&self) -> Vec<(String, i32, Vec<Lost>)> {
        let (image, mut all) = (self.image(), Vec::new());
        for topic in image.topics() {
            let losses = (0..)
                .zip(&topic.partitions)
                .map(|(number, it)| (number, image.recoveries().losses_of(it.group)));
            let losses = losses.filter(|(_, losses)| !losses.is_empty());
            all.extend(losses.map(|(number, losses)| (topic.name.clone(), number, losses.to_vec())));
        }
        all
    }

    /// Begins the hold once a forced election of the metadata has ended. One that doesn't end is forced again.
    pub async fn hold_retention(&self) {
        if self.image().levels().helix() >= Level::RECOVERIES {
            let _has_no_leader =
                self.controller().submit_until(Command::Hold, Instant::now() + ELECTION_TIME).await;
        }
    }

    pub async fn release_hold(&self) -> Result<(), SubmitError> {
        if !self.image().recoveries().is_holding() {
            return Ok(());
        }
        self.controller().submit_until(Command::ReleaseHold, Instant::now() + SUBMIT_TIMEOUT).await.map(drop)
    }

    /// Lets these partitions return to their numbers of replicas.
    pub async fn keep_factors(&self, factors: &[(PartitionId, u16)]) -> Result<(), SubmitError> {
        self.submit_in_parts(factors, Command::KeepFactors).await
    }

    /// These partitions keep the number of replicas that an operator has given them.
    pub async fn limit_factors(&self, factors: &[(PartitionId, u16)]) -> Result<(), SubmitError> {
        self.submit_in_parts(factors, Command::LimitFactors).await
    }

    pub(crate) async fn submit_in_parts<T: Clone>(
        &self,
        all: &[T],
        command: fn(Vec<T>) -> Command,
    ) -> Result<(), SubmitError> {
        let has_level = self.image().levels().helix() >= Level::RECOVERIES;
        for part in all.chunks(PARTITIONS_PER_COMMAND).filter(|_| has_level) {
            self.controller().submit_until(command(part.to_vec()), Instant::now() + SUBMIT_TIMEOUT).await?;
        }
        Ok(())
    }

    /// The number of replicas that a partition should have, if it has fewer.
    pub(crate) fn lacked_factor(&self, image: &ClusterImage, partition: &PartitionImage) -> Option<usize> {
        let default = usize::try_from(self.config().default_replication_factor).unwrap_or(1);
        image.recoveries().factor_of(partition.group, default).filter(|it| *it > partition.replicas.len())
    }

    /// The number of replicas that a partition gets back now, with so many running nodes.
    pub fn regained_factor(
        &self,
        image: &ClusterImage,
        partition: &PartitionImage,
        nodes: usize,
    ) -> Option<usize> {
        let factor =
            self.lacked_factor(image, partition).filter(|_| self.config().balance != Balance::Off)?;
        // Two replicas need both nodes, so they would make the partition less available than one.
        let reachable = Some(factor.min(nodes)).filter(|it| *it != 2 || factor == 2);
        reachable.filter(|it| *it > partition.replicas.len() && !helix_raft::planted("replicas-stay-lowered"))
    }

    pub(super) fn lacked_replicas(&self, image: &ClusterImage) -> Option<Warning> {
        let lacking = |topic: &TopicImage| {
            topic.partitions.iter().filter(|it| self.lacked_factor(image, it).is_some()).count()
        };
        let topics = image.topics().take_while(|_| image.recoveries().has_factors());
        let counts = topics.map(|topic| (&topic.name, lacking(topic))).filter(|(_, count)| *count > 0);
        let (first, count) = counts.reduce(|all, next| (all.0, all.1 + next.1))?;
        let how = match self.config().balance {
            Balance::Off => "With helix.balance=off, they don't get them back by themselves",
            _ => "They get them once enough nodes run and have room, so add nodes",
        };
        Some(Warning {
            title: format!("{count} partition(s) have fewer replicas than they should, as in {first}"),
            advice: format!(
                "{how}. `helix-server topics alter TOPIC --replication-factor N` sets the number."
            ),
        })
    }

    pub(super) fn hold_warning(&self, image: &ClusterImage) -> Option<Warning> {
        image.recoveries().is_holding().then(|| Warning {
            title: "Retention, compaction and the automatic creation of topics wait since the metadata was recovered"
                .to_owned(),
            advice: format!(
                "It may have earlier settings. `helix-server cluster release` shows what they would delete.{}{}",
                self.waiting_erasures(image).unwrap_or_default(),
                self.time_until_full().unwrap_or_default()
            ),
        })
    }

    /// Blocks on the logs.
    fn waiting_erasures(&self, image: &ClusterImage) -> Option<String> {
        let with_deadline = image.topics().filter(|it| image.is_held(it)).filter_map(|topic| {
            let config = TopicConfig::resolve(&topic.configs, &self.config());
            let lag_ms = config.compaction.max_lag_ms;
            (config.compacts && lag_ms < i64::MAX).then_some((topic, lag_ms))
        });
        let waiting = Vec::from_iter(with_deadline);
        let is_overdue = |(topic, lag_ms): &&(&Arc<TopicImage>, i64)| {
            topic.partitions.iter().any(|it| self.uncompacted_for_ms(it.group) > Some(*lag_ms))
        };
        let overdue = Vec::from_iter(waiting.iter().filter(is_overdue).map(|(topic, _)| &topic.name));
        let on_this_node = match overdue.first() {
            Some(first) => format!("they are overdue in {} topic(s) such as {first}", overdue.len()),
            None => "none is overdue yet".to_owned(),
        };
        Some(format!(
            " Erasures by max.compaction.lag.ms wait too, in {} topic(s) such as {}. On node {}, {on_this_node}.",
            waiting.len(),
            waiting.first()?.0.name,
            self.node()
        ))
    }

    /// The age of the first record that no pass has seen, in this node's replica.
    fn uncompacted_for_ms(&self, group: GroupId) -> Option<i64> {
        let view = self.partition(group)?;
        let first =
            Some(view.clean_section().end.max(view.log_start())).filter(|it| *it < view.high_watermark())?;
        Some(self.env().unix_ms().saturating_sub(by_time::written_ms(self.wal(&view), &view, first)?))
    }

    fn time_until_full(&self) -> Option<String> {
        let running_s = self.parts.started.elapsed().as_secs_f64();
        let hours = self.dirs().online().filter_map(|dir| {
            let (free_bytes, written_bytes) = (dir.usage().space?.free_bytes, dir.wal.stats().bytes);
            (written_bytes > 0).then(|| free_bytes as f64 / written_bytes as f64 * running_s / 3600.0)
        });
        let time = match hours.reduce(f64::min)? {
            ..0.03 => "less than 2 minutes".to_owned(),
            hours @ ..2.0 => format!("{:.0} minutes", hours * 60.0),
            hours @ ..48.0 => format!("{hours:.0} hours"),
            hours @ ..8760.0 => format!("{:.0} days", hours / 24.0),
            _ => "more than a year".to_owned(),
        };
        Some(format!(" At its rate since its start, node {} has a full disk in {time}.", self.node()))
    }
}
