//! The entry of the fuzz target for what a source sends, and for what a copier sends.

use bytes::Bytes;
use helix_platform::ops::reports::mirror_fields::{Lineage, Logins};
use helix_platform::versioned;
use helix_replication::partition::mirror::copy::CheckedCopy;
use kafka_protocol::messages::fetch_response::{AbortedTransaction, PartitionData};
use uuid::Uuid;

use super::records::marks::Marks;
use super::records::position::Position;
use super::report::{Report, shortened};
use super::topics::facts::{Facts, Stored};
use super::topics::settings::Rules;

/// Copies these batches to an empty mirror. Returns its new end.
///
/// # Panics
/// If a node would refuse what the copier makes of them.
#[must_use]
pub fn copy_fetched(batches: &[u8], log_start: i64, aborted_producer: i64) -> i64 {
    drop(versioned::decode::<Facts>(batches));
    drop(serde_json::from_slice::<Report>(batches).map(|it| shortened(it.differences)));
    drop(versioned::decode::<Logins>(batches));
    drop(versioned::decode::<Lineage>(batches));
    if let Ok((header, rest)) = postcard::take_from_bytes(batches) {
        drop(CheckedCopy::new(header, rest, 0));
    }
    let aborted = AbortedTransaction::default().with_producer_id(aborted_producer.into());
    let data = PartitionData::default()
        .with_log_start_offset(log_start)
        .with_last_stable_offset(i64::MAX)
        .with_high_watermark(i64::MAX)
        .with_aborted_transactions(Some(vec![aborted]))
        .with_records(Some(Bytes::copy_from_slice(batches)));
    let mut position = Position::new(Stored::default(), Uuid::max(), 0, None);
    drop(position.take(data, true));
    position.step(&Rules::default(), &Marks::default(), 0).map_or(0, |step| {
        CheckedCopy::new(step.header, &step.batches, 0).expect("a node takes it");
        step.after.report.end
    })
}
