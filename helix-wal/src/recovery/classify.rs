//! Decides what bytes with a wrong checksum are: torn, lost or damaged.
//!
//! A write that was never acknowledged may be incomplete. Everything else is damage; it is reported, and
//! nothing after it is dropped. Three things tell them apart: the synced position in later frames; whether
//! the page cache survived, since then only the last write can be incomplete; and where this segment ended
//! according to the next one.

use crate::planted::planted;
use std::collections::HashSet;

use crate::format::frame::{FrameHeader, FrameKind};
use crate::format::meta::{DamageMeta, DamageOf};
use crate::format::segment_index::SegmentIndex;
use crate::record::RecordKind;
use crate::recovery::scan::{Item, Scan, ScannedFrame};
use crate::types::Lsn;

/// What is known about a segment from outside.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SegmentEvidence {
    /// Everything up to this LSN was durable.
    pub(crate) synced_lsn: Lsn,
    /// The page cache survived.
    pub(crate) trust_unsynced: bool,
    /// Where the frames end according to the next segment, if it says so.
    pub(crate) expected_end: Option<u64>,
    /// The highest LSN in earlier segments.
    pub(crate) lsn_before: Lsn,
}

/// The contents of a scanned segment.
#[derive(Debug)]
pub(crate) struct Classified {
    pub(crate) index: SegmentIndex,
    /// The frames in the index, with their positions.
    frames: Vec<(u64, FrameHeader)>,
    /// The position of the footer.
    pub(crate) data_end: u64,
    pub(crate) truncated_bytes: u64,
    /// The lowest LSN after which records of unknown groups are damaged.
    pub(crate) unknown_damage: Option<Lsn>,
    /// The highest LSN of all frames, including dropped ones.
    pub(crate) max_lsn: Lsn,
}

impl Classified {
    /// Whether it holds nothing that is needed.
    pub(crate) fn is_empty(&self) -> bool {
        let contents = |group: &crate::format::segment_index::GroupContents| {
            group.runs.is_empty() && group.states.is_empty()
        };
        self.index.damage.is_empty() && self.index.groups.values().all(contents)
    }

    /// Rebuilds the index as if the frames with these LSNs had never been written.
    pub(crate) fn leave_out(&mut self, rejected: &HashSet<Lsn>) {
        let damage = std::mem::take(&mut self.index.damage);
        self.index = SegmentIndex { damage, ..SegmentIndex::default() };
        let index = &mut self.index;
        self.frames.retain(|(_, header)| !rejected.contains(&header.lsn));
        self.frames.iter().for_each(|(position, header)| index.add(header, *position));
    }
}

/// Classifies all frames and the gaps between them.
pub(crate) fn classify(scan: &Scan, evidence: SegmentEvidence) -> Classified {
    let header = scan.valid_header();
    let mut classifier = Classifier {
        evidence,
        rewritten: header.is_some_and(|header| header.rewritten),
        last_valid: scan.frames().rfind(|frame| frame.payload_valid).map_or(0, |frame| frame.position),
        last_lsn: header.map_or(evidence.lsn_before, |header| header.first_lsn.previous()),
        out: Classified {
            index: SegmentIndex::default(),
            frames: Vec::new(),
            data_end: crate::format::segment::SEGMENT_HEADER_BYTES,
            truncated_bytes: 0,
            unknown_damage: None,
            max_lsn: Lsn(0),
        },
    };
    for item in &scan.items {
        match item {
            Item::Frame(frame) => classifier.frame(frame),
            Item::Gap { from, to } => classifier.gap(*from, *to),
        }
    }
    classifier.tail(scan);
    classifier.out
}

struct Classifier {
    evidence: SegmentEvidence,
    rewritten: bool,
    /// Position of the last intact frame.
    last_valid: u64,
    /// LSN of the last header.
    last_lsn: Lsn,
    out: Classified,
}

