//! Share groups, as their members and operators see them.

use std::collections::BTreeSet;

use helix_platform::levels::Level;
use kafka_protocol::messages::share_fetch_request::FetchPartition;
use kafka_protocol::messages::{
    ApiKey, DescribeShareGroupOffsetsResponse, MetadataRequest, MetadataResponse, ShareFetchRequest,
    ShareFetchResponse,
};
use serde_json::{Value, json};
use tokio::net::TcpStream;

use crate::access_control::server::{DENIED, LOGINS, RIGHTS, Server};
use crate::console::answered;
use crate::program::{Cluster, assert_has, store};
use crate::support::node::{Node, assignments, call, free_address, until};
use crate::support::sharing::{self, ACCEPT, REJECT, RELEASE, Session};
use crate::support::writer::{FEW_COORDINATORS, Writer};

pub(crate) const SETTINGS: [&str; 5] = [
    FEW_COORDINATORS,
    "offsets.topic.num.partitions=1",
    "log.retention.ms=-1",
    "group.share.record.lock.duration.ms=600000",
    "group.share.assignment.interval.ms=0",
];
pub(crate) const RESET: &str = "groups reset-offsets workers --share --topic jobs --execute --to";
const CONSUME: &str = "consume jobs --share-group workers";

async fn empty() -> Cluster {
    Cluster::start(&SETTINGS).await
}

/// Each partition has a record for each word, and the group begins with them.
async fn with_jobs(partitions: i32, words: &str) -> Cluster {
    let cluster = empty().await;
    cluster.run(&format!("topics create jobs --partitions {partitions}")).ok();
    for number in 0..partitions {
        cluster.run_with(&format!("produce jobs --partition {number}"), &words.replace(' ', "\n")).ok();
    }
    cluster.run(&format!("{RESET} earliest")).ok();
    cluster
}

fn start_and_lag(cluster: &Cluster) -> [Value; 2] {
    let mut described = cluster.run("groups describe workers --json").json();
    assert_eq!(described["is_share_group"], true);
    ["offset", "lag"].map(|it| described["offsets"][0][it].take())
}

pub(crate) struct Member(TcpStream, Session);

impl Member {
    pub(crate) async fn new(mut connection: TcpStream, name: &str, partition: i32) -> Self {
        let starts: DescribeShareGroupOffsetsResponse =
            call(&mut connection, ApiKey::DescribeShareGroupOffsets, 0, &sharing::starts()).await;
        Self(connection, Session::new(name, starts.groups[0].topics[0].topic_id, partition))
    }

    pub(crate) async fn fetch(
        &mut self,
        acknowledged: &[(i64, i8)],
        max_records: i32,
    ) -> Result<Vec<(i64, i16)>, i16> {
        let request = self.1.fetch(acknowledged, max_records);
        self.send(&request).await
    }

    /// Fetches one record, however long that takes.
    pub(crate) async fn wait(&mut self) -> Result<Vec<(i64, i16)>, i16> {
        let request = self.1.fetch(&[], 1).with_max_wait_ms(i32::MAX);
        self.send(&request).await
    }

    async fn fetch_from(&mut self, partitions: i32, max_records: i32) -> Result<Vec<(i64, i16)>, i16> {
        let mut request = self.1.fetch(&[], max_records);
        request.topics[0]
            .partitions
            .extend((1..partitions).map(|it| FetchPartition::default().with_partition_index(it)));
        self.send(&request).await
    }

    async fn send(&mut self, request: &ShareFetchRequest) -> Result<Vec<(i64, i16)>, i16> {
        let request = sharing::second_version(request.clone(), true);
        let response: ShareFetchResponse = call(&mut self.0, ApiKey::ShareFetch, 2, &request).await;
        sharing::outcome(&response)
    }

    pub(crate) async fn next(&mut self, max_records: i32) -> Vec<(i64, i16)> {
        until("records", async || {
            Some(self.fetch(&[], max_records).await.unwrap()).filter(|it| !it.is_empty())
        })
        .await
    }
}

