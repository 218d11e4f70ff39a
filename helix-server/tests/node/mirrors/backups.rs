//! Backups, which are restored through mirrors. Under `scripts/with-s3`, most of them go to a bucket.

use std::process::Command;

use super::*;
use crate::access_control::server::{LOGINS, RIGHTS, Server};
use crate::program::store;
use crate::support::node::metric_of;
use crate::support::writer::Writer;

/// Returns the time of the round.
pub(super) fn save(cluster: &Cluster, url: &str) -> String {
    cluster.run(&format!("backup run {url} --once")).ok();
    cluster.run(&format!("backup list {url} --json")).json()["time"].as_str().unwrap().to_owned()
}

#[tokio::test]
async fn a_lost_cluster_returns_with_its_committed_records_and_its_groups() {
    let (pair, (url, _folder), http) = (Pair::start().await, store(), free_address());
    let mut writer = Writer::new(&pair.source.node, "orders", "shop", 600_000).await;
    let mut saver = Process::start(&mut program(&[
        "backup",
        "run",
        &url,
        "--every=200ms",
        "-b",
        &pair.source.node.kafka,
        "--metrics-listen",
        &http,
    ]));
    for (value, is_commit) in [("a", true), ("aborted", false), ("b", true)] {
        writer.write(value, 2).await.unwrap();
        writer.end(is_commit).await.unwrap();
    }
    writer.write("open", 1).await.unwrap();
    let alerts = include_str!("../../../../docs/monitoring/alerts.yml").split([' ', '(', '[']);
    for name in alerts.filter(|word| word.starts_with("helix_backup_")) {
        until(name, async || metric_of(&http, name).await).await;
    }
    saver.kill();
    pair.write("emptied", "x y");
    pair.source.run("topics alter emptied --add-partitions 2").ok();
    save(&pair.source, &url);
    pair.source.run("topics delete-records emptied --partition 0 --before 2").ok();
    pair.source.run("topics delete-records orders --before 1").ok();
    pair.source.run("groups reset-offsets readers --topic orders --to 7 --execute").ok();
    save(&pair.source, &url);
    assert_has(pair.source.run(&format!("backup list {url}")).ok(), "up to an open transaction");
    let (Pair { source, helix }, restore) = (pair, format!("backup restore {url} --no-gap"));
    assert_has(source.run(&restore).failure(), "--topic");
    source.node.end().await;

    assert_has(helix.run(&format!("backup run {url}")).failure(), "another prefix");
    assert_has(helix.run(&format!("{restore} --dry-run")).ok(), "would be restored");
    assert_eq!(helix.run("topics list --json").json(), serde_json::json!([]));
    // The records of the writer are years old.
    assert_has(
        helix.run(&format!("{restore} --config retention.ms=1d")).failure(),
        "orders: it has its records but stays read-only",
    );
    assert_has(helix.run(&format!("{restore} --config retention.ms=-1")).ok(), "was restored before");
    for (topic, expected) in [("orders", "1:a 6:b 7:b 9:new"), ("emptied", "2:new")] {
        helix.run_with(&format!("produce {topic} --partition 0"), "new").ok();
        assert_eq!(records(&helix, topic), expected);
    }
    assert_eq!(helix.run("consume orders --group readers").ok(), "b\nnew\n");
}

#[tokio::test]
async fn a_deleted_topic_returns_as_it_was_at_a_chosen_time() {
    let (pair, (url, _folder)) = (Pair::start().await, store());
    let backup = |line: &str| pair.source.run(&format!("backup {line} {url}"));
    let times = ["a", "b"].map(|word| {
        pair.write("orders", word);
        save(&pair.source, &url)
    });
    for narrower in ["--keep 1d", "--topics other"] {
        assert_has(backup(&format!("run {narrower}")).failure(), "--yes");
    }
    pair.source.run("topics delete orders").ok();
    save(&pair.source, &url);
    assert_has(backup("verify").errors, "the deleted topic orders");
    backup("restore --topic orders --as last").ok();
    pair.write("orders", "again");
    save(&pair.source, &url);
    assert_has(backup("restore --topic orders").failure(), &times[1]);
    assert_has(backup(&format!("restore --topic orders --at {}", times[0])).failure(), "--as");
    backup(&format!("restore --topic orders --at {} --as first", times[0])).ok();
    assert_eq!(
        ["first", "last", "orders"].map(|topic| records(&pair.source, topic)),
        ["0:a", "0:a 1:b", "0:again"]
    );

    backup("run --once --full --keep 1ms --yes").ok();
    until("the expiry", async || {
        backup("run --once").ok();
        (!backup("list").ok().contains("deleted")).then_some(())
    })
    .await;
    assert_has(backup(&format!("verify --at {}", times[1])).failure(), "no round up to");
    backup("restore --topic orders --as copy").ok();
    assert_eq!(records(&pair.source, "copy"), "0:again");
}

