//! Compacted topics on a whole node.

use std::io::Read;
use std::os::unix::fs::FileExt;
use std::path::Path;

use helix_kafka::batch::BatchHeader;
use kafka_protocol::records::RecordBatchDecoder;
use rand::{Rng, SeedableRng};
use serde_json::json;

use super::*;
use crate::program::Cluster;
use crate::support::node::free_address;
use crate::support::process::program;
use crate::support::records::{expanding, packed};
use crate::support::writer::{FEW_COORDINATORS, Writer};

/// Everything is compacted as soon as it is written.
const EAGER: [&str; 4] =
    ["log.cleaner.backoff.ms=100", "log.cleaner.min.cleanable.ratio=0", "log.roll.ms=1", ANY_TIME];

async fn start(directory: &Path, settings: &[&str]) -> (Node, TcpStream) {
    let arguments: Vec<&str> = EAGER.iter().chain(settings).flat_map(|setting| ["--set", *setting]).collect();
    let node = Node::start(directory, [&free_address(), &free_address()], &arguments);
    let connection = node.connect_to(TOPIC).await;
    (node, connection)
}

/// Writes one batch. A key in capitals is a tombstone for that in small letters.
async fn put(connection: &mut TcpStream, timestamp_ms: i64, keys: &str) {
    let keyed = |(offset, key): (i64, char)| Record {
        key: Some(key.to_ascii_lowercase().to_string().into()),
        value: key.is_lowercase().then(|| Bytes::from_static(b"value")),
        ..record(offset, timestamp_ms + offset, None)
    };
    let records: Vec<Record> = (0..).zip(keys.chars()).map(keyed).collect();
    put_batch(connection, batch(&records)).await;
}

async fn put_batch(connection: &mut TcpStream, batch: Bytes) {
    let response = write(connection, batch).await;
    assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
}

/// All records, each as its offset and its key in the form that [`put`] takes. A compressed batch is its
/// offset and, in brackets, the number of its records.
async fn table(connection: &mut TcpStream) -> String {
    let mut position = list_offset(connection, EARLIEST).await.offset;
    let mut shown = Vec::new();
    loop {
        let found = Fetch { offset: Some(position), ..Fetch::default() }.partition(connection).await;
        if found.error_code != 0 || position == found.high_watermark {
            return shown.join(" ");
        }
        assert!(has_records(&found), "the reader is stuck at {position}");
        let mut batches = found.records.unwrap();
        let header = BatchHeader::parse(&batches).unwrap();
        if header.attributes != 0 {
            shown.push(format!("{}[{}]", header.base_offset, header.record_count));
        }
        let plain = (header.attributes == 0).then(|| RecordBatchDecoder::decode(&mut batches).unwrap());
        for record in plain.into_iter().flat_map(|set| set.records) {
            if record.offset >= position {
                let key = String::from_utf8(record.key.unwrap().to_vec()).unwrap();
                shown.push(format!(
                    "{}{}",
                    record.offset,
                    if record.value.is_some() { key } else { key.to_uppercase() }
                ));
            }
        }
        position = header.next_offset();
    }
}

async fn until_table(connection: &mut TcpStream, expected: &str) {
    until(expected, async || (table(connection).await == expected).then_some(())).await;
}

#[tokio::test]
async fn old_values_go_once_the_cleaner_is_enabled_and_tombstones_after_their_time() {
    let directory = tempfile::tempdir().unwrap();
    let (compact, enabled) = ("log.cleanup.policy=compact", "log.cleaner.enable=true");
    let (node, mut connection) = start(directory.path(), &[compact, "log.cleaner.enable=false"]).await;
    put(&mut connection, 1000, "abc").await;
    put(&mut connection, 5000, "aBd").await;
    put(&mut connection, 3000, "dE").await;
    assert_eq!(table(&mut connection).await, "0a 1b 2c 3a 4B 5d 6d 7E");
    node.end().await;

    let (node, mut connection) = start(directory.path(), &[compact, enabled]).await;
    until_table(&mut connection, "2c 3a 4B 6d 7E").await;
    for (timestamp, offset) in [(EARLIEST, 0), (LATEST, 8), (0, 2), (1003, 3), (5002, -1), (MAX_TIMESTAMP, 4)]
    {
        assert_eq!(list_offset(&mut connection, timestamp).await.offset, offset, "at {timestamp}");
    }
    node.end().await;

    let (node, mut connection) =
        start(directory.path(), &[compact, enabled, "log.cleaner.delete.retention.ms=0"]).await;
    until_table(&mut connection, "2c 3a 6d 7E").await;
    put(&mut connection, 6000, "c").await;
    until_table(&mut connection, "3a 6d 8c").await;
    node.end().await;
}

