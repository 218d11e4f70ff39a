//! Finds the transaction that an operator wants to end in one partition.

use crate::client::cluster::Cluster;
use crate::client::open_transactions::Open;
use crate::client::topics::TopicPartition;
use crate::commands::failure::Failure;

pub(super) fn name((topic, number): &TopicPartition) -> String {
    format!("partition {number} of {topic}")
}

pub(super) async fn find(
    cluster: &mut Cluster,
    partition: &TopicPartition,
    start_offset: i64,
) -> Result<Open, Failure> {
    cluster.partitions(&partition.0, &[partition.1]).await?;
    let all = open_in(cluster, partition).await?;
    all.iter().find(|open| open.start_offset == start_offset).cloned().ok_or_else(|| {
        let offsets: Vec<String> = all.iter().map(|open| open.start_offset.to_string()).collect();
        let others = match offsets.is_empty() {
            true => "none is open there".to_owned(),
            false => format!("open ones start at {}", offsets.join(", ")),
        };
        Failure::new(format!(
            "no transaction starts at offset {start_offset} of {}; {others}",
            name(partition)
        ))
    })
}

pub(super) async fn check_ended(cluster: &mut Cluster, open: &Open) -> Result<(), Failure> {
    if open_in(cluster, &open.partition).await?.iter().any(|still| still.is(open)) {
        return Err(Failure::new(format!(
            "{}: the transaction is still open; try again",
            name(&open.partition)
        )));
    }
    Ok(())
}

async fn open_in(cluster: &mut Cluster, (topic, number): &TopicPartition) -> Result<Vec<Open>, Failure> {
    let topics = cluster.topics(std::slice::from_ref(topic)).await?;
    let search = cluster.open_with_fates(&topics, |_, other| other == *number).await;
    Failure::of_all(&search.errors).map(|()| search.open)
}
