//! Uploads the waiting batches of a node, and has their receivers download them.
//!
//! A receiver that misses an object is suspended, so that no further batch waits for it. A small probe then
//! takes the same way as a batch, until it arrives.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::future::{join, join_all};
use futures_util::stream::FuturesUnordered;
use helix_platform::backoff::Backoff;
use helix_platform::ops::metrics::via_store::Bypass;
use helix_raft::ReplicaId;
use helix_replication::tier::via_store::layout::{Layout, Portion};
use helix_replication::tier::via_store::queue::Outcome;
use helix_replication::tier::via_store::transfer::{DEADLINE, Failure};
use tokio::time::{Instant, sleep_until};

use crate::broker::Broker;
use crate::broker::calls::typed_request::TypedRequest;

/// Leaders send references for this long after a download. Receivers keep it longer.
pub(super) const REFERENCE_LIFETIME: Duration = Duration::from_secs(3);
const PROBE_BACKOFF: Backoff = Backoff::new(Duration::from_millis(250), Duration::from_secs(4));
/// A slow store passes a probe and fails the next object. So only this long without a probe resets the backoff.
const RECOVERY_TIME: Duration = Duration::from_secs(30);

/// Runs until it is dropped.
pub async fn run(broker: Arc<Broker>) {
    join(share_rounds(&broker), probe_suspended(&broker)).await;
}

async fn share_rounds(broker: &Arc<Broker>) {
    let (sharing, mut uploads) = (&broker.tier().shared, FuturesUnordered::new());
    loop {
        let linger = broker.config().shared_object_linger();
        while let Some((number, layout)) = close_due(broker, linger) {
            uploads.push(async move { (number, share_round(broker, layout).await) });
        }
        let due = sharing.change(|state| state.queue.next_due(linger));
        tokio::select! {
            biased;
            Some((number, outcome)) = uploads.next() => sharing.change(|state| {
                state.queue.end(number, outcome);
                broker.release_rounds(state);
            }),
            () = sharing.round_changed.notified() => {}
            () = sleep_until(due.unwrap_or_else(Instant::now)), if due.is_some() => {}
        }
    }
}

fn close_due(broker: &Broker, linger: Duration) -> Option<(u64, Layout)> {
    broker.tier().shared.change(|state| {
        let (number, batches) = state.queue.close_due(linger, Instant::now())?;
        Some((number, Layout::of(batches, |it| it.request.batch.tail())))
    })
}

async fn share_round(broker: &Broker, layout: Layout) -> Outcome {
    if layout.bytes() < broker.config().shared_object_min_bytes {
        return Outcome::Bypassed(Bypass::TooSmall);
    }
    share(broker, layout).await
}

/// Waits until a batch has gone past a suspended receiver, so an idle node sends no requests.
async fn probe_suspended(broker: &Broker) {
    let (sharing, mut backoff) = (&broker.tier().shared, PROBE_BACKOFF);
    loop {
        let idle_since = Instant::now();
        sharing.probe_wanted.notified().await;
        if idle_since.elapsed() >= RECOVERY_TIME {
            backoff = PROBE_BACKOFF;
        }
        if sharing.change(|state| !state.suspended.is_empty()) {
            backoff.pause().await;
        }
        let image = broker.image();
        let suspended = sharing.change(|state| {
            state.suspended.retain(|disk, _| image.broker_of_replica(*disk).is_some());
            Vec::from_iter(state.suspended.keys().copied())
        });
        if suspended.is_empty() {
            continue;
        }
        let mut layout = Layout::default();
        layout.add(Bytes::from_static(b"helix"), &suspended);
        share(broker, layout).await;
    }
}

/// Gets an object to its receivers, and suspends those that don't get it. Ends by the [`DEADLINE`].
async fn share(broker: &Broker, layout: Layout) -> Outcome {
    let (tier, deadline, receivers) = (broker.tier(), Instant::now() + DEADLINE, layout.receivers());
    let Ok(_permit) = tier.reserve_for_object(layout.bytes()) else {
        return Outcome::Bypassed(Bypass::NoMemory);
    };
    let object = tier.new_object_id();
    let (content, portions) = layout.join(object);
    if let Err(failure) = tier.upload_shared(object, content.clone()).await {
        receivers.iter().for_each(|receiver| note(broker, *receiver, Some(&failure)));
        return Outcome::Bypassed(failure.reason);
    }
    let until = Instant::now() + REFERENCE_LIFETIME;
    let deliveries = portions.into_iter().map(async |(receiver, portion)| {
        let delivered = deliver(broker, receiver, portion, &content, deadline).await;
        note(broker, receiver, delivered.as_ref().err());
        (receiver, delivered.map_err(|failure| failure.reason))
    });
    Outcome::Uploaded { object, downloads: join_all(deliveries).await, until }
}

async fn deliver(
    broker: &Broker,
    receiver: ReplicaId,
    portion: Portion,
    content: &Bytes,
    deadline: Instant,
) -> Result<(), Failure> {
    if receiver == broker.parts.cluster.own_disk() {
        let (start, permit) =
            (portion.range.position as usize, broker.tier().reserve_for_object(content.len())?);
        broker.tier().keep_shared(
            portion,
            content.slice(start..start + portion.range.length as usize),
            permit,
        );
        return Ok(());
    }
    let node = broker.parts.cluster.node_of(receiver).ok_or(Bypass::Slow)?;
    let asked = broker.parts.leader_requests.ask(node, |it| TypedRequest::Download(portion, it), deadline);
    let with_node =
        |it: Failure| Failure { error: it.error.map(|error| format!("node {node}: {error}")), ..it };
    asked.await.ok_or(Bypass::Slow)?.map_err(with_node)
}

/// Suspends a receiver after a failure, and ends that after a success.
fn note(broker: &Broker, receiver: ReplicaId, failure: Option<&Failure>) {
    let Some(node) = broker.parts.cluster.node_of(receiver) else { return };
    // A lack of memory delays no batch, and ends with the downloads that hold it.
    let failure = failure.filter(|it| it.reason != Bypass::NoMemory);
    let was_suspended = broker.tier().shared.change(|state| match failure {
        Some(failure) => state.suspended.insert(receiver, failure.reason).is_some(),
        None => state.suspended.remove(&receiver).is_some(),
    });
    match failure {
        Some(Failure { reason, error }) => {
            if !was_suspended {
                tracing::info!(%node, ?reason, error, "records go to this node directly, not through the store");
            }
            if error.is_some() {
                broker.metrics().shared_objects().last_error.lock().clone_from(error);
            }
        }
        None if was_suspended => tracing::info!(%node, "records go to this node through the store again"),
        None => {}
    }
}