#[tokio::test]
async fn retention_and_clients_delete_the_beginning_of_a_clean_section_and_keep_the_rest() {
    let directory = tempfile::tempdir().unwrap();
    let both = "log.cleanup.policy=compact,delete";
    let now_ms = std::time::UNIX_EPOCH.elapsed().unwrap().as_millis() as i64;
    let (node, mut connection) = start(directory.path(), &[both, "log.retention.ms=-1"]).await;
    put(&mut connection, 1000, "abc").await;
    put(&mut connection, 2000, "de").await;
    put(&mut connection, now_ms - 60_000, "fbf").await;
    until_table(&mut connection, "0a 2c 3d 4e 6b 7f").await;
    assert_eq!(delete_records(&mut connection, 2).await, (0, 2));
    assert_eq!(table(&mut connection).await, "2c 3d 4e 6b 7f");
    node.end().await;

    // The clean section stays when the topic is no longer compacted.
    for policy in [both, "log.cleanup.policy=delete"] {
        let settings = [policy, "log.retention.ms=604800000", "log.retention.check.interval.ms=100"];
        let (node, mut connection) = start(directory.path(), &settings).await;
        until_table(&mut connection, "6b 7f").await;
        assert_eq!(list_offset(&mut connection, EARLIEST).await.offset, 5);
        node.end().await;
    }
}

#[tokio::test]
async fn only_the_newest_segment_bytes_are_spared() {
    let size = "log.segment.bytes=1048576";
    let cluster = Cluster::start(&[AT_ONCE[0], AT_ONCE[1], EAGER[0], EAGER[1], ANY_TIME, size]).await;
    let mut connection = cluster.node.connect_to(TOPIC).await;
    for key in ["x", "a", "a", "a", "a", "a", "a"] {
        let large = Record { value: Some(vec![1; 280_000].into()), ..record(0, 1000, Some(key)) };
        put_batch(&mut connection, batch(&[large])).await;
    }
    // Followers keep no more than the clean section has, which is less.
    until_table(&mut connection, "0x 2a 3a 4a 5a 6a").await;
    until_state(&cluster.node, "too_new").await;
    assert_eq!(table(&mut connection).await, "0x 2a 3a 4a 5a 6a");
}

const AT_ONCE: [&str; 3] =
    ["log.cleanup.policy=compact,delete", "log.retention.ms=-1", "log.cleaner.delete.retention.ms=0"];

/// Waits until no pass is due, and the state names a batch of two records that stays whole.
async fn until_kept(node: &Node, offset: i64) {
    until("a state that names the batch", async || {
        let output = program(&["topics", "describe", TOPIC, "--json", "-b", &node.kafka]).output().unwrap();
        let text = String::from_utf8(output.stdout).unwrap();
        let (start, end) = (format!("batch at offset {offset} "), format!("before offset {} ", offset + 2));
        (text.contains("batch_kept") && text.contains(&start) && text.contains(&end)).then_some(())
    })
    .await;
}

