//! Consumer groups.

use bytes::Bytes;
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::{
    ApiKey, GroupId, JoinGroupRequest, JoinGroupResponse, SyncGroupRequest, SyncGroupResponse,
};
use kafka_protocol::protocol::StrBytes;
use serde_json::json;

use crate::program::Cluster;
use crate::support::node::{call, until};

#[tokio::test]
async fn groups_are_moved_only_if_that_is_confirmed() {
    let cluster = Cluster::start(&[]).await;
    cluster.run("topics create orders").ok();
    cluster.run_with("produce orders", "1\n2\n3\n4\n5\n").ok();
    let reset = |options: &str| cluster.run(&format!("groups reset-offsets shop --json {options}"));
    let row = |old: Option<i64>, new: i64| {
        let (partition, topic) = (0, "orders");
        json!([{"topic": topic, "partition": partition, "old_offset": old, "new_offset": new}])
    };
    let trial = reset("--topic orders --to 2");
    assert!(trial.errors.contains("--execute"), "{trial:?}");
    assert_eq!(trial.json(), row(None, 2));
    assert_eq!(cluster.run("groups list --json").json(), json!([]), "nothing is changed");

    assert_eq!(reset("--topic orders:0 --to 2 --execute").json(), row(None, 2));
    assert_eq!(reset("--all-topics --shift -1 --execute").json(), row(Some(2), 1));
    assert_eq!(reset("--all-topics --to latest").json(), row(Some(1), 5));
    assert_eq!(reset("--all-topics --to -2").json(), row(Some(1), 3));
    assert_eq!(reset("--all-topics --to 1h").json(), row(Some(1), 0));
    assert_eq!(reset("--all-topics --shift 100").json(), row(Some(1), 5), "it ends at the last record");

    let described = cluster.run("groups describe shop --json").json();
    assert_eq!((&described["state"], &described["members"]), (&json!("Empty"), &json!(0)));
    let offsets = &described["offsets"][0];
    assert_eq!((&offsets["offset"], &offsets["end"], &offsets["lag"]), (&json!(1), &json!(5), &json!(4)));
    let requests = async || cluster.node.metric("helix_requests_total{api=\"FindCoordinator\"}").await;
    let before = requests().await;
    let listed = cluster.run("groups list --json").json();
    assert_eq!((&listed[0]["group"], &listed[0]["lag"]), (&json!("shop"), &json!(4)));
    assert_eq!(requests().await, before, "no group is looked up by itself");

    let deleted = cluster.run("groups delete-offsets shop --topic orders").ok();
    assert_eq!(deleted, "partition 0 of orders: offset deleted\n");
    let trial = reset("--topic orders --to 2");
    assert_eq!(trial.json(), row(None, 2));
}

#[tokio::test]
async fn groups_are_deleted_and_mistyped_ones_recognised() {
    let cluster = Cluster::start(&[]).await;
    cluster.run("topics create orders").ok();
    cluster.run("groups reset-offsets shopping --topic orders --to earliest --execute").ok();
    cluster.run("groups reset-offsets billing --topic orders --to earliest --execute").ok();
    let all = cluster.run("groups describe --json").json();
    assert_eq!((&all[0]["group"], &all[1]["group"]), (&json!("billing"), &json!("shopping")));
    cluster.run("groups delete billing").ok();
    for command in ["groups describe shoping", "groups delete shoping"] {
        let error = cluster.run(command).error();
        assert_eq!(error, "helix-server: no group `shoping`; did you mean `shopping`?\n");
    }
    assert_eq!(cluster.run("groups delete shopping").ok(), "shopping: deleted\n");
    assert_eq!(cluster.run("groups list --json").json(), json!([]));
}

#[tokio::test]
async fn members_are_shown_and_protect_their_group() {
    let cluster = Cluster::start(&["group.initial.rebalance.delay.ms=0"]).await;
    cluster.run("topics create orders -p 2").ok();
    // The first search for a coordinator creates the topic that holds the groups.
    cluster.run("groups reset-offsets shop --topic orders --to earliest").ok();
    let mut connection = cluster.node.connect().await;
    let text = StrBytes::from_static_str;
    let join = JoinGroupRequest::default()
        .with_group_id(GroupId(text("shop")))
        .with_session_timeout_ms(30_000)
        .with_rebalance_timeout_ms(30_000)
        .with_protocol_type(text("consumer"))
        .with_protocols(vec![JoinGroupRequestProtocol::default().with_name(text("range"))]);
    let joined = until("the group", async || {
        let joined: JoinGroupResponse = call(&mut connection, ApiKey::JoinGroup, 3, &join).await;
        (joined.error_code == 0).then_some(joined)
    })
    .await;
    // Partition 1 of `orders`, in version 0 of the consumer protocol.
    let assignment = b"\0\0\0\0\0\x01\0\x06orders\0\0\0\x01\0\0\0\x01\xFF\xFF\xFF\xFF";
    let assigned = SyncGroupRequestAssignment::default()
        .with_member_id(joined.member_id.clone())
        .with_assignment(Bytes::from_static(assignment));
    let sync = SyncGroupRequest::default()
        .with_group_id(GroupId(text("shop")))
        .with_generation_id(joined.generation_id)
        .with_member_id(joined.member_id.clone())
        .with_assignments(vec![assigned]);
    let synced: SyncGroupResponse = call(&mut connection, ApiKey::SyncGroup, 2, &sync).await;
    assert_eq!(synced.error_code, 0);

    let described = cluster.run("groups describe shop --json").json();
    assert_eq!((&described["state"], &described["members"]), (&json!("Stable"), &json!(1)));
    let offsets = &described["offsets"][0];
    assert_eq!((&offsets["partition"], &offsets["lag"]), (&json!(1), &json!(null)));
    assert_eq!(offsets["member"], json!(joined.member_id.as_str()));
    for refused in ["reset-offsets shop --topic orders --to earliest --execute", "delete shop"] {
        let error = cluster.run(&format!("groups {refused}")).error();
        assert!(error.contains("stop its consumers first"), "{error}");
    }
}
