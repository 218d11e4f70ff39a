//! No record reaches a client that may not read it: neither by a waiting fetch, nor as a dead letter.

use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::{ApiKey, FetchRequest, FetchResponse, TopicName};
use kafka_protocol::protocol::Decodable;
use tokio::io::AsyncWriteExt;

use super::server::{DENIED, LOGINS, RIGHTS, Server, text};
use crate::share_groups::{Member, RESET, SETTINGS};
use crate::support::node::{response, until, within};
use crate::support::requests::{encoded, framed};
use crate::support::sharing::REJECT;

const READ_JOBS: &str = "--allow-principal bob --operation Read --topic jobs";
const JOIN: &str = "--allow-principal bob --operation Read --group workers";

/// `bob` may read the empty topic `jobs` in the share group `workers`.
async fn with_bob(more: &str) -> Server {
    let server = Server::started(&format!("{LOGINS}{RIGHTS}{}\n{more}", SETTINGS.join("\n"))).await;
    server.run_with("users set bob", "bob\n").ok();
    for line in [
        "topics create jobs",
        &format!("acls add {READ_JOBS}"),
        &format!("acls add {JOIN}"),
        &format!("{RESET} 0"),
    ] {
        server.run(line).ok();
    }
    server
}

/// Runs the command while a request of this API waits, and then writes a record.
async fn interfere(server: &Server, api: &str, before: f64, line: &str) {
    let name = format!("helix_requests_total{{api=\"{api}\"}}");
    until("the request", async || server.metric(&name).await.filter(|count| *count > before)).await;
    server.run(line).ok();
    server.run_with("produce jobs", "secret").ok();
}

/// The error code and whether there are records; `None` if the connection ends.
async fn endless_fetch(server: &Server) -> Option<(i16, bool)> {
    let partition = FetchPartition::default().with_partition_max_bytes(1 << 20);
    let topic = FetchTopic::default().with_topic(TopicName(text("jobs"))).with_partitions(vec![partition]);
    let request =
        FetchRequest::default().with_max_wait_ms(i32::MAX).with_min_bytes(1).with_topics(vec![topic]);
    let mut bob = server.log_in("bob", "bob").await.unwrap();
    bob.write_all(&framed(ApiKey::Fetch, 11, &encoded(&request, 11))).await.unwrap();
    let answer = FetchResponse::decode(&mut within("the fetch", response(&mut bob)).await?, 11).unwrap();
    let partition = &answer.responses[0].partitions[0];
    Some((partition.error_code, partition.records.as_ref().is_some_and(|it| !it.is_empty())))
}

#[tokio::test]
async fn a_waiting_fetch_gets_nothing_after_a_revocation() {
    for (line, expected) in [
        (format!("acls remove {JOIN}"), Some((0, true))),
        (format!("acls remove {READ_JOBS}"), Some((DENIED, false))),
        ("users delete bob".to_owned(), None),
    ] {
        let server = with_bob("").await;
        let (fetched, ()) = tokio::join!(endless_fetch(&server), interfere(&server, "Fetch", 0.0, &line));
        assert_eq!(fetched, expected, "{line}");
    }
}

#[tokio::test]
async fn a_fetch_waits_no_longer_than_its_login_counts() {
    let server = with_bob("connections.max.reauth.ms=3000").await;
    assert_eq!(endless_fetch(&server).await, Some((0, false)));
}

#[tokio::test]
async fn a_waiting_share_fetch_leaves_the_records_to_others_after_a_revocation() {
    for (acl, expected) in [(READ_JOBS, Err(DENIED)), (JOIN, Ok(vec![]))] {
        let server = with_bob("").await;
        let mut bob = Member::new(server.log_in("bob", "bob").await.unwrap(), "bob", 0).await;
        assert_eq!(bob.fetch(&[], 1).await, Ok(vec![]));
        let line = format!("acls remove {acl}");
        let (fetched, ()) =
            tokio::join!(within("the fetch", bob.wait()), interfere(&server, "ShareFetch", 1.0, &line));
        assert_eq!(fetched, expected, "{line}");
        let mut root = Member::new(server.log_in("root", "root").await.unwrap(), "root", 0).await;
        assert_eq!(root.next(1).await, [(0, 1)]);
    }
}

#[tokio::test]
async fn a_dead_letter_has_a_copy_only_while_all_its_readers_may_read_the_original() {
    let mut server = with_bob("").await;
    for line in [
        "topics create dlq.jobs --config errors.deadletterqueue.group.enable=true",
        "acls add --allow-principal bob --operation All --topic dlq.jobs",
        "configs set --group workers errors.deadletterqueue.topic.name=dlq.jobs errors.deadletterqueue.copy.record.enable=true",
    ] {
        server.run(line).ok();
    }
    server.run_with("produce jobs", "open\nsecret").ok();
    let mut root = Member::new(server.log_in("root", "root").await.unwrap(), "root", 0).await;
    let mut reject = async |server: &Server, offset: i64| {
        assert_eq!(root.next(1).await, [(offset, 1)]);
        root.fetch(&[(offset, REJECT)], 0).await.unwrap();
        server.run(&format!("consume dlq.jobs --from {offset} -f -n 1 --json")).json()["value"].take()
    };
    assert_eq!(reject(&server, 0).await, "open");
    server.run(&format!("acls remove {READ_JOBS}")).ok();
    assert_eq!(reject(&server, 1).await, serde_json::Value::Null);
    assert!(server.run("consume dlq.jobs --from 1 -n 1 --json").ok().contains("copy.withheld"));
    assert!(server.logs("dead letters get no copy").await.contains("User:bob"));
}
