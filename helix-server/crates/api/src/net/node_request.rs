//! Answers the requests of other nodes about transactions, or passes them on across a cut link.

use std::sync::Arc;

use bytes::Bytes;
use helix_broker::coordinator::node_call::{NodeCall, probe_payload};
use helix_broker::coordinator::transactions::call::Origin;
use helix_broker::coordinator::transactions::markers;
use helix_broker::coordinator::{lag, share};
use helix_broker::recovery::{self, survey};
use helix_platform::ids::NodeId;
use helix_platform::versioned;
use helix_replication::cluster::user_calls::Caller;
use helix_replication::controller::levels::migration::Consent;

use super::unread;
use crate::handlers::Services;
use crate::handlers::access::warnings;
use crate::monitor::{bug_report, open_transactions, reports};

/// Answers a request for the node `to`. It holds none of the memory for messages of nodes, which its own
/// writes need.
pub async fn answer(services: Arc<Services>, mut caller: Caller, to: NodeId, body: Bytes) {
    let (broker, calls) = (&services.broker, &services.broker.parts.user_calls);
    let Some(_permit) = broker.budgets().node_requests.try_acquire(1) else {
        return calls.respond(&caller, Err("it has too many requests".to_owned()));
    };
    let work = async {
        if to == broker.node() {
            respond(&services, &body).await
        } else {
            broker.call_node_via(to, to, body).await
        }
    };
    if let Some(response) = caller.while_waiting(work).await {
        calls.respond(&caller, response.ok_or_else(|| "it has no response".to_owned()));
    }
}

async fn respond(services: &Services, body: &[u8]) -> Option<Bytes> {
    let response = match versioned::decode(body).ok()? {
        NodeCall::Join(id, join, returns) => {
            returns.encode(&services.transactions.join_here(&id, join).await)
        }
        NodeCall::MayBeOpen(partition, producer_id, returns) => {
            returns.encode(&services.transactions.may_be_open_here(&partition, producer_id).await)
        }
        NodeCall::End(marker, members, returns) => {
            returns.encode(&markers::write_here(&services.groups, marker, &members).await)
        }
        NodeCall::Blocking(returns) => {
            returns.encode(&open_transactions::led_here(&services.broker).blocking)
        }
        NodeCall::Ids(producer_ids, returns) => {
            returns.encode(&open_transactions::ids_here(&services.transactions, producer_ids).await)
        }
        NodeCall::WrittenAt(places, returns) => {
            returns.encode(&lag::written_at_here(&services.broker, places).await)
        }
        NodeCall::EmptyEnds(groups, returns) => {
            returns.encode(&lag::empty_ends_here(&services.broker, &groups).await)
        }
        NodeCall::PassOn(id, request, epoch, returns) => {
            let answer = services.transactions.request(&id, request, Origin::Predecessor(epoch)).await;
            returns.encode(&answer.map(|granted| granted.number))
        }
        NodeCall::Unread(groups, returns) => {
            returns.encode(&unread::everything(&services.broker.image(), &services.broker.config(), groups))
        }
        NodeCall::Schemas(call, returns) => returns.encode(&services.schemas.lead(call).await),
        NodeCall::Progress(group, partition, call, returns) => {
            returns.encode(&share::ask_here(&services.groups, &group, partition, call).await)
        }
        NodeCall::DeadLetters(partition, batch, returns) => {
            returns.encode(&share::dead_letters::write_here(&services.broker, &partition, batch.into()).await)
        }
        NodeCall::Held(group, topics, returns) => returns.encode(&services.shares.held(&group, &topics)),
        NodeCall::RecordsEnds(groups, returns) => {
            returns.encode(&lag::records_ends_here(&services.broker, &groups).await)
        }
        NodeCall::FirstFetch(group, partition, ends, returns) => {
            services.shares.first_fetches.note(&group, partition, ends);
            returns.encode(&())
        }
        NodeCall::Archived(group, topics, returns) => {
            returns.encode(&services.shares.archived.of(&group, &topics))
        }
        NodeCall::Access(returns) => returns.encode(&warnings::here(services)),
        NodeCall::Probe(_, returns) => returns.encode(&()),
        NodeCall::FetchProbe(bytes, returns) => returns.encode(&probe_payload(bytes)),
        NodeCall::HasCommitted(partition, producer_id, returns) => {
            returns.encode(&services.transactions.has_committed_here(&partition, producer_id).await)
        }
        NodeCall::Fates(partition, overdue, returns) => {
            returns.encode(&services.transactions.fates_here(&partition, overdue).await)
        }
        NodeCall::Survey(returns) => returns.encode(&survey::of_this_node(&services.broker).await),
        NodeCall::Consent(returns) => returns.encode(&Consent::of(&services.broker.config())),
        NodeCall::HasOutlasted(other, returns) => {
            returns.encode(&recovery::removal::has_outlasted(&services.broker, other))
        }
        NodeCall::Readings(partitions, returns) => {
            returns.encode(&recovery::readings::of_this_node(services.readings(), partitions).await)
        }
        NodeCall::Force(groups, lost, returns) => {
            returns.encode(&services.recovery.force_for_peer(&services.broker, groups, lost).await)
        }
        NodeCall::AllowVotes(groups, returns) => {
            returns.encode(&recovery::allow_votes_for_peer(&services.broker, &groups))
        }
        NodeCall::BugReport(returns) => returns.encode(&bug_report::of_this_node(services).await),
        NodeCall::Outages(returns) => returns.encode(&services.broker.liveness().outages()),
        NodeCall::DamageEnd(group, offset, returns) => {
            returns.encode(&services.broker.repairs().snapshot_transfers().damage_end(group, offset).await)
        }
        NodeCall::Report(call) => reports::answer(services, call).await?,
    };
    Some(response.into_bytes().into())
}
