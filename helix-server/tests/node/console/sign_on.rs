//! Single sign-on on whole nodes, with a provider whose tokens each test chooses. `scripts/console` has a
//! real one.

use std::collections::HashMap;
use std::sync::Arc;

use axum::Router;
use axum::routing::{get, post};
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::net::TcpListener;
use url::Url;

use super::{CHANGES, PASSWORD, ask_with, basic, exchange, ready, write_users};
use crate::support::http::Answer;
use crate::support::node::{Node, assignments, until};
use crate::support::provider::Provider;

const CONSOLE: &str = "https://kafka.example";
const HOST: &str = "Host: kafka.example";
const SESSION: &str = "__Host-helix-session=";
const ACLS: &str = "authorizer.class.name=StandardAuthorizer";

/// Responds to every code with the token that was signed last.
struct Issuer {
    url: String,
    keys: Provider,
    token: Arc<Mutex<String>>,
}

impl Issuer {
    async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let (keys, token) = (Provider::new("1"), Arc::<Mutex<String>>::default());
        let document = json!({
            "issuer": url, "authorization_endpoint": format!("{url}/auth"),
            "token_endpoint": format!("{url}/token"), "jwks_uri": format!("{url}/keys"),
        });
        let fixed = |text: String| get(move || std::future::ready(text.clone()));
        let latest = Arc::clone(&token);
        let router = Router::new()
            .route("/.well-known/openid-configuration", fixed(document.to_string()))
            .route("/keys", fixed(keys.keys().to_string()))
            .route("/token", post(async move || json!({ "id_token": *latest.lock() }).to_string()));
        tokio::spawn(axum::serve(listener, router).into_future());
        Self { url, keys, token }
    }

    /// `~` stands for the prefix of the sign-on's settings.
    fn settings(&self, more: &[&str]) -> Vec<String> {
        let own = [&format!("~issuer={}", self.url), "~client.id=helix", &format!("~console.url={CONSOLE}")];
        own.iter().chain(more).chain([&CHANGES]).map(|it| it.replace('~', "helix.console.oidc.")).collect()
    }

    /// Begins on one node and returns to another one. The token has these claims besides the usual ones.
    async fn visit(&self, [first, second]: [&Node; 2], claims: Value) -> Answer {
        let begun = until("a sign-in", async || {
            let answer = exchange(first, "GET", "/console/oidc/start?return=/%23/topics", &[HOST], "").await;
            (answer.status == 303).then_some(answer)
        })
        .await;
        let url = Url::parse(header(&begun, "location: ")).unwrap();
        let asked: HashMap<_, _> = url.query_pairs().collect();
        let mut all =
            json!({ "iss": self.url, "aud": "helix", "exp": u32::MAX, "iat": 0, "nonce": asked["nonce"] });
        all.as_object_mut().unwrap().extend(claims.as_object().unwrap().clone());
        *self.token.lock() = self.keys.sign(&all);
        let path = format!("/console/oidc/callback?code=c&state={}", asked["state"]);
        exchange(second, "GET", &path, &[HOST, &cookie(&begun, "__Host-helix-sign-in=")], "").await
    }

    /// Returns the header with the session's cookie.
    async fn sign_in(&self, nodes: [&Node; 2], claims: Value) -> String {
        let answer = self.visit(nodes, claims).await;
        assert_eq!(answer.status, 303, "{}", answer.body);
        assert_eq!(header(&answer, "location: "), format!("{CONSOLE}/#/topics"));
        assert!(
            header(&answer, &format!("set-cookie: {SESSION}")).ends_with("HttpOnly; SameSite=Lax; Secure")
        );
        cookie(&answer, SESSION)
    }
}

fn header<'a>(answer: &'a Answer, start: &str) -> &'a str {
    answer.headers.lines().find_map(|line| line.strip_prefix(start)).expect(start)
}