#[tokio::test]
async fn operators_see_who_holds_what_and_a_closed_connection_releases_it() {
    let cluster = with_jobs(1, "a b c d e").await;
    let mut one = Member::new(cluster.node.connect().await, "one", 0).await;
    let mut other = Member::new(cluster.node.connect().await, "other", 0).await;
    assert_eq!((one.next(2).await, other.next(1).await), (vec![(0, 1), (1, 1)], vec![(2, 1)]));
    assert_eq!(other.fetch(&[(1, ACCEPT), (2, ACCEPT)], 0).await, Err(121));
    assert_eq!(other.fetch(&[(2, ACCEPT)], 0).await, Ok(vec![]));
    assert_eq!(one.fetch(&[(0, ACCEPT), (1, RELEASE)], 1).await, Ok(vec![(1, 2)]));
    assert_eq!(start_and_lag(&cluster), [1, 3]);
    assert_eq!(
        cluster.run("groups list --json").json(),
        json!([{"group": "workers", "state": "Empty", "protocol": "share", "lag": 3}])
    );
    until("the metric", async || {
        cluster
            .node
            .metric("kafka_consumergroup_lag_sum{consumergroup=\"workers\",topic=\"jobs\"}")
            .await
            .filter(|lag| *lag as i64 == 3)
    })
    .await;
    let page = answered(&cluster.node, "group", json!({"group": "workers"})).await;
    let run = &page["held"]["runs"][0];
    assert_eq!(
        json!([page["lag"], run["first"], run["last"], run["deliveries"], run["lock"]["member"]]),
        json!([3, 1, 1, 2, "one"])
    );
    assert_eq!(cluster.run(&format!("{CONSUME} -n 1")).ok(), "d\n");
    let rest = cluster.run(CONSUME);
    assert_has(&rest.errors, "a lag of 1:");
    assert_eq!(rest.ok(), "e\n");
    drop(one);
    assert_eq!(other.next(9).await, [(1, 3)]);
}

#[tokio::test]
async fn no_leader_undoes_a_reset_or_a_deletion() {
    let cluster = with_jobs(1, "a b c").await;
    for change in ["groups list", "groups delete-offsets workers --topic jobs", "groups delete workers"] {
        let mut member =
            Member::new(cluster.node.connect().await, change.rsplit(' ').next().unwrap(), 0).await;
        assert_eq!(member.next(2).await, [(0, 1), (1, 1)]);
        member.fetch(&[(0, ACCEPT)], 0).await.unwrap();
        cluster.run(change).ok();
        cluster.run(&format!("{RESET} 0")).ok();
        assert_eq!(member.fetch(&[(1, ACCEPT)], 0).await, Err(6));
        assert_eq!(start_and_lag(&cluster), [0, 3]);
    }
}

#[tokio::test]
async fn dead_letters_wait_for_their_topic() {
    let cluster = with_jobs(1, "rejected failing").await;
    cluster.run("configs set --group workers share.delivery.count.limit=2 errors.deadletterqueue.topic.name=dlq.jobs errors.deadletterqueue.copy.record.enable=true").ok();
    let mut member = Member::new(cluster.node.connect().await, "one", 0).await;
    member.next(2).await;
    assert_eq!(member.fetch(&[(0, REJECT), (1, RELEASE)], 2).await, Ok(vec![(1, 2)]));
    assert_eq!(member.fetch(&[(1, RELEASE)], 2).await, Ok(vec![]));
    cluster.run("topics create dlq.jobs").ok();
    until("the alarm", async || {
        answered(&cluster.node, "group", json!({"group": "workers"})).await["alarms"]
            .to_string()
            .contains("true on the topic")
            .then_some(())
    })
    .await;
    assert_eq!(start_and_lag(&cluster), [0, 2]);
    cluster.run("configs set --topic dlq.jobs errors.deadletterqueue.group.enable=true").ok();
    until("the dead-letter records", async || (start_and_lag(&cluster) == [2, 0]).then_some(())).await;
    assert_eq!(cluster.run("consume dlq.jobs").ok(), "rejected\nfailing\n");
    assert_eq!(cluster.node.metric("helix_share_records_exhausted_total").await, Some(1.0));
    assert_eq!(
        cluster
            .node
            .metric("helix_share_group_records_exhausted_total{consumergroup=\"workers\",topic=\"jobs\"}")
            .await,
        Some(1.0)
    );
    let page = answered(&cluster.node, "group", json!({"group": "workers"})).await;
    assert_eq!(page["given_up"]["runs"][0]["first"], 1);
    assert_has(page["given_up"]["configs"].to_string(), "dlq.jobs");
    assert_has(page["alarms"].to_string(), "archived");
}

