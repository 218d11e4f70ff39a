//! Tests that the requests of a connection take effect in their order.

use kafka_protocol::protocol::Decodable;
use tokio::io::AsyncWriteExt;

use super::*;
use crate::support::node::response;
use crate::support::requests::{encoded, framed};

#[tokio::test]
async fn delete_records_spares_the_records_that_are_sent_after_it() {
    const END: i64 = -1;
    const ROUNDS: i64 = 20;
    let directory = tempfile::tempdir().unwrap();
    let (node, Client { mut connection }) = node_with_topic(directory.path(), &[]).await;
    let topic = DeleteRecordsTopic::default()
        .with_name(TopicName(text("t")))
        .with_partitions(vec![DeleteRecordsPartition::default().with_offset(END)]);
    let delete = DeleteRecordsRequest::default().with_topics(vec![topic]).with_timeout_ms(30_000);
    let delete = framed(ApiKey::DeleteRecords, 1, &encoded(&delete, 1));
    let produce = framed(ApiKey::Produce, 7, &encoded(&produce_request("t", batch(10, None)), 7));
    connection.write_all(&[delete, produce].concat().repeat(ROUNDS as usize)).await.unwrap();
    for round in 1..=ROUNDS {
        let deleted =
            DeleteRecordsResponse::decode(&mut response(&mut connection).await.unwrap(), 1).unwrap();
        let produced = ProduceResponse::decode(&mut response(&mut connection).await.unwrap(), 7).unwrap();
        assert_eq!(produced.responses[0].partition_responses[0].base_offset, round);
        assert_eq!(deleted.topics[0].partitions[0].low_watermark, round);
    }
    node.end().await;
}
