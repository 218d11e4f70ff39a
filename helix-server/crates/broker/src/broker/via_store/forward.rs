//! Sends the batches that this follower has taken to their leaders, and passes the results on.
//!
//! A call that is held up must not be appended after its producer has got an error, and has written more. So
//! it names the terms of its batches, and when it expires by the leader's own clock. Without a response, this
//! node reports no error until the call has expired, or those terms have ended.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use helix_platform::ids::NodeId;
use helix_raft::{GroupId, ReplicaId, Term, planted};
use helix_replication::cluster::user_calls::UserCallError;
use helix_replication::partition::append::request::{Acks, AppendError, AppendRequest, AppendResult, Role};
use helix_replication::partition::producers::Origin;
use helix_replication::peers::NotSent;
use helix_replication::peers::codec::user_call::UserCallPart;
use helix_replication::tier::via_store::transfer::DEADLINE;
use tokio::task::coop::unconstrained;
use tokio::time::{Instant, timeout_at};

use super::UNREAD_TIME;
use super::call::{self, Batches, Forwarded, Validity};
use crate::broker::Broker;

/// The batches of one request for one leader.
#[derive(Default)]
struct Call {
    batches: Vec<AppendRequest>,
    /// For each batch, the term of its leader.
    terms: Vec<(GroupId, Term)>,
}

impl Broker {
    /// Sends batches in this order. Each request has its own calls, so a partition that is stuck delays only the
    /// requests that have it.
    pub(super) fn forward(self: &Arc<Self>, batches: Vec<AppendRequest>) {
        let mut calls: BTreeMap<(u64, ReplicaId), Call> = BTreeMap::new();
        for batch in batches {
            match self.leaders().get(batch.group).and_then(|it| Some((it.leader?, it.term))) {
                Some((leader, _)) if leader == self.parts.cluster.own_disk() => self.append(batch),
                Some((leader, term)) => {
                    let call = calls.entry((batch.reply.arrival().request, leader)).or_default();
                    call.terms.push((batch.group, term));
                    call.batches.push(batch);
                }
                None => batch.reply.send(Err(AppendError::NotLeader)),
            }
        }
        for ((_, leader), call) in calls {
            let mut calling = Box::pin(Arc::clone(self).call_leader(leader, call));
            // The first poll sends the call, even if this task has used up its turn. Tasks could send theirs in
            // another order.
            if unconstrained(calling.as_mut()).now_or_never().is_none() {
                self.env().spawn(calling);
            }
        }
    }

    async fn call_leader(self: Arc<Self>, leader: ReplicaId, call: Call) {
        let mut results = self.results_from(leader, &call).await.map(Vec::into_iter);
        for batch in call.batches {
            // Only the leader's append is a success.
            let mut result = match &mut results {
                Ok(results) => results.next().unwrap_or(Err(AppendError::Timeout)),
                Err(error) => Err(error.clone()),
            };
            if let Some(turn) = batch.reply.turn().filter(|_| result.is_ok())
                && turn.follows_failure().await
            {
                result = Err(AppendError::Timeout);
            }
            batch.reply.send(result);
        }
    }

    async fn results_from(&self, leader: ReplicaId, call: &Call) -> Result<Vec<AppendResult>, AppendError> {
        let node = self.parts.cluster.node_of(leader).ok_or(AppendError::NotLeader)?;
        let (validity, expired) = self.validity(node, call).ok_or(AppendError::NotLeader)?;
        let AppendRequest { acks, reply, .. } = &call.batches[0];
        if !reply.keep_open(expired) && *acks != Acks::None {
            return Err(AppendError::Timeout);
        }
        let (body, sent) = (self.encode(leader, validity.as_ref(), &call.batches), Instant::now());
        let until = expired.max(sent + self.config().commit_timeout());
        let renewal = self.parts.cluster.call_lane_renewal(node);
        let calling = self.parts.user_calls.send(node, UserCallPart::NodeRequest(node), body, until);
        let response = tokio::select! {
            biased;
            response = calling => response,
            () = self.until_hopeless(node, renewal, &call.terms, expired) => return Err(AppendError::NotLeader),
        };
        match response {
            Ok(response) => {
                self.tier().shared.call_times.lock().insert(node, sent.elapsed());
                call::decode_results(&response).ok_or(AppendError::Timeout)
            }
            Err(UserCallError::Timeout) => Err(AppendError::Timeout),
            Err(UserCallError::NotSent(NotSent::QueueFull)) => Err(AppendError::Overloaded),
            Err(_) => Err(AppendError::NotLeader),
        }
    }

