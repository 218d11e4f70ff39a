//! Only a user's password logs in, and only for as long as it counts.

use futures_util::future::join_all;
use helix_platform::security::login::scram::ScramHash;
use kafka_protocol::messages::{
    ApiKey, SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest,
};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

use super::server::{HASH, LOGINS, Server, is_served, text};
use crate::support::logins::{choose, salted, scram_with, send};
use crate::support::node::{call, response, until, within};
use crate::support::requests::{encoded, framed};

/// The salt and the iterations that the node names for a user.
async fn challenge(server: &Server, user: &str) -> (Vec<u8>, u32) {
    let mut named = None;
    let remember = |salt: &[u8], iterations| named.insert((salt.to_vec(), iterations)).0.clone();
    assert_eq!(scram_with(&mut server.connect().await, HASH, user, remember).await, Err(58));
    named.unwrap()
}

#[tokio::test]
async fn a_name_without_a_credential_never_logs_in() {
    let mut server = Server::started(LOGINS).await;
    let forged = async |server: &Server, key: &[u8]| {
        let invented = |_: &[u8], _| ScramHash::Sha256.hmac(key, b"password:root");
        scram_with(&mut server.connect().await, ScramHash::Sha256, "root", invented).await
    };
    let (salt, iterations) = challenge(&server, "alice").await;
    let key_of_alice = HASH.hmac(&salted(HASH, "alice", &salt, iterations), b"Server Key");
    assert_eq!(forged(&server, &key_of_alice).await, Err(58));
    server.write_users(&[]);
    server.start(LOGINS).await;
    assert_eq!(forged(&server, b"").await, Err(58), "without any user");
}

#[tokio::test]
async fn unknown_names_look_like_known_ones_and_tell_nothing_of_them() {
    let mut server = Server::started(LOGINS).await;
    let (known, unknown) = (challenge(&server, "alice").await, challenge(&server, "bob").await);
    assert_eq!((unknown.0.len(), unknown.1), (known.0.len(), known.1));
    assert_ne!(challenge(&server, "carol").await, unknown);
    server.write_users(&[("alice", "other"), ("adam", "adam")]);
    server.start(LOGINS).await;
    assert_eq!(challenge(&server, "bob").await, unknown, "after a restart with other users");
    assert_ne!(challenge(&Server::started(LOGINS).await, "bob").await, unknown, "in another cluster");
}

/// Every order of up to four messages that holds no password of the user.
#[tokio::test]
async fn no_order_of_messages_replaces_a_password() {
    let server = Server::started(LOGINS).await;
    let handshake = |version| {
        let request = SaslHandshakeRequest::default().with_mechanism(text(HASH.mechanism()));
        framed(ApiKey::SaslHandshake, version, &encoded(&request, version)).to_vec()
    };
    let message = |message: &'static str| {
        let request = SaslAuthenticateRequest::default().with_auth_bytes(message.into());
        framed(ApiKey::SaslAuthenticate, 1, &encoded(&request, 1)).to_vec()
    };
    let frames = [handshake(0), handshake(1), message("n,,n=root,r=x"), message("c=biws,r=x,p="), Vec::new()];
    let is_let_in = async |order: usize| {
        let mut connection = server.connect().await;
        for frame in
            (0..4).map(|at| &frames[order / frames.len().pow(at) % frames.len()]).filter(|it| !it.is_empty())
        {
            if connection.write_all(frame).await.is_err()
                || within("an answer", response(&mut connection)).await.is_none()
            {
                return false;
            }
        }
        is_served(&mut connection).await
    };
    for orders in (0..frames.len().pow(4)).collect::<Vec<_>>().chunks(125) {
        assert!(!join_all(orders.iter().map(|order| is_let_in(*order))).await.contains(&true));
    }
    assert!(is_served(&mut server.log_in("root", "root").await.unwrap()).await);
}