#[tokio::test]
async fn a_batch_that_cannot_be_read_stays_whole_with_all_later_tombstones() {
    let directory = tempfile::tempdir().unwrap();
    let (node, mut connection) = start(directory.path(), &AT_ONCE[1..]).await;
    put(&mut connection, 1000, "axX").await;
    // A pass reads its first record, and meets the limit at the second.
    put_batch(&mut connection, expanding(&["a", "b"], 2000, 65, 0)).await;
    put(&mut connection, 3000, "Bccd").await;
    node.end().await;

    let compacted = "0a 3[2] 5B 7c 8d";
    for deletes in [false, true] {
        let (node, mut connection) = start(directory.path(), &AT_ONCE).await;
        until("the removal of the first tombstone", async || {
            let table = table(&mut connection).await;
            // A fetch that fails cuts the table short.
            assert!(table.contains("5B") || !table.ends_with("8d"), "the later tombstone is gone: {table}");
            (table == compacted).then_some(())
        })
        .await;
        until_kept(&node, 3).await;
        assert_eq!(table(&mut connection).await, compacted);
        assert_eq!(list_offset(&mut connection, 1500).await.offset, 3);
        if deletes {
            assert_eq!(delete_records(&mut connection, 5).await, (0, 5));
            until_table(&mut connection, "7c 8d").await;
        }
        node.end().await;
    }
}

#[tokio::test]
async fn a_batch_that_would_grow_stays_whole_until_all_its_records_are_dead() {
    let directory = tempfile::tempdir().unwrap();
    // The noise repeats at a distance that only the producer's window covers.
    let mut value = vec![0; 3 << 20];
    rand::rngs::SmallRng::seed_from_u64(1).fill_bytes(&mut value[..600_000]);
    let large = Record { value: Some(value.repeat(5).into()), ..record(0, 1000, Some("a")) };
    let small = Record { value: Some(Bytes::new()), ..record(1, 1000, Some("b")) };
    let (node, mut connection) = start(directory.path(), &AT_ONCE[..2]).await;
    put_batch(&mut connection, packed(&batch(&[large, small]))).await;
    put(&mut connection, 2000, "Bcc").await;
    until_kept(&node, 0).await;
    node.end().await;

    let (node, mut connection) = start(directory.path(), &AT_ONCE).await;
    until_kept(&node, 0).await;
    assert_eq!(table(&mut connection).await, "0[2] 2B 4c");
    put(&mut connection, 3000, "a").await;
    until_table(&mut connection, "4c 5a").await;
    node.end().await;
}

#[tokio::test]
async fn batches_that_take_several_steps_or_have_many_records_are_filtered() {
    let directory = tempfile::tempdir().unwrap();
    let (node, mut connection) = start(directory.path(), &AT_ONCE[1..]).await;
    for key in ["a", "b", "c"] {
        put_batch(&mut connection, expanding(&["x", "x", "x", "x", key], 1000, 7, 0)).await;
    }
    put(&mut connection, 2000, &"xy".repeat(9000)).await;
    node.end().await;
    let (node, mut connection) = start(directory.path(), &AT_ONCE).await;
    until_table(&mut connection, "0[1] 5[1] 10[1] 18013x 18014y").await;
    node.end().await;
}

async fn until_state(node: &Node, state: &str) {
    until(state, async || {
        let output = program(&["topics", "describe", TOPIC, "--json", "-b", &node.kafka]).output().unwrap();
        String::from_utf8(output.stdout).unwrap().contains(&format!("\"{state}\"")).then_some(())
    })
    .await;
}

#[tokio::test]
async fn updates_stay_until_segment_ms_without_any_consumer() {
    let cluster = Cluster::start(&["log.cleanup.policy=compact", EAGER[0], ANY_TIME]).await;
    let mut connection = cluster.node.connect_to(TOPIC).await;
    put(&mut connection, 1000, "aabB").await;
    until_state(&cluster.node, "too_new").await;
    assert_eq!(table(&mut connection).await, "0a 1a 2b 3B");
    cluster.run(&format!("topics alter {TOPIC} --config segment.ms=1")).ok();
    until_table(&mut connection, "1a 3B").await;
}

#[tokio::test]
async fn a_minimum_lag_above_the_maximum_is_refused_unless_it_is_there_already() {
    let cluster =
        Cluster::start(&["log.cleaner.min.compaction.lag.ms=9", "log.cleaner.max.compaction.lag.ms=5"]).await;
    cluster.run("topics create a").ok();
    cluster.run("topics alter a --config segment.ms=100").ok();
    for line in [
        "topics create b --config max.compaction.lag.ms=8",
        "topics alter a --config min.compaction.lag.ms=6",
        "configs set --broker 1 log.cleaner.min.compaction.lag.ms=6",
    ] {
        assert!(cluster.run(line).error().contains("is above max.compaction.lag.ms"), "{line}");
    }
    cluster.run("topics alter a --config min.compaction.lag.ms=5").ok();
}

