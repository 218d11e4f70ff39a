use std::time::Duration;

use bytes::Bytes;
use helix_kafka::batch::BatchHeader;
use helix_kafka::batch::codec::committed_batches;
use helix_kafka::batch::thin::empty_at;
use helix_replication::partition::mirror::copy::CheckedCopy;
use kafka_protocol::messages::fetch_response::{AbortedTransaction, PartitionData};
use tokio::time::Instant;
use uuid::Uuid;

use super::records::cursor::{Cursor, Route};
use super::records::marks::Marks;
use super::records::position::{Position, Step};
use super::shared::{Gate, Shared};
use super::topics::facts::Stored;
use super::topics::settings::{self, Rules, Values};

/// Only headers matter here. A producer id makes it transactional.
fn batch(offsets: std::ops::Range<i64>, epoch: i32, producer_id: i64) -> Vec<u8> {
    let (count, empty) =
        ((offsets.end - offsets.start) as i32, BatchHeader::parse(&empty_at(offsets.start, epoch)).unwrap());
    let attributes = if producer_id < 0 { 0 } else { 0x10 };
    let header =
        BatchHeader { record_count: count, last_offset_delta: count - 1, producer_id, attributes, ..empty };
    BatchHeader { checksum: header.compute_checksum(&[]), ..header }.encode().to_vec()
}

fn fetched(source: std::ops::Range<i64>, batches: &[Vec<u8>]) -> PartitionData {
    PartitionData::default()
        .with_log_start_offset(source.start)
        .with_last_stable_offset(source.end)
        .with_high_watermark(source.end)
        .with_records(Some(batches.concat().into()))
}

fn empty_mirror() -> Position {
    Position::new(Stored::default(), Uuid::max(), 0, None)
}

fn copy(position: &mut Position, data: PartitionData, rules: Rules) -> Option<Step> {
    position.take(data, false).unwrap();
    let step = position.step(&rules, &Marks::default(), 0)?;
    CheckedCopy::new(step.header.clone(), &step.batches, 0).unwrap();
    position.stored = step.after.clone();
    Some(step)
}

#[test]
fn aborted_batches_go_but_the_last_offset_stays() {
    let data = fetched(0..7, &[batch(0..2, 0, 8), batch(2..4, 0, 9), batch(4..6, 0, 8)]);
    let data =
        data.with_aborted_transactions(Some(vec![AbortedTransaction::default().with_producer_id(8.into())]));
    let step = copy(&mut empty_mirror(), data, Rules::default()).unwrap();
    let headers = committed_batches(Bytes::from(step.batches), Vec::new()).map(|it| it.unwrap().header);
    assert_eq!(
        Vec::from_iter(headers.map(|it| (it.base_offset, it.record_count, it.is_transactional()))),
        [(2, 2, false), (5, 0, false)]
    );
}

#[test]
fn an_empty_mirror_goes_to_a_distant_start_only_with_proof() {
    const START: i64 = 1_000_000_000_000;
    for (batches, end) in [(vec![batch(START - 2..START + 3, 0, -1)], START + 3), (Vec::new(), START)] {
        let mut position = empty_mirror();
        copy(&mut position, fetched(START..START + 3, &[]), Rules::default());
        assert_eq!(position.end(), 0);
        while position.end() < end {
            // A crash may lose the log start of any copy.
            position.stored.report.log_start = 0;
            copy(&mut position, fetched(START..end, &batches), Rules::default()).unwrap();
        }
        assert_eq!((position.stored.report.log_start, position.end()), (START, end));
    }
}

#[test]
fn records_before_a_gap_stay_or_go_before_any_later_one_arrives() {
    for (accepts_gaps, expected) in [(false, [(0, 2), (0, 2)]), (true, [(2, 2), (5, 6)])] {
        let (mut position, rules) = (empty_mirror(), Rules { accepts_gaps, ..Rules::default() });
        copy(&mut position, fetched(0..2, &[batch(0..2, 0, -1)]), rules);
        for bounds in expected {
            copy(&mut position, fetched(5..6, &[batch(5..6, 0, -1)]), rules);
            assert_eq!((position.stored.report.log_start, position.end()), bounds);
        }
        assert_eq!(position.stored.facts.trouble.is_none(), accepts_gaps);
    }
}

#[test]
fn no_changed_bit_reaches_the_mirror_except_in_the_epoch() {
    let sound = [batch(0..2, 0, -1), batch(2..4, 0, 9), batch(4..900, 0, -1)];
    for bit in (0..8 * sound[1].len()).filter(|bit| !(12..16).contains(&(bit / 8))) {
        let (mut position, mut batches) = (empty_mirror(), sound.clone());
        batches[1][bit / 8] ^= 1 << (bit % 8);
        copy(&mut position, fetched(0..900, &batches), Rules::default());
        assert_eq!(position.end(), 2, "bit {bit}");
        assert!(position.take(fetched(0..900, &batches[1..]), true).unwrap_err().contains("at offset 2"));
    }
}

