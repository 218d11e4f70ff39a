//! Most machines are lost for good. One `cluster recover --execute` makes every partition writable, and loses
//! exactly what its plan has announced.
//!
//! `HELIX_PARTITIONS` sets the number of partitions (default 30).

use std::collections::BTreeMap;
use std::process::{Command, Output};
use std::time::{Duration, Instant};

use helix_workload::client::{ClusterClient, TopicSpec};
use helix_workload::cluster::{Cluster, DEADLINE};
use helix_workload::progress::line;
use helix_workload::reader::{self, Range, ReadCounters};
use helix_workload::wait;
use rdkafka::ClientConfig;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use serde_json::Value;

use crate::support::{OrPanic, await_newest_level, start_cluster, variable};

const TOPIC: &str = "orders";
/// Long enough for ten thousand partitions on a small machine.
const STEP_DEADLINE: Duration = Duration::from_secs(300);

/// The values of each partition, in the order of their offsets.
type Contents = BTreeMap<i32, Vec<String>>;

/// Appends `value` to every partition, and checks that each then has exactly what is `expected`.
fn append_everywhere(bootstrap: &str, topic: &str, value: &str, expected: &mut Contents) {
    let producer: BaseProducer = ClientConfig::new()
        .set("bootstrap.servers", bootstrap)
        .set("enable.idempotence", "true")
        .create()
        .or_panic();
    for (partition, values) in expected.iter_mut() {
        let record = BaseRecord::<(), str>::to(topic).partition(*partition).payload(value);
        producer.send(record).map_err(|(error, _)| error).or_panic();
        values.push(value.to_owned());
    }
    producer.flush(STEP_DEADLINE).or_panic();

    // A partition with a loss continues after a gap.
    let range_of = |partition: &i32| {
        let (_, end) = producer.client().fetch_watermarks(topic, *partition, DEADLINE).or_panic();
        Range { partition: *partition, start: 0, end: end.cast_unsigned() }
    };
    let (ranges, mut found) = (Vec::from_iter(expected.keys().map(range_of)), Contents::new());
    let collect = |partition, _, value: &[u8]| {
        found.entry(partition).or_default().push(String::from_utf8_lossy(value).into_owned());
    };
    reader::read(bootstrap, topic, &ranges, &ReadCounters::default(), collect).or_panic();
    for (partition, values) in expected.iter() {
        assert_eq!(found.get(partition), Some(values), "partition {partition}");
    }
}

/// Replicas are placed at random, so the test loses those of the first partition.
fn first_replicas(cluster: &Cluster) -> Vec<u32> {
    let client: BaseProducer =
        ClientConfig::new().set("bootstrap.servers", cluster.bootstrap()).create().or_panic();
    let replicas = wait::until("the replicas of the first partition", DEADLINE, || {
        let metadata = client.client().fetch_metadata(Some(TOPIC), DEADLINE).map_err(|it| it.to_string())?;
        let first = metadata.topics()[0].partitions().first().ok_or("the node doesn't know the topic yet")?;
        Ok(Vec::from_iter(first.replicas().iter().map(|node| node.cast_unsigned())))
    });
    replicas.or_panic()
}

fn survivors(lost: &[u32]) -> Vec<u32> {
    (1..=5).filter(|node| !lost.contains(node)).collect()
}

fn recover(cluster: &Cluster, lost: &[u32], arguments: &[&str]) -> Output {
    let http = cluster.http_address(survivors(lost)[0]);
    let lost = Vec::from_iter(lost.iter().map(u32::to_string)).join(",");
    let mut command = Command::new(cluster.binary());
    command.args(["cluster", "recover", "--json", "--http", &http, "--lost", &lost]);
    command.args(arguments).output().or_panic()
}

/// The first plan in which no node hears a lost one, and no lost one is still thought to lead.
fn await_plan(cluster: &Cluster, lost: &[u32]) -> Value {
    let plan = wait::until("a plan that can be carried out", DEADLINE, || {
        let asked = Instant::now();
        let plan: Value = serde_json::from_slice(&recover(cluster, lost, &[]).stdout).or_panic();
        if plan["is_early"] == true || plan["heard"].as_object().is_none_or(|it| !it.is_empty()) {
            return Err(format!("the lost nodes were heard lately: {}", plan["heard"]));
        }
        line(&format!("the command took {:.2?} for the plan", asked.elapsed()));
        Ok(plan)
    });
    plan.unwrap_or_else(|error| panic!("{error}\n{}", cluster.log_tails()))
}

/// The partitions that may lose records, each with the first offset of the loss.
fn announced_losses(plan: &Value) -> BTreeMap<i32, usize> {
    let partitions = plan["partitions"].as_array().expect("a plan has partitions");
    let losing = partitions.iter().filter(|it| it["topic"] == TOPIC && it["loss"] != "none");
    let loss_of = |it: &Value| {
        let from =
            it["loss"]["unknown"]["from"].as_u64().unwrap_or_else(|| panic!("nothing is corrupt: {it}"));
        (it["partition"].as_i64().expect("a partition has a number") as i32, from as usize)
    };
    losing.map(loss_of).collect()
}

