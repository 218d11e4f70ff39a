//! Produce (key 0): validates every batch, passes it to the shard that owns its partition, and responds when
//! all batches are decided.

mod check;
mod copy;
pub mod outline;
mod replica;
pub(super) mod schema_rules;
mod time;
mod verify_transaction;

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use helix_broker::broker::Broker;
use helix_broker::coordinator::transactions::state::Member;
use helix_kafka::batch::{BatchError, BatchHeader, InvalidRecord, ProduceRules, ValidBatch};
use helix_kafka::wire::guard::GuardError;
use helix_platform::budget::Permit;
use helix_platform::config::topic::via_store;
use helix_platform::env::clock::Time;
use helix_platform::env::relay::Gathering;
use helix_platform::ops::metrics::RequestKind;
use helix_platform::ops::reports::mirror_fields::is_tagged;
use helix_platform::security::acl::{Operation, ResourceKind};
use helix_raft::{GroupId, planted};
use helix_replication::cluster::leaders::CurrentLeader;
use helix_replication::controller::image::{TopicImage, internal_topics};
use helix_replication::partition::append::request::{
    Acks, AppendError, AppendReply, AppendRequest, AppendResult, Order, Produced, Role, append_replies_to,
};
use helix_replication::partition::producers::{Line, Origin, SentBatch};
use helix_replication::partition::reader::slices::SMALL_CHUNK_BYTES;
use helix_replication::partition::transactions::TransactionRefusal;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::produce_request::PartitionProduceData;
use kafka_protocol::messages::produce_response::{
    BatchIndexAndErrorMessage, LeaderIdAndEpoch, NodeEndpoint, PartitionProduceResponse, TopicProduceResponse,
};
use kafka_protocol::messages::{ApiKey, BrokerId, ProduceRequest, ProduceResponse, TopicName};
use kafka_protocol::protocol::StrBytes;
use tokio::time::Instant;
use uuid::Uuid;

use self::check::Admission;
use self::outline::{ITEM_BYTES, MAX_OUTLINE_BYTES, ProduceOutline};
use self::replica::{Source, Steering, Taker, steered};
use self::verify_transaction::Joining;
use super::access::rights::Rights;
use super::context::{Services, Session};
use super::request::{Outcome, PendingOutcome, Reply, Request, Started, decode};
use super::response::errors::{self, ApiError};
use super::response::leader_endpoints::leader_endpoints;

/// The most invalid records that a response lists. Compressed batches can hold many records in few bytes.
const MAX_RECORD_ERRORS: usize = 10_000;
/// A request for more partitions lets others run after each so many, which takes a few milliseconds.
const PARTITIONS_AT_ONCE: usize = 256;
/// First version whose clients know TRANSACTION_ABORTABLE (KIP-890).
const ABORTABLE_FROM: i16 = 11;

/// The response without its results, which are filled in as they arrive.
struct Shape {
    topics: Vec<ShapedTopic>,
    invalid_records: usize,
}

/// A topic's name or id, and the source of each partition's result.
type ShapedTopic = (TopicName, Uuid, Vec<(i32, Place)>);

/// The source of a partition's result.
enum Place {
    Decided(AppendError, Option<GroupId>),
    Slot(usize, GroupId),
}

/// A validated batch for the shard that owns its partition.
struct Ready {
    topic: Arc<TopicImage>,
    partition: i32,
    taker: Taker,
    batch: ValidBatch,
}

