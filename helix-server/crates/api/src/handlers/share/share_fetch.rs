//! ShareFetch (key 78, KIP-932): acknowledges records, and acquires the next ones for a member.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{join, join_all, maybe_done, select};
use helix_broker::broker::Broker;
use helix_broker::broker::via_store::steering;
use helix_broker::coordinator::groups::consumer::member::Partition;
use helix_broker::coordinator::share::acquire::{Fetch, Source};
use helix_broker::coordinator::share::window::Demand;
use helix_kafka::wire::RECORD_LIMIT;
use helix_platform::security::acl::Operation;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::ShareFetchRequest;
use tokio::time::Instant;

use super::encode::ShareReply;
use super::session::{CLOSES, OPENS, Step, check_partition};
use crate::handlers::access::rights::{Rights, RightsVersion};
use crate::handlers::context::Services;
use crate::handlers::fetch::interrupted;
use crate::handlers::request::{Outcome, PendingOutcome, Request, Started, decode};

/// Clients repeat at once a fetch that has only errors.
const ERROR_PAUSE: Duration = Duration::from_millis(100);

pub(crate) fn start(services: Arc<Services>, from: Request) -> Started {
    let started = decode(&from).map(|request: ShareFetchRequest| -> PendingOutcome {
        let rights = RightsVersion::of(&services.broker);
        let (step, broker) = (Step::take(&services, &from, &request), Arc::clone(&services.broker));
        let opens = request.share_session_epoch == OPENS;
        let fetches = request.share_session_epoch != CLOSES && !request.is_renew_ack;
        let limits = fetches.then_some(request);
        let answer = async move {
            let fetch = limits.and_then(|it| plan(&services.broker, &from, &it));
            let reply = match (step, fetch) {
                (Ok(step), Some(fetch)) => run(&services, &from, &step, fetch, opens, &rights).await,
                (Ok(step), None) => step.stored().await,
                (Err(error), _) => ShareReply::failed(error),
            };
            reply.encode(&services.broker, from)
        };
        // Other members wait for this fetch, so it runs to its end whatever its connection does.
        Box::pin(async move { broker.env().spawn(answer).await.unwrap_or(Outcome::Close) })
    });
    Box::pin(std::future::ready(started))
}

/// `None` if the client wants no records, or has used up its quota.
fn plan(broker: &Broker, from: &Request, limits: &ShareFetchRequest) -> Option<Fetch> {
    let allowance = broker.fetch_allowance(&from.session.principal, &from.session.client_id)?;
    (limits.max_records > 0).then(|| Fetch {
        sources: Vec::new(),
        demand: Demand {
            records: limits.max_records.into(),
            is_exact: limits.share_acquire_mode == RECORD_LIMIT,
        },
        max_bytes: (limits.max_bytes.max(0) as usize)
            .min(broker.config().fetch_max_bytes)
            .min(allowance)
            .max(1),
        until: Instant::now() + Duration::from_millis(limits.max_wait_ms.max(0) as u64),
        budget: if from.pace.is_slow() { &broker.budgets().slow_fetch } else { &broker.budgets().fetch }
            .clone(),
    })
}

/// Only the response that `opens` a session lists partitions with nothing to report.
async fn run(
    services: &Services,
    from: &Request,
    step: &Step,
    mut fetch: Fetch,
    opens: bool,
    rights: &RightsVersion,
) -> ShareReply {
    let (ended, interrupted) = (
        std::pin::pin!(step.session.ended()),
        std::pin::pin!(interrupted(from.reading.clone(), from.permits.first(), from.login_ends)),
    );
    let mut interrupted = std::pin::pin!(maybe_done(async {
        select(ended, interrupted).await;
    }));
    let failed = find_sources(services, from, step, &mut fetch.sources).await;
    let mut reply = join(step.stored(), fetch.prepare()).await.0;
    // These counted as confirmed because of a write that has failed.
    fetch
        .sources
        .retain(|it| !is_written(step, it.partition) || reply.partitions[&it.partition].refusal.is_none());
    // A steered client would come back at once.
    let has_moved = failed.iter().any(|(_, error)| *error == ResponseError::NotLeaderOrFollower)
        && !steering::names_rack(&from.session.client_id);
    if has_moved || reply.partitions.values().any(|it| it.refusal.is_some()) {
        fetch.until = Instant::now();
    } else if fetch.sources.is_empty() && !failed.is_empty() {
        fetch.until = fetch.until.min(Instant::now() + ERROR_PAUSE);
    } else if let Some(wait) = from.pace.store_wait() {
        select(Box::pin(fetch.load_history(wait.longest)), &mut interrupted).await;
    }
    let check_rights = |sources: &mut [Source]| {
        if let Some(rights) = rights.newer(&services.broker, &from.session) {
            fail_revoked(&services.broker, &rights, step.session.group(), sources);
        }
    };
    reply.permit = fetch.run(interrupted, check_rights).await;
    // Any partition may satisfy the whole demand.
    from.pace.note_fetched(true);
    if let Some(first) =
        fetch.sources.iter().find(|it| it.outcome.as_ref().is_ok_and(|it| it.records.bytes > 0))
    {
        step.session.note_served(first.partition);
    }
    // A member tells its rack only to its coordinator.
    let delivered = fetch.sources.iter().flat_map(|it| &it.outcome);
    services.broker.count_fetched(None, delivered.map(|it| it.records.bytes).sum());
    let failed = failed.into_iter().map(|(partition, error)| (partition, Err(error)));
    for (partition, outcome) in fetch.sources.into_iter().map(|it| (it.partition, it.outcome)).chain(failed) {
        match outcome {
            Ok(delivery) if delivery.acquired.is_empty() && !opens => {}
            Ok(delivery) => reply.partitions.entry(partition).or_default().delivery = delivery,
            // Clients expect this error only for a whole request, so the next one gets it.
            Err(ResponseError::GroupAuthorizationFailed) => {}
            Err(error) => reply.partitions.entry(partition).or_default().error = Some(error),
        }
    }
    reply
}

fn fail_revoked(broker: &Broker, rights: &Rights, group: &str, sources: &mut [Source]) {
    let of_group =
        rights.group(Operation::Read, group).then_some(()).ok_or(ResponseError::GroupAuthorizationFailed);
    for source in sources.iter_mut().filter(|it| it.outcome.is_ok()) {
        if let Err(error) = of_group.and_then(|()| check_partition(broker, Some(rights), source.partition)) {
            source.outcome = Err(error);
        }
    }
}

fn is_written(step: &Step, partition: Partition) -> bool {
    step.applied.get(&partition).is_some_and(Result::is_ok)
}

/// Returns the partitions that have an error. A session names them only once, so each fetch checks the
/// rights.
async fn find_sources(
    Services { broker, shares, .. }: &Services,
    from: &Request,
    step: &Step,
    sources: &mut Vec<Source>,
) -> Vec<(Partition, ResponseError)> {
    let (rights, mut partitions, mut failed) =
        (Rights::of(broker, &from.session), step.session.fetched(), Vec::new());
    partitions.retain(|it| {
        check_partition(broker, rights.as_ref(), *it).map_err(|error| failed.push((*it, error))).is_ok()
    });
    let readers = Vec::from_iter(partitions.iter().map(|it| shares.reader(&step.session, *it, step.until)));
    for (reader, partition) in join_all(readers).await.into_iter().zip(partitions) {
        match reader {
            Ok(found) => sources.extend(found.map(|(reader, is_new)| {
                Source::new(partition, reader, is_new || is_written(step, partition))
            })),
            Err(error) => failed.push((partition, error)),
        }
    }
    failed
}
