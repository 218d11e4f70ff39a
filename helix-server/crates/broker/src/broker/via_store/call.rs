//! The call in which a follower forwards batches to their leader, and its response. Pure.
//!
//! A call may be lost, late or overtaken. Each batch says all that the leader needs to know of the others.

use bytes::Bytes;
use helix_kafka::batch::reference::{Downloaded, ObjectId, Reference};
use helix_platform::versioned;
use helix_raft::{GroupId, ReplicaId, Term};
use helix_replication::partition::append::request::{Acks, AppendError, AppendResult, Appended};
use helix_replication::partition::producers::{Link, SequenceError};
use helix_replication::partition::transactions::{Permission, TransactionRefusal};
use helix_replication::peers::heartbeats::clocks::Moment;
use serde::{Deserialize, Serialize};

/// The version byte that tells this call from other requests of nodes.
const FORWARDED: u8 = 2;
/// That of a call with a [`Validity`]. Needs `Protocol::SAFE_DEFAULTS`.
const EXPIRING: u8 = 3;

/// When the leader may take a call. The moments are of its own clock.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Validity {
    /// The producer and its connection, as in `Route`.
    pub(super) client: u64,
    pub(super) connection: u64,
    /// The follower had not read the request yet.
    pub(super) since: Moment,
    /// The follower had not sent the call yet, and the producer was still connected.
    pub(super) sent: Moment,
    pub(super) expires: Moment,
    /// For each batch, the only term in which it may be appended, and its place if it has no sequence.
    pub(super) batches: Vec<(Term, Option<Link>)>,
}

/// A batch that the follower has validated.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Forwarded {
    pub(super) group: GroupId,
    pub(super) acks: Acks,
    /// Every transactional batch has one, because the follower may not know that its transaction has ended.
    pub(super) permission: Option<Permission>,
    /// The producer has gone back to this batch.
    pub(super) is_repeat: bool,
    /// The first of the batch's two chunks.
    pub(super) head: Vec<u8>,
    pub(super) tail_bytes: u32,
    pub(super) place: Option<Place>,
    /// Whether the call carries the second chunk, because the leader has not downloaded it.
    pub(super) has_tail: bool,
}

/// An object, and who has downloaded some batches of it. Most batches of a call have the same.
type Source = (ObjectId, Vec<ReplicaId>);

/// The batches of a call.
#[derive(Debug, Default, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Batches {
    sources: Vec<Source>,
    pub(super) list: Vec<Forwarded>,
}

/// Where the store has the second chunk of a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Place {
    source: usize,
    position: u32,
}

impl Batches {
    /// Adds the source of a batch, unless the call has it already.
    pub(super) fn place_of(&mut self, Downloaded { reference, holders, .. }: &Downloaded) -> Place {
        let known = self.sources.iter().rposition(|it| it.0 == reference.object && it.1[..] == holders[..]);
        let source = known.unwrap_or_else(|| {
            self.sources.push((reference.object, holders.to_vec()));
            self.sources.len() - 1
        });
        Place { source, position: reference.position }
    }

    /// The reference to the second chunk of a batch, and who has downloaded it.
    pub(super) fn downloaded(&self, batch: &Forwarded) -> Option<(Reference, &[ReplicaId])> {
        let Place { source, position } = batch.place?;
        let (object, holders) = self.sources.get(source)?;
        Some((Reference { object: *object, position, length: batch.tail_bytes }, holders))
    }
}

/// Encodes a call: its validity if the leader knows that, the batches, and then the tails that it carries.
pub(super) fn encode(validity: Option<&Validity>, batches: &Batches, tails: &[Bytes]) -> Bytes {
    let mut call = match validity {
        Some(validity) => versioned::encode_as(EXPIRING, &(validity, batches)),
        None => versioned::encode_as(FORWARDED, batches),
    };
    call.reserve_exact(tails.iter().map(Bytes::len).sum());
    tails.iter().for_each(|tail| call.extend_from_slice(tail));
    call.into()
}

/// Whether a request of another node is such a call.
pub fn is_forwarded(call: &[u8]) -> bool {
    matches!(call, [FORWARDED | EXPIRING, ..])
}

/// For each batch of a call, its tail if the call carries that.
pub(super) type Tails<'a> = Vec<Option<&'a [u8]>>;

pub(super) fn decode(call: &[u8]) -> Option<(Option<Validity>, Batches, Tails<'_>)> {
    let (validity, rest) = match call.split_first()? {
        (&EXPIRING, rest) => {
            postcard::take_from_bytes::<Validity>(rest).ok().map(|(it, rest)| (Some(it), rest))?
        }
        (_, rest) => (None, rest),
    };
    let (batches, mut rest) = postcard::take_from_bytes::<Batches>(rest).ok()?;
    if validity.as_ref().is_some_and(|it| it.batches.len() != batches.list.len()) {
        return None;
    }
    let tail_of = |batch: &Forwarded| match batch.has_tail {
        true => rest.split_off(..batch.tail_bytes as usize).map(Some),
        false => Some(None),
    };
    let tails = batches.list.iter().map(tail_of).collect::<Option<_>>()?;
    Some((validity, batches, tails))
}