/// Decodes a request and starts its appends.
pub(super) fn start(services: Arc<Services>, request: Request) -> Started {
    Box::pin(async move {
        let (decoded, reply, version) = (decode(&request)?, Reply::to(&request), request.version);
        let throttled_ms = i32::try_from(request.throttled.as_millis()).unwrap_or(i32::MAX);
        if is_late(&services, &request.session, &decoded) {
            return Ok(Box::pin(std::future::ready(Outcome::Close)) as PendingOutcome);
        }
        let (outline_bytes, mut backlog) = (outline_bytes(&decoded)?, request.backlog);
        grow(&mut backlog, outline_bytes);
        if is_tagged(&decoded.unknown_tagged_fields) {
            let copied = copy::start(&services.broker, &request.session, decoded, request.permits);
            return Ok(Box::pin(async move {
                let _backlog = backlog;
                reply.whole(&copied.await.with_throttle_time_ms(throttled_ms))
            }));
        }
        let admission = Admission::new(request.permits, request.hold_until);
        let timeout = timeout(&services.broker, &decoded);
        let steered = steered(
            &services.broker,
            &request.session,
            request.received,
            timeout,
            request.reading,
            &request.pace.line,
        );
        let answer = append(services, request.session, decoded, version, admission, backlog, steered).await;
        let outcome: PendingOutcome = Box::pin(async move {
            match answer.await {
                Answer::Response(response) => reply.whole(&response.with_throttle_time_ms(throttled_ms)),
                Answer::Silent => Outcome::Silent,
                Answer::Close => Outcome::Close,
            }
        });
        Ok(outcome)
    })
}

/// The producer of the first batch that belongs to a transaction.
fn transactional_producer(request: &ProduceRequest) -> Option<i64> {
    let batches = request
        .topic_data
        .iter()
        .flat_map(|topic| &topic.partition_data)
        .filter_map(|it| it.records.as_ref());
    batches
        .filter_map(|it| BatchHeader::parse(it).ok())
        .find(BatchHeader::is_transactional)
        .map(|it| it.producer_id)
}

/// Whether the producer has given up this connection, so that its batches may be of an earlier transaction.
fn is_late(services: &Services, session: &Session, request: &ProduceRequest) -> bool {
    let Some(id) = &request.transactional_id else { return false };
    transactional_producer(request)
        .is_some_and(|producer_id| services.transactions.is_replaced(id, producer_id, session.connection))
}

/// The memory that the topics and partitions of a request take until its response.
fn outline_bytes(request: &ProduceRequest) -> Result<usize, GuardError> {
    let bytes =
        request.topic_data.iter().map(|it| it.name.len() + ITEM_BYTES * (1 + it.partition_data.len())).sum();
    if bytes > MAX_OUTLINE_BYTES { Err(GuardError::TooLarge { limit: MAX_OUTLINE_BYTES }) } else { Ok(bytes) }
}

fn grow(backlog: &mut Option<Permit>, bytes: usize) {
    if let Some(backlog) = backlog {
        backlog.resize(backlog.amount() + bytes);
    }
}

fn timeout(broker: &Broker, request: &ProduceRequest) -> Duration {
    Duration::from_millis(request.timeout_ms.max(0) as u64).min(broker.config().commit_timeout())
}

