//! ShareAcknowledge (key 79, KIP-932): accepts, releases, rejects or renews records without a fetch.

use std::sync::Arc;

use super::context::Services;
use super::request::{PendingOutcome, Request, Started, decode_with};
use super::share_encode::ShareReply;
use super::share_session::Step;
use crate::wire::share_request::ShareRequest;

pub(super) fn start(services: Arc<Services>, from: Request) -> Started {
    let started = decode_with(&from, |body| ShareRequest::decode(body, false, from.version)).map(
        |request| -> PendingOutcome {
            let step = Step::take(&services, &from, &request);
            Box::pin(async move {
                let reply = match step {
                    Ok(step) => step.stored().await,
                    Err(error) => ShareReply::failed(error),
                };
                reply.encode(&services.broker, from)
            })
        },
    );
    Box::pin(std::future::ready(started))
}
