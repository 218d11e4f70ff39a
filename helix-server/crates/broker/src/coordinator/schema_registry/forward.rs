//! Takes a request to the leader, and repeats it while that is safe.

use std::time::Duration;

use helix_schemas::rest::{RestRequest, RestResponse};
use tokio::time::{Instant, timeout};

use super::sender::{Forwarded, Sender};
use super::service::{PATIENCE, SchemaRegistry};
use crate::coordinator::node_call::{CALL_BACKOFF, Callee};
use crate::coordinator::subjects::errors::{Outcome, unavailable, unknown_outcome};
use crate::coordinator::subjects::question::Parsed;
use crate::coordinator::subjects::routes::{self, Work};

/// How long the leader may take for a quick request, and for others.
const QUICK_TIME: Duration = Duration::from_secs(2);
const SLOW_TIME: Duration = Duration::from_secs(30);

impl SchemaRegistry {
    pub async fn ask(&self, sender: Sender, request: RestRequest) -> RestResponse {
        Box::pin(self.forward(sender, request.sent_by("helix"))).await.unwrap_or_else(RestResponse::from)
    }

    async fn forward(&self, sender: Sender, request: RestRequest) -> Outcome<RestResponse> {
        let (broker, parsed) = (self.broker(), Parsed::new(request.clone())?);
        let is_mirrored = parsed.flag("orMirrored") && self.topic().is_some_and(|it| it.is_mirror());
        if let Some(decision) =
            routes::constant(&parsed, broker.cluster_id(), self.owns_topic() || is_mirrored)
        {
            return decision.map(|it| it.response);
        }
        let (work, is_release) = (routes::work_of(&parsed), parsed.segments() == ["helix", "release"]);
        // A second registration finds the first one.
        let is_repeatable = work != Work::Change || parsed.method == "POST";
        drop(parsed);
        let arrived = Instant::now();
        let (mut until, mut backoff, mut may_have_changed) = (arrived + PATIENCE, CALL_BACKOFF, false);
        loop {
            if !broker.is_cut_off() {
                let begun = Instant::now();
                let call = Forwarded {
                    sender: sender.clone(),
                    request: request.clone(),
                    metadata_index: broker.metadata_index(),
                };
                match self
                    .attempt(call, if work == Work::Quick { QUICK_TIME } else { SLOW_TIME }, is_release)
                    .await
                {
                    Some(Some(response)) if response.status == 503 && may_have_changed => {
                        return Err(unknown_outcome());
                    }
                    Some(Some(response)) if response.status != unknown_outcome().status() => {
                        return Ok(response);
                    }
                    // A request may be decided several times, which is no waiting for a leader.
                    Some(None) if work != Work::Quick => {
                        until = (until + begun.elapsed()).min(arrived + SLOW_TIME);
                    }
                    Some(None) => {}
                    _ => may_have_changed = work == Work::Change,
                }
            }
            let is_late = Instant::now() >= until;
            if may_have_changed && (is_late || !is_repeatable) {
                return Err(unknown_outcome());
            } else if is_late {
                return Err(unavailable(self.obstacle().to_owned()));
            }
            backoff.pause().await;
        }
    }

    /// `None` without a response. Without a topic, or to release one that has no leader, any node will do.
    async fn attempt(
        &self,
        call: Forwarded,
        limit: Duration,
        is_release: bool,
    ) -> Option<Option<RestResponse>> {
        let broker = self.broker();
        match self.topic().map(|it| broker.running_leader(it.partitions[0].group)) {
            Some(Some(node)) if node != broker.node() => Callee::new(broker, node).schemas(call, limit).await,
            Some(None) if !is_release => Some(None),
            _ => timeout(limit, self.lead(call)).await.ok(),
        }
    }

    fn obstacle(&self) -> &'static str {
        if self.broker().is_cut_off() {
            "this node reaches no majority of the nodes: use another one"
        } else {
            "the topic _schemas has no leader, or that is busy: try again, or run `helix-server cluster health`"
        }
    }
}
