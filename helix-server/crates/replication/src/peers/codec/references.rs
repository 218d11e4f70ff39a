//! The encoding of an append with references in the place of records. Pure.
//!
//! It is that of any append, with three changes: its kind is [`REFERRING_APPEND`], its payloads lack the
//! records, and its meta ends with the list of gaps and the length of that list.

use bytes::{BufMut, Bytes, BytesMut};
use helix_kafka::batch::reference::Reference;
use helix_platform::entry::Command;
use helix_raft::Message;
use serde::{Deserialize, Serialize};

use super::{APPEND, DecodeError, KIND_POSITION, REFERRING_APPEND};

/// Records that are left out. The gaps of an append are in order, and don't overlap.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Gap {
    /// Where they begin in the whole payloads of the append.
    pub(crate) position: usize,
    pub(crate) reference: Reference,
}

impl Gap {
    pub const fn length(&self) -> usize {
        self.reference.length as usize
    }
}

/// Like [`super::encode`], for an append. `payloads` must be empty.
pub(crate) fn encode(
    append: &Message<Command>,
    gaps: &[Gap],
    meta: &mut BytesMut,
    payloads: &mut Vec<Bytes>,
) {
    let (kind_position, mut whole) = (meta.len() + KIND_POSITION, Vec::new());
    super::encode(append, meta, &mut whole);
    assert_eq!(meta[kind_position], APPEND, "only appends have gaps");
    meta[kind_position] = REFERRING_APPEND;
    let list = postcard::to_vec(gaps).expect("numbers always encode");
    meta.put_slice(&list);
    meta.put_u32_le(list.len() as u32);
    leave_out(whole, gaps, payloads);
}

fn leave_out(whole: Vec<Bytes>, mut gaps: &[Gap], kept: &mut Vec<Bytes>) {
    let mut position = 0;
    for mut chunk in whole {
        while !chunk.is_empty() {
            let (is_kept, until) = match gaps.first() {
                None => (true, usize::MAX),
                Some(gap) if position < gap.position => (true, gap.position),
                Some(gap) => (false, gap.position + gap.length()),
            };
            let part = chunk.split_to(chunk.len().min(until - position));
            position += part.len();
            if is_kept {
                kept.push(part);
            } else if position == until {
                gaps = &gaps[1..];
            }
        }
    }
}

/// Whether this is the meta of an append with references.
pub(crate) fn has_gaps(meta: &[u8]) -> bool {
    meta.get(KIND_POSITION) == Some(&REFERRING_APPEND)
}

/// An append that still lacks records.
#[derive(Debug)]
pub struct Incomplete {
    /// As for [`super::decode`].
    pub meta: Vec<u8>,
    pub gaps: Vec<Gap>,
    /// The length of the payloads with the records.
    pub whole_bytes: usize,
    payloads: Bytes,
}

impl Incomplete {
    /// Decodes what [`encode`] wrote, if the payloads will have at most `max_bytes`.
    pub fn decode(meta: &[u8], payloads: Bytes, max_bytes: usize) -> Result<Self, DecodeError> {
        let (rest, length) = meta.split_last_chunk().ok_or(DecodeError::Short)?;
        let list_position = rest.len().checked_sub(u32::from_le_bytes(*length) as usize);
        let (meta, list) = rest.split_at(list_position.ok_or(DecodeError::Short)?);
        let gaps: Vec<Gap> = postcard::from_bytes(list).map_err(|_| DecodeError::Short)?;
        let whole_bytes = gaps.iter().fold(payloads.len(), |sum, gap| sum.saturating_add(gap.length()));
        let follow =
            |end, gap: &Gap| (end <= gap.position).then(|| gap.position.saturating_add(gap.length()));
        if whole_bytes > max_bytes || gaps.iter().try_fold(0, follow).is_none_or(|end| end > whole_bytes) {
            return Err(DecodeError::Long);
        }
        let mut meta = meta.to_vec();
        *meta.get_mut(KIND_POSITION).ok_or(DecodeError::Short)? = APPEND;
        Ok(Self { meta, gaps, whole_bytes, payloads })
    }

    /// The whole payloads, given the records of each gap. They are a copy, so they keep no object in memory.
    pub fn fill(&self, records: &[Bytes]) -> Bytes {
        let (mut whole, mut rest) = (Vec::with_capacity(self.whole_bytes), &self.payloads[..]);
        for (gap, records) in self.gaps.iter().zip(records) {
            assert_eq!(records.len(), gap.length(), "a reference has the length of its records");
            let (before, after) = rest.split_at(gap.position - whole.len());
            whole.extend_from_slice(before);
            whole.extend_from_slice(records);
            rest = after;
        }
        whole.extend_from_slice(rest);
        whole.into()
    }
}