impl Classifier {
    /// Whether the bytes at `position` were once written completely; `lsn` is the first LSN affected.
    fn was_complete(&self, position: u64, lsn: Lsn) -> bool {
        let followed =
            self.last_valid > position || self.evidence.expected_end.is_some_and(|end| end > position);
        if planted("cut-at-damage") {
            return false;
        }
        self.rewritten || lsn <= self.evidence.synced_lsn || (self.evidence.trust_unsynced && followed)
    }

    fn frame(&mut self, frame: &ScannedFrame) {
        let header = &frame.header;
        self.last_lsn = header.lsn;
        self.out.max_lsn = self.out.max_lsn.max(header.lsn);
        if !frame.payload_valid {
            if !self.was_complete(frame.position, header.lsn) {
                self.out.truncated_bytes += header.frame_bytes();
                return;
            }
            let of = match header.kind {
                FrameKind::Record(RecordKind::Entry { .. }) => DamageOf::Entry(header.group, header.index),
                FrameKind::Record(_) | FrameKind::Mark => DamageOf::State(header.group),
            };
            self.out.index.damage.push(DamageMeta { from: frame.position, to: frame.end(), of });
        }
        self.out.index.add(header, frame.position);
        self.out.frames.push((frame.position, *header));
        self.out.data_end = frame.end();
    }

    fn gap(&mut self, from: u64, to: u64) {
        if self.was_complete(from, self.last_lsn.next()) {
            self.damage(from, to);
        } else {
            self.out.truncated_bytes += to - from;
        }
    }

    fn damage(&mut self, from: u64, to: u64) {
        self.out.index.damage.push(DamageMeta { from, to, of: DamageOf::Unknown });
        self.out.unknown_damage = self.out.unknown_damage.or(Some(self.last_lsn));
        self.out.data_end = self.out.data_end.max(to);
    }