#[tokio::test]
async fn after_a_crash_members_work_side_by_side_but_each_on_one_last_delivery() {
    let cluster = with_jobs(2, "a").await;
    cluster.run("configs set --group workers share.delivery.count.limit=2").ok();
    let member = async |name, partition| Member::new(cluster.node.connect().await, name, partition).await;
    member("crashes", 0).await.next(1).await;
    let mut closing = member("releases while it crashes", 1).await;
    closing.next(1).await;
    closing.1.epoch = -1;
    closing.fetch(&[(0, RELEASE)], 0).await.unwrap();
    let (mut one, mut other) = (member("one", 0).await, member("other", 1).await);
    assert_eq!(one.next(1).await, [(0, 2)]);
    for _ in 0..5 {
        assert_eq!(one.fetch_from(2, 1).await, Ok(vec![]));
    }
    assert_eq!(other.next(1).await, [(0, 2)]);
}

#[tokio::test]
async fn aborted_records_and_markers_are_no_work_and_no_lag() {
    let cluster = with_jobs(1, "plain").await;
    cluster.run("configs set --group workers share.isolation.level=read_committed").ok();
    let (mut kept, mut aborted) = (
        Writer::new(&cluster.node, "jobs", "kept", 600_000).await,
        Writer::new(&cluster.node, "jobs", "aborted", 600_000).await,
    );
    for _ in 0..2 {
        aborted.write("aborted", 1).await.unwrap();
        kept.write("kept", 1).await.unwrap();
    }
    kept.end(true).await.unwrap();
    assert_eq!(cluster.run(CONSUME).ok(), "plain\n");
    aborted.end(false).await.unwrap();
    assert_eq!(cluster.run(&format!("{CONSUME} --follow -n 2")).ok(), "kept\nkept\n");
    assert_eq!(start_and_lag(&cluster)[1], 0);
}

#[tokio::test]
async fn mirrors_and_backups_carry_the_start_offsets() {
    let ((source, mirrored, restored), (url, _folder)) =
        (tokio::join!(with_jobs(1, "a b c"), empty(), empty()), store());
    assert_eq!(source.run(&format!("{CONSUME} -n 1")).ok(), "a\n");
    add_a_partition(&source);
    source.run(&format!("backup run {url} --once")).ok();
    restored.run(&format!("backup restore {url}")).ok();
    for step in ["run --once", "promote jobs"] {
        mirrored.run(&format!("mirror {step} --source {}", source.node.kafka)).ok();
    }
    for copy in [mirrored, restored] {
        assert_eq!(start_and_lag(&copy), [1, 2]);
        assert_eq!(
            BTreeSet::from_iter(copy.run(&format!("{CONSUME} -n 3")).ok().lines()),
            ["added", "b", "c"].into()
        );
    }
}

