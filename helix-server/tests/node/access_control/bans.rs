//! Rates and bans for addresses, and the way back from a lock-out.

use futures_util::future::join_all;
use tokio::net::{TcpSocket, TcpStream};

use super::server::{LOGINS, Server, is_served};
use crate::program::assert_has;
use crate::support::http::{JSON, ask_console, send};
use crate::support::node::{response, until};

const OPEN: &str = "listeners=PLAINTEXT://127.0.0.1:{0}\nhelix.levels.raise.after.ms=0\n";

async fn started(properties: &str) -> Server {
    let server = Server::started(properties).await;
    if properties == OPEN {
        server.write("client", "");
    }
    server
}

async fn serves(server: &Server, source: &str) -> bool {
    is_served(&mut server.connect_from(source).await).await
}

async fn flood(server: &Server, source: &str, count: usize) -> Vec<TcpStream> {
    let mut all = Vec::new();
    for _ in 0..count {
        all.push(server.connect_from(source).await);
    }
    all
}

#[tokio::test]
async fn connections_above_a_quota_are_closed_and_a_flood_delays_only_its_own_address() {
    let mut server = started(OPEN).await;
    server.run("quotas set --ip 127.0.0.2 connection_creation_rate=1").ok();
    let mut limited = flood(&server, "127.0.0.2", 200).await;
    let served = join_all(limited.iter_mut().map(is_served)).await;
    assert_eq!(served[..10], [true; 10]);
    assert!(served.iter().filter(|it| **it).count() < 100);
    drop(limited);

    server.run("configs set --broker all max.connection.creation.rate=1").ok();
    // A node applies a setting a moment after it has stored it.
    server.logs(r#""max.connection.creation.rate": "1""#).await;
    let _waiting = flood(&server, "127.0.0.3", 300).await;
    assert!(serves(&server, "127.0.0.4").await);
    assert!(server.metric("helix_connections").await.unwrap() < 100.0);
}

#[tokio::test]
async fn an_operator_on_the_machine_gets_in_when_all_connections_are_open() {
    let server = started(&format!("{OPEN}max.connections=3\n")).await;
    server.write("client", "");
    let mut open = Vec::new();
    until("three connections", async || {
        let mut connection = server.connect_from("127.0.0.2").await;
        open.extend(is_served(&mut connection).await.then_some(connection));
        (open.len() == 3).then_some(())
    })
    .await;
    assert!(!serves(&server, "127.0.0.2").await);
    assert!(!serves(&server, "127.0.0.1").await, "an application gets no reserved connection");
    let mut silent = flood(&server, "127.0.0.1", 20).await;
    assert_eq!(response(&mut silent[0]).await, None);
    server.run("topics create orders").ok();
    until("the condition", async || {
        let health = server.run("cluster health");
        format!("{health:?}").contains("max.connections").then_some(())
    })
    .await;
    assert!(is_served(&mut open[0]).await);
}

/// The status of an HTTP request from this address.
async fn status(source: &str, port: u16, request: &str) -> u16 {
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind(format!("{source}:0").parse().unwrap()).unwrap();
    let connection = socket.connect(([127, 0, 0, 1], port).into()).await.unwrap();
    let headers = ["Host: localhost", JSON, "Authorization: Basic YWxpY2U6YWxpY2U="];
    send(connection, &format!("{request} HTTP/1.1"), &headers, "{}").await.unwrap().status
}

#[tokio::test]
async fn a_ban_covers_the_console_and_the_registry_but_no_probe() {
    let server =
        started(&format!("{LOGINS}helix.levels.raise.after.ms=0\nhelix.registry.listen=127.0.0.1:{{1}}"))
            .await;
    let statuses = async |source| {
        let [_, registry, http] = server.ports;
        let requests = [
            (http, "POST /console/api/topics"),
            (registry, "GET /schemas/types"),
            (http, "GET /metrics"),
            (http, "GET /health/live"),
        ];
        join_all(requests.map(|(port, request)| status(source, port, request))).await
    };
    server.run("configs set --broker all max.connections.per.ip.overrides=127.0.0.2:0").ok();
    server.run("quotas set --ip 127.0.0.3 connection_creation_rate=0").ok();
    until("the ban", async || (statuses("127.0.0.2").await == [403, 403, 403, 200]).then_some(())).await;
    assert_eq!(statuses("127.0.0.3").await, [403, 403, 403, 200]);
    until("the registry", async || (statuses("127.0.0.4").await == [200; 4]).then_some(())).await;
    server
        .run(
            "configs set --broker all max.connections.per.ip=0 max.connections.per.ip.overrides=localhost:99",
        )
        .ok();
    until("the ban", async || (statuses("127.0.0.4").await == [403, 403, 200, 200]).then_some(())).await;
    assert_eq!(statuses("127.0.0.1").await, [200; 4]);
}

#[tokio::test]
async fn a_failed_login_to_the_console_waits_while_others_go_on() {
    let server = Server::started(&format!("{LOGINS}connection.failed.authentication.delay.ms=500000")).await;
    let address = format!("127.0.0.1:{}", server.ports[2]);
    let log_in = async |password| {
        ask_console(&address, "login", &serde_json::json!({ "user": "alice", "password": password }), &[])
            .await
            .status
    };
    let others = async {
        for _ in 0..300 {
            assert_eq!(log_in("alice").await, 200);
        }
    };
    tokio::select! {
        status = log_in("wrong") => panic!("refused at once, with {status}"),
        () = others => {}
    }
}

#[tokio::test]
async fn no_change_refuses_the_address_that_it_comes_from() {
    let server = started(OPEN).await;
    let refused = |line: &str| assert_has(server.run(line).failure(), "your own address");
    refused(
        "configs set --broker all max.connections.per.ip=0 max.connections.per.ip.overrides=gateway..invalid:9",
    );
    refused("configs set --broker 1 max.connections.per.ip.overrides=localhost:0");
    refused("quotas set --ip <default> connection_creation_rate=0");
    refused("quotas set --ip ::ffff:127.0.0.1 connection_creation_rate=0");
    for line in [
        "quotas set --ip 127.0.0.1 connection_creation_rate=999",
        "quotas set --ip <default> connection_creation_rate=0",
        "configs set --broker all max.connections.per.ip=0 max.connections.per.ip.overrides=127.0.0.2:9,127.0.0.1:99",
    ] {
        server.run(line).ok();
    }
    refused("quotas unset --ip 127.0.0.1 connection_creation_rate");
    refused("configs set --broker 1 max.connections.per.ip.overrides=127.0.0.2:9");
}

#[tokio::test]
async fn a_command_on_the_machine_undoes_every_stored_lock_out() {
    let server = started(OPEN).await;
    let lines = [
        "quotas set --ip 127.0.0.1 connection_creation_rate=999",
        "quotas set --ip <default> connection_creation_rate=0",
        "quotas set --ip 127.0.0.2 connection_creation_rate=0",
        "configs set --broker all max.connections.per.ip=0 max.connections.per.ip.overrides=127.0.0.1:99",
        "configs set --broker 1 max.connection.creation.rate=0 max.connections=1",
    ];
    for line in lines {
        server.run(line).ok();
    }
    assert!(!serves(&server, "127.0.0.2").await);
    let told = server.run("cluster reset-connection-limits --data-dir helix-data").ok().replace('\'', "");
    assert_eq!(lines.map(|line| told.contains(line)), [false, true, true, true, true], "{told}");
    until("the end of the ban", async || serves(&server, "127.0.0.2").await.then_some(())).await;
    for source in ["127.0.0.2", "127.0.0.3"] {
        let mut all = flood(&server, source, 100).await;
        assert_eq!(join_all(all.iter_mut().map(is_served)).await, [true; 100]);
    }
    assert_has(server.run("quotas list").ok(), "999");
    assert_has(server.run("cluster reset-connection-limits").ok(), "stores no limit");
}
