//! The sessions of the single sign-on for the simulation, which has neither HTTP nor an identity provider.

use helix_api::handlers::Services;
use helix_platform::security::oidc::Identity;
use helix_replication::controller::image::console_sessions::SessionChange;

use super::shared_sessions::{self, SharedSessions};

/// The sessions as one process sees them. Each call returns `None` if the node can't tell.
#[derive(Default)]
pub struct SimulatedSessions(SharedSessions);

impl SimulatedSessions {
    /// Begins a session that never expires.
    pub async fn begin(services: &Services, key: [u8; 32]) -> Option<()> {
        let identity = Identity::default();
        let begin = SessionChange::Begin { key, identity, now_ms: 0, expires_ms: i64::MAX };
        shared_sessions::change(&services.broker, begin).await.ok()
    }

    /// Ends it, as a logout does.
    pub async fn end(services: &Services, key: [u8; 32]) -> Option<()> {
        shared_sessions::change(&services.broker, SessionChange::End(key)).await.ok()
    }

    /// Whether it counts.
    pub async fn counts(&self, services: &Services, key: [u8; 32]) -> Option<bool> {
        self.0.identity(&services.broker, &key).await.ok().map(|identity| identity.is_some())
    }
}
