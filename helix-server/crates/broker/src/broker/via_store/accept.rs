//! Appends the batches that a follower has forwarded. The follower has checked rights, quotas and records, and
//! the shard checks sequences, transactions and the call's age.

use std::sync::Arc;

use bytes::Bytes;
use helix_kafka::batch::ValidBatch;
use helix_kafka::batch::reference::Downloaded;
use helix_platform::ids::NodeId;
use helix_raft::planted;
use helix_replication::cluster::user_calls::Caller;
use helix_replication::partition::append::request::{
    AppendError, AppendRequest, Order, Role, Steered, append_replies_to,
};
use helix_replication::partition::producers::{Arrival, CallTimes, Origin, Route, Transit};
use helix_replication::partition::view::PartitionView;
use tokio::time::Instant;

use super::call::{self, Batches, Forwarded, Validity};
use super::share::REFERENCE_LIFETIME;
use crate::broker::Broker;

/// The memory of a batch besides its records, which bounds the number of small ones.
const BATCH_OVERHEAD_BYTES: usize = 1024;
/// After a silence of a follower whose calls don't tell their age, they are refused for this many election
/// timeouts.
const DISTRUST_ELECTION_TIMEOUTS: u32 = 3;

impl Broker {
    /// Starts the appends before it returns, so that they keep the order of their calls.
    pub fn accept_forwarded(self: &Arc<Self>, mut caller: Caller, call: &[u8]) {
        let Some((validity, batches, tails)) = call::decode(call) else {
            return self.parts.user_calls.respond(&caller, Err("it can't decode the batches".to_owned()));
        };
        let transit = validity.as_ref().map(|it| self.transit(caller.node(), it));
        if transit.map_or_else(|| self.was_silent(caller.node()), |it| it.is_none()) {
            let refusals = vec![Err(AppendError::NotLeader); tails.len()];
            return self.parts.user_calls.respond(&caller, Ok(call::encode_results(refusals)));
        }
        let steered = transit.flatten().map(|transit| Steered { transit, client: None });
        let (image, mut places) = (self.image(), validity.into_iter().flat_map(|it| it.batches));
        // A call can't wait for memory, because it would hold up the other messages of its node.
        let bytes = batches.list.iter().map(|it| it.tail_bytes as usize + BATCH_OVERHEAD_BYTES).sum();
        let permit = self.budgets().forwarded_bytes.try_acquire(bytes);
        let has_memory = permit.is_some();
        let (replies, outcome) =
            append_replies_to(Arrival::default(), steered, tails.len(), Vec::from_iter(permit));
        for ((forwarded, tail), reply) in batches.list.iter().zip(tails).zip(replies) {
            let (term, link) = places.next().unzip();
            let leader_epoch = term.map(|term| image.epoch_numbering(forwarded.group).epoch_of(term));
            let reply = reply.with_order(link.flatten().map(Order::Forwarded));
            if forwarded.is_repeat {
                self.env().show_path("forwarded_repeat");
            }
            let batch =
                self.restore(&batches, forwarded, tail).filter(|_| has_memory).ok_or(AppendError::Overloaded);
            match batch.and_then(|batch| Ok((self.view_for(forwarded)?, batch))) {
                Ok((view, batch)) => self.append(AppendRequest {
                    group: forwarded.group,
                    role: forwarded.permission.map_or(Role::Plain, Role::Permitted),
                    acks: forwarded.acks,
                    leader_epoch,
                    reply: reply.with_origin(Origin::Steered { is_repeat: forwarded.is_repeat }),
                    // The follower keeps the partition within its own share.
                    pending: view.add_pending(0),
                    batch,
                }),
                Err(error) => reply.send(Err(error)),
            }
        }
        let broker = Arc::clone(self);
        self.env().spawn(async move {
            if let Some(results) = caller.while_waiting(outcome.wait(broker.config().commit_timeout())).await
            {
                broker.parts.user_calls.respond(&caller, Ok(call::encode_results(results)));
            }
        });
    }

    /// `None` if the call was meant for an earlier process of this node.
    fn transit(&self, node: NodeId, validity: &Validity) -> Option<Transit> {
        let (Validity { client, connection, since, sent, expires, .. }, cluster) =
            (validity, &self.parts.cluster);
        Some(Transit {
            route: Route { client: *client, node, connection: *connection },
            since: cluster.instant_of(*since)?,
            call: Some(CallTimes {
                sent: cluster.instant_of(*sent)?,
                expires: cluster.instant_of(*expires)?,
            }),
        })
    }

    /// Whether a follower has lately been silent for as long as it takes to give its calls up. Those of 0.4.0
    /// don't tell their age. A needless refusal would reorder the batches that their producers have queued.
    fn was_silent(&self, node: NodeId) -> bool {
        let timeout = self.config().election_timeout();
        self.parts.cluster.longest_silence(node, DISTRUST_ELECTION_TIMEOUTS * timeout) >= timeout
            && !planted("forwarded-at-any-age")
    }

    /// The whole batch; `None` if its download is gone. Its records are a copy, so they keep no object in memory.
    fn restore(&self, call: &Batches, forwarded: &Forwarded, carried: Option<&[u8]>) -> Option<ValidBatch> {
        self.env().show_path(if carried.is_some() { "forwarded_records" } else { "forwarded_reference" });
        let downloaded = call.downloaded(forwarded);
        let tail = match carried {
            Some(tail) => Bytes::copy_from_slice(tail),
            None => {
                let tail = self.parts.cluster.downloads().lock().take(downloaded?.0)?;
                Bytes::copy_from_slice(&tail)
            }
        };
        let mut batch = ValidBatch::from_chunks(&forwarded.head, tail)?;
        if let Some((reference, holders)) = downloaded {
            let me = self.parts.cluster.own_disk();
            let holders = holders.iter().copied().filter(|it| *it != me).collect();
            let until = Instant::now() + REFERENCE_LIFETIME;
            batch.set_downloaded(Downloaded { reference, holders, until });
        }
        Some(batch)
    }

    fn view_for(&self, forwarded: &Forwarded) -> Result<Arc<PartitionView>, AppendError> {
        // This node may not know yet that a mirror is promoted.
        let is_writable = self.hosted().find(forwarded.group).is_some_and(|(topic, ..)| !topic.is_mirror());
        let view = self.partition(forwarded.group).filter(|view| is_writable && view.leadership().serving);
        view.ok_or(AppendError::NotLeader)
    }
}