#[tokio::test]
async fn a_reader_gets_past_an_aborted_batch_that_was_before_an_open_transaction() {
    let cluster = Cluster::start(&[EAGER[0], EAGER[2], FEW_COORDINATORS, "log.retention.ms=-1"]).await;
    let mut first = Writer::new(&cluster.node, TOPIC, "first", 600_000).await;
    first.write("aborted", 1).await.unwrap();
    Writer::new(&cluster.node, TOPIC, "second", 600_000).await.write("open", 1).await.unwrap();
    first.end(false).await.unwrap();
    cluster.run(&format!("topics alter {TOPIC} --config cleanup.policy=compact")).ok();
    until("the pass", async || {
        let found =
            Fetch { offset: Some(0), ..Fetch::default() }.partition(&mut cluster.node.connect().await).await;
        (BatchHeader::parse(&found.records?).ok()?.base_offset == 1).then_some(())
    })
    .await;
    assert_eq!(cluster.run(&format!("consume {TOPIC}")).ok(), "");
}

/// A node whose only copy of the record "1b" is damaged.
async fn damaged(directory: &Path, is_in_clean_section: bool) -> (Cluster, TcpStream) {
    let (node, mut connection) = start(directory, &AT_ONCE).await;
    let cluster = Cluster { node };
    for key in ["a", "b", "c"] {
        // Each fills a page.
        let value = Some(format!("value of {key}").repeat(20_000).into());
        put_batch(&mut connection, batch(&[Record { value, ..record(0, 1000, Some(key)) }])).await;
        if is_in_clean_section || key == "a" {
            until_state(&cluster.node, "clean").await;
        }
        if !is_in_clean_section {
            cluster.run(&format!("topics alter {TOPIC} --config min.compaction.lag.ms=3600000")).ok();
        }
    }
    cluster.node.end().await;
    for path in std::fs::read_dir(directory.join("wal")).unwrap().map(|it| it.unwrap().path()) {
        let mut bytes = Vec::new();
        let file = std::fs::File::options().read(true).write(true).open(path).unwrap();
        (&file).take(1 << 20).read_to_end(&mut bytes).unwrap();
        if let Some(at) = bytes.windows(10).position(|found| found == b"value of b") {
            file.write_all_at(b"X", at as u64).unwrap();
        }
    }
    let (node, mut connection) = start(directory, &AT_ONCE).await;
    until_table(&mut connection, "0a").await;
    (Cluster { node }, connection)
}

#[tokio::test]
async fn compaction_goes_on_once_damaged_records_are_deleted() {
    let directory = tempfile::tempdir().unwrap();
    let (cluster, mut connection) = damaged(directory.path(), true).await;
    assert_eq!(delete_records(&mut connection, 2).await, (0, 2));
    put(&mut connection, 1000, "dd").await;
    until_table(&mut connection, "2c 4d").await;
    cluster.node.end().await;
}

#[tokio::test]
async fn an_operator_drops_only_the_damaged_records() {
    for is_in_clean_section in [true, false] {
        let directory = tempfile::tempdir().unwrap();
        let (cluster, mut connection) = damaged(directory.path(), is_in_clean_section).await;
        let run = |flag| cluster.run(&format!("topics drop-damaged {TOPIC} --json {flag}")).json();
        let found =
            |records| json!([{ "partition": 0, "first_offset": 1, "last_offset": 1, "records": records }]);
        assert_eq!(
            [run("--dry-run"), run(""), run("")],
            [found("would be dropped"), found("dropped"), json!([])]
        );
        cluster.run(&format!("topics alter {TOPIC} --config min.compaction.lag.ms=0")).ok();
        put(&mut connection, 1000, "dd").await;
        until_table(&mut connection, "0a 2c 4d").await;
        cluster.node.end().await;
    }
}
