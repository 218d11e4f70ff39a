//! Logins, rights and quotas.

use super::*;
use crate::access_control::server::{LOGINS, RIGHTS, Server};
use crate::program::run;

/// A node with the files and the port of this server.
async fn start(server: &Server) -> Cluster {
    let (port, users) = (server.ports[0].to_string(), server.path().join("users"));
    let settings =
        format!("{LOGINS}{RIGHTS}").replace("{0}", &port).replace("=users", &format!("={}", users.display()));
    ready(Node::alone_of(Level::NEWEST, &format!("127.0.0.1:{port}"), &Vec::from_iter(settings.lines())))
        .await
}

#[tokio::test]
async fn rights_move_before_records_and_a_copier_needs_its_own() {
    let (source, helix) = (Server::new(), Server::new());
    let _nodes = tokio::join!(start(&source), start(&helix));
    source.run("topics create orders").ok();
    source.run_with("produce orders", "secret").ok();
    source.run("acls add --allow-principal User:alice --operation All --topic *").ok();
    source.run("acls add --allow-principal User:alice --operation Describe --cluster").ok();
    source.run("acls add --deny-principal User:alice --operation Write --topic orders").ok();
    source.run("quotas set --user bob producer_byte_rate=1000").ok();
    source.run_with("users set bob", "password").ok();
    helix.run("acls add --deny-principal User:bob --operation Read --topic old").ok();
    helix.run("acls add --allow-principal User:bob --operation Read --topic *").ok();
    let login = |user: &str, more: &str| {
        source.write(
            user,
            &format!(
                "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-512\nsasl.username={user}\n{more}"
            ),
        );
        source.path().join(user).display().to_string()
    };
    let (root, alice) = (login("root", ""), login("alice", "sasl.password=alice"));
    let from = |login: &str| format!("--source 127.0.0.1:{} --source-config {login}", source.ports[0]);
    let access = |flags: &str| {
        run(
            helix
                .program(&format!("mirror access {} {flags}", from(&root)))
                .env("HELIX_SOURCE_PASSWORD", "root"),
            "",
        )
    };
    assert_has(helix.run(&format!("mirror access {}", from(&root))).failure(), "HELIX_SOURCE_PASSWORD");

    let open = ready(Node::alone(&SETTINGS)).await;
    assert_has(open.run(&format!("mirror run {}", from(&alice))).failure(), "--allow-open");
    let before = helix.run("acls list").ok();
    assert_has(
        helix.run(&format!("mirror access --execute {}", from(&alice))).failure(),
        "can't list the quotas",
    );
    assert_has(access("--prune").errors, "also denies writes");
    assert_eq!(helix.run("acls list").ok(), before);
    let changes = access("--prune --execute").ok();
    let first_words = Vec::from_iter(changes.lines().filter_map(|line| line.split(' ').next()));
    assert_eq!(first_words, ["user", "deny", "allow", "allow", "allow", "deny", "user"], "{changes}");
    for line in ["acls list", "quotas list"] {
        assert_eq!(helix.run(line).ok(), source.run(line).ok());
    }

    helix.run(&format!("mirror run --once {}", from(&alice))).ok();
    assert_eq!(helix.run("consume orders").ok(), "secret\n");
    source.run("acls add --deny-principal User:alice --operation All --topic __consumer_offsets").ok();
    assert_has(helix.run(&format!("mirror promote orders {}", from(&alice))).failure(), "__consumer_offsets");
    let as_alice = format!("-b 127.0.0.1:{} --command-config {alice}", helix.ports[0]);
    assert_has(
        helix.run(&format!("mirror promote orders --force {as_alice}")).failure(),
        "Alter on the cluster",
    );
    source.run_with("produce orders", "more").ok();
    let mut copier = Process::start(&mut helix.program(&format!("mirror run {} {as_alice}", from(&alice))));
    copier.line(&["orders", "Alter on the cluster"]).await;
    assert_eq!(helix.run("consume orders").ok(), "secret\n");
}
