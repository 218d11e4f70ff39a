//! Finds the open transactions that hold up consumers with `read_committed`.

use std::collections::BTreeMap;

use helix_platform::ops::reports::transactions::shell_word;
use helix_platform::ordered::CollectOrdered;
use serde_json::Value;

use crate::client::cluster::Cluster;
use crate::client::error::ClientError;
use crate::client::groups::committed;
use crate::client::records::offsets::{Isolation, LATEST, Offsets};
use crate::client::topics::{Topic, TopicPartition};
use crate::client::transactions::OPEN_STATES;
use crate::commands::input::time::now_ms;
use crate::commands::output::table::Table;

/// The oldest open transaction of a partition. The user may lack the rights to learn more than its offset.
#[derive(Default)]
struct Blocking {
    start_offset: i64,
    producer_id: Option<i64>,
    id: Option<String>,
    age_ms: Option<i64>,
}

pub(crate) struct BlockedPartitions(BTreeMap<TopicPartition, Blocking>);

impl BlockedPartitions {
    /// Searches the partitions with these ends. `topics` are all of the cluster.
    pub(crate) async fn find(cluster: &mut Cluster, topics: &[Topic], ends: &Offsets) -> Self {
        let partitions: Vec<TopicPartition> = ends.keys().cloned().collect();
        let (stable, _) = cluster.offsets_now(&partitions, LATEST, Isolation::Committed).await;
        let held = stable.into_iter().filter(|(partition, stable)| ends.get(partition) > Some(stable));
        let held = held
            .map(|(partition, start_offset)| (partition, Blocking { start_offset, ..Blocking::default() }));
        let mut found: BTreeMap<TopicPartition, Blocking> = held.collect_map();
        if found.is_empty() {
            return Self(found);
        }
        let readable = cluster.readable(found.keys().cloned().collect()).await;
        let is_wanted = |topic: &str, index| readable.binary_search(&(topic.to_owned(), index)).is_ok();
        let search = cluster.open_transactions(topics, is_wanted).await;
        let known = match search.open.is_empty() {
            true => Vec::new(),
            false => cluster.transactions(&OPEN_STATES, topics).await.0,
        };
        for open in search.open {
            let oldest = found.get_mut(&open.partition).filter(|it| it.start_offset == open.start_offset);
            let Some(blocking) = oldest else { continue };
            let owner = known.iter().find(|one| one.will_end(open.producer_id, &open.partition));
            blocking.producer_id = Some(open.producer_id);
            blocking.id = owner.map(|owner| owner.id.clone());
            blocking.age_ms = owner.and_then(|owner| owner.age_ms(now_ms()));
        }
        Self(found)
    }

    /// Names the transaction in a partition, as far as it is known.
    pub(crate) fn name(&self, partition: &TopicPartition) -> String {
        match self.0.get(partition) {
            Some(Blocking { id: Some(id), .. }) => format!("the open transaction {}", shell_word(id)),
            Some(Blocking { producer_id: Some(id), .. }) => format!("an open transaction of producer {id}"),
            _ => "an open transaction".to_owned(),
        }
    }

    /// Those in these partitions.
    pub(crate) fn table(&self, partitions: &[TopicPartition]) -> Table {
        let mut table = Table::new(&[
            "topic",
            "partition",
            "start_offset",
            "transactional_id",
            "producer_id",
            "age_seconds",
        ]);
        for ((topic, index), it) in partitions.iter().filter_map(|partition| self.0.get_key_value(partition))
        {
            table.row([
                Value::from(topic.as_str()),
                (*index).into(),
                it.start_offset.into(),
                it.id.clone().into(),
                it.producer_id.into(),
                it.age_ms.map(|age_ms| age_ms / 1000).into(),
            ]);
        }
        table
    }
}

/// The transactions that hold offsets of a group. Its consumers can't start on these partitions.
pub(crate) async fn pending_offsets(
    cluster: &mut Cluster,
    topics: &[Topic],
    group: &str,
    errors: &mut Vec<ClientError>,
) -> Table {
    let mut table = Table::new(&["topic", "partition", "transactional_id", "producer_id", "age_seconds"]);
    let pending = committed::pending(cluster, group).await.unwrap_or_else(|error| {
        // Brokers before Kafka 2.5 lack this request. Their consumers don't wait.
        errors.extend(Some(error).filter(|error| !matches!(error, ClientError::Usage(_))));
        Vec::new()
    });
    if pending.is_empty() {
        return table;
    }
    let (known, _) = cluster.transactions(&OPEN_STATES, topics).await;
    for ((topic, index), producer_id) in pending {
        let owner = known.iter().find(|one| Some(one.producer_id) == producer_id);
        table.row([
            Value::from(topic),
            index.into(),
            owner.map(|it| it.id.clone()).into(),
            producer_id.into(),
            owner.and_then(|it| it.age_ms(now_ms())).map(|age_ms| age_ms / 1000).into(),
        ]);
    }
    table
}