/// Starts the appends, in order, before it returns; the future that it returns only waits for them.
async fn append(
    services: Arc<Services>,
    session: Arc<Session>,
    request: ProduceRequest,
    version: i16,
    mut admission: Admission,
    mut backlog: Option<Permit>,
    steered: Option<Steering>,
) -> impl Future<Output = Answer> + Send + 'static {
    let broker = Arc::clone(&services.broker);
    let timeout = timeout(&broker, &request);
    let acks = match request.acks {
        0 => Ok(Acks::None),
        1 => Ok(Acks::Leader),
        -1 => Ok(Acks::All),
        _ => Err(AppendError::InvalidRequiredAcks),
    };
    // As in Kafka, the id means nothing to other batches.
    let transactional_id =
        request.transactional_id.clone().filter(|_| transactional_producer(&request).is_some());
    let request_error =
        request_error(&broker, &session, &acks, transactional_id.as_ref().map(|id| id.as_str()));
    let source = Source::of(&broker, &session).steered_by(steered.as_ref(), request.acks != 0);
    let (mut shape, ready) =
        validate(&services, &session, request, version, source, request_error.as_ref(), &mut admission).await;
    grow(&mut backlog, ITEM_BYTES * shape.invalid_records);
    let acks = acks.unwrap_or(Acks::All);
    let role = match wait_for_shares(&broker, &ready, admission.hold_until).await {
        true => {
            role(&services, transactional_id.as_ref().map(|id| id.as_str()), &ready, version, timeout).await
        }
        false => Err(AppendError::Overloaded),
    };
    let count = if role.is_ok() { ready.len() } else { 0 };
    let (steered, line) = steered.map(|it| (it.request, it.line)).unzip();
    if let Some(line) = &line {
        for (group, _) in shape.errors(&[]).filter(|(_, error)| *error == Some(&AppendError::NotLeader)) {
            line.fail(group);
        }
    }
    let (replies, outcome) = append_replies_to(source.arrival, steered, count, admission.permits);
    match role {
        Ok(role) => {
            let (mut request_bytes, line) =
                (Some(ready.iter().map(|one| one.batch.total_bytes()).sum()), line.as_ref());
            let mut rest = ready.into_iter().zip(replies);
            loop {
                pass_on(
                    &services,
                    rest.by_ref().take(PARTITIONS_AT_ONCE),
                    role,
                    acks,
                    line,
                    &mut request_bytes,
                );
                if rest.len() == 0 {
                    break;
                }
                // So the records of others wait in a shard's mailbox for only one part.
                Box::pin(broker.parts.shards.caught_up()).await;
            }
        }
        Err(error) => {
            ready.iter().for_each(|one| source.note_refusal(&one.taker, SentBatch::of(one.batch.header())));
            shape.refuse_all(&error);
        }
    }
    async move {
        let results = outcome.wait(timeout).await;
        if let Some(line) = line {
            let failed: Vec<_> =
                shape.errors(&results).filter_map(|(group, error)| error.map(|_| group)).collect();
            for group in failed {
                line.until_reportable(group).await;
            }
        }
        drop(backlog);
        shape.count_requests(&broker, &results);
        if acks == Acks::None {
            // An append that is undecided has not failed, and the client expects no response.
            let refused = |result: &AppendResult| !matches!(result, Ok(_) | Err(AppendError::Timeout));
            let failed = shape.failed() || results.iter().any(refused);
            return if failed { Answer::Close } else { Answer::Silent };
        }
        Answer::Response(shape.respond(&broker, &session, results, version))
    }
}

/// Sends the batches on their way to the leaders' shards.
fn pass_on(
    services: &Services,
    batches: impl Iterator<Item = (Ready, AppendReply)>,
    role: Role,
    acks: Acks,
    line: Option<&Arc<Line>>,
    request_bytes: &mut Option<usize>,
) {
    let _gathering = Gathering::begin();
    for (Ready { topic, taker, batch, .. }, reply) in batches {
        // It may have been adopted while the request waited.
        if topic.name == internal_topics::SCHEMAS_TOPIC && services.schemas.owns_topic() {
            reply.send(Err(AppendError::InternalTopic));
            continue;
        }
        let Taker { view, is_forwarded, origin, epoch } = taker;
        // While a batch waits for the store, its transaction may end under another leader.
        let leader_epoch = (!is_forwarded).then_some(epoch);
        let is_shared = via_store::is_enabled(&topic.configs);
        // Sequences keep the order of other batches. With `acks=0`, none is repeated.
        let line = line.filter(|_| is_shared && !batch.header().has_producer_id() && acks != Acks::None);
        let turn = line
            .zip(reply.transit())
            .map(|(it, way)| it.join(view.group, reply.arrival().request, way.since));
        if matches!(turn, Some(None)) {
            reply.send(Err(AppendError::NotLeader));
            continue;
        }
        let reply = reply.with_origin(origin).with_order(turn.flatten().map(Order::Own));
        let pending = view.add_pending(batch.total_bytes());
        let request = AppendRequest { group: view.group, batch, role, acks, leader_epoch, reply, pending };
        services.broker.produce(Produced { request, is_forwarded }, is_shared, request_bytes);
    }
}

