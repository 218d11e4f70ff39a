//! A follower takes the writes of a producer that names its rack.

use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::describe_topic_partitions_request::TopicRequest;
use kafka_protocol::messages::{CreateAclsRequest, DescribeTopicPartitionsRequest};

use super::client::{NOT_LEADER, fetch, list_offsets, name, numbered, plain, produce, values};
use super::steered_reads::delete_records;
use super::{Racks, SAVED, VIA_STORE};
use crate::support::node::until;
use crate::support::writer::Writer;

const DENIED: i16 = 29;

#[tokio::test]
async fn a_client_is_sent_to_a_fit_replica_in_its_rack() {
    let mut racks = Racks::start(&[]).await;
    racks.create("orders", 1, &format!("-p 1 -r 3 {VIA_STORE}")).await;
    racks.create("usual", 1, "-p 1 -r 3").await;
    racks
        .create("stamped", 1, &format!("-p 1 -r 3 {VIA_STORE} --config message.timestamp.type=LogAppendTime"))
        .await;
    for node in 1..=3 {
        racks.client(node, "helix_rack=b").await.until_sent_to("orders", 2).await;
    }
    let truth = racks.client(3, "client").await.metadata("orders").await.partitions.remove(0);
    let mut far = racks.client(3, "helix_rack=b").await;
    assert_eq!(far.metadata("orders").await.partitions, [truth.clone().with_leader_id(2.into())]);
    for (client_id, topic) in [
        ("helix_rack=a", "orders"),
        ("helix_rack=d", "orders"),
        ("helix_rack=b", "usual"),
        ("helix_rack=b", "stamped"),
    ] {
        let mut client = racks.client(2, client_id).await;
        assert_eq!(client.metadata(topic).await.partitions[0].leader_id.0, 1, "{client_id} {topic}");
        let refused = client.produce(&produce(topic, plain(1))).await;
        assert_eq!((refused.error_code, refused.current_leader.leader_id.0), (NOT_LEADER, 1));
    }
    let topics = vec![TopicRequest::default().with_name(name("orders"))];
    let described = far.call(0, &DescribeTopicPartitionsRequest::default().with_topics(topics)).await;
    assert_eq!(described.topics[0].partitions[0].leader_id.0, 1);

    let hint = far.produce(&produce("orders", plain(1))).await.current_leader;
    assert_eq!((hint.leader_id.0, hint.leader_epoch), (2, truth.leader_epoch));
    let mut by_id = fetch("orders", 0);
    by_id.topics[0].topic_id = far.metadata("orders").await.topic_id;
    let hint = far.fetch(16, &by_id).await.current_leader;
    assert_eq!((hint.leader_id.0, hint.leader_epoch), (2, truth.leader_epoch));

    racks.all[0].run("node demote 2").ok();
    let mut near = racks.steered(2).await;
    near.until_sent_to("orders", 1).await;
    far.until_sent_to("orders", 1).await;
    let refused = near.produce(&produce("orders", plain(1))).await;
    assert_eq!((refused.error_code, refused.current_leader.leader_id.0), (NOT_LEADER, 1));

    let mut other = racks.client(1, "helix_rack=c").await;
    other.until_sent_to("orders", 3).await;
    racks.all.remove(2).node.end().await;
    other.until_sent_to("orders", 1).await;
    racks.end().await;
}

#[tokio::test]
async fn a_follower_takes_every_kind_of_write_and_checks_the_rights() {
    let racks = Racks::start(&[
        "authorizer.class.name=StandardAuthorizer",
        "allow.everyone.if.no.acl.found=true",
        "helix.peer.security=plain",
    ])
    .await;
    racks.until_shared().await;
    racks.create("orders", 1, &format!("-p 1 -r 3 {VIA_STORE}")).await;
    let mut near = racks.steered(2).await;
    until("a batch that reaches the leader through the store", async || {
        near.write("first", plain(10_000)).await;
        (racks.metric(2, SAVED).await > 0.0).then_some(())
    })
    .await;

    let producer = near.new_producer().await;
    near.write_in_order("orders", producer, 0, 5).await;
    near.send(12, &produce("orders", numbered(producer, 5)).with_acks(0)).await;
    assert_eq!(near.deliver(&produce("orders", numbered(producer, 6)).with_acks(1)).await, 6);
    // A batch after a gap may have overtaken others, until the producer goes back to it.
    for code in [19, 45] {
        assert_eq!(near.produce(&produce("orders", numbered(producer, 9))).await.error_code, code);
    }

    let mut writer = Writer::new(&racks.all[0].node, "orders", "till", 60_000).await;
    for (value, is_commit) in [("aborted", false), ("committed", true)] {
        near.begin(&writer.sender, "orders", value).await;
        writer.end(is_commit).await.unwrap();
    }
    let log = racks.same_on(&[1, 2, 3], "orders", 11).await;
    assert_eq!(values(&log), ["0", "1", "2", "3", "4", "5", "6", "aborted", "committed"]);
    let committed = near.fetch(12, &fetch("orders", 0).with_isolation_level(1)).await;
    let aborted = Vec::from_iter(committed.aborted_transactions.iter().flatten().map(|it| it.first_offset));
    assert_eq!((committed.last_stable_offset, aborted), (11, vec![7]));
    assert!(racks.metric(2, "helix_produce_forwarded_bytes_total").await > 10_000.0);

    let only_describe = AclCreation::default()
        .with_resource_type(2)
        .with_resource_name("orders".into())
        .with_principal("User:ANONYMOUS".into())
        .with_host("*".into())
        .with_operation(8)
        .with_permission_type(3);
    let created = near.call(3, &CreateAclsRequest::default().with_creations(vec![only_describe])).await;
    assert_eq!(created.results[0].error_code, 0);
    until("the ACL", async || (near.fetch(12, &fetch("orders", 0)).await.error_code == DENIED).then_some(()))
        .await;
    assert_eq!(near.produce(&produce("orders", plain(1))).await.error_code, DENIED);
    assert_eq!(near.call(2, &delete_records("orders", 1)).await.topics[0].partitions[0].error_code, DENIED);
    assert_eq!(near.call(7, &list_offsets(&["orders"], -1)).await.topics[0].partitions[0].offset, 11);
    racks.end().await;
}
