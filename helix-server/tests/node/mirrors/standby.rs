//! A standby that follows all that its source holds.

use helix_kafka::batch::Producer;
use kafka_protocol::messages::{
    ApiKey, EndTxnResponse, FindCoordinatorRequest, FindCoordinatorResponse, InitProducerIdResponse,
    OffsetFetchResponse, ProduceResponse, TxnOffsetCommitResponse,
};
use kafka_protocol::protocol::{Decodable, Encodable};
use tokio::net::TcpStream;

use super::*;
use crate::access_control::server::{DENIED, LOGINS, RIGHTS, Server, describe};
use crate::program::store;
use crate::share_groups::Member;
use crate::support::node::{call, metric_of};
use crate::support::sharing::REJECT;
use crate::support::transactional::Sender;

pub(super) async fn secured(more: &str) -> Server {
    let server = Server::started(&format!(
        "{LOGINS}{}{}\nlog.retention.ms=-1\n{more}",
        RIGHTS.replace("User:root;", "User:root;User:copier;"),
        SETTINGS.join("\n")
    ))
    .await;
    until("the level", async || server.run("schemas list").errors.is_empty().then_some(())).await;
    server
}

pub(super) fn login(server: &Server, user: &str, password: &str) -> String {
    server.write(user, &format!("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-512\nsasl.username={user}\nsasl.password={password}"));
    format!("--command-config {user}")
}

pub(super) fn from(source: &Server) -> String {
    format!("--source 127.0.0.1:{} --source-config client", source.ports[0])
}

async fn insist<T: Decodable>(
    connection: &mut TcpStream,
    key: ApiKey,
    version: i16,
    request: &impl Encodable,
    code: fn(&T) -> i16,
) -> T {
    until(&format!("{key:?}"), async || {
        Some(call(connection, key, version, request).await).filter(|it| code(it) == 0)
    })
    .await
}

/// The application `ledger` books the next record of `main` in a transaction.
async fn book(mut connection: TcpStream, commits: bool) {
    let (to, mut sender) = (
        &mut connection,
        Sender { id: "ledger".to_owned(), producer: Producer { id: -1, epoch: -1 }, raises_epoch: true },
    );
    for kind in [0, 1] {
        let request = FindCoordinatorRequest::default().with_key("ledger".into()).with_key_type(kind);
        insist::<FindCoordinatorResponse>(to, ApiKey::FindCoordinator, 3, &request, |it| it.error_code).await;
    }
    let given =
        insist::<InitProducerIdResponse>(to, ApiKey::InitProducerId, 4, &sender.init(false, 600_000), |it| {
            it.error_code
        })
        .await;
    sender.producer = Producer { id: given.producer_id.0, epoch: given.producer_epoch };
    let found = insist::<OffsetFetchResponse>(to, ApiKey::OffsetFetch, 7, &sender.fetch_offset(), |it| {
        it.topics.first().map_or(-1, |it| it.partitions[0].error_code)
    })
    .await;
    let next = found.topics[0].partitions[0].committed_offset.max(0);
    let booking = sender.produce("bookings", 0, vec![(Default::default(), next.to_string().into())]);
    insist::<ProduceResponse>(to, ApiKey::Produce, 12, &booking, |it| {
        it.responses[0].partition_responses[0].error_code
    })
    .await;
    insist::<TxnOffsetCommitResponse>(
        to,
        ApiKey::TxnOffsetCommit,
        5,
        &sender.commit_offset(next + 1),
        |it| it.topics[0].partitions[0].error_code,
    )
    .await;
    if commits {
        insist::<EndTxnResponse>(to, ApiKey::EndTxn, 5, &sender.end(true), |it| it.error_code).await;
    }
}

/// Rejects the next job, and waits until there are these dead letters.
async fn reject(server: &Server, password: &str, dead_letters: &str) {
    let mut member = Member::new(server.log_in("shop", password).await.unwrap(), "worker", 0).await;
    let (offset, _) = member.next(1).await[0];
    member.fetch(&[(offset, REJECT)], 0).await.unwrap();
    until("the dead-letter record", async || {
        (server.run("consume dlq.jobs").ok() == dead_letters).then_some(())
    })
    .await;
    until("the start", async || {
        (server.run("groups describe workers --json").json()["offsets"][0]["offset"] == offset + 1)
            .then_some(())
    })
    .await;
}

