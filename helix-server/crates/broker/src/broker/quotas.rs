//! Counts what clients use of their quotas on this node.

use std::net::IpAddr;
use std::time::Duration;

use helix_platform::security::principal::Principal;
use helix_platform::security::quota::QuotaKey;
use tokio::time::Instant;

use super::Broker;

impl Broker {
    /// Whether any client has a quota.
    pub fn has_quotas(&self) -> bool {
        !self.parts.image.load().quotas().is_empty()
    }

    /// Counts what a client has used. Returns how long it has to wait now.
    pub fn charge(&self, key: QuotaKey, user: &Principal, client_id: &str, amount: f64) -> Duration {
        let image = self.parts.image.load();
        if image.quotas().is_empty() {
            return Duration::ZERO;
        }
        let limit = image.quotas().of_principal(key, user, client_id);
        limit.map_or(Duration::ZERO, |limit| self.parts.quota_meters.charge(limit, amount, Instant::now()))
    }

    /// The most bytes that a client may fetch now; `None` while it has used up its quota.
    pub fn fetch_allowance(&self, user: &Principal, client_id: &str) -> Option<usize> {
        let image = self.parts.image.load();
        let quotas = Some(image.quotas()).filter(|quotas| !quotas.is_empty());
        match quotas.and_then(|quotas| quotas.of_principal(QuotaKey::FetchedBytes, user, client_id)) {
            Some(limit) => {
                self.parts.quota_meters.allowance(limit, Instant::now()).map(|bytes| bytes as usize)
            }
            None => Some(usize::MAX),
        }
    }

    /// Counts a new connection from an address, if its quota allows one now.
    pub fn take_connection_quota(&self, address: IpAddr) -> bool {
        let limit = self.parts.image.load().quotas().of_address(&address.to_string());
        limit.is_none_or(|limit| self.parts.quota_meters.try_take_one(limit, Instant::now()))
    }
}
