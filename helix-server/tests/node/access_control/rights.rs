//! ACLs for hosts, Kafka's rules, report mode, and quotas.

use std::process::Command;

use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{
    ApiKey, CreateAclsRequest, CreateAclsResponse, DeleteTopicsRequest, DeleteTopicsResponse, FetchRequest,
    FetchResponse, GroupId, HeartbeatRequest, HeartbeatResponse, ProduceRequest, ProduceResponse, TopicName,
};
use kafka_protocol::records::Record;
use serde_json::{Value, json};
use tokio::net::TcpStream;

use super::server::{DENIED, HASH, LOGINS, RIGHTS, Server, describe, text};
use crate::program::run;
use crate::support::logins::scram;
use crate::support::node::{call, until};
use crate::support::records::{batch, record};

#[tokio::test]
async fn rules_for_ipv4_clients_apply_on_an_ipv6_socket() {
    let listeners = "listeners=SASL_PLAINTEXT://[::ffff:127.0.0.1]:{0}\nadvertised.listeners=SASL_PLAINTEXT://127.0.0.1:{0}";
    let server = Server::started(&format!("{LOGINS}{RIGHTS}{listeners}")).await;
    server.run("topics create orders").ok();
    server.run("acls add --allow-principal alice --operation All --topic orders").ok();
    let deny = "--deny-principal alice --operation All --topic orders --host";
    for host in ["127.0.0.2", "0:0:0:0:0:ffff:7f00:3"] {
        server.run(&format!("acls add {deny} {host}")).ok();
    }
    let from = async |source: &str| {
        let mut connection = server.connect_from(source).await;
        scram(&mut connection, HASH, "alice", "alice").await.unwrap();
        describe(&mut connection, "orders").await
    };
    assert_eq!(
        [from("127.0.0.1").await, from("127.0.0.2").await, from("127.0.0.3").await],
        [0, DENIED, DENIED]
    );
    server.run(&format!("acls remove {deny} 127.0.0.3")).ok();
    assert_eq!(from("127.0.0.3").await, 0);

    server.run("quotas set --ip 0:0:0:0:0:0:0:1 connection_creation_rate=5").ok();
    server.run("quotas unset --ip ::1 connection_creation_rate").ok();
    assert_eq!(server.run("quotas list --json").json(), json!([]));
}

#[tokio::test]
async fn a_host_that_never_matches_is_refused_or_marked() {
    let mut server = Server::started(&format!("{LOGINS}{RIGHTS}")).await;
    let rule = "--deny-principal alice --operation All --topic orders --host";
    for host in ["localhost", "10.0.0.0/33", "10.0.*", "10.0.0.1:9092", "10.0.0.1,10.0.0.2"] {
        assert!(server.run(&format!("acls add {rule} {host}")).error().contains("never matches"), "{host}");
    }
    let acl = AclCreation::default()
        .with_resource_type(2)
        .with_resource_name(text("orders"))
        .with_principal(text("User:alice"))
        .with_host(text("10.0.*"))
        .with_operation(2)
        .with_permission_type(2);
    let request = CreateAclsRequest::default().with_creations(vec![acl]);
    let mut root = server.log_in("root", "root").await.unwrap();
    assert_eq!(
        call::<CreateAclsResponse>(&mut root, ApiKey::CreateAcls, 3, &request).await.results[0].error_code,
        0
    );
    assert!(server.logs("never matches").await.contains("10.0.*"));
    assert!(server.run("acls list").ok().contains("never matches"));
    server.run(&format!("acls remove {rule} 10.0.*")).ok();
    server.run(&format!("acls add {rule} *")).ok();
    assert!(!server.run("acls list").ok().contains("WARNING"));
}

#[tokio::test]
async fn missing_topics_and_rights_on_the_cluster_follow_kafka() {
    let server = Server::started(&format!("{LOGINS}{RIGHTS}auto.create.topics.enable=false")).await;
    server.run("topics create old").ok();
    server.run("acls add --allow-principal alice --operation Write --topic coming").ok();
    let mut alice = server.log_in("alice", "alice").await.unwrap();
    assert_eq!([describe(&mut alice, "coming").await, describe(&mut alice, "foreign").await], [3, DENIED]);
    let request =
        DeleteTopicsRequest::default().with_topic_names(vec![TopicName(text("old"))]).with_timeout_ms(30_000);
    let mut delete = async || {
        call::<DeleteTopicsResponse>(&mut alice, ApiKey::DeleteTopics, 4, &request).await.responses[0]
            .error_code
    };
    assert_eq!(delete().await, DENIED);
    server.run("acls add --allow-principal alice --operation All --cluster").ok();
    assert_eq!(delete().await, 0);
}