#[tokio::test]
async fn after_a_failover_each_application_continues_with_another_address() {
    let stores = [store(), store()];
    let [one, other] = stores.each_ref().map(|(url, _)| format!("helix.remote.store={url}"));
    let (mut source, standby) = tokio::join!(secured(&one), secured(&other));
    source.write("order.avsc", "\"long\"");
    for line in [
        "topics create main bookings jobs",
        "topics create dlq.jobs --config errors.deadletterqueue.group.enable=true",
        "topics create clicks --config remote.storage.enable=true --config local.retention.ms=1 --config segment.ms=1",
        "topics create orders --config confluent.value.schema.validation=true",
        "schemas register orders-value order.avsc",
        "acls add --allow-principal shop --operation All --topic * --group * --transactional-id *",
        "acls add --allow-principal alice --operation Read --topic main",
        "groups reset-offsets workers --share --topic jobs --to 0 --execute",
        "configs set --group workers errors.deadletterqueue.topic.name=dlq.jobs errors.deadletterqueue.copy.record.enable=true",
    ] {
        source.run(line).ok();
    }
    for line in
        ["produce main", "produce jobs", "produce clicks", "produce orders --value-subject orders-value"]
    {
        source.run_with(line, "1\n2\n3").ok();
    }
    source.run_with("users set shop", "old").ok();
    for commits in [true, false] {
        book(source.log_in("shop", "old").await.unwrap(), commits).await;
    }
    reject(&source, "old", "1\n").await;

    standby.run(&format!("mirror run --standby --once {}", from(&source))).ok();
    assert_eq!(describe(&mut standby.log_in("alice", "alice").await.unwrap(), "main").await, 0);
    assert_eq!(standby.run(&format!("consume orders {}", login(&standby, "shop", "old"))).ok(), "1\n2\n3\n");
    standby.write("refund.avsc", "\"int\"");
    assert_has(standby.run("schemas register refunds-value refund.avsc").failure(), "promote");
    let mut copier = Process::start(&mut standby.program(&format!("mirror run --standby {}", from(&source))));
    source.run("acls remove --allow-principal alice --operation Read --topic main").ok();
    source.run_with("users set shop", "new").ok();
    until("the password", async || standby.log_in("shop", "new").await.ok()).await;
    until("the ACL", async || (!standby.run("acls list").ok().contains("alice")).then_some(())).await;
    source.kill();

    standby.run("mirror promote --all --force").ok();
    let shop = login(&standby, "shop", "new");
    assert!(standby.log_in("shop", "old").await.is_err());
    assert_eq!(describe(&mut standby.log_in("alice", "alice").await.unwrap(), "main").await, DENIED);
    book(standby.log_in("shop", "new").await.unwrap(), true).await;
    until("the bookings", async || {
        (standby.run(&format!("consume bookings {shop}")).out == "0\n1\n").then_some(())
    })
    .await;
    reject(&standby, "new", "1\n2\n").await;
    standby.run(&format!("schemas register refunds-value refund.avsc {shop}")).ok();
    standby.run_with(&format!("produce orders {shop}"), "no schema").failure();
    standby.run_with(&format!("produce orders --value-subject orders-value {shop}"), "4").ok();
    assert_eq!(standby.run(&format!("consume orders {shop}")).ok(), "1\n2\n3\n4\n");
    assert_has(standby.run("topics describe clicks").ok(), "remote.storage.enable=true");
    assert_eq!(standby.run(&format!("consume clicks {shop}")).ok(), "1\n2\n3\n");
    copier.kill();
}

#[tokio::test]
async fn only_a_standby_follows_rights_and_it_keeps_its_own() {
    let (source, standby) = tokio::join!(secured(""), secured(""));
    for (server, user, password) in [
        (&source, "copier", "other"),
        (&source, "new", "new"),
        (&standby, "copier", "own"),
        (&standby, "gone", "gone"),
    ] {
        server.run_with(&format!("users set {user}"), password).ok();
    }
    for line in [
        "topics create orders",
        "acls add --deny-principal copier --operation All --cluster",
        "quotas set --client-id helix-cli producer_byte_rate=1",
    ] {
        source.run(line).ok();
    }
    standby.run("acls add --allow-principal alice --operation All --cluster").ok();
    let mirror = |line: &str, user, password| {
        standby.run(&format!("mirror {line} {} {}", from(&source), login(&standby, user, password)))
    };
    let rights = || ["acls", "users", "quotas"].map(|it| standby.run(&format!("{it} list")).ok());

    let before = rights();
    assert_has(mirror("run --once", "copier", "own").errors, "users differ: new");
    assert_has(mirror("run --once --standby", "alice", "alice").failure(), "super.users");
    assert_eq!(rights(), before);
    assert_has(mirror("access --prune", "alice", "alice").errors, "stays, because this login");

    assert_has(mirror("run --once --standby", "copier", "own").errors, "the copier may use it");
    for (user, password, works) in [("copier", "own", true), ("new", "new", true), ("gone", "gone", false)] {
        assert_eq!(standby.log_in(user, password).await.is_ok(), works, "{user}");
    }
    assert_eq!(standby.run("acls list").ok(), source.run("acls list").ok());
    assert_has(standby.run("quotas list").ok(), "copier");
    let left = mirror("status --loss --json", "copier", "own").json();
    let unexpected = left["differences"].as_array().unwrap().iter().filter(|it| it["expected"] == false);
    assert_eq!(
        Vec::from_iter(unexpected.map(|it| &it["name"])),
        ["alice", "copier", "root"],
        "each users file has its own lines for alice and root"
    );
}