#[test]
fn an_epoch_counts_only_if_its_records_have_arrived_and_a_truncation_is_final() {
    let mut position = empty_mirror();
    copy(&mut position, fetched(0..2, &[batch(0..2, 3, -1)]), Rules::default());
    copy(&mut position, fetched(0..4, &[batch(2..3, 5, -1), batch(3..4, 7, -1)]), Rules::default());
    let mut without_records = position.stored.clone();
    without_records.report.end = 2;
    assert_eq!([without_records.epoch(), position.stored.epoch()], [Some(3), Some(7)]);
    let differs =
        [(7, 4), (7, 3), (5, 9), (-1, -1)].map(|answer| position.stored.divergence(Some(answer)).is_some());
    assert_eq!(differs, [false, true, true, true]);

    let stopped = copy(
        &mut Position::new(position.stored, Uuid::max(), 4, Some((7, 3))),
        fetched(4..9, &[]),
        Rules::default(),
    )
    .unwrap();
    assert_eq!(stopped.after.report.log_start, 0);
    assert_eq!(Position::new(stopped.after, Uuid::max(), 4, Some((7, 4))).fetch_offset(), None);
}

#[test]
fn marks_wait_for_the_records_and_for_newer_settings() {
    let mut marks = Marks::default();
    for (source_end, end, now_ms, settings_ms, expected) in
        [(9, 5, 100, 50, (0, 0)), (20, 9, 200, 50, (100, 0)), (30, 25, 300, 250, (100, 5))]
    {
        marks.note_source(source_end, now_ms, end);
        marks.note_settings(settings_ms, now_ms, end);
        assert_eq!((marks.reached_ms, marks.compactable_end), expected);
    }
}

#[test]
fn settings_of_kafka_3_are_translated_and_unknown_retention_is_refused() {
    let values = |text: &str| {
        Values::from_iter(
            text.split_whitespace()
                .filter_map(|it| it.split_once('='))
                .map(|(name, value)| (name.into(), value.into())),
        )
    };
    let required = "cleanup.policy=delete retention.ms=-1 retention.bytes=-1";
    let source = values(&format!(
        "{required} min.insync.replicas=2 message.timestamp.difference.max.ms=9 message.timestamp.after.max.ms=5"
    ));
    let expected =
        values(&format!("{required} message.timestamp.before.max.ms=9 message.timestamp.after.max.ms=5"));
    assert_eq!(settings::wanted(&source, &values(""), &values("")), Ok(expected));
    assert!(settings::wanted(&values("cleanup.policy=delete"), &values(""), &values("")).is_err());
}

#[test]
fn a_source_that_uses_its_epoch_again_must_show_the_same_last_batch() {
    let changed = |record_count, max_timestamp_ms| {
        let header = BatchHeader {
            record_count,
            max_timestamp_ms,
            ..BatchHeader::parse(&batch(0..3, 0, -1)).unwrap()
        };
        BatchHeader { checksum: header.compute_checksum(&[]), ..header }.encode().to_vec()
    };
    let shown = [
        (changed(3, 7), 9),
        (changed(1, 6), 9),
        (Vec::new(), 9),
        (changed(3, 8), 3),
        (changed(3, 6), 3),
        (batch(2..4, 0, -1), 3),
    ];
    for (shown, end) in shown {
        let mut position = empty_mirror();
        copy(&mut position, fetched(0..3, &[changed(3, 7)]), Rules::default());
        position.confirm();
        assert_eq!(position.fetch_offset(), Some(2));
        copy(&mut position, fetched(0..9, &[shown, batch(4..9, 0, -1)]), Rules::default());
        assert_eq!((position.end(), position.stored.divergence(None).is_some()), (end, end == 3));
    }
}

/// A cursor of a mirror with the offsets 0 and 1, after a fetch.
fn cursor(data: PartitionData) -> Cursor {
    let mut position = empty_mirror();
    copy(&mut position, fetched(0..2, &[batch(0..2, 0, -1)]), Rules::default());
    let (partition, source_id, source_epoch, mirror_id, mirror_epoch) = Default::default();
    let mut cursor =
        Cursor::new(Route { partition, source_id, source_epoch, mirror_id, mirror_epoch }, Rules::default());
    cursor.place(Position::new(position.stored, Uuid::max(), data.log_start_offset, None));
    cursor.fetched(data, true, &Shared::default());
    cursor
}

#[test]
fn after_a_failure_a_log_start_goes_alone_and_never_beyond_the_mirror() {
    for (start, expected) in [(0, (0, 9)), (1, (1, 2)), (5, (0, 2))] {
        let after = cursor(fetched(start..9, &[batch(2..9, 0, -1)])).step(None, 0).unwrap().after.report;
        assert_eq!((after.log_start, after.end), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_source_that_withholds_its_records_stops_the_partition() {
    for (end, had_room, stops) in [(9, true, true), (9, false, false), (2, true, false)] {
        let mut cursor = cursor(fetched(0..end, &[]));
        cursor.check_starved(had_room);
        tokio::time::advance(Duration::from_secs(31)).await;
        cursor.check_starved(had_room);
        assert_eq!(cursor.position.unwrap().trouble.is_some(), stops);
    }
}

#[test]
fn a_standby_follows_a_log_start_only_after_a_later_check() {
    let earlier = Instant::now().checked_sub(Duration::from_millis(1));
    let mut cursor = cursor(fetched(1..2, &[]));
    let mut start_after = |deletions| {
        assert!(cursor.pass(Gate::Checked { copies: earlier, deletions }, false));
        cursor.step(None, 0).map(|it| it.after.report.log_start)
    };
    assert_eq!([None, earlier].map(&mut start_after), [None; 2]);
    assert_eq!(start_after(Some(Instant::now())), Some(1));
}
