//! Measures how long it takes until new topics are usable. In simulated time, only messages and disks take
//! time.

use std::time::Duration;

use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::{ApiKey, CreateTopicsRequest, CreateTopicsResponse};
use tokio::time::Instant;

use crate::clients::call::topic_name;
use crate::scripted;

const TOPICS: usize = 50;
/// The shortest time after which a candidate repeats its vote requests: three ticks of the shards.
const REPEAT: Duration = Duration::from_millis(150);

/// Creates many topics in one request, and returns how long it took until all had leaders.
async fn create_many(seed: u64) -> Duration {
    let world = scripted::calm_cluster(seed).await;
    let topic = |number| {
        CreatableTopic::default()
            .with_name(topic_name(&format!("many-{number}")))
            .with_num_partitions(1)
            .with_replication_factor(3)
    };
    let request =
        CreateTopicsRequest::default().with_topics((0..TOPICS).map(topic).collect()).with_timeout_ms(10_000);
    let connection = world.nodes.connect_to_any().expect("a node");
    let started = Instant::now();
    let response: Option<CreateTopicsResponse> = connection.ask(ApiKey::CreateTopics, 6, &request).await;
    let took = started.elapsed();
    let codes = response.into_iter().flat_map(|response| response.topics).map(|topic| topic.error_code);
    assert_eq!(codes.filter(|code| *code != 0).count(), 0);
    took
}

#[test]
fn new_partitions_need_no_repeated_vote_requests() {
    for seed in 0..2 {
        let took = scripted::block_on(create_many(seed));
        assert!(took < REPEAT, "seed {seed}: {took:?}");
    }
}