    /// What a call tells its leader, and when it has surely expired there. `None` if it is too old to be
    /// sent.
    fn validity(&self, leader: NodeId, call: &Call) -> Option<(Option<Validity>, Instant)> {
        let (cluster, first, now) = (&self.parts.cluster, call.batches.first()?, Instant::now());
        if planted("forwarded-at-any-age") {
            return Some((None, now));
        }
        let (transit, lifetime) = (first.reply.transit()?, self.lifetime(leader, first));
        // A later reading would make a request look young that has waited in a paused or cut-off node.
        let heard = cluster.heard_by(leader, transit.since)?;
        if now >= heard.at + lifetime || self.may_have_moved(leader, call) {
            return None;
        }
        // The leader's clock may run a little slower.
        let expired = heard.at + lifetime + lifetime / 16;
        if self.takes_calls_at_any_age(leader) {
            // The leader may have changed while the batches waited.
            let may_go = call.batches.iter().all(|it| it.reply.turn().is_none())
                || self.tier().shared.redirects.lock().insists(transit.route.client);
            return may_go.then_some((None, expired));
        }
        let places = call.terms.iter().zip(&call.batches);
        let validity = Validity {
            client: transit.route.client,
            connection: transit.route.connection,
            since: heard.moment,
            sent: cluster.heard_by(leader, now)?.moment,
            expires: heard.moment.after(lifetime),
            batches: places.map(|((_, term), batch)| (*term, batch.reply.link())).collect(),
        };
        Some((Some(validity), expired))
    }

    /// Whether the leader has been silent since a producer without idempotence last showed that it uses its
    /// connection. It may have been cut off from this node too, and its request may arrive at any later time.
    /// The leader can't judge that, because the producer may have written to an earlier one.
    fn may_have_moved(&self, leader: NodeId, call: &Call) -> bool {
        call.batches.iter().find_map(|it| it.reply.turn()).is_some_and(|turn| {
            self.parts.cluster.longest_silence(leader, turn.confirmed().elapsed()) >= self.long_silence()
        })
    }

    /// The time for a request's wait in this node, and its way to the leader. On a crowded link it grows with
    /// the backlog, or every call would expire.
    fn lifetime(&self, leader: NodeId, batch: &AppendRequest) -> Duration {
        let (config, last_call) = (self.config(), self.tier().shared.call_times.lock().get(&leader).copied());
        let way = 2 * config.election_timeout().max(last_call.unwrap_or_default());
        let needed = config.shared_object_linger() + DEADLINE + way;
        // Java's producer gives a request up by itself after its timeout.
        let client = batch.reply.client().filter(|_| batch.acks != Acks::None);
        UNREAD_TIME + client.map_or(needed, |it| needed.min(it.timeout))
    }

    /// Waits until the leader counts as lost or a `renewal` may have lost the call, and until a late call
    /// can do no harm.
    async fn until_hopeless(
        &self,
        leader: NodeId,
        renewal: impl Future<Output = ()>,
        terms: &[(GroupId, Term)],
        expired: Instant,
    ) {
        self.unless_lost(leader, renewal).await;
        let goes_on = |(group, term): &(GroupId, Term)| {
            self.leaders().get(*group).is_some_and(|it| it.term == *term && it.leader.is_some())
        };
        let mut changes = self.leaders().watch();
        while terms.iter().any(goes_on) && timeout_at(expired, changes.changed()).await == Ok(Ok(())) {}
    }

    fn encode(&self, leader: ReplicaId, validity: Option<&Validity>, batches: &[AppendRequest]) -> Bytes {
        let (metrics, mut call, mut tails) =
            (self.metrics().shared_objects(), Batches::default(), Vec::new());
        for AppendRequest { group, batch, role, acks, reply, .. } in batches {
            let [head, tail] = batch.chunks(0, -1);
            let place = batch.downloaded().map(|it| call.place_of(it));
            let has_tail = !batch.downloaded().is_some_and(|it| it.holders.contains(&leader));
            metrics.forwarded_bytes.inc_by(batch.total_bytes() as u64);
            if has_tail {
                tails.push(tail.clone());
            } else {
                metrics.saved_bytes.inc_by(tail.len() as u64);
            }
            call.list.push(Forwarded {
                group: *group,
                acks: *acks,
                permission: if let Role::Permitted(permission) = role { Some(*permission) } else { None },
                is_repeat: reply.origin() == Origin::Steered { is_repeat: true },
                head: head.to_vec(),
                tail_bytes: tail.len() as u32,
                place,
                has_tail,
            });
        }
        call::encode(validity, &call, &tails)
    }
}
