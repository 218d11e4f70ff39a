//! What clients are told while topics change.

use futures_util::future::join_all;
use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{
    CreatePartitionsRequest, CreatePartitionsResponse, MetadataRequest, MetadataResponse, TopicName,
};

use super::*;

/// Kafka's partitions have leaders from the beginning, and franz-go's admin client relies on that.
#[test]
fn added_partitions_appear_only_with_their_leaders() {
    const TOTAL: i32 = 12;
    block_on(async {
        let (world, name) = (calm_cluster(0).await, TopicName(TOPIC.into()));
        let named = Some(vec![MetadataRequestTopic::default().with_name(Some(name.clone()))]);
        let watch = async |client: usize| {
            let node = world.nodes.connect(client % 3).unwrap();
            let request = MetadataRequest::default().with_topics(named.clone().filter(|_| client < 3));
            loop {
                // Simulated time passes only while all tasks wait.
                tokio::time::sleep(Duration::from_millis(1)).await;
                let response = node.ask::<MetadataResponse>(ApiKey::Metadata, 12, &request).await;
                let Some(topic) = response.and_then(|mut it| it.topics.pop()) else { continue };
                assert!(topic.partitions.iter().all(|it| it.error_code == 0), "{topic:?}");
                if topic.partitions.len() == TOTAL as usize {
                    break;
                }
            }
        };
        let grow = async {
            let node = world.nodes.connect(0).unwrap();
            for count in 2..=TOTAL {
                let topic = CreatePartitionsTopic::default()
                    .with_name(name.clone())
                    .with_count(count)
                    .with_assignments(None);
                let request =
                    CreatePartitionsRequest::default().with_topics(vec![topic]).with_timeout_ms(10_000);
                while node
                    .ask::<CreatePartitionsResponse>(ApiKey::CreatePartitions, 3, &request)
                    .await
                    .is_none()
                {}
            }
        };
        let all = futures_util::future::join(grow, join_all((0..6).map(watch)));
        tokio::time::timeout(60 * SETTLED, all).await.expect("all nodes show all partitions");
    });
}

/// The sum of `helix_leaders` over all nodes.
fn leaderships(world: &World) -> i64 {
    let of_node = |machine: &crate::machine::Machine| {
        let text = machine.metrics().text_without_survey();
        let value = text.lines().find_map(|line| line.strip_prefix("helix_leaders ")).expect("the metric");
        value.parse::<i64>().expect("a number")
    };
    world.machines.iter().map(of_node).sum()
}

/// Sleeps pass in simulated time.
#[test]
fn the_leaderships_of_a_deleted_topic_leave_the_metrics() {
    block_on(async {
        let world = calm_cluster(0).await;
        let before = leaderships(&world);
        admin::create(&world.nodes, &Ledger::new(Arc::clone(&world.witness)), "brief", 5, 3).await;
        tokio::time::sleep(SETTLED).await;
        assert_eq!(leaderships(&world), before + 5);
        admin::delete(&world.nodes, "brief").await;
        tokio::time::sleep(10 * SETTLED).await;
        assert_eq!(leaderships(&world), before);
    });
}
