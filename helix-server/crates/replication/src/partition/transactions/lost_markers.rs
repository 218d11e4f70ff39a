//! Works out which transactions may have ended in entries of which nothing is left. Pure.
//!
//! Without its marker, a transaction would stay open, or share the outcome of its producer's next one. So it is
//! aborted unless the partition's state knows better.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use helix_kafka::batch::remains::Remains;
use helix_kafka::batch::{BatchHeader, Marker, Producer};

use super::{SHORT_OFFSETS, TransactionTable};

/// The markers for substitutes.
#[derive(Debug, Default)]
pub(crate) struct Markers {
    pub(crate) by_offset: BTreeMap<i64, Marker>,
    /// The first offsets of the transactions that are aborted although their outcomes are unknown.
    pub(crate) presumed_aborts: Vec<i64>,
    /// The same for those that stay open, because no offset is left for their markers.
    pub(crate) in_doubt: Vec<i64>,
}

/// Follows the batches around the lost offsets.
pub(crate) struct MarkerSearch {
    lost: Range<i64>,
    table: TransactionTable,
    /// The table has the batches below this offset.
    table_end: i64,
    /// By producer id: the abort of a transaction that is open before the lost offsets.
    open: BTreeMap<i64, Marker>,
    /// The same for transactions that have certainly ended within them.
    ended: Vec<Marker>,
}

impl MarkerSearch {
    pub(crate) fn new(lost: Range<i64>, table: TransactionTable, table_end: i64) -> Self {
        let earlier = table.producers.iter().filter(|_| table_end <= lost.start);
        let open = earlier
            .filter_map(|(&id, it)| {
                it.open.map(|open| (id, abort(Producer { id, epoch: open.epoch }, open.first_offset)))
            })
            .collect();
        Self { lost, table, table_end, open, ended: Vec::new() }
    }

    /// The offset of the first batch that matters.
    pub(crate) fn start(&self) -> i64 {
        if self.lost.start < self.table.unlisted_below {
            (self.lost.start - SHORT_OFFSETS).max(0)
        } else {
            self.lost.start.min(self.table_end)
        }
    }

    /// Takes the next batch of the log. Returns whether later ones matter.
    pub(crate) fn note(&mut self, batch: &Bytes) -> bool {
        let Ok(header) = BatchHeader::parse(batch) else { return true };
        let is_before = header.base_offset < self.lost.start;
        if let Some(marker) = Marker::decode(batch) {
            let ends_later_one =
                !is_before && marker.first_offset.is_none_or(|first| first >= self.lost.start);
            self.ended.extend(self.open.remove(&marker.producer.id).filter(|_| ends_later_one));
        } else if header.needs_marker()
            && (self.start()..self.lost.start).contains(&header.base_offset)
            && !self.is_known(&header)
        {
            self.open.entry(header.producer_id).or_insert(abort(header.producer(), header.base_offset));
        }
        is_before || !self.open.is_empty()
    }

    /// Whether the table tells that a batch's transaction is aborted, or still open after the lost offsets.
    fn is_known(&self, header: &BatchHeader) -> bool {
        let (id, offset) = (header.producer_id, header.base_offset);
        let open = self.table.producers.get(&id).and_then(|it| it.open);
        let mut aborted = self.table.aborted.iter().filter(|it| it.producer_id == id);
        self.table_end > self.lost.start
            && (open.is_some_and(|it| it.first_offset <= offset)
                || aborted.any(|it| (it.first_offset..it.marker_offset).contains(&offset)))
    }

    /// Known markers keep their offsets. If the remains name any unreadable markers, they name all.
    pub(crate) fn finish(self, remains: Remains) -> Markers {
        let mut unknown = Vec::from_iter(self.ended.iter().chain(self.open.values()).copied());
        unknown.retain(|it| remains.markers.values().all(|kept| kept.first_offset != it.first_offset));
        let is_among = |id: i64, markers: &[Marker]| markers.iter().any(|it| it.producer.id == id);
        if !remains.unreadable.is_empty() && remains.unreadable.iter().all(|id| is_among(*id, &unknown)) {
            unknown.retain(|it| remains.unreadable.contains(&it.producer.id));
        }
        let mut by_offset = self.known_markers();
        by_offset.retain(|_, known| !(known.is_commit && is_among(known.producer.id, &unknown)));
        by_offset.extend(remains.markers);
        let mut presumed_aborts = Vec::from_iter(unknown.iter().filter_map(|it| it.first_offset));
        let presumed =
            Vec::from_iter(self.lost.filter(|offset| !by_offset.contains_key(offset)).zip(unknown));
        let in_doubt = presumed_aborts.split_off(presumed.len());
        by_offset.extend(presumed);
        Markers { by_offset, presumed_aborts, in_doubt }
    }

