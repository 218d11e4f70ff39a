//! Regular expressions follow the rights of their users.

use kafka_protocol::messages::consumer_group_heartbeat_request::TopicPartitions;
use kafka_protocol::messages::{
    ApiKey, ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, FindCoordinatorRequest,
    FindCoordinatorResponse, GroupId, ListTransactionsRequest, ListTransactionsResponse,
};
use tokio::net::TcpStream;

use super::server::{LOGINS, RIGHTS, Server, text};
use crate::support::node::{call, until};

/// Sends heartbeats until the member's topics have these numbers of partitions.
async fn owns(connection: &mut TcpStream, beat: &mut ConsumerGroupHeartbeatRequest, expected: &[usize]) {
    until(&format!("topics with {expected:?} partitions"), async || {
        let find = FindCoordinatorRequest::default().with_key(text("shop"));
        let _found: FindCoordinatorResponse = call(connection, ApiKey::FindCoordinator, 3, &find).await;
        let response: ConsumerGroupHeartbeatResponse =
            call(connection, ApiKey::ConsumerGroupHeartbeat, 1, beat).await;
        let topics = response.assignment?.topic_partitions;
        let mut sizes: Vec<usize> = topics.iter().map(|topic| topic.partitions.len()).collect();
        sizes.sort_unstable();
        assert!(!sizes.contains(&4), "alice never may see that topic");
        let owned = topics.into_iter().map(|topic| {
            TopicPartitions::default().with_topic_id(topic.topic_id).with_partitions(topic.partitions)
        });
        (beat.member_epoch, beat.topic_partitions) = (response.member_epoch, Some(owned.collect()));
        (sizes == expected).then_some(())
    })
    .await;
}

#[tokio::test]
async fn a_pattern_gains_and_loses_topics_with_the_acls() {
    let settings = "offsets.topic.num.partitions=1\ngroup.consumer.session.timeout.ms=60000";
    let server = Server::started(&format!("{LOGINS}{RIGHTS}{settings}")).await;
    for partitions in [1, 2, 4] {
        server.run(&format!("topics create shop-{partitions} --partitions {partitions}")).ok();
    }
    let change = |verb: &str, resource: &str| {
        server.run(&format!("acls {verb} --allow-principal alice --operation Read {resource}")).ok()
    };
    change("add", "--group shop");
    change("add", "--topic shop-1");
    let mut alice = server.log_in("alice", "alice").await.unwrap();
    let mut beat = ConsumerGroupHeartbeatRequest::default()
        .with_group_id(GroupId(text("shop")))
        .with_member_id(text("a"))
        .with_rebalance_timeout_ms(600_000)
        .with_subscribed_topic_regex(Some(text("shop-.*")))
        .with_topic_partitions(Some(Vec::new()));
    owns(&mut alice, &mut beat, &[1]).await;
    change("add", "--topic shop-2");
    owns(&mut alice, &mut beat, &[1, 2]).await;
    change("remove", "--topic shop-1");
    owns(&mut alice, &mut beat, &[2]).await;
}

#[tokio::test]
async fn only_users_who_may_see_a_transactional_id_get_a_pattern_compiled() {
    let server = Server::started(&format!("{LOGINS}{RIGHTS}")).await;
    let mut alice = server.log_in("alice", "alice").await.unwrap();
    let request = ListTransactionsRequest::default().with_transactional_id_pattern(Some(text("(")));
    let before: ListTransactionsResponse = call(&mut alice, ApiKey::ListTransactions, 2, &request).await;
    server.run("acls add --allow-principal alice --operation Write --transactional-id shop").ok();
    let after: ListTransactionsResponse = call(&mut alice, ApiKey::ListTransactions, 2, &request).await;
    assert_eq!([before.error_code, after.error_code], [0, 128]);
}
