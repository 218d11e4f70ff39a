//! Checks the properties of a node against each other.

use super::access::authorizer::{AuthorizerMode, PeerSecurity};
use super::properties::BrokerConfig;
use super::topic;
use crate::security::principal::Principal;

impl BrokerConfig {
    /// Values that contradict each other, but do not prevent the node from working.
    pub(super) fn contradictions(&self) -> Vec<String> {
        let mut found = Vec::from_iter(topic::check_lags(&Default::default(), self, |_| true).err());
        if self.message_max_bytes > self.socket_request_max_bytes {
            found.push(format!(
                "message.max.bytes ({}) is above socket.request.max.bytes ({}): larger requests are refused",
                self.message_max_bytes, self.socket_request_max_bytes
            ));
        }
        if i64::from(self.min_insync_replicas) > i64::from(self.default_replication_factor) {
            found.push(format!(
                "min.insync.replicas ({}) is above default.replication.factor ({}): topics with that many replicas acknowledge \
                writes with fewer copies than it asks for",
                self.min_insync_replicas, self.default_replication_factor
            ));
        }
        if self.group_min_session_timeout_ms > self.group_max_session_timeout_ms {
            found.push(format!(
                "group.min.session.timeout.ms ({}) is above group.max.session.timeout.ms ({}): no consumer can join a group",
                self.group_min_session_timeout_ms, self.group_max_session_timeout_ms
            ));
        }
        found
    }

    /// Checks properties that depend on each other.
    pub(super) fn check(&self) -> Result<(), String> {
        self.check_connection_limits()?;
        if self.election_timeout_ms < 3 * self.heartbeat_interval_ms {
            return Err(format!(
                "helix.election.timeout.ms ({}) must be at least three times helix.heartbeat.interval.ms ({})",
                self.election_timeout_ms, self.heartbeat_interval_ms
            ));
        }
        let has_files = self.peer_keystore.is_some() && self.peer_truststore.is_some();
        let has_any = self.peer_keystore.is_some() || self.peer_truststore.is_some();
        match self.peer_security {
            PeerSecurity::Plain if has_any => {
                return Err(
                    "helix.peer.ssl.* encrypts nothing while helix.peer.security is plain: set that to tls"
                        .to_owned(),
                );
            }
            PeerSecurity::Both | PeerSecurity::Tls if !has_files => {
                return Err("helix.peer.security needs helix.peer.ssl.keystore.location and helix.peer.ssl.truststore.location".to_owned());
            }
            _ => {}
        }
        if self.console_open && self.authorizer.is_on() {
            return Err("helix.console.open asks for no login, but authorizer.class.name needs to know each user: set only one of them".to_owned());
        }
        if self.console_open && self.has_sign_on() {
            return Err("helix.console.open asks for no login, but helix.console.oidc.issuer does: set only one of them".to_owned());
        }
        self.check_sign_on()?;
        if !self.authorizer.is_on() && !self.super_users.is_empty() {
            return Err(
                "super.users restricts nobody without authorizer.class.name: name an authorizer. To turn ACLs off, \
                 remove super.users too"
                    .to_owned(),
            );
        }
        if self.authorizer.is_on()
            && self.authorizer_mode == AuthorizerMode::Enforce
            && self.super_users.contains(&Principal::default())
        {
            return Err("super.users contains User:ANONYMOUS, so clients without a login could do anything: remove it, or set \
                        helix.authorizer.mode=report"
                .to_owned());
        }
        Ok(())
    }
}
