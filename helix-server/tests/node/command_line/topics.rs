//! Topics, configurations and the cluster.

use serde_json::json;

use crate::program::Cluster;

#[tokio::test]
async fn topics_are_created_changed_and_deleted() {
    let cluster = Cluster::start(&[]).await;
    assert_eq!(cluster.run("topics list --json").json(), json!([]));
    let created = cluster.run("topics create orders payments -p 2 --config retention.ms=5000").ok();
    assert_eq!(
        created,
        "orders: created; partitions: 2, replicas: 1\npayments: created; partitions: 2, replicas: 1\n"
    );
    let again = cluster.run("topics create orders").error();
    assert!(again.contains("topic orders: "), "{again}");
    assert!(cluster.run("topics create orders --if-not-exists").ok().contains("exists already"));

    let altered = cluster.run("topics alter orders --add-partitions 1 --config retention.ms=6000").ok();
    assert!(
        altered.contains("has 3 partitions now") && altered.contains("retention.ms is 6000 now"),
        "{altered}"
    );
    let described = cluster.run("topics describe orders --json").json();
    assert_eq!(described[0]["configs"], json!({"retention.ms": "6000"}));
    let last = json!({
        "partition": 2, "leader": 1, "replicas": [1], "in_sync": [1], "first_offset": 0, "next_offset": 0
    });
    assert_eq!(described[0]["partitions"][2], last);
    let text = cluster.run("topics describe orders").ok();
    assert!(text.starts_with("orders: retention.ms=6000\nPARTITION  LEADER  "), "{text}");
    cluster.run("topics alter orders --unset retention.ms").ok();
    assert!(cluster.run("topics describe orders").ok().contains("default configuration"));
    assert_eq!(cluster.run("topics describe --under-replicated --json").json(), json!([]));

    assert_eq!(cluster.run("topics delete payments").ok(), "payments: deleted\n");
    let listed = cluster.run("topics list").ok();
    let lines: Vec<Vec<&str>> = listed.lines().map(|line| line.split_whitespace().collect()).collect();
    assert_eq!(lines, [["TOPIC", "PARTITIONS", "REPLICAS", "UNDER-REPLICATED"], ["orders", "3", "1", "0"]]);
}

#[tokio::test]
async fn a_mistyped_topic_is_recognised_and_nothing_is_changed() {
    let cluster = Cluster::start(&[]).await;
    cluster.run("topics create orders payments").ok();
    for command in [
        "topics describe ordrs",
        "topics alter ordrs --add-partitions 1",
        "topics delete payments ordrs",
        "topics delete-records ordrs --before 1",
        "configs set --topic ordrs retention.ms=1",
        "consume ordrs",
        "produce ordrs",
    ] {
        assert_eq!(cluster.run(command).error(), "helix-server: no topic `ordrs`; did you mean `orders`?\n");
    }
    assert_eq!(cluster.run("topics list --json").json().as_array().unwrap().len(), 2);
}

#[tokio::test]
async fn configurations_are_set_and_unset() {
    let cluster = Cluster::start(&[]).await;
    cluster.run("topics create orders").ok();
    cluster.run("configs set --topic orders retention.ms=5000 max.message.bytes=2000").ok();
    cluster.run("configs unset --topic orders max.message.bytes").ok();
    let own = json!([{"name": "retention.ms", "value": "5000", "source": "topic", "read_only": false}]);
    assert_eq!(cluster.run("configs describe --topic orders --json").json(), own);
    assert!(cluster.run("configs describe --topic orders --all").ok().contains("max.message.bytes"));

    cluster.run("configs set --broker all log.retention.ms=7000").ok();
    let of_node = cluster.run("configs describe --broker 1").ok();
    assert!(of_node.contains("log.retention.ms") && of_node.contains("7000"), "{of_node}");
    let wrong = cluster.run("configs set --topic orders retention.msec=5").error();
    assert!(wrong.contains("topic orders: "), "{wrong}");
    assert!(cluster.run("configs describe --broker 7").error().contains("no broker 7; the cluster has 1"));
}

#[tokio::test]
async fn log_levels_change_while_a_node_runs() {
    let cluster = Cluster::start(&[]).await;
    let level = || {
        let levels = cluster.run("configs describe --loggers 1 --json").json();
        let of_part = levels.as_array().unwrap().iter().find(|level| level["name"] == "helix_server.net");
        of_part.unwrap()["value"].clone()
    };
    let before = level();
    cluster.run("configs set --loggers 1 helix_server.net=TRACE").ok();
    assert_eq!(level(), "TRACE");
    cluster.run("configs unset --loggers 1 helix_server.net").ok();
    assert!(level() == before && before != "TRACE", "{before}");
    assert!(cluster.run("configs describe --loggers 7").error().contains("no broker 7"));
}

#[tokio::test]
async fn quotas_are_set_listed_and_unset() {
    let cluster = Cluster::start(&[]).await;
    let set = cluster.run("quotas set --user alice producer_byte_rate=1000 request_percentage=2.5").ok();
    assert!(set.contains("user alice, producer_byte_rate: 1000 now"), "{set}");
    cluster.run("quotas set --user <default> --client-id app consumer_byte_rate=7").ok();
    cluster.run("quotas unset --user alice request_percentage").ok();
    let row = |user: &str, client_id: Option<&str>, quota: &str, value: i32| json!({"user": user, "client_id": client_id, "ip": null, "quota": quota, "value": value});
    let listed = cluster.run("quotas list --json").json();
    let listed = listed.as_array().unwrap();
    assert_eq!(listed.len(), 2, "{listed:?}");
    assert!(listed.contains(&row("alice", None, "producer_byte_rate", 1000)), "{listed:?}");
    assert!(listed.contains(&row("<default>", Some("app"), "consumer_byte_rate", 7)), "{listed:?}");
    assert!(cluster.run("quotas set --ip 127.0.0.1 producer_byte_rate=1").error().contains("ip 127.0.0.1"));
}

#[tokio::test]
async fn the_cluster_is_described() {
    let cluster = Cluster::start(&[]).await;
    cluster.run("topics create orders").ok();
    let described = cluster.run("cluster --json").json();
    assert_eq!((&described["controller"], &described["topics"]), (&json!(1), &json!(1)));
    assert_eq!(described["nodes"][0]["address"], json!(cluster.node.kafka));
    assert_eq!(described["under_replicated"], json!([]));
    assert_eq!(described["features"][0]["feature"], json!("helix.version"));
    let text = cluster.run("cluster").ok();
    assert!(text.contains(described["cluster_id"].as_str().unwrap()) && text.contains("in sync"), "{text}");
}