/// The error for all partitions of a request, if there is one.
fn request_error(
    broker: &Arc<Broker>,
    session: &Arc<Session>,
    acks: &Result<Acks, AppendError>,
    transactional_id: Option<&str>,
) -> Option<AppendError> {
    let is_denied = |id| {
        Rights::of(broker, session)
            .is_some_and(|it| !it.may(Operation::Write, ResourceKind::TransactionalId, id))
    };
    match (acks, transactional_id) {
        (Err(error), _) => Some(error.clone()),
        (Ok(_), None) => None,
        (Ok(_), Some(id)) if is_denied(id) => Some(AppendError::TransactionNotAuthorized),
        (Ok(acks), Some(_)) => (*acks != Acks::All).then_some(AppendError::TransactionNeedsAllAcks),
    }
}

/// What the batches of a request are to transactions. Waits for the coordinator if one is the first in its
/// partition, or if the producer is steered. A follower may not know that the transaction has ended. And
/// while a batch waits at the leader, the next transaction may begin through a follower.
async fn role(
    services: &Services,
    transactional_id: Option<&str>,
    ready: &[Ready],
    version: i16,
    timeout: Duration,
) -> Result<Role, AppendError> {
    let transactional = ready.iter().filter(|one| one.batch.header().is_transactional());
    let Some(producer) = transactional.clone().map(|one| one.batch.header().producer()).next() else {
        return Ok(Role::Plain);
    };
    let transactional_id = transactional_id.ok_or(AppendError::TransactionNotAuthorized)?;
    if transactional.clone().any(|one| one.batch.header().producer() != producer) {
        return Err(TransactionRefusal::NotJoined.into());
    }
    let is_steered =
        |one: &Ready| one.taker.origin != Origin::Direct && via_store::is_enabled(&one.topic.configs);
    let is_current = |one: &Ready| !is_steered(one) || planted("follower-trusts-open-transaction");
    if transactional.clone().all(|one| is_current(one) && one.taker.view.transactions().is_open(producer)) {
        return Ok(Role::Plain);
    }
    let known_epoch =
        transactional.clone().filter_map(|one| one.taker.view.transactions().epoch_of(producer.id)).max();
    // The permission goes with every batch, so it must be for every partition.
    let members = transactional.filter_map(|one| Member::of(&one.topic, one.partition)).collect();
    let bytes = ready.iter().map(|one| one.batch.total_bytes()).sum();
    let joining = Joining { transactional_id, producer, members, known_epoch, bytes, version, timeout };
    verify_transaction::ask(services, joining).await.map(Role::Permitted)
}

/// What the client gets. Closing the connection is the only way to report an error for `acks=0`.
enum Answer {
    Response(ProduceResponse),
    Silent,
    Close,
}

async fn validate(
    services: &Services,
    session: &Arc<Session>,
    request: ProduceRequest,
    version: i16,
    source: Source<'_>,
    request_error: Option<&AppendError>,
    admission: &mut Admission,
) -> (Shape, Vec<Ready>) {
    let broker = &services.broker;
    let (image, rights) = (broker.image(), Rights::of(broker, session));
    let now = broker.env().clock().now();
    let all_data = request.topic_data.iter().flat_map(|topic| &topic.partition_data);
    let request_bytes = all_data.filter_map(|data| data.records.as_ref()).map(Bytes::len).sum();
    let mut ready = Vec::new();
    let (mut listed, mut seen) = (0, 0_usize);
    let mut topics = Vec::with_capacity(request.topic_data.len());
    for topic in request.topic_data {
        let by_id = version >= 13;
        let found = if by_id { image.topic(topic.topic_id) } else { image.topic_named(&topic.name) };
        let missing = if by_id { AppendError::UnknownTopicId } else { AppendError::UnknownPartition };
        let name = found.map_or(topic.name.as_str(), |found| &found.name);
        let is_denied =
            !name.is_empty() && rights.as_ref().is_some_and(|rights| !rights.topic(Operation::Write, name));
        let mut places = Vec::with_capacity(topic.partition_data.len());
        for mut data in topic.partition_data {
            seen += 1;
            if seen.is_multiple_of(PARTITIONS_AT_ONCE) {
                tokio::task::yield_now().await;
            }
            detach(&mut data, request_bytes);
            let checked = match (request_error, found) {
                (Some(error @ AppendError::TransactionNotAuthorized), _) => Err(error.clone()),
                _ if is_denied => Err(AppendError::NotAuthorized),
                (Some(error), _) => Err(error.clone()),
                (None, None) => Err(missing.clone()),
                (None, Some(topic)) => {
                    check_one(services, topic, &data, now, version, source, admission).await
                }
            };
            let place = match checked {
                Err(mut error) => {
                    if let AppendError::Batch(BatchError::Invalid(records)) = &mut error {
                        records.limit(MAX_RECORD_ERRORS - listed);
                        listed += records.all().len().min(MAX_RECORD_ERRORS - listed);
                    }
                    let group = found.and_then(|t| t.partitions.get(usize::try_from(data.index).ok()?));
                    Place::Decided(error, group.map(|p| p.group))
                }
                Ok(one) => {
                    let place = Place::Slot(ready.len(), one.taker.view.group);
                    ready.push(one);
                    place
                }
            };
            places.push((data.index, place));
        }
        // A slice would keep all of the request in memory.
        let name = TopicName(StrBytes::from_string(topic.name.as_str().to_owned()));
        topics.push((name, topic.topic_id, places));
    }
    (Shape { topics, invalid_records: listed }, ready)
}