fn cookie(answer: &Answer, name: &str) -> String {
    format!("Cookie: {name}{}", header(answer, &format!("set-cookie: {name}")).split(';').next().unwrap())
}

fn texts(settings: &[String]) -> Vec<&str> {
    settings.iter().map(String::as_str).collect()
}

async fn status(node: &Node, call: &str, question: Value, user: &str) -> u16 {
    ask_with(node, call, &question, &[user]).await.status
}

async fn name(node: &Node, user: &str) -> Value {
    ask_with(node, "welcome", &json!({}), &[user]).await.json()["user"].take()
}

async fn add_acl(node: &Node, admin: &str, principal: &str, permission: &str) {
    let acl = json!({
        "kind": "Topic", "pattern": "Literal", "name": "pay", "principal": principal, "host": "*",
        "operation": "Read", "permission": permission,
    });
    assert_eq!(status(node, "create-acl", acl, admin).await, 200);
}

/// Creates the topic `pay` with a message on the first node alone.
async fn write_pay(node: &Node, admin: &str) {
    let topic = json!({ "topic": "pay", "partitions": 1, "replicas": 1 });
    assert_eq!(status(node, "create-topic", topic, admin).await, 200);
    let message = json!({ "topic": "pay", "value": "confidential" });
    until("a message", async || (status(node, "produce", message.clone(), admin).await == 200).then_some(()))
        .await;
}

async fn reads_pay(node: &Node, user: &str) -> bool {
    ask_with(node, "messages", &json!({ "topic": "pay" }), &[user]).await.body.contains("confidential")
}

#[tokio::test]
async fn a_session_and_its_groups_count_on_every_node_until_its_logout() {
    let issuer = Issuer::start().await;
    let files = tempfile::tempdir().unwrap();
    let users = format!("helix.users.file={}", write_users(files.path(), &["admin"]).display());
    let settings = issuer.settings(&[
        ACLS,
        "super.users=User:sso:root;User:admin",
        &users,
        "~group.acls=true",
        "helix.peer.security=plain",
    ]);
    let mut nodes = Node::cluster(&["a", "b", "c"], &texts(&settings));
    for node in &nodes {
        ready(node).await;
    }
    let root = issuer.sign_in([&nodes[0], &nodes[1]], json!({ "sub": "root", "groups": [] })).await;
    write_pay(&nodes[2], &root).await;
    add_acl(&nodes[0], &root, "Group:ops", "Allow").await;
    add_acl(&nodes[0], &root, "Group:guests", "Deny").await;
    let bob = issuer.sign_in([&nodes[1], &nodes[2]], json!({ "sub": "bob", "groups": ["x", "ops"] })).await;
    let eve =
        issuer.sign_in([&nodes[2], &nodes[0]], json!({ "sub": "eve", "groups": ["ops", "guests"] })).await;
    for node in &nodes {
        assert_eq!(name(node, &bob).await, "sso:bob");
        until("the message", async || reads_pay(node, &bob).await.then_some(())).await;
        assert_eq!(status(node, "messages", json!({ "topic": "pay" }), &eve).await, 403);
    }

    let unknown = issuer.visit([&nodes[0]; 2], json!({ "sub": "carol" })).await;
    assert!(unknown.body.contains("no claim groups"), "she may be a guest: {}", unknown.body);
    let mode = |mode| json!({ "of": { "node": 2 }, "configs": { "helix.authorizer.mode": mode } });
    assert_eq!(status(&nodes[1], "alter-settings", mode("report"), &root).await, 200);
    until("a refusal", async || (status(&nodes[0], "welcome", json!({}), &eve).await == 401).then_some(()))
        .await;
    assert_eq!(status(&nodes[1], "alter-settings", mode("enforce"), &basic("admin", PASSWORD)).await, 200);

    assert_eq!(status(&nodes[1], "logout", json!({}), &bob).await, 200);
    for node in &nodes {
        assert_eq!(status(node, "welcome", json!({}), &bob).await, 401);
        assert_eq!(status(node, "welcome", json!({}), &eve).await, 200);
    }

    // The last node can't know whether the others have ended a session.
    let last = nodes.pop().unwrap();
    for node in nodes {
        node.end().await;
    }
    until("a refusal", async || {
        ask_with(&last, "welcome", &json!({}), &[&eve]).await.body.contains("majority").then_some(())
    })
    .await;
    assert_eq!(status(&last, "logout", json!({}), &eve).await, 503);
    last.end().await;
}

