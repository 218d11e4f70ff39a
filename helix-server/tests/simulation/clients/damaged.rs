//! An operator who runs `topics drop-damaged`.

use kafka_protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use kafka_protocol::messages::{ApiKey, DeleteRecordsRequest, DeleteRecordsResponse};
use serde_json::{Value, json};

use super::call::{Nodes, topic_name};

/// The tagged field of that command.
const REPAIR_TAG: i32 = 0x4858;

/// Tries once for each partition.
pub(crate) async fn drop_all(nodes: Nodes, topic: String) {
    let image = nodes.services().first().map(|services| services.broker.image());
    let Some(found) = image.as_ref().and_then(|image| image.topic_named(&topic)) else { return };
    for (number, partition) in (0..).zip(&found.partitions) {
        let mut from = 0;
        while let Some(preview) = ask(&nodes, (&topic, number), from, true).await {
            let mut damaged = preview["damaged"].as_array().into_iter().flatten();
            if let Some(lost) = damaged.find(|it| it[1].is_null()).and_then(|it| it[0]["start"].as_u64()) {
                nodes.witness().accept_loss(partition.group, lost);
            }
            ask(&nodes, (&topic, number), from, false).await;
            let [start, end] =
                ["start", "end"].map(|name| preview["left"][name].as_i64().expect("an offset"));
            if start >= end {
                break;
            }
            from = start;
        }
    }
}

async fn ask(nodes: &Nodes, (topic, number): (&str, i32), from: i64, is_dry_run: bool) -> Option<Value> {
    let partition = DeleteRecordsPartition::default().with_partition_index(number);
    let request = DeleteRecordsRequest::default()
        .with_topics(vec![
            DeleteRecordsTopic::default().with_name(topic_name(topic)).with_partitions(vec![partition]),
        ])
        .with_unknown_tagged_field(
            REPAIR_TAG,
            json!({"from": from, "is_dry_run": is_dry_run}).to_string().into(),
        );
    let leader = nodes.connect_to_leader(topic, number).await?;
    let response: DeleteRecordsResponse = leader.ask(ApiKey::DeleteRecords, 2, &request).await?;
    let answer: Value = serde_json::from_slice(response.unknown_tagged_fields.get(&REPAIR_TAG)?).ok()?;
    tracing::info!(topic, number, is_dry_run, %answer, "the operator drops damaged records");
    answer.get("Ok").cloned()
}
