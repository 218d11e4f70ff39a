//! The console serves only callers that could read the same over Kafka.

use serde_json::{Value, json};

use super::server::{LOGINS, RIGHTS, Server};
use crate::support::http::ask_console;
use crate::support::node::{metric_of, until};

/// The status of the answer on this address of the node, and the cookie that it sets.
async fn ask(server: &Server, host: &str, call: &str, question: &Value, cookie: &str) -> (u16, String) {
    let (address, cookie) = (format!("{host}:{}", server.ports[2]), format!("Cookie: {cookie}"));
    let answer = ask_console(&address, call, question, &[&cookie]).await;
    let cookie = answer.headers.lines().find_map(|line| line.strip_prefix("set-cookie: ")?.split(';').next());
    (answer.status, cookie.unwrap_or_default().to_owned())
}

async fn status(server: &Server, host: &str, cookie: &str) -> u16 {
    ask(server, host, "topics", &json!({}), cookie).await.0
}

async fn log_in(server: &Server, host: &str, user: &str, password: &str) -> String {
    let (status, cookie) =
        ask(server, host, "login", &json!({ "user": user, "password": password }), "").await;
    assert_eq!(status, 200);
    cookie
}

#[tokio::test]
async fn only_the_addresses_of_open_listeners_need_no_login() {
    let mut server = Server::new();
    let open_on = |host: &str| format!("listeners=PLAINTEXT://{host}:{{0}}\nhttp-listen=127.0.0.2:{{2}}\n");
    server.start(&open_on("127.0.0.2")).await;
    assert_eq!(status(&server, "127.0.0.2", "").await, 200);
    server.start("listeners=PLAINTEXT://127.0.0.2:{0}").await;
    assert_eq!(status(&server, "127.0.0.1", "").await, 200, "the node's own machine");

    server.start(&open_on("127.0.0.1")).await;
    assert_eq!(status(&server, "127.0.0.2", "").await, 403, "there is no user");
    assert!(metric_of(&format!("127.0.0.2:{}", server.ports[2]), "helix_version_level").await.is_some());
    assert!(server.logs("records in the console").await.contains("on other addresses only users who log in"));

    server.start(&(open_on("127.0.0.1") + "helix.users.file=users")).await;
    assert_eq!(status(&server, "127.0.0.2", "").await, 401);
    assert_eq!(
        status(&server, "127.0.0.2", &log_in(&server, "127.0.0.2", "alice", "alice").await).await,
        200
    );

    server.start(&(open_on("127.0.0.1") + "helix.console.open=true\nhelix.console.changes=true")).await;
    assert_eq!(status(&server, "127.0.0.2", "").await, 200);
    for (call, question, expected) in [
        ("create-topic", json!({ "topic": "t" }), 200),
        ("alter-settings", json!({ "of": { "node": null }, "configs": { "max.connections": "9" } }), 403),
        ("set-quota", json!({ "entity": { "user": "Default" }, "quota": "producer_byte_rate" }), 403),
        ("set-compatibility", json!({ "compatibility": "NONE" }), 403),
    ] {
        assert_eq!(ask(&server, "127.0.0.2", call, &question, "").await.0, expected, "{call}");
    }
}

#[tokio::test]
async fn a_session_ends_with_its_password() {
    const HOST: &str = "127.0.0.1";
    let server = Server::started(LOGINS).await;
    for user in ["bob", "carol"] {
        server.run_with(&format!("users set {user}"), "first\n").ok();
    }
    let (bob, carol) =
        (log_in(&server, HOST, "bob", "first").await, log_in(&server, HOST, "carol", "first").await);
    let alice = log_in(&server, HOST, "alice", "alice").await;
    server.run_with("users set bob", "second\n").ok();
    assert_eq!((status(&server, HOST, &bob).await, status(&server, HOST, &carol).await), (401, 200));
    server.run("users delete carol").ok();
    server.run_with("users set carol", "first\n").ok();
    assert_eq!((status(&server, HOST, &carol).await, status(&server, HOST, &alice).await), (401, 200));
    server.write_users(&[("alice", "new")]);
    until("the end of the session", async || (status(&server, HOST, &alice).await == 401).then_some(()))
        .await;
}

/// Its ACLs may be old or missing.
#[tokio::test]
async fn a_node_that_has_not_caught_up_shows_users_no_data() {
    let (mut one, mut other) = (Server::new(), Server::new());
    let peers = format!(
        "helix.peer.security=plain\npeers=1@127.0.0.1:{},2@127.0.0.1:{}",
        one.ports[1], other.ports[1]
    );
    let properties =
        |node| format!("{LOGINS}{RIGHTS}allow.everyone.if.no.acl.found=true\n{peers}\nnode.id={node}");
    other.launch(&properties(2));
    one.start(&properties(1)).await;
    other.kill();
    one.launch(&properties(1));
    let alice = log_in(&one, "127.0.0.1", "alice", "alice").await;
    let overview = async || ask(&one, "127.0.0.1", "overview", &json!({}), &alice).await.0;
    until("the overview", async || (overview().await == 200).then_some(())).await;
    assert_eq!(status(&one, "127.0.0.1", &alice).await, 503);
    other.launch(&properties(2));
    until("the topics", async || (status(&one, "127.0.0.1", &alice).await == 200).then_some(())).await;
}