#[tokio::test]
async fn the_rights_of_local_users_and_of_groups_need_the_operators_consent() {
    let (issuer, files, data) =
        (Issuer::start().await, tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let users = format!("helix.users.file={}", write_users(files.path(), &["admin", "sso:taken"]).display());
    let start = async |more: &[&str]| {
        let settings = issuer.settings(&[&[ACLS, "super.users=User:admin", &users], more].concat());
        let node = Node::single(data.path(), &assignments(&texts(&settings)));
        ready(&node).await;
        node
    };
    let (node, local) = (start(&[]).await, basic("admin", PASSWORD));
    let admin = issuer.sign_in([&node; 2], json!({ "sub": "admin", "groups": ["ops"] })).await;
    write_pay(&node, &local).await;
    add_acl(&node, &local, "Group:ops", "Allow").await;
    assert_eq!((name(&node, &admin).await, reads_pay(&node, &admin).await), (json!("sso:admin"), false));
    assert_eq!(issuer.visit([&node; 2], json!({ "sub": "taken" })).await.status, 403);

    let mode = |mode| json!({ "of": { "node": null }, "configs": { "helix.authorizer.mode": mode } });
    assert_eq!(status(&node, "alter-settings", mode("report"), &local).await, 200);
    until("a refusal", async || (status(&node, "welcome", json!({}), &admin).await == 401).then_some(()))
        .await;
    assert!(issuer.visit([&node; 2], json!({ "sub": "admin" })).await.body.contains("only reports"));
    assert_eq!(status(&node, "alter-settings", mode("enforce"), &local).await, 200);
    node.end().await;

    let node = start(&["~local.users=true"]).await;
    assert_eq!(name(&node, &admin).await, "admin", "the session has survived the restart");
    until("the message", async || reads_pay(&node, &admin).await.then_some(())).await;
    assert_eq!(issuer.visit([&node; 2], json!({ "sub": "ANONYMOUS" })).await.status, 403);
    node.end().await;

    let node = start(&["~local.users=true", "~user.claim=name"]).await;
    assert_eq!(status(&node, "welcome", json!({}), &admin).await, 401, "the name has another meaning now");
    node.end().await;
}

#[tokio::test]
async fn without_an_authorizer_only_listed_users_get_in_and_only_for_a_while() {
    let issuer = Issuer::start().await;
    let settings = issuer.settings(&["~allowed.users=alice", "~allowed.groups=ops", "~session.ms=1000"]);
    let node = Node::alone(&texts(&settings));
    ready(&node).await;
    assert_eq!(
        status(&node, "topics", json!({}), "Cookie: a=b").await,
        401,
        "an open listener opens no console"
    );
    let stranger = issuer.visit([&node; 2], json!({ "sub": "<b>ops", "groups": ["alice"] })).await;
    assert!(stranger.status == 403 && stranger.body.contains("&lt;b>ops"), "{}", stranger.body);
    assert!(!stranger.headers.contains(SESSION));
    assert!(header(&stranger, "set-cookie: __Host-helix-sign-in=").contains("Max-Age=0"));
    for claims in [json!({ "sub": "alice" }), json!({ "sub": "bob", "groups": "ops" })] {
        let user = issuer.sign_in([&node; 2], claims).await;
        until("the end", async || (status(&node, "welcome", json!({}), &user).await == 401).then_some(()))
            .await;
    }
    node.end().await;
}