/// Copies records that are a small part of their request. Partitions keep recent records in memory, and would
/// keep the whole request with them. The smallest are copied anyway, when they become an entry.
fn detach(data: &mut PartitionProduceData, request_bytes: usize) {
    let sizes = SMALL_CHUNK_BYTES..request_bytes / 4;
    if let Some(records) = data.records.as_mut().filter(|records| sizes.contains(&records.len())) {
        *records = Bytes::copy_from_slice(records);
    }
}

async fn check_one(
    services: &Services,
    topic: &Arc<TopicImage>,
    data: &PartitionProduceData,
    now: Time,
    version: i16,
    source: Source<'_>,
    admission: &mut Admission,
) -> Result<Ready, AppendError> {
    let broker = &services.broker;
    if internal_topics::is_coordinated(topic) {
        return Err(AppendError::InternalTopic);
    }
    let sent = || SentBatch::in_bytes(data.records.as_ref()?);
    let taker = source.taker(broker, topic, data.index, sent)?;
    let records = data.records.as_ref().ok_or(AppendError::Batch(BatchError::Empty))?;
    if topic.is_mirror() && !planted("mirror-takes-writes") {
        source.note_refusal(&taker, sent());
        return Err(AppendError::ReadOnlyMirror);
    }
    let config = taker.view.config();
    let rules = ProduceRules {
        max_batch_bytes: config.max_message_bytes,
        segment_bytes: config.segment_bytes,
        timestamps: time::widened(config.timestamps, now),
        compression: config.compression,
        keyed: config.compacts,
        now_ms: now.stamp_ms,
        produce_version: version,
    };
    let sides = schema_rules::validated_sides(topic);
    let checked = match admission.check(broker, records, rules, sides).await {
        Ok((batch, ids)) if sides != [false; 2] => {
            Box::pin(schema_rules::check_ids(services, &topic.name, &ids, &mut admission.registry_until))
                .await
                .map(|()| batch)
        }
        checked => checked.map(|(batch, _)| batch),
    };
    let checked = checked.map_err(|error| time::softened(error, now));
    let batch = checked.inspect_err(|_| source.note_refusal(&taker, sent()))?;
    Ok(Ready { topic: Arc::clone(topic), partition: data.index, taker, batch })
}

/// Waits until no partition of the request holds more than its share of the budget. Returns false if that
/// takes too long.
async fn wait_for_shares(broker: &Broker, ready: &[Ready], until: Instant) -> bool {
    for one in ready {
        let fits = || broker.fits_share(&one.taker.view, one.batch.total_bytes());
        if fits() {
            continue;
        }
        let notify = Arc::new(tokio::sync::Notify::new());
        let _watch = one.taker.view.watch_pending(&notify);
        while !fits() {
            if tokio::time::timeout_at(until, notify.notified()).await.is_err() {
                return false;
            }
        }
    }
    true
}