#[tokio::test]
async fn a_restore_stops_at_damage_and_continues_with_the_same_round() {
    let (pair, folder) = (Pair::start().await, tempfile::tempdir().unwrap());
    let url = format!("file://{}", folder.path().display());
    let backup = |line: &str| pair.helix.run(&format!("backup {line} {url}"));
    for word in ["a", "damaged", "c"] {
        pair.write("orders", word);
        pair.source.run("groups reset-offsets readers --topic orders --to end --execute").ok();
        save(&pair.source, &url);
    }
    let found = Command::new("grep").args(["-rl", "damaged"]).arg(folder.path()).output().unwrap().stdout;
    let path = str::from_utf8(&found).unwrap().trim();
    let sound = std::fs::read(path).unwrap();
    std::fs::write(path, &sound[..sound.len() - 1]).unwrap();
    for command in ["verify", "restore"] {
        assert_has(backup(command).failure(), "partition 0 lacks the records from offset 1");
    }
    assert_eq!(records(&pair.helix, "orders"), "0:a");
    pair.write("orders", "later");
    pair.source.run(&format!("backup run {url} --once --full")).ok();
    backup("verify").ok();

    std::fs::write(path, sound).unwrap();
    pair.helix.run("groups reset-offsets readers --topic orders --to 0 --execute").ok();
    assert_has(backup("restore").failure(), "group readers has committed");
    pair.helix.run("groups delete-offsets readers --topic orders").ok();
    backup("restore").ok();
    assert_eq!(records(&pair.helix, "orders"), "0:a 1:damaged 2:c");
    assert_eq!(pair.helix.run("consume orders --group readers").ok(), "");
}

#[tokio::test]
async fn only_a_super_user_saves_and_restores_users() {
    let (secured, (url, _folder)) = (format!("{LOGINS}{RIGHTS}"), store());
    let (old, new, open) =
        tokio::join!(Server::started(&secured), Server::started(&secured), Server::started(LOGINS));
    let login = |user: &str| {
        old.write(user, &format!("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-512\nsasl.username={user}\nsasl.password={user}"));
        format!("--command-config {}", old.path().join(user).display())
    };
    let (alice, bob) = (login("alice"), login("bob"));
    old.run("topics create orders").ok();
    old.run_with("produce orders", "secret").ok();
    old.run_with("users set bob", "bob").ok();
    old.run("acls add --allow-principal User:bob --operation Read --topic orders").ok();
    old.run("acls add --allow-principal User:alice --operation All --cluster").ok();
    old.run("quotas set --user bob producer_byte_rate=1000").ok();
    assert_has(old.run(&format!("backup run {url} {alice}")).failure(), "super.users");
    old.run(&format!("backup run {url} --once")).ok();
    new.run(&format!("backup restore {url}")).ok();
    assert_eq!(new.run(&format!("consume orders {bob}")).ok(), "secret\n");
    for line in ["acls list", "quotas list"] {
        assert_eq!(new.run(line).ok(), old.run(line).ok());
    }

    for line in ["users delete bob", "topics delete orders", &format!("backup restore {url}")] {
        new.run(line).ok();
    }
    assert!(!new.run("users list").ok().contains("bob"));
    assert_has(new.run(&format!("backup restore {url} --repeat-rights")).ok(), "user bob");

    assert_has(open.run(&format!("backup restore {url}")).failure(), "--allow-open");
    assert_has(open.run(&format!("backup restore {url} --allow-open {alice}")).failure(), "super.users");
    open.run_with("users set bob", "bob").ok();
    let (url, _folder) = store();
    assert_has(open.run(&format!("backup run {url} --once {alice}")).failure(), "user bob is not saved");
    open.run(&format!("backup run {url} --once --allow-missing-users {alice}")).ok();
}