    /// Classifies everything after the last frame.
    fn tail(&mut self, scan: &Scan) {
        let file_end = scan.file_bytes.max(scan.end).next_multiple_of(crate::format::frame::FRAME_ALIGNMENT);
        match self.evidence.expected_end {
            Some(end) if end > scan.end => self.gap(scan.end, end.min(file_end)),
            Some(_) => {}
            None => {
                let unused =
                    scan.header == crate::format::segment::HeaderFound::Unused && scan.items.is_empty();
                let lost = !unused && self.last_lsn.next() <= self.evidence.synced_lsn;
                if self.rewritten || lost {
                    // The original end is unknown, so the footer goes to the end of the file.
                    self.damage(scan.end, file_end);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::segment::{HeaderFound, SegmentHeader};
    use crate::payload::Payload;
    use crate::record::Record;
    use crate::types::{GroupId, LogIndex, Offset, SegmentId, Term};

    const FRAME: u64 = 96;

    fn frame(place: u64, payload_valid: bool) -> Item {
        let record = Record {
            group: GroupId(1),
            kind: RecordKind::Entry { tag: 0 },
            index: LogIndex(place),
            term: Term(1),
            prev_term: Term(1),
            base_offset: Offset(0),
            offset_count: 0,
            max_timestamp_ms: 0,
            payload: Payload::empty(),
        };
        let header = FrameHeader::of(&record, Lsn(100 + place), Lsn(0), Lsn(0));
        Item::Frame(ScannedFrame { position: 64 + (place - 1) * FRAME, header, payload_valid })
    }

    fn gap(place: u64) -> Item {
        Item::Gap { from: 64 + (place - 1) * FRAME, to: 64 + place * FRAME }
    }

    fn scan(items: Vec<Item>) -> Scan {
        let header = SegmentHeader {
            segment: SegmentId(3),
            rewritten: false,
            repair: false,
            first_lsn: Lsn(101),
            previous: SegmentId(0),
            previous_end: 0,
        };
        let end = 64 + items.len() as u64 * FRAME;
        Scan { header: HeaderFound::Valid(header), items, end, file_bytes: 4096 }
    }

    fn evidence(synced: u64, trust_unsynced: bool) -> SegmentEvidence {
        SegmentEvidence { synced_lsn: Lsn(synced), trust_unsynced, expected_end: None, lsn_before: Lsn(100) }
    }

    #[test]
    fn a_torn_tail_is_dropped() {
        let torn = scan(vec![frame(1, true), frame(2, false)]);
        for trusted in [true, false] {
            let classified = classify(&torn, evidence(101, trusted));
            assert_eq!(classified.index.damage, []);
            assert_eq!(classified.data_end, 64 + FRAME);
            assert_eq!(classified.truncated_bytes, FRAME);
        }
    }

    #[test]
    fn damage_before_an_intact_frame_is_reported_if_the_page_cache_survived() {
        let items = vec![frame(1, true), gap(2), frame(3, true)];
        let classified = classify(&scan(items.clone()), evidence(0, true));
        assert_eq!(classified.index.damage.len(), 1);
        assert_eq!(classified.unknown_damage, Some(Lsn(101)));
        let classified = classify(&scan(items), evidence(0, false));
        assert_eq!(classified.index.damage, []);
        assert_eq!(classified.index.groups[&GroupId(1)].runs.len(), 2);
    }

    #[test]
    fn damage_to_synced_records_is_always_reported() {
        let classified = classify(&scan(vec![frame(1, true), frame(2, false)]), evidence(102, false));
        assert_eq!(classified.index.damage[0].of, DamageOf::Entry(GroupId(1), LogIndex(2)));
        assert_eq!(classified.unknown_damage, None);
        let classified = classify(&scan(vec![frame(1, true)]), evidence(102, false));
        assert_eq!(classified.index.damage[0].of, DamageOf::Unknown);
        assert_eq!(classified.data_end, 4096);
    }

    #[test]
    fn the_next_segment_tells_where_this_one_ended() {
        let ended = |end, trusted| SegmentEvidence { expected_end: Some(end), ..evidence(0, trusted) };
        let whole = scan(vec![frame(1, true)]);
        assert_eq!(classify(&whole, ended(64 + FRAME, true)).index.damage, []);
        assert_eq!(classify(&whole, ended(64 + 2 * FRAME, true)).index.damage.len(), 1);
        assert_eq!(classify(&whole, ended(64 + 2 * FRAME, false)).index.damage, []);
    }

    #[test]
    fn a_frame_after_the_end_of_the_segment_is_no_damage() {
        let ended = SegmentEvidence { expected_end: Some(64 + FRAME), ..evidence(0, true) };
        let classified = classify(&scan(vec![frame(1, true), frame(2, false)]), ended);
        assert_eq!((classified.index.damage.len(), classified.truncated_bytes), (0, FRAME));
    }

    #[test]
    fn dropped_bytes_are_counted() {
        let items = vec![frame(1, true), gap(2), frame(3, true), frame(4, false)];
        assert_eq!(classify(&scan(items), evidence(0, false)).truncated_bytes, 2 * FRAME);
    }

    #[test]
    fn a_segment_is_unused_only_without_header_and_frames() {
        let found = |header, items| Scan { header, ..scan(items) };
        let damage = |scan: &Scan| classify(scan, evidence(200, false)).index.damage.len();
        assert_eq!(damage(&found(HeaderFound::Unused, vec![])), 0);
        assert_eq!(
            damage(&found(HeaderFound::Unused, vec![frame(1, true)])),
            1,
            "synced frames after this one are missing"
        );
        assert_eq!(damage(&found(HeaderFound::Invalid, vec![])), 1, "the whole segment");
    }

    #[test]
    fn dropping_frames_keeps_the_damage() {
        let items = vec![frame(1, true), gap(2), frame(3, true)];
        let mut classified = classify(&scan(items), evidence(0, true));
        classified.leave_out(&HashSet::from([Lsn(103)]));
        assert_eq!(classified.index.damage.len(), 1);
        let runs = &classified.index.groups[&GroupId(1)].runs;
        assert_eq!(runs.iter().map(|run| run.first).collect::<Vec<_>>(), [LogIndex(1)]);
    }
}