#[tokio::test]
async fn a_session_belongs_to_its_user_and_follows_the_acls() {
    let server = Server::started(&format!("{LOGINS}{RIGHTS}{}", SETTINGS.join("\n"))).await;
    let acl = |verb: &str, resource: &str| {
        server.run(&format!("acls {verb} --allow-principal alice --operation Read {resource}")).ok()
    };
    server.run("topics create jobs").ok();
    server.run_with("produce jobs", "a\nb").ok();
    acl("add", "--group workers");
    acl("add", "--topic jobs");
    server.run(&format!("{RESET} 0")).ok();
    let member = async |user| Member::new(server.log_in(user, user).await.unwrap(), "one", 0).await;
    let (mut alice, mut root) = (member("alice").await, member("root").await);
    assert_eq!(alice.next(1).await, [(0, 1)]);
    root.1.epoch = alice.1.epoch;
    assert_eq!(root.fetch(&[(0, ACCEPT)], 0).await, Err(122));
    acl("remove", "--topic jobs");
    assert_eq!([alice.fetch(&[], 1).await, alice.fetch(&[(0, ACCEPT)], 0).await], [Err(DENIED), Err(DENIED)]);
}

fn add_a_partition(cluster: &Cluster) {
    cluster.run("topics alter jobs --add-partitions 1").ok();
    cluster.run_with("produce jobs --partition 1", "added").ok();
}

#[tokio::test]
async fn a_partition_that_is_added_after_a_reset_is_read_from_its_beginning() {
    let cluster = with_jobs(1, "old").await;
    cluster.run(&format!("{RESET} latest")).ok();
    add_a_partition(&cluster);
    assert_eq!(cluster.run(&format!("{CONSUME} -n 1")).ok(), "added\n");
}

#[tokio::test]
async fn busy_partitions_take_turns_and_unknown_ones_are_limited() {
    let cluster = with_jobs(2, "a b c d").await;
    cluster.run("topics alter jobs --add-partitions 4").ok();
    cluster.run(&format!("{RESET} earliest")).ok();
    let mut member = Member::new(cluster.node.connect().await, "one", 0).await;
    for offset in [0, 0, 1, 1, 2, 2] {
        assert_eq!(member.fetch_from(6, 1).await, Ok(vec![(offset, 1)]));
    }
    assert_eq!([member.fetch_from(2000, 0).await, member.fetch(&[], 1).await], [Err(133), Err(122)]);
}

#[tokio::test]
async fn a_last_delivery_is_alone_in_its_response() {
    for (failed, count) in [(0, 2), (1, 1)] {
        let cluster = with_jobs(2, "a").await;
        cluster.run("configs set --group workers share.delivery.count.limit=2").ok();
        let mut member = Member::new(cluster.node.connect().await, "one", failed).await;
        member.next(1).await;
        member.fetch(&[(0, RELEASE)], 0).await.unwrap();
        assert_eq!(
            Member::new(cluster.node.connect().await, "other", 0).await.fetch_from(2, 9).await,
            Ok(vec![(0, count)])
        );
    }
}

#[tokio::test]
async fn a_member_above_its_quota_is_throttled() {
    let cluster = with_jobs(1, &vec!["x".repeat(100_000); 2].join(" ")).await;
    let mut throttled = Vec::new();
    for (name, change) in
        [("free", "quotas list"), ("limited", "quotas set --user <default> consumer_byte_rate=1000")]
    {
        cluster.run(change).ok();
        let Member(mut connection, mut session) = Member::new(cluster.node.connect().await, name, 0).await;
        throttled.push(
            until("records", async || {
                let response: ShareFetchResponse =
                    call(&mut connection, ApiKey::ShareFetch, 1, &session.fetch(&[], 1)).await;
                (!sharing::outcome(&response).unwrap().is_empty()).then_some(response.throttle_time_ms > 0)
            })
            .await,
        );
    }
    assert_eq!(throttled, [false, true]);
}