impl Shape {
    /// Refuses all batches that are not decided yet.
    fn refuse_all(&mut self, error: &AppendError) {
        for (_, place) in self.topics.iter_mut().flat_map(|(_, _, places)| places) {
            if let Place::Slot(_, group) = place {
                *place = Place::Decided(error.clone(), Some(*group));
            }
        }
    }

    /// The known partitions, and their errors as far as they are decided.
    fn errors<'a>(
        &'a self,
        results: &'a [AppendResult],
    ) -> impl Iterator<Item = (GroupId, Option<&'a AppendError>)> {
        self.topics.iter().flat_map(|(_, _, places)| places).filter_map(|(_, place)| match place {
            Place::Decided(error, group) => Some(((*group)?, Some(error))),
            Place::Slot(slot, group) => Some((*group, results.get(*slot).and_then(|it| it.as_ref().err()))),
        })
    }

    fn count_requests(&self, broker: &Broker, results: &[AppendResult]) {
        for (group, error) in self.errors(results) {
            if let Some(view) = broker.partition(group) {
                let has_failed = error.is_some_and(|error| !matches!(error, AppendError::NotLeader));
                view.requests().count(RequestKind::Produce, has_failed);
            }
        }
    }

    fn failed(&self) -> bool {
        self.topics.iter().flat_map(|(_, _, places)| places).any(|(_, p)| matches!(p, Place::Decided(..)))
    }

    fn respond(
        self,
        broker: &Broker,
        session: &Session,
        mut results: Vec<AppendResult>,
        version: i16,
    ) -> ProduceResponse {
        let mut leaders: Vec<CurrentLeader> = Vec::new();
        let responses = self
            .topics
            .into_iter()
            .map(|(name, topic_id, places)| {
                let partitions = places
                    .into_iter()
                    .map(|(index, place)| {
                        let (result, group) = match place {
                            Place::Decided(error, group) => (Err(error), group),
                            Place::Slot(slot, group) => (
                                results.get_mut(slot).map_or(Err(AppendError::NotLeader), |r| {
                                    std::mem::replace(r, Err(AppendError::NotLeader))
                                }),
                                Some(group),
                            ),
                        };
                        if let Err(error) = &result {
                            broker.metrics().request_error(ApiKey::Produce, ApiError::from(error).code);
                        }
                        let log_start_offset = log_start(broker, group, &result);
                        let moved = matches!(result, Err(AppendError::NotLeader));
                        let leader = group.filter(|_| moved).and_then(|group| {
                            let image = broker.image();
                            let topic =
                                if version >= 13 { image.topic(topic_id) } else { image.topic_named(&name) };
                            broker.leader_for(topic?, group, &session.client_id, &session.listener)
                        });
                        leaders.extend(leader);
                        let out = partition_response(index, result, leader, version);
                        if version >= 5 { out.with_log_start_offset(log_start_offset) } else { out }
                    })
                    .collect();
                let out = TopicProduceResponse::default().with_partition_responses(partitions);
                if version >= 13 { out.with_topic_id(topic_id) } else { out.with_name(name) }
            })
            .collect();
        let out = ProduceResponse::default().with_responses(responses);
        if version < 10 {
            return out;
        }
        out.with_node_endpoints(
            leader_endpoints(broker, &session.listener, leaders.into_iter().map(Some))
                .into_iter()
                .map(|e| {
                    NodeEndpoint::default()
                        .with_node_id(BrokerId(e.node.0))
                        .with_host(StrBytes::from_string(e.host))
                        .with_port(i32::from(e.port))
                        .with_rack(e.rack.map(StrBytes::from_string))
                })
                .collect(),
        )
    }
}

/// The first offset that the partition keeps, or -1. The Java client reads it in errors too, to find out
/// whether its earlier records were deleted. As in Kafka, errors from before the log is reached do not have
/// it.
fn log_start(broker: &Broker, group: Option<GroupId>, result: &AppendResult) -> i64 {
    let known = match result {
        Ok(appended) => return appended.log_start_offset,
        Err(AppendError::Batch(error)) => !matches!(
            error.kafka_error(),
            ResponseError::MessageTooLarge
                | ResponseError::RecordListTooLarge
                | ResponseError::CorruptMessage
        ),
        Err(
            AppendError::Sequence(_)
            | AppendError::NotEnoughReplicas { .. }
            | AppendError::ReadOnlyMirror
            | AppendError::SchemasUnchecked
            | AppendError::Timeout,
        ) => true,
        Err(_) => false,
    };
    let view = group.filter(|_| known).and_then(|group| broker.partition(group));
    view.map_or(-1, |view| view.log_start())
}

