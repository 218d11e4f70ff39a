//! What ShareFetch and ShareAcknowledge do in the order of arrival: advance the session, and acknowledge.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use helix_broker::broker::Broker;
use helix_broker::coordinator::groups::consumer::member::Partition;
use helix_broker::coordinator::share::reader::Reader;
use helix_broker::coordinator::share::session::{SessionKey, ShareSession};
use helix_broker::coordinator::share::window::{Acknowledgement, Acknowledgements};
use helix_platform::security::acl::Operation;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::share_fetch_request::AcknowledgementBatch;
use kafka_protocol::messages::{ApiKey, ShareFetchRequest};
use tokio::time::Instant;

use super::encode::{PartitionReply, ShareReply};
use super::explained;
use crate::handlers::access::permissions::DENIED;
use crate::handlers::access::rights::Rights;
use crate::handlers::context::Services;
use crate::handlers::fetch::MAX_UNKNOWN_IN_SESSION;
use crate::handlers::request::Request;
use crate::handlers::response::errors::ApiError;
use crate::handlers::share;

/// The epochs of a session's first and last request.
pub(super) const OPENS: i32 = 0;
pub(super) const CLOSES: i32 = -1;
/// A UUID as text.
const MAX_MEMBER_BYTES: usize = 36;
/// How long a request waits for the group's coordinator.
const PATIENCE: Duration = Duration::from_secs(5);

/// The version of a window that has to be stored.
pub(super) type Applied = Result<(Arc<Reader>, u64), ResponseError>;

/// A request whose acknowledgements are applied, and not yet stored.
pub(super) struct Step {
    pub(super) session: Arc<ShareSession>,
    pub(super) applied: BTreeMap<Partition, Applied>,
    /// When it stops waiting for the coordinator.
    pub(super) until: Instant,
    lock_duration: Duration,
}

impl Step {
    /// A ShareAcknowledge comes as a fetch without limits.
    pub(super) fn take(
        services: &Services,
        from: &Request,
        request: &ShareFetchRequest,
    ) -> Result<Self, ApiError> {
        let (Services { broker, shares, .. }, rights) =
            (services, Rights::of(&services.broker, &from.session));
        let is_fetch = from.api_key == ApiKey::ShareFetch;
        check(rights.as_ref(), request, is_fetch)?;
        let session = advance(services, from, request).map_err(explained)?;
        let mut applied = BTreeMap::new();
        for (partition, batches) in named(request).filter(|(_, it)| !it.is_empty()) {
            let outcome = check_partition(broker, rights.as_ref(), partition).and_then(|()| {
                let all = parse(batches, request.is_renew_ack)
                    .filter(|_| !applied.contains_key(&partition))
                    .ok_or(ResponseError::InvalidRequest)?;
                let reader = session.reader(partition).ok_or(ResponseError::InvalidRecordState)?;
                reader.acknowledge(&all).map(|version| (reader, version))
            });
            applied.insert(partition, outcome);
        }
        if request.share_session_epoch == CLOSES {
            shares.close(&session);
        } else if is_fetch {
            let added = Vec::from_iter(named(request).map(|(partition, _)| partition));
            let forgotten = request
                .forgotten_topics_data
                .iter()
                .flat_map(|it| it.partitions.iter().map(|number| (it.topic_id, *number)));
            shares.change(&session, &added, &Vec::from_iter(forgotten)).map_err(explained)?;
            let is_unknown = |it: &Partition| {
                check_partition(broker, rights.as_ref(), *it)
                    .is_err_and(|error| error != ResponseError::NotLeaderOrFollower)
            };
            if added.iter().any(is_unknown)
                && session.fetched().into_iter().filter(is_unknown).nth(MAX_UNKNOWN_IN_SESSION).is_some()
            {
                shares.close(&session);
                return Err(ApiError::new(
                    ResponseError::ShareSessionLimitReached,
                    "leave out the unknown and forbidden partitions",
                ));
            }
        }
        Ok(Self {
            session,
            applied,
            until: Instant::now() + PATIENCE,
            lock_duration: broker.share_settings(group_id(request)).lock_duration,
        })
    }

    /// Success means that the coordinator has committed the acknowledgements.
    pub(super) async fn stored(&self) -> ShareReply {
        let mut partitions = BTreeMap::new();
        for (partition, applied) in &self.applied {
            let refusal = match applied {
                Ok((reader, version)) => reader.await_stored(*version, self.until).await.err(),
                Err(error) => Some(*error),
            };
            partitions.insert(*partition, PartitionReply { refusal, ..PartitionReply::default() });
        }
        ShareReply { lock_duration: self.lock_duration, partitions, ..ShareReply::default() }
    }
}

fn named(request: &ShareFetchRequest) -> impl Iterator<Item = (Partition, &[AcknowledgementBatch])> {
    request.topics.iter().flat_map(|topic| {
        topic
            .partitions
            .iter()
            .map(|it| ((topic.topic_id, it.partition_index), &it.acknowledgement_batches[..]))
    })
}

/// Null counts as empty.
fn group_id(request: &ShareFetchRequest) -> &str {
    request.group_id.as_ref().map_or("", |id| id.as_str())
}

