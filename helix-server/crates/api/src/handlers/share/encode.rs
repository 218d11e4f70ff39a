//! Encodes the responses to ShareFetch, without a copy of its records, and to ShareAcknowledge, which has
//! some of its fields.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::BufMut;
use helix_broker::broker::Broker;
use helix_broker::coordinator::groups::consumer::member::Partition;
use helix_broker::coordinator::share::reader::Delivery;
use helix_platform::budget::Permit;
use helix_replication::cluster::leaders::CurrentLeader;
use helix_replication::controller::image::TopicImage;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::ApiKey;

use super::explained;
use crate::handlers::request::{Outcome, Reply, Request};
use crate::handlers::response::errors::ApiError;
use crate::handlers::response::leader_endpoints::leader_endpoints;
use crate::handlers::response::writer::Writer;

/// First version of ShareAcknowledge with the duration of locks (KIP-1222).
const RENEWALS_FROM: i16 = 2;

#[derive(Default)]
pub(super) struct ShareReply {
    pub(super) error: Option<ApiError>,
    pub(super) lock_duration: Duration,
    pub(super) partitions: BTreeMap<Partition, PartitionReply>,
    /// Held until the response has been sent.
    pub(super) permit: Option<Permit>,
}

#[derive(Default)]
pub(super) struct PartitionReply {
    /// Of the fetch.
    pub(super) error: Option<ResponseError>,
    /// Of the acknowledgements.
    pub(super) refusal: Option<ResponseError>,
    pub(super) delivery: Delivery,
}

impl ShareReply {
    pub(super) fn failed(error: ApiError) -> Self {
        Self { error: Some(error), ..Self::default() }
    }

    pub(super) fn encode(self, broker: &Broker, to: Request) -> Outcome {
        let (mut out, mut leaders, is_fetch) =
            (Writer::new(true), Vec::new(), to.api_key == ApiKey::ShareFetch);
        out.buffer.put_i32(0); // throttle_time_ms
        out.error(self.error.as_ref());
        if is_fetch || to.version >= RENEWALS_FROM {
            out.buffer.put_i32(self.lock_duration.as_millis() as i32);
        }
        let mut all = Vec::from_iter(self.partitions);
        out.each(
            Vec::from_iter(all.chunk_by_mut(|((one, _), _), ((other, _), _)| one == other)),
            |out, topic| {
                out.buffer.put_slice(topic[0].0.0.as_bytes());
                out.each(topic, |out, (partition, reply)| {
                    out.buffer.put_i32(partition.1);
                    let errors = [reply.error, reply.refusal]
                        .map(|it| it.map(|error| explained_to(broker, &to, *partition, error)));
                    errors
                        .iter()
                        .flatten()
                        .for_each(|it| broker.metrics().request_error(to.api_key, it.code));
                    errors.iter().skip((!is_fetch).into()).for_each(|it| out.error(it.as_ref()));
                    let leader = errors
                        .iter()
                        .flatten()
                        .any(|it| it.code == ResponseError::NotLeaderOrFollower.code())
                        .then(|| leader_of(broker, *partition));
                    leaders.extend(leader);
                    leader
                        .map_or([0, 0], |it| it.map_or([-1, -1], |it| [it.node.0, it.epoch]))
                        .into_iter()
                        .for_each(|it| out.buffer.put_i32(it));
                    out.no_tags();
                    if is_fetch {
                        write(out, std::mem::take(&mut reply.delivery));
                    }
                });
            },
        );
        out.leaders(&leader_endpoints(broker, &to.session.listener, leaders.into_iter()));
        out.no_tags();
        Reply::to(&to).chunks(out.finish(), self.permit).charged(to.permits)
    }
}

/// The locks of share groups live on the leader, and a steered client would look for it here for ever.
fn explained_to(
    broker: &Broker,
    to: &Request,
    (topic_id, number): Partition,
    error: ResponseError,
) -> ApiError {
    let stands_in = |topic: &TopicImage| {
        broker
            .view_of(topic, number, -1)
            .is_ok_and(|view| broker.stands_in(topic, &view, &to.session.client_id))
    };
    if error == ResponseError::NotLeaderOrFollower
        && broker.image().topic(topic_id).is_some_and(|it| stands_in(it))
    {
        let advice = "share consumers must read from the leader: give them a client.id without helix_rack";
        return ApiError::new(ResponseError::InvalidRequest, advice);
    }
    explained(error)
}

fn leader_of(broker: &Broker, (topic_id, number): Partition) -> Option<CurrentLeader> {
    broker.current_leader(broker.image().topic(topic_id)?.partitions.get(number as usize)?.group)
}

fn write(out: &mut Writer, Delivery { records, acquired }: Delivery) {
    out.records(records);
    out.each(acquired, |out, (offsets, count)| {
        out.buffer.put_i64(offsets.start);
        out.buffer.put_i64(offsets.end - 1);
        out.buffer.put_i16(count.into());
    });
}
