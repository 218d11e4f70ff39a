//! Finds the markers of transactions in the payload of a corrupt entry. Each batch has its own checksum. Pure.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;

use super::{
    BATCH_HEADER_BYTES, BATCH_PREFIX_BYTES, BatchHeader, LENGTH_OVERHEAD_BYTES, Marker, patch_prefix,
};

/// All markers have this size.
const MARKER_BYTES: usize = 97;

/// The markers of corrupt entries.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Remains {
    /// By offset.
    pub markers: BTreeMap<i64, Marker>,
    /// The producer ids in the headers of the other markers, unchecked.
    pub unreadable: Vec<i64>,
}

impl Remains {
    /// Adds the entry with these offsets. `None` if the damage may hide further markers.
    pub fn add(&mut self, mut payload: &[u8], offsets: Range<i64>) -> Option<()> {
        let (mut found, mut offset) = (Vec::new(), offsets.start);
        while !payload.is_empty() {
            let marker =
                if intact(payload).is_some_and(|it| !it.is_control()) { None } else { mend(payload) };
            let (bytes, count) = if marker.is_some() { (MARKER_BYTES, 1) } else { self.skip(payload)? };
            found.extend(marker.map(|marker| (offset, marker)));
            (payload, offset) = (payload.get(bytes..)?, offset + count);
        }
        (offset == offsets.end).then(|| self.markers.extend(found))
    }

    /// The bytes and offsets of the first batch, if its header is plausible.
    fn skip(&mut self, payload: &[u8]) -> Option<(usize, i64)> {
        let header = BatchHeader::parse(payload).ok().filter(|it| it.last_offset_delta >= 0)?;
        if header.total_bytes() == MARKER_BYTES {
            if header.record_count.checked_sub(1) != Some(header.last_offset_delta) {
                return None;
            }
            let may_be_marker = header.is_control() || (header.has_producer_id() && header.base_sequence < 0);
            self.unreadable.extend(may_be_marker.then_some(header.producer_id));
        }
        Some((header.total_bytes(), i64::from(header.last_offset_delta) + 1))
    }
}

/// The header of the first batch, if its checksum is right.
fn intact(payload: &[u8]) -> Option<BatchHeader> {
    let header = BatchHeader::parse(payload).ok()?;
    (header.compute_checksum(payload.get(BATCH_HEADER_BYTES..header.total_bytes())?) == header.checksum)
        .then_some(header)
}

/// The marker at the start, if at most one byte is wrong where its checksum counts.
fn mend(payload: &[u8]) -> Option<Marker> {
    let mut stored = *payload.first_chunk::<MARKER_BYTES>()?;
    stored[..BATCH_PREFIX_BYTES].copy_from_slice(&patch_prefix(
        0,
        (MARKER_BYTES - LENGTH_OVERHEAD_BYTES) as i32,
        0,
    ));
    let mut changes =
        (0..=u8::MAX).flat_map(|bits| (BATCH_PREFIX_BYTES..MARKER_BYTES).map(move |at| (at, bits)));
    changes.find_map(|(at, bits)| {
        let mut changed = stored;
        changed[at] ^= bits;
        intact(&changed).and_then(|_| Marker::decode(&Bytes::copy_from_slice(&changed)))
    })
}

#[test]
fn a_marker_survives_any_wrong_byte_and_more_damage_is_never_taken_for_records() {
    let producer = super::Producer { id: 9, epoch: 3 };
    let marker =
        Marker { producer, coordinator_epoch: 4, is_commit: false, number: 2, first_offset: Some(7) };
    let payload =
        [&super::thin::empty_over(20, 2, 1)[..], &marker.batch(1000).chunks(23, 1).concat()].concat();
    assert_eq!(payload.len(), BATCH_HEADER_BYTES + MARKER_BYTES);
    let markers = |payload: &[u8], offsets| {
        let mut remains = Remains::default();
        remains.add(payload, offsets).filter(|()| remains.unreadable.is_empty()).map(|()| remains.markers)
    };
    let header = BatchHeader { attributes: 0, producer_id: -1, ..*marker.batch(0).header() };
    let records = [&header.encode()[..], &[7; MARKER_BYTES - BATCH_HEADER_BYTES]].concat();
    assert_eq!(markers(&records, 0..1), Some([].into()), "corrupt records of a marker's size");
    for at in 0..payload.len() {
        let mut damaged = payload.clone();
        damaged[at] ^= 1;
        let found = markers(&damaged, 20..24);
        assert!(found == Some([(23, marker)].into()) || (found.is_none() && at < BATCH_HEADER_BYTES), "{at}");
    }
    for kept in [0, 30, 61, 80, 125] {
        assert_eq!(markers(&payload[..kept], 20..24), None);
        assert_eq!(markers(&[&payload[..kept], &vec![0; payload.len() - kept]].concat(), 20..24), None);
    }
}