/// The errors that arise at the leader. A variant never changes, and new variants are appended.
#[derive(Serialize, Deserialize)]
enum Refusal {
    NotLeader,
    Sequence(SequenceError),
    Transaction(TransactionRefusal),
    Overloaded,
    NotEnoughReplicas { in_sync: u32, required: u32 },
    DiskFull,
    Timeout,
}

impl From<AppendError> for Refusal {
    fn from(error: AppendError) -> Self {
        match error {
            AppendError::Sequence(error) => Self::Sequence(error),
            AppendError::Transaction(refusal) => Self::Transaction(refusal),
            AppendError::Overloaded => Self::Overloaded,
            AppendError::NotEnoughReplicas { in_sync, required } => {
                Self::NotEnoughReplicas { in_sync, required }
            }
            AppendError::DiskFull => Self::DiskFull,
            AppendError::Timeout => Self::Timeout,
            // It leaves open whether the batch is appended, so it is never wrong.
            _ => Self::NotLeader,
        }
    }
}

impl From<Refusal> for AppendError {
    fn from(refusal: Refusal) -> Self {
        match refusal {
            Refusal::NotLeader => Self::NotLeader,
            Refusal::Sequence(error) => Self::Sequence(error),
            Refusal::Transaction(refusal) => Self::Transaction(refusal),
            Refusal::Overloaded => Self::Overloaded,
            Refusal::NotEnoughReplicas { in_sync, required } => Self::NotEnoughReplicas { in_sync, required },
            Refusal::DiskFull => Self::DiskFull,
            Refusal::Timeout => Self::Timeout,
        }
    }
}

pub(super) fn encode_results(results: Vec<AppendResult>) -> Bytes {
    let results = Vec::from_iter(results.into_iter().map(|result| result.map_err(Refusal::from)));
    versioned::encode(&results).into()
}

pub(super) fn decode_results(response: &[u8]) -> Option<Vec<AppendResult>> {
    let results: Vec<Result<Appended, Refusal>> = versioned::decode(response).ok()?;
    Some(results.into_iter().map(|result| result.map_err(AppendError::from)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn carried() -> Forwarded {
        Forwarded {
            group: GroupId(7),
            acks: Acks::All,
            permission: None,
            is_repeat: true,
            head: vec![9],
            tail_bytes: 2,
            place: None,
            has_tail: true,
        }
    }

    fn validity(batches: usize) -> Validity {
        let [since, sent, expires] =
            [10, 15, 20].map(|ms| Moment { process: helix_raft::Incarnation(6), ms });
        let batches = vec![(Term(8), Some(Link { number: 12, after: Some(11) })); batches];
        Validity { client: 4, connection: 5, since, sent, expires, batches }
    }

    #[test]
    fn a_call_keeps_its_bytes() {
        let batches = Batches { list: vec![carried()], ..Batches::default() };
        let call = encode(None, &batches, &["ab".into()]);
        assert_eq!(call[..], [2, 0, 1, 7, 2, 0, 1, 1, 9, 2, 0, 1, b'a', b'b']);
        let expiring = encode(Some(&validity(1)), &batches, &["ab".into()]);
        assert_eq!(expiring[..], [&[3, 4, 5, 6, 10, 6, 15, 6, 20, 1, 8, 1, 12, 1, 11], &call[1..]].concat());
        let appended = Appended { base_offset: 3, log_append_time_ms: -1, log_start_offset: 0 };
        let results =
            vec![Ok(appended), Err(SequenceError::AfterRejection.into()), Err(AppendError::Timeout)];
        let response = encode_results(results.clone());
        assert_eq!(response[..], [1, 3, 0, 6, 1, 0, 1, 1, 2, 1, 6]);
        assert_eq!(decode_results(&response), Some(results));
    }

    #[test]
    fn each_batch_gets_its_own_tail_and_a_short_call_is_refused() {
        let reference = Reference { object: ObjectId([1; 16]), position: 5, length: 2 };
        let (holders, until) = ([ReplicaId(3)].into_iter().collect(), tokio::time::Instant::now());
        let (downloaded, mut batches) = (Downloaded { reference, holders, until }, Batches::default());
        let place = Some(batches.place_of(&downloaded));
        assert_eq!(Some(batches.place_of(&downloaded)), place, "a source is listed once");
        batches.list = vec![carried(), Forwarded { place, has_tail: false, ..carried() }, carried()];
        assert_eq!(batches.downloaded(&batches.list[1]), Some((reference, &downloaded.holders[..])));
        let carried: [Bytes; 2] = ["ab".into(), "cd".into()];
        for validity in [None, Some(validity(3))] {
            let call = encode(validity.as_ref(), &batches, &carried);
            let tails = vec![Some(&b"ab"[..]), None, Some(b"cd")];
            assert_eq!(decode(&call), Some((validity, batches.clone(), tails)));
            assert!((0..call.len()).all(|length| decode(&call[..length]).is_none()));
        }
        assert_eq!(decode(&encode(Some(&validity(2)), &batches, &carried)), None, "a batch has no term");
    }
}