#[test]
fn one_command_recovers_from_three_lost_machines_with_the_announced_loss() {
    let partitions: u32 = variable("HELIX_PARTITIONS", 30);
    let mut cluster = start_cluster("lost-machines", 5, &[]);
    let client = ClusterClient::new(&cluster.bootstrap()).or_panic();
    client.ensure_topic(&TopicSpec::new(TOPIC, partitions, Some(3)), STEP_DEADLINE).or_panic();
    let mut expected = Contents::from_iter((0..partitions as i32).map(|partition| (partition, Vec::new())));
    append_everywhere(&cluster.bootstrap(), TOPIC, "before", &mut expected);

    let lost = first_replicas(&cluster);
    cluster.kill_all(&lost).or_panic();
    let lost_at = Instant::now();
    let losses = announced_losses(&await_plan(&cluster, &lost));
    let emptied = losses.values().filter(|from| **from == 0).count();
    line(&format!(
        "{:.2?} after the fault: {} of {partitions} partitions may lose records, {emptied} of them all",
        lost_at.elapsed(),
        losses.len()
    ));
    assert!(0 < emptied && emptied < losses.len(), "some partitions have no copy left, and others one");

    let executed = recover(&cluster, &lost, &["--execute", "--yes"]);
    assert!(
        executed.status.success(),
        "{}\n{}",
        String::from_utf8_lossy(&executed.stderr),
        cluster.log_tails()
    );
    line(&format!("{:.2?} after the fault: the command has ended", lost_at.elapsed()));
    for (partition, from) in losses {
        expected.get_mut(&partition).expect("the plan names existing partitions").truncate(from);
    }
    append_everywhere(
        &Vec::from_iter(survivors(&lost).into_iter().map(|node| cluster.kafka_address(node))).join(","),
        TOPIC,
        "after",
        &mut expected,
    );
    cluster.check_alive().or_panic();
}

/// The standard output of a command on node 1, or its errors.
fn on_survivor(cluster: &Cluster, line: &str) -> Result<String, String> {
    let mut command = Command::new(cluster.binary());
    let output =
        command.args(line.split(' ')).env("HELIX_BOOTSTRAP", cluster.kafka_address(1)).output().or_panic();
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    if output.status.success() { Ok(text(&output.stdout)) } else { Err(text(&output.stderr)) }
}

/// Creates a tiered topic with one record, and waits until the store describes it.
fn write_history(cluster: &Cluster, bootstrap: &str, topic: &str, store: &str) {
    let settings = [("remote.storage.enable", "true"), ("segment.ms", "100")];
    let settings = Vec::from(settings.map(|(name, value)| (name.to_owned(), value.to_owned())));
    let spec = TopicSpec { settings, ..TopicSpec::new(topic, 1, Some(1)) };
    ClusterClient::new(bootstrap).or_panic().ensure_topic(&spec, DEADLINE).or_panic();
    append_everywhere(bootstrap, topic, topic, &mut [(0, Vec::new())].into());
    let described = wait::until(format!("the history of {topic}"), DEADLINE, || {
        let listed = on_survivor(cluster, &format!("tier list {store} --topic {topic} --json"))?;
        let rows: Value = serde_json::from_str(&listed).or_panic();
        if rows[0]["end"] == 1 { Ok(()) } else { Err(listed) }
    });
    described.or_panic();
}

#[test]
fn the_history_of_a_topic_that_the_metadata_has_lost_can_be_attached() {
    let folder = tempfile::tempdir().or_panic();
    let store = format!("file://{}", folder.path().display());
    let settings = [
        ("helix.remote.store", &*store),
        ("log.retention.check.interval.ms", "400"),
        ("helix.remote.sweep.interval.ms", "1000"),
    ];
    let mut cluster = start_cluster("forgotten-topic", 3, &settings);
    await_newest_level(&cluster);
    write_history(&cluster, &cluster.kafka_address(1), "grown", &store);
    cluster.stop(1).or_panic();
    let others = [2, 3].map(|node| cluster.kafka_address(node)).join(",");
    on_survivor(&cluster, &format!("topics alter grown --add-partitions 1 --bootstrap {others}")).or_panic();
    for topic in ["forgotten", "reused"] {
        write_history(&cluster, &others, topic, &store);
    }
    let described = wait::until("the description of the new partition", DEADLINE, || {
        let listed = on_survivor(&cluster, &format!("tier list {store} --topic grown --json"))?;
        let rows: Value = serde_json::from_str(&listed).or_panic();
        if rows[1]["state"] == "described" { Ok(()) } else { Err(listed) }
    });
    described.or_panic();
    cluster.kill_all(&[2, 3]).or_panic();
    cluster.start_node(1).or_panic();

    let recover = format!("cluster recover --http {} --lost 2,3 --execute --yes", cluster.http_address(1));
    let said = wait::until("the recovery", DEADLINE, || on_survivor(&cluster, &recover)).or_panic();
    cluster.await_node(1, 1).or_panic();
    write_history(&cluster, &cluster.kafka_address(1), "new", &store);
    on_survivor(&cluster, "topics create reused --config remote.storage.enable=true").or_panic();
    let advice = said.split('`').find_map(|it| it.strip_prefix("helix-server tier attach URL "));
    let advice = advice.unwrap_or_else(|| panic!("{said}"));
    let attach =
        |flags| on_survivor(&cluster, &format!("tier attach {store} {}", advice.replace("NAME", flags)));
    attach("forgotten").or_panic();
    for topic in ["reused", "grown"] {
        assert!(attach(topic).is_err_and(|refusal| refusal.contains("--as")), "{topic}");
    }
    attach("reused --as saved").or_panic();
    for (topic, value) in [("forgotten", "forgotten"), ("new", "new"), ("saved", "reused")] {
        assert_eq!(on_survivor(&cluster, &format!("consume {topic}")), Ok(format!("{value}\n")));
    }

    on_survivor(&cluster, "topics delete forgotten --yes").or_panic();
    let deleted = wait::until("the deletion of its history", DEADLINE, || {
        let listed = on_survivor(&cluster, &format!("tier list {store}"))?;
        if listed.contains("forgotten") { Err(listed) } else { Ok(()) }
    });
    deleted.or_panic();
}