#[tokio::test]
async fn following_ends_at_the_promotion_and_with_another_source() {
    let mut pair = Pair::start().await;
    ["orders", "erased"].iter().for_each(|topic| pair.write(topic, "a"));
    let swapped = |flags: &str| {
        pair.source.run(&format!("mirror run --once{flags} --source {}", pair.helix.node.kafka))
    };
    assert_has(swapped(" --standby").failure(), "topics of its own");
    pair.source.run("configs set --broker all message.max.bytes=7777 max.connections=8888").ok();
    pair.mirror("run --once --standby").ok();
    let settings = |pair: &Pair| pair.helix.run("configs describe --broker all").ok();
    assert!(settings(&pair).contains("7777") && !settings(&pair).contains("8888"));
    assert_has(pair.mirror("status").ok(), "8888 in the source");
    assert_has(swapped("").failure(), "swap --source");

    let old = std::mem::replace(&mut pair.source, ready(Node::alone(&SETTINGS)).await);
    assert_has(pair.mirror("run --once --standby").failure(), "is the standby of cluster");
    pair.source = old;
    pair.write("late", "a");
    assert_has(pair.mirror("promote --all").failure(), "until these topics have mirrors");
    pair.helix.run("mirror promote --all --force").ok();
    assert_has(pair.mirror("verify").failure(), "topic late");
    pair.helix.run("configs set --broker all message.max.bytes=9999").ok();
    pair.helix.run("topics delete erased orders").ok();
    assert_has(pair.mirror("run --once --standby").failure(), "is promoted");
    assert_has(settings(&pair), "9999");
    assert!(!pair.helix.run("topics list").ok().contains("erased"));
}

#[tokio::test]
async fn a_drill_is_reported_until_its_offsets_are_deleted() {
    let pair = Pair::start().await;
    pair.write("orders", "a b c");
    pair.source.run("groups reset-offsets billing --topic orders --to 1 --execute").ok();
    pair.mirror("run --once --standby").ok();
    assert_eq!(pair.helix.run("consume orders --group billing").ok(), "b\nc\n");
    let (mut copier, http) = pair.copier_with(&["--standby"]);
    copier.first_line(&["group billing", "drill"]).await;
    assert_eq!(metric_of(&http, "helix_mirror_differences").await, Some(1.0));
    copier.kill();
    pair.helix.run("groups delete billing").ok();
    assert_eq!(pair.mirror("run --once --standby").errors.find("billing"), None);
    assert_eq!(pair.helix.run("consume orders --group billing").ok(), "b\nc\n");
    assert_has(pair.helix.run("mirror promote --all --force").errors, "group billing resumes");
}

#[tokio::test]
async fn a_standby_follows_the_removal_of_settings() {
    let stores = [store(), store()];
    let [source, helix] = stores.each_ref().map(|(url, _)| {
        ready(Node::alone(&[&SETTINGS[..], &[&format!("helix.remote.store={url}")]].concat()))
    });
    let pair = Pair { source: source.await, helix: helix.await };
    pair.write("clicks", "a");
    let settings = [
        ("--topic clicks", "remote.storage.enable", "true"),
        ("--topic clicks", "remote.log.copy.disable", "true"),
        ("--topic clicks", "local.retention.ms", "7777"),
        ("--broker all", "message.max.bytes", "7777"),
    ];
    let is_set = |(of, name, _): (&str, &str, &str)| {
        pair.helix.run(&format!("configs describe {of}")).ok().contains(name)
    };
    for (of, name, value) in settings {
        pair.source.run(&format!("configs set {of} {name}={value}")).ok();
    }
    pair.mirror("run --once --standby").ok();
    assert_eq!(settings.map(is_set), [true; 4]);
    for (of, name, _) in settings {
        pair.source.run(&format!("configs unset {of} {name}")).ok();
    }
    pair.mirror("run --once --standby").ok();
    assert_eq!(settings.map(is_set), [false; 4]);
}

#[tokio::test]
async fn a_standby_that_can_not_get_the_users_is_incomplete() {
    let (source, standby) = tokio::join!(Server::started(LOGINS), secured(""));
    source.run("topics create orders").ok();
    source.run_with("users set bob", "bob").ok();
    let copy = |more: &str| standby.run(&format!("mirror run --once {}{more}", from(&source)));
    assert_has(copy(" --standby").failure(), "both need an authorizer");
    copy("").ok();
}
