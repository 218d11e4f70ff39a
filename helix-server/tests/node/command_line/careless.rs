//! Everyday mistakes: commands ask first on a terminal, and name what is misspelled.

use helix_platform::levels::Level;
use serde_json::json;

use super::terminal::Terminal;
use crate::program::Cluster;
use crate::support::node::{Node, free_address, until};

#[tokio::test]
async fn a_terminal_is_asked_before_anything_is_destroyed() {
    let cluster = Cluster::start(&["offsets.topic.num.partitions=1"]).await;
    cluster.run("topics create orders").ok();
    cluster.run_with("produce orders", "1\n2\n3\n").ok();
    cluster.run("groups reset-offsets shop --topic orders --to 1 --execute").ok();
    cluster.run_with("users set bob", "secret\n").ok();
    let start = |line: &str| {
        Terminal::run(&line.split(' ').chain(["--bootstrap", &cluster.node.kafka]).collect::<Vec<_>>())
    };
    let state =
        || ["topics describe orders", "groups describe shop", "users list"].map(|it| cluster.run(it).ok());
    let before = state();
    for (line, preview) in [
        ("topics delete orders", "orders 1 3"),
        ("topics delete-records orders --before 2", "0 2 1"),
        ("groups reset-offsets shop --all-topics --to end --execute", "orders 0 1 3"),
        ("groups delete-offsets shop --topic orders", "orders-0"),
        ("groups delete shop", "1 committed offset"),
        ("users delete bob", "user bob"),
    ] {
        let mut terminal = start(line);
        let seen = terminal.see("[y/N] ").split_whitespace().collect::<Vec<_>>().join(" ");
        assert!(seen.contains(preview), "{seen}");
        terminal.type_keys("\n");
        assert!(!terminal.end().0, "{line}");
    }
    assert_eq!(state(), before);
    assert_eq!(start("groups delete shop --yes").end(), (true, "shop: deleted\n".to_owned()));
    let mut terminal = start("topics delete orders");
    terminal.type_keys("y\n");
    assert_eq!(terminal.end(), (true, "orders: deleted\n".to_owned()));
}

#[tokio::test]
async fn mistakes_are_named_and_internal_topics_protected() {
    let cluster = Cluster::start(&["offsets.topic.num.partitions=1"]).await;
    cluster.run("topics create orders").ok();
    let reset = |group: &str, to: &str| {
        let ran = cluster.run(&format!("groups reset-offsets {group} --topic orders --to {to} --execute"));
        assert!(ran.succeeded, "{ran:?}");
        ran.errors
    };
    assert!(reset("shop", "0").contains("no group `shop` yet"));
    assert_eq!(reset("shop", "0"), "");
    assert!(reset("shpo", "0").contains("did you mean `shop`?"));
    assert!(reset("shop", "999").contains("so the end is used"));
    assert!(cluster.run("configs describe --group shoq").errors.contains("did you mean `shop`?"));
    for line in [
        "configs unset --topic orders retension.ms",
        "topics alter orders --unset retension.ms",
        "configs unset --broker all log.retension.ms",
        "configs unset --broker 1 log.retension.ms",
        "configs set --broker all log.retension.ms=1",
    ] {
        let error = cluster.run(line).error();
        assert!(error.contains("did you mean") && error.contains("retention.ms"), "{error}");
    }
    for (action, flags) in
        [("delete", ""), ("delete-records", "--before end"), ("alter", "--add-partitions 1")]
    {
        let error = cluster.run(&format!("topics {action} __consumer_offsets {flags}")).error();
        assert!(error.contains("--allow-internal"), "{error}");
    }
    cluster.run("topics delete __consumer_offsets --allow-internal").ok();
}

#[tokio::test]
async fn durations_and_sizes_have_units() {
    let cluster = Cluster::start(&[]).await;
    cluster.run("topics create orders --config retention.ms=7d").ok();
    cluster.run("configs set --topic orders retention.bytes=1GiB").ok();
    let configs = json!({"retention.bytes": "1073741824", "retention.ms": "604800000"});
    assert_eq!(cluster.run("topics describe orders --json").json()[0]["configs"], configs);
    for line in ["topics describe orders", "configs describe --topic orders"] {
        let text = cluster.run(line).ok();
        assert!(text.contains("7d") && text.contains("1GiB"), "{text}");
    }
    assert!(cluster.run("configs set --topic orders retention.bytes=1G").errors.contains("GiB"));
}

#[tokio::test]
async fn the_level_is_raised_only_for_real_and_never_lowered() {
    let directory = tempfile::tempdir().unwrap();
    let start = async |newest: Level, level: Level| {
        let node = Node::of_release(newest, directory.path(), [&free_address(), &free_address()], &[]);
        let level = Some(f64::from(level.0));
        until("the level", async || (node.metric("helix_version_level").await == level).then_some(())).await;
        node.connect().await;
        Cluster { node }
    };
    start(Level::SHARED_OBJECTS, Level::SHARED_OBJECTS).await.node.end().await;
    let cluster = start(Level::SAFE_DEFAULTS, Level::SHARED_OBJECTS).await;
    let dry_run = until("the check", async || {
        Some(cluster.run("cluster raise-level --dry-run")).filter(|it| it.succeeded)
    });
    assert_eq!(dry_run.await.out, "helix.version: can be raised from 24 to 25\n");
    assert!(cluster.run("cluster raise-level --to 99").error().contains("not 99"));
    assert_eq!(cluster.run("cluster raise-level").ok(), "helix.version: raised from 24 to 25\n");
    assert_eq!(cluster.run("cluster raise-level --to 25").ok(), "helix.version: at level 25 already\n");
    let advice = format!("For level {}, upgrade all nodes", Level::NEWEST.0);
    assert!(cluster.run("cluster raise-level").ok().contains(&advice));
    cluster.run("cluster raise-level --to 24").error();
}