#[tokio::test]
async fn a_round_that_gets_no_passwords_keeps_those_of_the_round_before() {
    let (secured, (url, _folder)) = (format!("{LOGINS}{RIGHTS}"), store());
    let (mut old, new, open) =
        tokio::join!(Server::started(&secured), Server::started(&secured), Server::started(LOGINS));
    old.run("topics create orders").ok();
    for user in ["bob", "gone"] {
        old.run_with(&format!("users set {user}"), "secret").ok();
    }
    old.run(&format!("backup run {url} --once")).ok();
    old.run("users delete gone").ok();
    old.start(&format!("{LOGINS}authorizer.class.name=\n")).await;
    assert_has(old.run(&format!("backup run {url} --once")).failure(), "user bob is not saved");

    for (server, is_restored) in [(&new, true), (&open, false)] {
        let restored = server.run(&format!("backup restore {url}"));
        assert_has(&restored.errors, "the password of user bob is from an earlier round");
        restored.ok();
        let users = server.run("users list").ok();
        assert_eq!((users.contains("bob"), users.contains("gone")), (is_restored, false), "{users}");
    }
}

/// Every later release must read this archive.
#[tokio::test]
async fn a_backup_of_the_first_format_is_restored() {
    let (new, archive) = (
        Server::started(&format!("{LOGINS}{RIGHTS}")).await,
        concat!(env!("CARGO_MANIFEST_DIR"), "/tests/node/mirrors/backup-1.tar.gz"),
    );
    assert!(Command::new("tar").args(["-xf", archive, "-C"]).arg(new.path()).status().unwrap().success());
    new.run(&format!("backup restore file://{}/backup", new.path().display())).ok();
    new.write("shop", "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-512\nsasl.username=shop\nsasl.password=shop");
    assert_eq!(new.run("consume sales --group shop --command-config shop").ok(), "3\n4\n");
    assert_has(new.run("quotas list").ok(), "producer_byte_rate");
}

/// Every later release must read this archive too.
#[tokio::test]
async fn a_stored_backup_with_settings_is_restored() {
    let new = Server::started(LOGINS).await;
    let archive = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/node/mirrors/backup-with-settings.tar.gz");
    assert!(Command::new("tar").args(["-xf", archive, "-C"]).arg(new.path()).status().unwrap().success());
    new.run(&format!("backup restore file://{}/backup", new.path().display())).ok();
    assert_has(new.run("configs describe --group jobs").ok(), "read_committed");
    assert_has(new.run("configs describe --broker 1").ok(), "54321");
}

#[tokio::test]
async fn settings_return_unless_they_depend_on_the_machines() {
    let (pair, (url, _folder)) = (Pair::start().await, store());
    pair.source.run("configs set --group jobs share.isolation.level=read_committed").ok();
    pair.source.run("configs set --broker all message.max.bytes=54321 min.insync.replicas=1").ok();
    pair.source.run("configs set --broker 1 message.max.bytes=65432").ok();
    save(&pair.source, &url);
    let restored = pair.helix.run(&format!("backup restore {url}")).ok();
    assert_eq!(restored.matches("left out").count(), 2, "{restored}");
    assert_has(pair.helix.run("configs describe --group jobs").ok(), "read_committed");
    let settings = pair.helix.run("configs describe --broker 1").ok();
    assert!(settings.contains("54321") && !settings.contains("min.insync"), "{settings}");
}

#[tokio::test]
async fn a_backup_finds_a_missing_object_and_copies_its_topic_anew() {
    let (pair, folder) = (Pair::start().await, tempfile::tempdir().unwrap());
    let backup = |line: &str| pair.source.run(&format!("backup {line} file://{}", folder.path().display()));
    pair.write("orders", "a");
    backup("run --once").ok();
    std::fs::remove_dir_all(folder.path().join("chains")).unwrap();
    assert_has(backup("verify").failure(), "is missing");
    assert_has(backup("run --once").errors, "is missing");
    backup("restore --topic orders --as copy").ok();
    assert_eq!(records(&pair.source, "copy"), "0:a");
}
