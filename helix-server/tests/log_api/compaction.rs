//! Compacted topics on a whole node.

use std::path::Path;

use helix_server::levels::Level;
use kafka_protocol::records::RecordBatchDecoder;

use super::support::node::free_address;
use super::*;

/// Everything is compacted as soon as it is written.
const EAGER: [&str; 5] = [
    "log.cleaner.backoff.ms=100",
    "log.cleaner.min.cleanable.ratio=0",
    "log.roll.ms=1",
    "helix.levels.raise.after.ms=0",
    ANY_TIME,
];

async fn start(newest: Level, directory: &Path, settings: &[&str]) -> (Node, TcpStream) {
    let arguments: Vec<&str> = EAGER.iter().chain(settings).flat_map(|setting| ["--set", *setting]).collect();
    let node = Node::of_release(newest, directory, [&free_address(), &free_address()], &arguments);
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
    let response = write(connection, batch(&records)).await;
    assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
}

/// All records, each as its offset and its key in the form that [`put`] takes.
async fn table(connection: &mut TcpStream) -> String {
    let mut position = list_offset(connection, EARLIEST).await.offset;
    let mut shown = Vec::new();
    loop {
        let found = Fetch { offset: Some(position), ..Fetch::default() }.partition(connection).await;
        if found.error_code != 0 || position == found.high_watermark {
            return shown.join(" ");
        }
        assert!(has_records(&found), "the reader is stuck at {position}");
        let sets = RecordBatchDecoder::decode_all(&mut found.records.unwrap()).unwrap();
        for record in sets.into_iter().flat_map(|set| set.records) {
            if record.offset >= position {
                let key = String::from_utf8(record.key.unwrap().to_vec()).unwrap();
                shown.push(format!(
                    "{}{}",
                    record.offset,
                    if record.value.is_some() { key } else { key.to_uppercase() }
                ));
                position = record.offset + 1;
            }
        }
    }
}

async fn until_table(connection: &mut TcpStream, expected: &str) {
    until(expected, async || (table(connection).await == expected).then_some(())).await;
}

#[tokio::test]
async fn old_values_go_once_the_level_is_raised_and_tombstones_after_their_time() {
    let directory = tempfile::tempdir().unwrap();
    let compact = "log.cleanup.policy=compact";
    let (node, mut connection) = start(Level::FIFTH, directory.path(), &[compact]).await;
    put(&mut connection, 1000, "abc").await;
    put(&mut connection, 5000, "aBd").await;
    put(&mut connection, 3000, "dE").await;
    assert_eq!(table(&mut connection).await, "0a 1b 2c 3a 4B 5d 6d 7E");
    node.end().await;

    let (node, mut connection) = start(Level::SIXTH, directory.path(), &[compact]).await;
    until_table(&mut connection, "2c 3a 4B 6d 7E").await;
    for (timestamp, offset) in [(EARLIEST, 0), (LATEST, 8), (0, 2), (1003, 3), (5002, -1), (MAX_TIMESTAMP, 4)]
    {
        assert_eq!(list_offset(&mut connection, timestamp).await.offset, offset, "at {timestamp}");
    }
    node.end().await;

    let (node, mut connection) =
        start(Level::SIXTH, directory.path(), &[compact, "log.cleaner.delete.retention.ms=0"]).await;
    until_table(&mut connection, "2c 3a 6d 7E").await;
    put(&mut connection, 6000, "c").await;
    until_table(&mut connection, "3a 6d 8c").await;
    node.end().await;
}

#[tokio::test]
async fn retention_and_clients_delete_the_beginning_of_a_head_and_keep_the_rest() {
    let directory = tempfile::tempdir().unwrap();
    let both = "log.cleanup.policy=compact,delete";
    let now_ms = std::time::UNIX_EPOCH.elapsed().unwrap().as_millis() as i64;
    let (node, mut connection) = start(Level::SIXTH, directory.path(), &[both, "log.retention.ms=-1"]).await;
    put(&mut connection, 1000, "abc").await;
    put(&mut connection, 2000, "de").await;
    put(&mut connection, now_ms - 60_000, "fbf").await;
    until_table(&mut connection, "0a 2c 3d 4e 6b 7f").await;
    assert_eq!(delete_records(&mut connection, 2).await, (0, 2));
    assert_eq!(table(&mut connection).await, "2c 3d 4e 6b 7f");
    node.end().await;

    // The head stays when the topic is no longer compacted.
    for settings in [&[both, "log.retention.check.interval.ms=100"][..], &[]] {
        let (node, mut connection) = start(Level::SIXTH, directory.path(), settings).await;
        until_table(&mut connection, "6b 7f").await;
        assert_eq!(list_offset(&mut connection, EARLIEST).await.offset, 5);
        node.end().await;
    }
}

#[tokio::test]
async fn a_batch_that_is_larger_than_the_table_is_not_kept_for_followers() {
    let directory = tempfile::tempdir().unwrap();
    let settings =
        ["log.cleanup.policy=compact", "log.cleaner.backoff.ms=100", "helix.levels.raise.after.ms=0"];
    let arguments: Vec<&str> = settings.iter().flat_map(|setting| ["--set", *setting]).collect();
    let node =
        Node::of_release(Level::SIXTH, directory.path(), [&free_address(), &free_address()], &arguments);
    let mut connection = node.connect_to(TOPIC).await;
    let now_ms = std::time::UNIX_EPOCH.elapsed().unwrap().as_millis() as i64;
    put(&mut connection, now_ms, "aa").await;
    until_table(&mut connection, "1a").await;
    put(&mut connection, now_ms, &"ab".repeat(100)).await;
    until_table(&mut connection, "200a 201b").await;
    node.end().await;
}