fn member_id(request: &ShareFetchRequest) -> &str {
    request.member_id.as_deref().unwrap_or_default()
}

fn check(rights: Option<&Rights>, request: &ShareFetchRequest, is_fetch: bool) -> Result<(), ApiError> {
    share::check(group_id(request), ResponseError::InvalidRequest)?;
    if rights.is_some_and(|it| !it.group(Operation::Read, group_id(request))) {
        return Err(ApiError::new(ResponseError::GroupAuthorizationFailed, DENIED));
    }
    let opens = is_fetch && request.share_session_epoch == OPENS;
    let wants_records =
        [request.max_wait_ms, request.min_bytes, request.max_bytes, request.max_records] != [0; 4];
    share::refuse_faults([
        (
            !(1..=MAX_MEMBER_BYTES).contains(&member_id(request).len()),
            "the member id must have 1 to 36 bytes",
        ),
        (
            opens && named(request).any(|(_, it)| !it.is_empty()),
            "open the share session before you acknowledge",
        ),
        (request.is_renew_ack && wants_records, "a fetch that renews locks must have limits of 0"),
        (!(0..=1).contains(&request.share_acquire_mode), "the acquire mode must be 0 or 1"),
    ])
}

fn advance(
    Services { shares, .. }: &Services,
    from: &Request,
    request: &ShareFetchRequest,
) -> Result<Arc<ShareSession>, ResponseError> {
    let key = SessionKey {
        group: group_id(request).into(),
        member: member_id(request).to_owned(),
        user: from.session.principal.to_string(),
    };
    match request.share_session_epoch {
        OPENS if from.api_key == ApiKey::ShareFetch => {
            shares.open(key, &from.session.client_id, from.reading.clone())
        }
        OPENS => Err(ResponseError::InvalidShareSessionEpoch),
        CLOSES => shares.session(&key),
        epoch => shares.session(&key).and_then(|session| session.advance(epoch).map(|()| session)),
    }
}

/// Whether the client may read a partition, and this node leads it.
pub(super) fn check_partition(
    broker: &Broker,
    rights: Option<&Rights>,
    (topic_id, number): Partition,
) -> Result<(), ResponseError> {
    let image = broker.image();
    let topic = image.topic(topic_id).ok_or(ResponseError::UnknownTopicId)?;
    if rights.is_some_and(|it| !it.topic(Operation::Read, &topic.name)) {
        return Err(ResponseError::TopicAuthorizationFailed);
    }
    broker
        .view_of(topic, number, -1)?
        .leadership()
        .serving
        .then_some(())
        .ok_or(ResponseError::NotLeaderOrFollower)
}

/// `None` if the batches are invalid.
fn parse(batches: &[AcknowledgementBatch], renews: bool) -> Option<Acknowledgements> {
    let (mut all, mut at) = (Acknowledgements::new(), 0);
    for AcknowledgementBatch { first_offset, last_offset, acknowledge_types: codes, .. } in batches {
        at = Some(*first_offset).filter(|first| (at..=*last_offset).contains(first))?;
        let count = last_offset.checked_add(1)? - at;
        let each = if codes.len() == 1 { count } else { (codes.len() as i64 == count).then_some(1)? };
        for same in codes.chunk_by(i8::eq) {
            let kind = match same[0] {
                // 0 is for an offset without a record.
                0 | 1 => Acknowledgement::Accept,
                2 => Acknowledgement::Release,
                3 => Acknowledgement::Reject,
                4 if renews => Acknowledgement::Renew,
                _ => return None,
            };
            let end = at + each * same.len() as i64;
            all.push((std::mem::replace(&mut at, end)..end, kind));
        }
    }
    Some(all)
}

#[cfg(test)]
mod tests {
    use Acknowledgement::{Accept, Reject, Release};

    use super::*;

    fn parsed(batches: &[(i64, i64, &[i8])]) -> Option<Acknowledgements> {
        let batch = |&(first, last, codes): &(_, _, &[i8])| {
            AcknowledgementBatch::default()
                .with_first_offset(first)
                .with_last_offset(last)
                .with_acknowledge_types(codes.to_vec())
        };
        parse(&Vec::from_iter(batches.iter().map(batch)), false)
    }

    #[test]
    fn acknowledgements_become_runs_and_invalid_ones_are_refused() {
        let runs = vec![(3..5, Accept), (5..6, Release), (6..1 << 62, Reject)];
        assert_eq!(parsed(&[(3, 5, &[1, 1, 2]), (6, (1 << 62) - 1, &[3])]), Some(runs));
        assert_eq!(parsed(&[(0, 1, &[1]), (1, 2, &[1])]), None);
        let invalid: [(_, _, &[i8]); 7] = [
            (-1, 0, &[1]),
            (1, 0, &[1]),
            (0, i64::MAX, &[1]),
            (0, 0, &[]),
            (0, 2, &[1, 1]),
            (0, 0, &[4]),
            (0, 0, &[5]),
        ];
        for batch in invalid {
            assert_eq!(parsed(&[batch]), None, "{batch:?}");
        }
    }
}