#[tokio::test]
async fn a_dead_letter_needs_the_right_to_write_and_keeps_its_headers() {
    let mut server = Server::started(&format!("{LOGINS}{RIGHTS}{}", SETTINGS.join("\n"))).await;
    server.write("alice", "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-512\nsasl.username=alice\nsasl.password=alice");
    server.run("acls add --allow-principal alice --operation All --group workers").ok();
    let set = |topic: &str| {
        server.run(&format!("configs set --group workers share.delivery.count.limit=2 errors.deadletterqueue.copy.record.enable=true errors.deadletterqueue.topic.name={topic} --command-config alice"))
    };
    assert_has(set("letters").failure(), "begins with `dlq.`");
    assert_has(set("dlq.jobs").failure(), "Write");
    server.run("acls add --allow-principal alice --operation Write --topic dlq.jobs").ok();
    assert_has(set("dlq.jobs").errors, "there is no topic dlq.jobs");
    server.run("topics create jobs dlq.jobs --config errors.deadletterqueue.group.enable=true").ok();
    server.run_with("produce jobs -H trace=abc", "a\nb").ok();
    server.run(&format!("{RESET} 0")).ok();
    let mut member = Member::new(server.log_in("root", "root").await.unwrap(), "one", 0).await;
    for _ in 0..4 {
        let (offset, _) = member.next(1).await[0];
        member.fetch(&[(offset, RELEASE)], 0).await.unwrap();
    }
    assert_has(server.run("consume dlq.jobs --from beginning -f -n 1 --json").ok(), r#""value":"abc""#);
    for offset in 0..2 {
        assert_has(server.logs(&format!("partition=0 offset={offset}")).await, "share.delivery.count.limit");
    }
}

/// The place of the leader of partition 0 among the nodes, and the topic's id.
async fn leader(node: &Node, topic: &str) -> Option<(usize, uuid::Uuid)> {
    let all: MetadataResponse =
        call(&mut node.connect().await, ApiKey::Metadata, 12, &MetadataRequest::default().with_topics(None))
            .await;
    let topic = all.topics.iter().find(|it| it.name.as_ref().is_some_and(|name| name.as_str() == topic))?;
    Some((usize::try_from(topic.partitions[0].leader_id.0).ok()?, topic.topic_id))
}

#[tokio::test]
async fn a_new_group_begins_at_its_first_fetch_although_its_member_and_its_leader_change() {
    let (directory, addresses) =
        (tempfile::tempdir().unwrap(), [(); 3].map(|()| [(); 3].map(|()| free_address())));
    let peers = [0, 1, 2].map(|id| format!("{id}@{}", addresses[id][2])).join(",");
    let start = |id: usize| {
        let (name, [kafka, http, _]) = (id.to_string(), &addresses[id]);
        let flags = [
            &["--node-id", &name, "--peers", &peers, "--set", "offsets.topic.replication.factor=1"],
            &assignments(&SETTINGS)[..],
        ]
        .concat();
        Cluster {
            node: Node::of_release(Level::NEWEST, &directory.path().join(&name), [kafka, http], &flags),
        }
    };
    let mut nodes = std::collections::BTreeMap::from([0, 1, 2].map(|id| (id, start(id))));
    for it in nodes.values() {
        it.node.connect().await;
    }
    nodes[&0].run("topics create jobs -r 3").ok();
    nodes[&0].run_with("produce jobs", "before").ok();
    nodes[&0].run("groups reset-offsets other --topic jobs --to 0 --execute").ok();
    let (coordinator, _) =
        until("a coordinator", async || leader(&nodes[&0].node, "__consumer_offsets").await).await;
    nodes.remove(&coordinator).unwrap().node.end().await;

    let any = nodes.values().next().unwrap();
    let (first, id) =
        until("a leader", async || leader(&any.node, "jobs").await.filter(|(it, _)| *it != coordinator))
            .await;
    until("a fetch", async || {
        Member(nodes[&first].node.connect().await, Session::new("one", id, 0)).fetch(&[], 1).await.ok()
    })
    .await;
    any.run_with("produce jobs", "after").ok();
    nodes.remove(&first).unwrap().node.end().await;
    let returned = start(coordinator);
    until("another leader", async || leader(&returned.node, "jobs").await.filter(|(it, _)| *it != first))
        .await;
    assert_eq!(returned.run(&format!("{CONSUME} -f -n 1")).ok(), "after\n");
}
