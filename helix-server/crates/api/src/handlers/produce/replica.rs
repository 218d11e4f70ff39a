//! Finds the replica on this node that takes a batch, and notes the batch for the order of its producer.

use std::hash::Hasher;
use std::sync::Arc;
use std::time::Duration;

use helix_broker::broker::Broker;
use helix_broker::broker::via_store::{UNREAD_TIME, steering};
use helix_platform::watch;
use helix_raft::planted;
use helix_replication::controller::image::TopicImage;
use helix_replication::partition::append::request::{AppendError, Steered, WaitingClient};
use helix_replication::partition::producers::{Arrival, Line, Origin, Route, SentBatch, Transit};
use helix_replication::partition::view::PartitionView;
use kafka_protocol::ResponseError;
use siphasher::sip::SipHasher13;
use tokio::time::Instant;

use crate::handlers::context::Session;

/// Where a request comes from.
#[derive(Clone, Copy)]
pub(super) struct Source<'a> {
    pub(super) arrival: Arrival,
    /// The client id, if it names a rack.
    steered_id: Option<&'a str>,
    /// The `client` of its route, if it is steered and repeats a refused batch.
    retrying_client: Option<u64>,
}

/// The replica that takes a batch.
pub(super) struct Taker {
    pub(super) view: Arc<PartitionView>,
    /// The replica is a follower, which stands in for the leader.
    pub(super) is_forwarded: bool,
    pub(super) origin: Origin,
    /// The leader epoch in which it has taken the batch.
    pub(super) epoch: i32,
}

/// A request of a producer that names its rack, and the line of its connection.
pub(super) struct Steering {
    pub(super) request: Steered,
    pub(super) line: Arc<Line>,
}

/// Begins the way of a request, if its client names a rack. While it waited for memory, its producer may have
/// given it up, so its age counts from when it was `received`.
pub(super) fn steered(
    broker: &Broker,
    session: &Session,
    received: Instant,
    timeout: Duration,
    reading: watch::Receiver<()>,
    line: &Arc<Line>,
) -> Option<Steering> {
    steering::names_rack(&session.client_id).then(|| {
        // All nodes and releases must get the same hash.
        let mut client = SipHasher13::new();
        client.write(session.client_id.as_bytes());
        client.write(session.host.as_bytes());
        let route = Route { client: client.finish(), node: broker.node(), connection: session.connection };
        let received = if planted("held-request-looks-new") { Instant::now() } else { received };
        let transit =
            Transit { route, since: received.checked_sub(UNREAD_TIME).unwrap_or(received), call: None };
        let request = Steered { transit, client: Some(WaitingClient { timeout, reading }) };
        Steering { request, line: Arc::clone(line) }
    })
}

impl<'a> Source<'a> {
    /// Numbers a request. A connection starts its requests in order.
    pub(super) fn of(broker: &Broker, session: &'a Session) -> Self {
        Self {
            arrival: Arrival { connection: session.connection, request: broker.next_connection() },
            steered_id: Some(session.client_id.as_str()).filter(|it| steering::names_rack(it)),
            retrying_client: None,
        }
    }

    /// With `acks=0`, a refusal would lose the batch.
    pub(super) fn steered_by(self, steering: Option<&Steering>, awaits_response: bool) -> Self {
        let client = steering.map(|it| it.request.transit.route.client);
        Self { retrying_client: client.filter(|_| awaits_response), ..self }
    }

    /// Every batch of a connection must pass here in order, whatever becomes of it.
    pub(super) fn taker(
        self,
        broker: &Broker,
        topic: &TopicImage,
        partition: i32,
        batch: impl Fn() -> Option<SentBatch>,
    ) -> Result<Taker, AppendError> {
        let view = broker.view_of(topic, partition, -1).map_err(|error| match error {
            ResponseError::UnknownTopicOrPartition => AppendError::UnknownPartition,
            _ => AppendError::NotLeader,
        })?;
        let leadership = view.leadership();
        // Sequences keep the order of other batches under any leader.
        let is_redirected = |client| batch().is_none() && broker.redirects(view.group, client);
        let is_forwarded = !leadership.serving
            && self.steered_id.is_some_and(|id| broker.stands_in(topic, &view, id))
            && !self.retrying_client.is_some_and(is_redirected);
        let is_taken = leadership.serving || is_forwarded;
        let origin = match self.steered_id {
            None => Origin::Direct,
            Some(_) => {
                let batch = batch().filter(|_| is_taken || !planted("own-refusal-is-unseen"));
                let is_repeat = batch.is_some_and(|it| view.repeats().note(it, self.arrival, Instant::now()));
                Origin::Steered { is_repeat }
            }
        };
        is_taken
            .then_some(Taker { view, is_forwarded, origin, epoch: leadership.epoch })
            .ok_or(AppendError::NotLeader)
    }

    /// Remembers a refused batch. Later batches of the same producer must not be appended before it is sent
    /// again.
    pub(super) fn note_refusal(self, taker: &Taker, batch: Option<SentBatch>) {
        if let Some(batch) = batch.filter(|_| taker.origin == Origin::Direct) {
            taker.view.refusals().note_early(batch, self.arrival, Instant::now());
        }
    }
}