fn partition_response(
    index: i32,
    result: AppendResult,
    leader: Option<CurrentLeader>,
    version: i16,
) -> PartitionProduceResponse {
    let out = PartitionProduceResponse::default().with_index(index);
    match result {
        Ok(appended) => out
            .with_error_code(errors::NONE)
            .with_base_offset(appended.base_offset)
            .with_log_append_time_ms(appended.log_append_time_ms),
        Err(error) => {
            let mut out = out.with_base_offset(-1).with_log_append_time_ms(-1);
            if version >= 8 {
                out.record_errors = record_errors(&error);
            }
            let is_abortable = version >= ABORTABLE_FROM && error == TransactionRefusal::NotJoined.into();
            let error = ApiError::from(&error);
            out.error_code =
                if is_abortable { ResponseError::TransactionAbortable.code() } else { error.code };
            if version >= 8 {
                out.error_message = error.text();
            }
            if let (Some(leader), true) = (leader, version >= 10) {
                out.current_leader = LeaderIdAndEpoch::default()
                    .with_leader_id(BrokerId(leader.node.0))
                    .with_leader_epoch(leader.epoch);
            }
            out
        }
    }
}

/// The invalid records of a batch (KIP-467): clients send the others again, or report each error separately.
fn record_errors(error: &AppendError) -> Vec<BatchIndexAndErrorMessage> {
    let AppendError::Batch(BatchError::Invalid(records)) = error else { return Vec::new() };
    let one = |record: &InvalidRecord| {
        BatchIndexAndErrorMessage::default()
            .with_batch_index(record.ordinal)
            .with_batch_index_error_message(Some(StrBytes::from_string(record.fault.to_string())))
    };
    records.all().iter().map(one).collect()
}

/// Remembers the batches of a request that was refused unread. Later batches of their producers have to wait
/// until these are sent again.
pub(crate) fn note_refused(broker: &Broker, session: &Session, version: i16, topics: &ProduceOutline) {
    let (image, source) = (broker.image(), Source::of(broker, session));
    for (name, topic_id, partitions) in topics {
        let topic = if version >= 13 { image.topic(*topic_id) } else { image.topic_named(name) };
        let Some(topic) = topic else { continue };
        for &(index, batch) in partitions.iter().filter(|(_, batch)| batch.is_some()) {
            if let Ok(taker) = source.taker(broker, topic, index, || batch) {
                source.note_refusal(&taker, batch);
            }
        }
    }
}

/// The response to a request that was refused unread: nothing was appended, and the client should retry.
/// Unless `wait` is zero, the client has to wait this long because of its quota.
pub fn refused(correlation_id: i32, version: i16, topics: ProduceOutline, wait: Duration) -> Outcome {
    let refusal = |index| {
        let mut refusal = partition_response(index, Err(AppendError::Overloaded), None, version);
        if let Some(message) = refusal.error_message.as_mut().filter(|_| !wait.is_zero()) {
            *message = "the client has used up its producer_byte_rate; try again".into();
        }
        refusal
    };
    let responses = topics
        .into_iter()
        .map(|(name, topic_id, partitions)| {
            let partitions = partitions.into_iter().map(|(index, _)| refusal(index)).collect();
            let out = TopicProduceResponse::default().with_partition_responses(partitions);
            if version >= 13 { out.with_topic_id(topic_id) } else { out.with_name(name) }
        })
        .collect();
    let response = ProduceResponse::default()
        .with_responses(responses)
        .with_throttle_time_ms(i32::try_from(wait.as_millis()).unwrap_or(i32::MAX));
    Reply::new(ApiKey::Produce, version, correlation_id).whole(&response)
}
