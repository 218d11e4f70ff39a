//! Begins, finds and ends the sessions that all nodes share through the metadata.
//!
//! A node's image may lag. So the node trusts it only for a [`LEASE`] after it has asked the active
//! controller for news, and each change waits that long before it reports success. A logout that has
//! succeeded thus holds on every node, also on one that is cut off.

use std::time::Duration;

use helix_broker::broker::Broker;
use helix_platform::security::oidc::Identity;
use helix_raft::planted;
use helix_replication::controller::commands::Command;
use helix_replication::controller::image::console_sessions::{SessionChange, SessionKey};
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};

use crate::http::refusal::Refusal;

const LEASE: Duration = Duration::from_millis(500);
/// The clocks of nodes run at slightly different rates.
const LEASE_MARGIN: Duration = Duration::from_millis(50);
const PATIENCE: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(super) struct SharedSessions {
    /// The image has every change that was made before this time.
    current_at: Mutex<Option<Instant>>,
}

fn no_controller() -> Refusal {
    Refusal::unavailable(
        "single sign-on needs a majority of the nodes, which this node can't reach: try again, or log in \
         with a password",
    )
}

/// Returns once the change holds on every node.
pub(super) async fn change(broker: &Broker, change: SessionChange) -> Result<(), Refusal> {
    let submitted = broker.controller().submit_until(Command::Session(change), Instant::now() + PATIENCE);
    submitted.await.map_err(|_| no_controller())?;
    if !planted("logout-ignores-leases") {
        tokio::time::sleep(LEASE + LEASE_MARGIN).await;
    }
    Ok(())
}

impl SharedSessions {
    /// Whose session this is, if it still counts.
    pub(super) async fn identity(
        &self,
        broker: &Broker,
        key: &SessionKey,
    ) -> Result<Option<Identity>, Refusal> {
        let asked_at = Instant::now();
        if self.current_at.lock().is_none_or(|at| at + LEASE < asked_at) {
            let caught_up = timeout(PATIENCE, broker.controller().catch_up()).await;
            caught_up.ok().and_then(Result::ok).ok_or_else(no_controller)?;
            let mut current_at = self.current_at.lock();
            *current_at = (*current_at).max(Some(asked_at));
        }
        Ok(broker.image().console_sessions().identity(key, broker.env().unix_ms()).cloned())
    }
}
