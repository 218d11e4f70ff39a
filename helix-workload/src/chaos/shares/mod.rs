//! A share group during faults. It must receive every record of the plain load, and none again after a broker
//! has confirmed its acceptance.
//!
//! Each `member` uses the protocol directly, and has a `session` with each leader of its partitions.
//! `checker` is pure.

mod checker;
mod member;
mod session;
mod shared;

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use kafka_protocol::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition as Start, AlterShareGroupOffsetsRequestTopic as Starts,
};
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::{
    AlterShareGroupOffsetsRequest, ApiVersionsRequest, IncrementalAlterConfigsRequest,
};
use tokio::runtime::{Builder, Runtime};

use super::clients::PARTITIONS;
use super::error::ChaosError;
use crate::client::ClusterClient;
use crate::cluster::DEADLINE;
use crate::transactions::{Brokers, Coordinator};
use crate::{wait, wire};
use shared::{GROUP, Outcome, Shared, TOPIC, check, group_id};

/// More than there are partitions, so that members compete for records.
const MEMBERS: u32 = PARTITIONS + 1;
/// Kafka's default bounds: lost responses must not use up a record's deliveries, or hold it for long.
const CONFIGS: [(&str, &str); 2] =
    [("share.delivery.count.limit", "10"), ("share.record.lock.duration.ms", "15000")];
const GROUP_RESOURCE: i8 = 32;

/// The running group. Dropping it stops the members.
pub(super) struct ShareGroup {
    shared: Arc<Shared>,
    runtime: Runtime,
}

impl ShareGroup {
    /// The members join once the brokers have share groups: a new cluster may still be raising its level.
    pub(super) fn start(bootstrap: &str, seed: u64) -> Result<Self, ChaosError> {
        let shared = Arc::new(Shared { bootstrap: bootstrap.to_owned(), ..Shared::default() });
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
        let group = Self { shared: Arc::clone(&shared), runtime };
        group.runtime.spawn(async move {
            let mut brokers = Brokers::new(&shared.bootstrap);
            while shared.note(create(&shared, &mut brokers).await).is_none() {
                tokio::time::sleep(Duration::from_secs(1)).await;
            }
            for number in 0..MEMBERS {
                tokio::spawn(member::run(Arc::clone(&shared), number, seed.wrapping_add(number.into())));
            }
        });
        Ok(group)
    }

    /// Waits until the group has received every record. The producers must have stopped. Returns a summary
    /// and the violations.
    pub(super) fn finish(self) -> (String, Vec<String>) {
        if self.shared.is_unsupported.load(SeqCst) {
            return ("SKIPPED: share group: the brokers lack the feature share.version".into(), Vec::new());
        }
        let missing = self.await_all_delivered().err().map(|late| {
            let error = self.shared.last_error.lock().take().unwrap_or_else(|| "none".into());
            format!("not every record was delivered: {late}; last error: {error}")
        });
        drop(self.runtime);
        let checker = self.shared.checker.lock();
        let violations = missing.into_iter().chain(checker.violation());
        (format!("share group: {checker}"), violations.map(|text| format!("share group: {text}")).collect())
    }

    fn await_all_delivered(&self) -> Outcome {
        let client = ClusterClient::new(&self.shared.bootstrap)?;
        for partition in 0..PARTITIONS as i32 {
            wait::until(format!("the records of partition {partition}"), DEADLINE, || {
                let (_, end) = client.watermarks(TOPIC, partition).map_err(|error| error.to_string())?;
                let missing = self.shared.checker.lock().first_missing(partition, end);
                missing.map_or(Ok(()), |offset| Err(format!("no member received offset {offset} of {end}")))
            })?;
        }
        Ok(())
    }
}

/// Creates the group at offset 0. `share.auto.offset.reset` could reach a leader after the first fetch.
async fn create(shared: &Shared, brokers: &mut Brokers) -> Outcome {
    let request = ApiVersionsRequest::default()
        .with_client_software_name("helix-workload".into())
        .with_client_software_version("1".into());
    let features = brokers.call_any(3, &request, |it| it.error_code).await?.finalized_features;
    let is_supported = features.iter().any(|it| &*it.name == "share.version" && it.max_version_level > 0);
    shared.is_unsupported.store(!is_supported, SeqCst);
    if !is_supported {
        return Err("the brokers lack share groups".into());
    }
    let configs = CONFIGS.map(|(name, value)| {
        AlterableConfig::default().with_name(name.into()).with_value(Some(value.into()))
    });
    let resource = AlterConfigsResource::default()
        .with_resource_type(GROUP_RESOURCE)
        .with_resource_name(GROUP.into())
        .with_configs(configs.into());
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    brokers.call_any(1, &request, |it| it.responses.first().map_or(-1, |one| one.error_code)).await?;

    let starts = (0..PARTITIONS as i32).map(|number| Start::default().with_partition_index(number));
    let topic = Starts::default().with_topic_name(wire::topic_name(TOPIC)).with_partitions(starts.collect());
    let request = AlterShareGroupOffsetsRequest::default().with_group_id(group_id()).with_topics(vec![topic]);
    let response = brokers.call(Coordinator::Group(GROUP), 0, &request, |it| it.error_code).await?;
    let mut partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
    partitions.try_for_each(|one| check("AlterShareGroupOffsets", one.error_code))
}