    /// Of a producer's commits, only the last one needs its marker: a later marker ends the others too.
    fn known_markers(&self) -> BTreeMap<i64, Marker> {
        let last = self.table.producers.iter().filter_map(|(&id, standing)| {
            let ended = standing.ended?;
            Some((
                ended.offset,
                Marker { is_commit: true, ..abort(Producer { id, epoch: ended.epoch }, ended.offset) },
            ))
        });
        let aborts =
            self.table.aborted.iter().map(|it| {
                (it.marker_offset, abort(Producer { id: it.producer_id, epoch: 0 }, it.first_offset))
            });
        last.chain(aborts).filter(|(offset, _)| self.lost.contains(offset)).collect()
    }
}

const fn abort(producer: Producer, first_offset: i64) -> Marker {
    Marker {
        producer,
        coordinator_epoch: 0,
        is_commit: false,
        number: Marker::BY_OPERATOR,
        first_offset: Some(first_offset),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::partition::transactions::Transactions;

    /// Each word is a batch: a producer's digit, and `r` for records, `c` for a commit or `a` for an abort.
    fn log(words: &str) -> Vec<Bytes> {
        let mut first_offsets = BTreeMap::new();
        let batch = |(offset, word): (i64, &str)| {
            let producer = Producer { id: word[..1].parse().unwrap(), epoch: 0 };
            let first = *first_offsets.entry(producer.id).or_insert(offset);
            let marker = Marker { is_commit: word.ends_with('c'), ..abort(producer, first) }.batch(0);
            if word.ends_with('r') {
                return BatchHeader { base_offset: offset, attributes: 0x10, ..*marker.header() }
                    .encode()
                    .to_vec()
                    .into();
            }
            first_offsets.remove(&producer.id);
            marker.chunks(offset, 0).concat().into()
        };
        (0..).zip(words.split(' ')).map(batch).collect()
    }

    /// The markers for the offsets 2 and 3, and the presumed aborts.
    fn found(words: &str, applied: usize, is_listed: bool) -> (String, Vec<i64>) {
        let (log, mut state) = (log(words), Transactions::default());
        for (offset, batch) in (0..).zip(&log[..applied]) {
            match Marker::decode(batch) {
                Some(marker) => state.commit_marker(&marker, offset, 0),
                None => state.commit_records(&BatchHeader::parse(batch).unwrap(), offset, 0),
            }
        }
        state.unlist_aborted(if is_listed { 100 } else { 0 });
        let mut search = MarkerSearch::new(2..4, state.table().clone(), applied as i64);
        let _has_ended =
            log[search.start() as usize..2].iter().chain(&log[4..]).all(|batch| search.note(batch));
        let Markers { by_offset, presumed_aborts, .. } = search.finish(Remains::default());
        let words = by_offset
            .values()
            .map(|it| format!("{}{}", it.producer.id, if it.is_commit { 'c' } else { 'a' }));
        (Vec::from_iter(words).join(" "), presumed_aborts)
    }

    #[test]
    fn the_header_of_an_unreadable_marker_tells_whose_it_is_or_the_others_are_named() {
        for (unreadable, aborted, in_doubt) in
            [(vec![2], 1, vec![]), (vec![], 0, vec![1]), (vec![7], 0, vec![1])]
        {
            let mut search = MarkerSearch::new(2..3, TransactionTable::default(), 0);
            assert!(log("1r 2r").iter().all(|batch| search.note(batch)));
            let found = search.finish(Remains { unreadable, ..Remains::default() });
            assert_eq!((found.presumed_aborts, found.in_doubt), (vec![aborted], in_doubt));
        }
    }

    #[test]
    fn only_a_transaction_whose_end_is_unknown_is_presumed_aborted() {
        for (words, applied, is_listed, markers, presumed) in [
            ("1r 2r 1c 2a", 4, true, "1c 2a", &[][..]),
            ("1r 2r 1c 2a", 1, true, "1a 2a", &[0, 1]),
            ("1r 2r 1a 2r 1r 1c 2c", 0, true, "1a", &[0]),
            ("1r 2r 1a 2r 1r 1c", 6, false, "1a", &[0]),
            ("1r 2r 1r 2a", 4, false, "2a", &[1]),
            ("1r 1c 2r 2r 2a", 0, true, "", &[]),
        ] {
            assert_eq!(found(words, applied, is_listed), (markers.to_owned(), presumed.to_vec()), "{words}");
        }
    }
}