#[cfg(test)]
mod tests {
    use helix_kafka::batch::reference::ObjectId;
    use helix_platform::entry::EntryTag;
    use helix_raft::{
        Append, Body, Durability, Entry, GroupId, Incarnation, Index, MessageBody, ReplicaId, Term,
    };
    use helix_wal::{Offset, Payload};
    use proptest::collection::vec;
    use proptest::prelude::{any, proptest};

    use super::*;

    fn append(payloads: &[Vec<Vec<u8>>]) -> Message<Command> {
        let entry = |(index, chunks): (u64, &Vec<Vec<u8>>)| {
            let payload = Payload::from_chunks(chunks.iter().cloned().map(Bytes::from).collect());
            let body = Body::Data(Command::without_offsets(EntryTag::Data, Offset(0), payload));
            Entry { index: Index(index), term: Term(1), prev_term: Term(1), body }
        };
        let append = Append {
            prev_index: Index(0),
            prev_term: Term(1),
            entries: (1..).zip(payloads).map(entry).collect(),
            commit: Index(0),
            required: Durability::PageCache,
            verify_through: None,
            seq: 3,
        };
        Message {
            group: GroupId(1),
            from: ReplicaId(1),
            to: ReplicaId(2),
            from_incarnation: Incarnation(1),
            to_incarnation: Incarnation(1),
            term: Term(1),
            body: MessageBody::Append(append),
        }
    }

    /// Each step is the distance to the gap before, and a length.
    fn gaps(steps: &[(usize, u32)], end: usize) -> Vec<Gap> {
        let mut position = 0;
        let gap = |(distance, length): &(usize, u32)| {
            let reference = Reference { object: ObjectId([7; 16]), position: 0, length: *length };
            let gap = Gap { position: position + distance, reference };
            position = gap.position + gap.length();
            (position <= end).then_some(gap)
        };
        steps.iter().map_while(gap).collect()
    }

    proptest! {
        #[test]
        fn an_append_is_restored_and_wrong_records_are_noticed(
            payloads in vec(vec(vec(any::<u8>(), 1..40), 1..4), 1..4),
            steps in vec((0_usize..30, 1_u32..50), 0..6),
        ) {
            let (message, whole) = (append(&payloads), Bytes::from(payloads.concat().concat()));
            let (gaps, mut meta, mut sent) = (gaps(&steps, whole.len()), BytesMut::new(), Vec::new());
            encode(&message, &gaps, &mut meta, &mut sent);
            assert_eq!(sent.concat().len() + gaps.iter().map(Gap::length).sum::<usize>(), whole.len());
            assert!(has_gaps(&meta));
            assert!(Incomplete::decode(&meta, sent.concat().into(), whole.len() - 1).is_err());

            let incomplete = Incomplete::decode(&meta, sent.concat().into(), whole.len()).unwrap();
            let mut records = Vec::from_iter(gaps.iter().map(|it| whole.slice(it.position..it.position + it.length())));
            assert_eq!(super::super::decode(&incomplete.meta, incomplete.fill(&records)), Ok(message));
            if let Some(first) = records.first_mut() {
                *first = [&[!first[0]], &first[1..]].concat().into();
                let decoded = super::super::decode(&incomplete.meta, incomplete.fill(&records));
                assert_eq!(decoded, Err(DecodeError::Payload));
            }
        }
    }

    #[test]
    fn gaps_that_overlap_or_lie_beyond_the_end_are_refused() {
        let decode = |positions: [usize; 2]| {
            let reference = Reference { object: ObjectId([7; 16]), position: 0, length: 10 };
            let list = postcard::to_vec(&positions.map(|position| Gap { position, reference })[..]).unwrap();
            let meta = [&[0; 60], &list[..], &(list.len() as u32).to_le_bytes()].concat();
            Incomplete::decode(&meta, Bytes::from_static(b"12345"), 100).map(|it| it.whole_bytes)
        };
        assert_eq!(decode([0, 15]), Ok(25));
        for wrong in [[0, 9], [0, 16], [10, 0], [0, usize::MAX]] {
            assert_eq!(decode(wrong), Err(DecodeError::Long), "{wrong:?}");
        }
    }
}
