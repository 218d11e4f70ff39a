//! Finds the limit of connections for an address, which `max.connections.per.ip.overrides` may give by name.

use std::collections::HashMap;
use std::net::IpAddr;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::{Instant, timeout};

use crate::config::BrokerConfig;
use crate::config::access::connection_limits::HostLimits;
use crate::security::acl::host;

/// New connections wait meanwhile.
const LOOKUP_TIME: Duration = Duration::from_secs(1);
const LOOK_UP_AGAIN: Duration = Duration::from_secs(60);

#[derive(Default)]
pub struct AddressLimits {
    overrides: HashMap<IpAddr, usize>,
    /// What they were made of, and when a name was not found.
    resolved: (Vec<(String, usize)>, Option<Instant>),
}

impl AddressLimits {
    pub async fn of(&mut self, address: IpAddr, config: &BrokerConfig) -> usize {
        self.own(address, &config.max_connections_overrides).await.unwrap_or(config.max_connections_per_ip)
    }

    /// The limit of an address that the overrides name.
    pub async fn own(&mut self, address: IpAddr, overrides: &HostLimits) -> Option<usize> {
        if self.resolved.0 != overrides.0 || self.resolved.1.is_some_and(|at| at.elapsed() > LOOK_UP_AGAIN) {
            self.resolve(&overrides.0).await;
        }
        self.overrides.get(&address).copied()
    }

    /// Changes nothing before the lookups have ended, because an HTTP client may cancel them.
    async fn resolve(&mut self, overrides: &[(String, usize)]) {
        let lookups = Vec::from_iter(overrides.iter().map(|(name, _)| addresses(name)));
        let all_found = join_all(lookups).await;
        // A retry keeps the addresses of earlier lookups.
        self.overrides.retain(|_, _| self.resolved.0 == overrides);
        self.resolved = (overrides.to_vec(), None);
        for (found, (host, limit)) in all_found.into_iter().zip(overrides) {
            if found.is_empty() {
                tracing::warn!(
                    host,
                    "max.connections.per.ip.overrides names an unknown host: write its address"
                );
                self.resolved.1 = Some(Instant::now());
            }
            self.overrides.extend(found.into_iter().map(|it| (it, *limit)));
        }
    }
}

async fn addresses(name: &str) -> Vec<IpAddr> {
    if let Some(address) = host::address(name) {
        return vec![address];
    }
    let found = timeout(LOOKUP_TIME, tokio::net::lookup_host((name, 0))).await;
    found.into_iter().flatten().flatten().map(|it| it.ip().to_canonical()).collect()
}