#[tokio::test]
async fn report_mode_grants_exactly_what_clients_have_used() {
    let mut server = Server::new();
    server.write_users(&[("root", "root"), ("alice", "alice"), ("*", "star")]);
    server.start(&format!("{LOGINS}{RIGHTS}helix.authorizer.mode=report")).await;
    let granted = ["--cluster", "-x", "it's \"a\" \\ $(b) "];
    for (user, password, groups) in
        [("alice", "alice", &granted[..]), ("alice", "alice", &["*", "a\nb", ""]), ("*", "star", &["g"])]
    {
        let mut connection = server.log_in(user, password).await.unwrap();
        for group in groups {
            let request = HeartbeatRequest::default().with_group_id(GroupId(text(group)));
            call::<HeartbeatResponse>(&mut connection, ApiKey::Heartbeat, 4, &request).await;
        }
    }
    let missing = server.run("acls missing");
    assert_eq!(missing.errors.matches("left out").count(), 4, "{missing:?}");
    let add = server.program("acls add");
    let mut xargs = Command::new("xargs");
    xargs.arg("-L1").arg(add.get_program()).args(add.get_args()).current_dir(server.path());
    xargs.envs(add.get_envs().filter_map(|(name, value)| Some((name, value?))));
    run(&mut xargs, &missing.ok()).ok();
    let acls = server.run("acls list --json").json();
    let acls: Vec<Value> =
        acls.as_array().unwrap().iter().map(|acl| json!([acl["user"], acl["name"]])).collect();
    assert_eq!(acls, granted.map(|group| json!(["User:alice", group])));
    for _ in 0..100 {
        assert_eq!(server.run("acls missing").ok().lines().count(), granted.len());
    }
}

/// Writes a record of 1000 bytes. Returns the code, and the time that the client has to wait.
async fn produce(connection: &mut TcpStream) -> (i16, i32) {
    let records = batch(&[Record { value: Some(vec![7; 1000].into()), ..record(0, 1000, None) }]);
    let partition = PartitionProduceData::default().with_records(Some(records));
    let topic =
        TopicProduceData::default().with_name(TopicName(text("t"))).with_partition_data(vec![partition]);
    let request =
        ProduceRequest::default().with_acks(-1).with_timeout_ms(30_000).with_topic_data(vec![topic]);
    let response: ProduceResponse = call(connection, ApiKey::Produce, 11, &request).await;
    (response.responses[0].partition_responses[0].error_code, response.throttle_time_ms)
}

#[tokio::test]
async fn quotas_cut_fetches_and_bind_new_connections_too() {
    let server = Server::started(LOGINS).await;
    server.run("topics create t").ok();
    let mut alice = server.log_in("alice", "alice").await.unwrap();
    for _ in 0..30 {
        until("a record", async || (produce(&mut alice).await.0 == 0).then_some(())).await;
    }
    server.run("quotas set --user alice consumer_byte_rate=1000 producer_byte_rate=1").ok();
    let partition = FetchPartition::default().with_partition_max_bytes(i32::MAX);
    let topic = FetchTopic::default().with_topic(TopicName(text("t"))).with_partitions(vec![partition]);
    let request = FetchRequest::default().with_max_bytes(i32::MAX).with_topics(vec![topic]);
    let fetched: FetchResponse = call(&mut alice, ApiKey::Fetch, 11, &request).await;
    let bytes = fetched.responses[0].partitions[0].records.as_ref().unwrap().len();
    assert!((8000..=10_000).contains(&bytes), "ten seconds' worth: {bytes}");

    assert_eq!(produce(&mut alice).await, (0, 5000), "it may send heartbeats, so it is told a short wait");
    let mut other = server.log_in("alice", "alice").await.unwrap();
    assert_eq!(produce(&mut other).await, (19, 60_000));
    server.run("quotas unset --user alice producer_byte_rate").ok();
    assert_eq!((produce(&mut alice).await, produce(&mut other).await), ((0, 0), (0, 0)));
}
