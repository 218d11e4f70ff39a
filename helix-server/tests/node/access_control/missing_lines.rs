//! A line that is missing at a start neither deletes records nor opens the cluster.

use std::time::{SystemTime, UNIX_EPOCH};

use super::server::{DENIED, LOGINS, RIGHTS, Server, describe};
use crate::program::assert_has;
use crate::support::node::until;

const OPEN: &str = "listen=127.0.0.1:{0}\nlog.retention.check.interval.ms=50\n";
const KEEPS: &str = "log.retention.ms=-1";

async fn start(server: &mut Server, properties: &str) {
    server.write("client", "security.protocol=PLAINTEXT");
    server.start(properties).await;
}

/// Waits until the metadata has the settings of a new node. `check` of other `properties` then prints the
/// `sign`.
async fn until_registered(server: &Server, properties: &str, sign: &str) {
    until("the registration of the settings", async || {
        let checked = server.check(properties);
        (checked.out + &checked.errors).contains(sign).then_some(())
    })
    .await;
}

fn produce_last_month(server: &Server, topic: &str) {
    let timestamp_ms = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis() - 30 * 86_400_000;
    let record = format!("{{\"value\":\"old\",\"timestamp_ms\":{timestamp_ms}}}\n");
    server.run_with(&format!("produce {topic} --input json"), &record).ok();
}

async fn until_empty(server: &Server, topic: &str) {
    let is_empty =
        || Some(server.run(&format!("consume {topic}"))).filter(|it| it.succeeded && it.out.is_empty());
    until("retention", async || is_empty()).await;
}

/// Retention has looked at all topics once it has emptied a new one.
async fn let_retention_run(server: &Server, topic: &str) {
    server.run(&format!("topics create {topic} --config retention.ms=1")).ok();
    server.run_with(&format!("produce {topic}"), "short-lived\n").ok();
    until_empty(server, topic).await;
}

async fn until_health(server: &Server, wanted: impl Fn(&str) -> bool) {
    until("the health", async || {
        Some(server.run("cluster health")).filter(|it| it.succeeded && wanted(&it.out))
    })
    .await;
}

#[tokio::test]
async fn a_retention_outlasts_its_line_until_a_new_one_is_named() {
    let (mut server, sample) = (Server::new(), format!("{OPEN}log.retention.hours=168\n"));
    start(&mut server, &format!("{sample}{KEEPS}")).await;
    server.run("topics create ledger").ok();
    produce_last_month(&server, "ledger");
    until_registered(&server, &sample, &format!("warning: this node keeps {KEEPS}")).await;
    for (round, properties) in [&*sample, &*sample, OPEN].into_iter().enumerate() {
        start(&mut server, properties).await;
        let_retention_run(&server, &format!("probe-{round}")).await;
        assert_eq!(server.run("consume ledger").ok(), "old\n");
        assert_has(server.run("cluster health").ok(), &format!("Node 1 keeps {KEEPS}"));
    }
    start(&mut server, &format!("{OPEN}log.retention.hours=24")).await;
    until_empty(&server, "ledger").await;
    until_health(&server, |it| !it.contains("keeps")).await;
}

#[tokio::test]
async fn a_value_that_is_set_and_unset_through_the_api_gives_way_to_the_default() {
    let mut server = Server::new();
    start(&mut server, &format!("{OPEN}{KEEPS}")).await;
    server.run("topics create ledger").ok();
    produce_last_month(&server, "ledger");
    until_registered(&server, OPEN, KEEPS).await;
    start(&mut server, OPEN).await;
    server.run("configs set --broker all log.retention.ms=-1").ok();
    until_health(&server, |it| !it.contains("keeps")).await;
    server.run("configs unset --broker all log.retention.ms --yes").ok();
    until_empty(&server, "ledger").await;
}

#[tokio::test]
async fn the_nodes_of_a_cluster_keep_a_retention_on_old_and_new_disks() {
    let mut servers = [(); 3].map(|()| Server::new());
    let peers = Vec::from_iter((1..).zip(&servers).map(|(id, it)| format!("{id}@127.0.0.1:{}", it.ports[1])));
    let lines = |id: usize| {
        format!(
            "{OPEN}node.id={}\npeers={}\nreplace-disk=now\nlog.retention.hours=168\n",
            id + 1,
            peers.join(",")
        )
    };
    for (id, server) in servers.iter_mut().enumerate() {
        server.write("client", "security.protocol=PLAINTEXT");
        server.launch(&format!("{}{KEEPS}", lines(id)));
    }
    for (id, server) in servers.iter_mut().enumerate() {
        // `check` replaces the file, which the node must have read.
        server.logs("ready: Kafka").await;
        until_registered(server, &lines(id), &format!("keeps {KEEPS}")).await;
    }
    until_health(&servers[0], |_| true).await;
    servers[0].run("topics create ledger --replication-factor 3").ok();
    produce_last_month(&servers[0], "ledger");
    for (id, server) in servers.iter_mut().enumerate() {
        server.kill();
        if id == 1 {
            std::fs::remove_dir_all(server.path().join("helix-data")).unwrap();
        }
        server.start(&lines(id)).await;
        until_health(server, |_| true).await;
    }
    until_health(&servers[0], |it| it.contains(&format!("Nodes 1, 2, 3 keep {KEEPS}"))).await;
    let_retention_run(&servers[0], "probe").await;
    assert_eq!(servers[0].run("consume ledger").ok(), "old\n");
}

#[tokio::test]
async fn logins_and_acls_end_only_by_name() {
    let secured = format!("{LOGINS}{RIGHTS}");
    let mut server = Server::started(&secured).await;
    until_registered(&server, LOGINS, "--set authorizer.class.name=`").await;
    let without_acls = format!("{OPEN}authorizer.class.name=\n");
    for (properties, cure) in
        [(LOGINS, "--set authorizer.class.name=`"), (&*without_acls, "--set listeners=PLAINTEXT:")]
    {
        assert_has(server.check(properties).error(), cure);
        assert_has(server.run("doctor --config node.properties").out, cure);
        server.kill();
        assert_has(server.run("--config node.properties").failure(), cure);
        server.start(&secured).await;
        assert_eq!(describe(&mut server.log_in("alice", "alice").await.unwrap(), "t").await, DENIED);
    }
    server.start("listeners=PLAINTEXT://127.0.0.1:{0}\nauthorizer.class.name=\n").await;
    server.start(OPEN).await;
    assert_ne!(describe(&mut server.connect().await, "t").await, DENIED);
}

#[tokio::test]
async fn a_single_secured_node_listens_for_peers_only_if_told_so() {
    let alone = format!("{LOGINS}peers=1@127.0.0.1:{{1}}\n");
    let mut server = Server::started(&alone).await;
    let address = format!("127.0.0.1:{}", server.ports[1]);
    assert!(std::net::TcpStream::connect(&address).is_err());
    server.start(&format!("{alone}helix.peer.security=plain")).await;
    assert!(std::net::TcpStream::connect(&address).is_ok());
    assert_has(server.check(&format!("{LOGINS}peers=1@a:1,2@b:1")).error(), "helix.peer.security=plain");
}