#[tokio::test]
async fn commands_do_not_pretend_to_change_a_user_of_the_file() {
    let server = Server::started(LOGINS).await;
    for line in ["users set alice", "users delete alice"] {
        let error = server.run_with(line, "new\n").error();
        assert!(error.contains("helix.users.file"), "{error}");
    }
    assert_eq!(server.run("users list --json").json(), serde_json::json!([]));
    server.run_with("users set bob", "old\n").ok();
    let said = server.run_with("users set bob --mechanism SCRAM-SHA-256", "new\n").ok();
    assert!(said.contains("SCRAM-SHA-512 keeps its own"), "{said}");
}

#[tokio::test]
async fn a_connection_outlives_a_password_but_does_not_pass_to_a_new_user() {
    let server = Server::started(LOGINS).await;
    server.run_with("users set bob", "first\n").ok();
    let mut bob = server.log_in("bob", "first").await.unwrap();
    server.run_with("users set bob", "second\n").ok();
    assert!(is_served(&mut bob).await);
    server.run("users delete bob").ok();
    server.run_with("users set bob", "third\n").ok();
    assert!(!is_served(&mut bob).await);
}

#[tokio::test]
async fn a_listener_and_a_mechanism_can_limit_their_logins() {
    let limits = "listeners=SASL_SSL://127.0.0.1:{0},SASL_PLAINTEXT://127.0.0.1:{1}\nssl.keystore.location=tls\n\
        sasl.enabled.mechanisms=SCRAM-SHA-512\nlistener.name.sasl_ssl.sasl.enabled.mechanisms=PLAIN\n\
        helix.users.file=users\nlistener.name.sasl_ssl.connections.max.reauth.ms=10h\n\
        listener.name.sasl_plaintext.connections.max.reauth.ms=10h\n\
        listener.name.sasl_plaintext.scram-sha-512.connections.max.reauth.ms=1\n";
    let server = Server::started(limits).await;
    let mut encrypted = server
        .authority
        .client(None)
        .connect("localhost".try_into().unwrap(), server.connect().await)
        .await
        .unwrap();
    choose(&mut encrypted, "PLAIN").await;
    let request = SaslAuthenticateRequest::default().with_auth_bytes("\0alice\0alice".into());
    let answer: SaslAuthenticateResponse = call(&mut encrypted, ApiKey::SaslAuthenticate, 2, &request).await;
    assert!((1..=36_000_000).contains(&answer.session_lifetime_ms), "{answer:?}");

    let mut plain = TcpStream::connect(("127.0.0.1", server.ports[1])).await.unwrap();
    scram_with(&mut plain, HASH, "alice", |salt, iterations| salted(HASH, "alice", salt, iterations))
        .await
        .unwrap();
    until("the end of the login", async || (!is_served(&mut plain).await).then_some(())).await;
    let misspelled = server.check(&format!("{limits}listener.name.sasl.connections.max.reauth.ms=5")).error();
    assert!(misspelled.contains("listener.name.sasl.connections.max.reauth.ms"), "{misspelled}");
}

/// Strangers that send large requests slowly must not hold the memory for those of users.
#[tokio::test]
async fn unfinished_requests_of_strangers_keep_no_user_waiting() {
    let server = Server::started(&format!("{LOGINS}helix.request.max.pending.bytes=1MiB")).await;
    let request = |bytes: usize| {
        let request = SaslAuthenticateRequest::default().with_auth_bytes(vec![b'x'; bytes].into());
        framed(ApiKey::SaslAuthenticate, 1, &encoded(&request, 1))
    };
    let mut strangers = Vec::new();
    for _ in 0..20 {
        let mut stranger = server.connect().await;
        stranger.write_all(&request(500_000)[..70_000]).await.unwrap();
        strangers.push(stranger);
    }
    let mut alice = server.log_in("alice", "alice").await.unwrap();
    assert_eq!(send(&mut alice, vec![b'x'; 500_000]).await, Err(34));
    let is_open = |stranger: &TcpStream| {
        stranger.try_read(&mut [0]).is_err_and(|error| error.kind() == std::io::ErrorKind::WouldBlock)
    };
    assert!(strangers.iter().all(is_open), "alice was served before any of them had timed out");
}
