//! Sends the requests of steered clients on to the leaders for which this follower stands in. Only a leader
//! knows where its log and its epochs end.

use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use futures_util::future::{join, join_all};
use helix_broker::broker::Broker;
use helix_broker::broker::via_store::steering;
use helix_kafka::wire::guard::responses::{Guarded, decode_body, take_header};
use helix_platform::ids::NodeId;
use helix_raft::planted;
use helix_replication::partition::view::PartitionView;
use helix_replication::peers::codec::user_call::UserRequest;
use kafka_protocol::ResponseError;

use super::divisible::{Divisible, Parts};
use crate::handlers::context::{Context, Services, Session};

/// Longer than a search in tiered history may take, and shorter than clients wait.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(25);
/// The memory of a decoded response besides its own bytes.
const MAX_DECODED_BYTES: usize = 32 << 20;

/// The partitions of a request that other nodes answer.
pub(crate) struct Forwarded<Q> {
    services: Arc<Services>,
    session: Arc<Session>,
    version: i16,
    parts: Parts<Q>,
}

impl<Q: Divisible> Forwarded<Q> {
    /// Takes the partitions out of a request for which this node stands in.
    pub(crate) fn take(context: &Context, request: &mut Q) -> Self {
        let (services, session) = (Arc::clone(&context.services), Arc::clone(&context.session));
        let mut parts = Parts::new();
        if steering::names_rack(&session.client_id) {
            let leader_of = |topic: &str, partition| {
                context.broker().leader_node(standing_in(context, topic, partition)?.group)
            };
            parts = std::mem::take(request).divide(leader_of);
            *request = parts.remove(&None).unwrap_or_default();
        }
        Self { services, session, version: context.version, parts }
    }

    /// The same for a request about the ends of logs or epochs.
    pub(crate) fn take_ends(context: &Context, request: &mut Q) -> Self {
        let mut nothing = Q::default();
        Self::take(context, if answers_ends(context) { &mut nothing } else { request })
    }

    /// Adds the responses of the leaders to that of this node. Without a response, the client tries again.
    pub(crate) async fn beside(self, own: impl Future<Output = Q::Response>) -> Q::Response {
        let Self { services, session, version, parts } = self;
        let (broker, session) = (&*services.broker, &*session);
        let ask = |(leader, part): (Option<NodeId>, Q)| async move {
            let response = ask_leader(broker, session, leader, version, &part).await;
            response.unwrap_or_else(|| part.failed(ResponseError::NotLeaderOrFollower.code()))
        };
        let (mut response, others) = join(own, join_all(parts.into_iter().map(ask))).await;
        for more in others {
            Q::join(&mut response, more);
        }
        response
    }
}

/// This node's replica of a partition, if it stands in for the leader.
fn standing_in(context: &Context, topic: &str, partition: i32) -> Option<Arc<PartitionView>> {
    let (broker, image) = (context.broker(), context.image());
    let topic = image.topic_named(topic)?;
    let view = broker.view_of(topic, partition, -1).ok()?;
    broker.stands_in(topic, &view, &context.session.client_id).then_some(view)
}

/// A planted bug.
fn answers_ends(context: &Context) -> bool {
    steering::names_rack(&context.session.client_id) && planted("follower-answers-ends")
}

/// The replica that may tell where a partition and its epochs end: the leader.
pub(crate) fn view_with_ends(
    context: &Context,
    topic: &str,
    partition: i32,
    current_leader_epoch: i32,
) -> Result<Arc<PartitionView>, ResponseError> {
    let own = answers_ends(context).then(|| standing_in(context, topic, partition)).flatten();
    own.map_or_else(|| context.broker().leading_view(topic, partition, current_leader_epoch), Ok)
}

/// Sends a request in the name of a client's user, so the leader checks the rights too. It gets a client id
/// without a rack, so it forwards nothing.
pub(super) async fn ask_leader<Q: Guarded>(
    broker: &Broker,
    session: &Session,
    leader: Option<NodeId>,
    version: i16,
    request: &Q,
) -> Option<Q::Response> {
    let leader = leader.filter(|it| *it != broker.node())?;
    let mut body = BytesMut::new();
    request.encode(&mut body, version).ok()?;
    let header = UserRequest {
        user: session.principal.to_forwarded(),
        host: session.host.clone(),
        client_id: steering::without_rack(&session.client_id),
        api_key: Q::KEY,
        version,
        limit_ms: RESPONSE_TIMEOUT.as_millis() as u32,
    };
    let calling = broker.parts.user_calls.call(leader, header, body.freeze());
    let mut response = broker.unless_lost(leader, calling).await?.ok()?;
    take_header::<Q>(version, &mut response)?;
    decode_body::<Q>(version, response, MAX_DECODED_BYTES).ok()
}
