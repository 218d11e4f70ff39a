//! Ranges of hosts, limits on connections, and what health says of them.

use futures_util::future::{Either, select};
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::{ApiKey, CreateAclsRequest, CreateAclsResponse};
use tokio::net::TcpStream;

use super::server::{DENIED, HASH, LOGINS, RIGHTS, Server, describe, is_served, text};
use crate::program::{assert_has, store};
use crate::support::copies::tagged;
use crate::support::logins::scram;
use crate::support::node::{Node, assignments, call, free_address, until};

/// A node with the files and the port of this server.
async fn start(server: &Server, more: &str, flags: &[&str]) -> Node {
    let (port, users) = (server.ports[0].to_string(), server.path().join("users"));
    let settings = format!("{LOGINS}{RIGHTS}{more}")
        .replace("{0}", &port)
        .replace("=users", &format!("={}", users.display()));
    let flags = [&assignments(&Vec::from_iter(settings.lines())), flags].concat();
    let addresses = [format!("127.0.0.1:{port}"), free_address()];
    let node = Node::start(&server.path().join("data"), [&addresses[0], &addresses[1]], &flags);
    node.connect().await;
    node
}

async fn alice_from(server: &Server, host: &str) -> TcpStream {
    let mut connection = server.connect_from(host).await;
    scram(&mut connection, HASH, "alice", "alice").await.unwrap();
    connection
}

/// For the topics `denied` and `allowed`.
async fn codes_from(server: &Server, host: &str) -> [i16; 2] {
    let mut connection = alice_from(server, host).await;
    [describe(&mut connection, "denied").await, describe(&mut connection, "allowed").await]
}

#[tokio::test]
async fn old_denials_of_a_range_take_effect_but_no_copy_wakes_an_old_permission() {
    const LIMIT: &str = "max.connections.per.ip.overrides=127.0.2.1:1";
    let (server, (url, _folder)) = (Server::new(), store());
    let _node = start(&server, LIMIT, &[]).await;
    server.run("topics create denied allowed").ok();
    server.run("acls add --allow-principal alice --operation Read --topic denied").ok();
    let acl = |(topic, permission)| {
        AclCreation::default()
            .with_resource_type(2)
            .with_resource_name(text(topic))
            .with_principal(text("User:alice"))
            .with_host(text("127.0.1.0/24"))
            .with_operation(2)
            .with_permission_type(permission)
    };
    // A copier's hosts are stored as they are, like those of a release that knew no ranges.
    let request = CreateAclsRequest::default()
        .with_creations([("denied", 2), ("allowed", 3)].map(acl).into())
        .with_unknown_tagged_fields(tagged(&()));
    call::<CreateAclsResponse>(
        &mut server.log_in("root", "root").await.unwrap(),
        ApiKey::CreateAcls,
        3,
        &request,
    )
    .await;
    let allow = "--allow-principal alice --operation All --topic allowed --host 127.0.1.0/24";
    assert_has(&server.run("cluster health").out, "allow nothing");
    server.run(&format!("backup run {url} --once")).ok();

    let (restored, standby) = (Server::new(), Server::new());
    let _nodes = tokio::join!(start(&restored, "", &[]), start(&standby, "", &[]));
    let follow =
        format!("mirror run --standby --once --source 127.0.0.1:{} --source-config client", server.ports[0]);
    restored.run(&format!("backup restore {url}")).ok();
    standby.run(&follow).ok();
    for it in [&server, &restored, &standby] {
        assert_eq!(
            [codes_from(it, "127.0.1.7").await, codes_from(it, "127.0.3.7").await],
            [[DENIED, DENIED], [0, DENIED]]
        );
    }
    server.run(&format!("acls add {allow}")).ok();
    standby.run(&follow).ok();
    for it in [&server, &standby] {
        assert_eq!([codes_from(it, "127.0.1.7").await[1], codes_from(it, "127.0.3.7").await[1]], [0, DENIED]);
        assert!(!it.run("acls list").ok().contains("range"));
    }
    assert_has(server.run("configs set --broker all max.connections.per.ip=0").failure(), "your own address");
    server.run(&format!("acls remove {allow}")).ok();
    assert_eq!(codes_from(&server, "127.0.1.7").await[1], DENIED);
}

#[tokio::test]
async fn an_address_gets_only_its_share_of_the_connections() {
    let server = Server::started("listeners=PLAINTEXT://127.0.0.1:{0}\nmax.connections.per.ip=1\nmax.connections.per.ip.overrides=localhost:2").await;
    let served = async |host| {
        let mut connection = server.connect_from(host).await;
        is_served(&mut connection).await.then_some(connection)
    };
    let mut all = Vec::new();
    for host in ["127.0.0.2", "127.0.0.2", "127.0.0.3", "127.0.0.1", "127.0.0.1", "127.0.0.1"] {
        all.push(served(host).await);
    }
    assert_eq!(Vec::from_iter(all.iter().map(Option::is_some)), [true, false, true, true, true, false]);
    all.clear();
    until("a free place", async || served("127.0.0.2").await).await;
    assert_has(server.check("max.connections.per.ip=0").error(), "would refuse every client");
}

#[tokio::test]
async fn a_failed_login_waits_while_others_go_on() {
    let server = Server::started(&format!("{LOGINS}connection.failed.authentication.delay.ms=500000")).await;
    let others = async {
        for _ in 0..50 {
            server.log_in("alice", "alice").await.unwrap();
        }
    };
    let first = select(Box::pin(server.log_in("alice", "wrong")), Box::pin(others)).await;
    assert!(matches!(first, Either::Right(_)));
}

#[tokio::test]
async fn health_names_an_open_peer_port_and_nodes_with_other_users() {
    let (one, other) = (Server::new(), Server::new());
    let peers = format!("1@{},2@{}", free_address(), free_address());
    let flags =
        ["1", "2"].map(|id| ["--node-id", id, "--peers", &peers, "--set", "helix.peer.security=plain"]);
    let _nodes = tokio::join!(
        start(&one, "", &flags[0]),
        start(&other, "super.users=User:root\nhelix.authorizer.mode=report", &flags[1])
    );
    for words in [
        "The peer port of node 1, 2",
        "differ in their users",
        "differ in super.users",
        "differ in helix.authorizer.mode",
    ] {
        until(words, async || one.run("cluster health").out.contains(words).then_some(())).await;
    }
}
