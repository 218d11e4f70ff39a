//! Limits the connections of each address, and the rate of new ones.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};

use crate::config::connection_limits::ConnectionLimits;
use crate::security::host;

/// Kafka measures the rate over this time, so that many may come at once.
const RATE_WINDOW: Duration = Duration::from_secs(10);
/// New connections wait meanwhile.
const LOOKUP_TIME: Duration = Duration::from_secs(1);
const LOOK_UP_AGAIN: Duration = Duration::from_secs(60);

type Counts = Arc<Mutex<HashMap<IpAddr, usize>>>;

#[derive(Default)]
pub(super) struct Admission {
    open: Counts,
    overrides: HashMap<IpAddr, usize>,
    /// What they were made of, and when a name was not found.
    resolved: (Vec<(String, usize)>, Option<Instant>),
    /// When the connections so far would have come at this rate.
    paid: Option<(Instant, usize)>,
}

/// Counts a connection until it is dropped.
pub(super) struct Admitted(Counts, IpAddr);

impl Drop for Admitted {
    fn drop(&mut self) {
        if let Entry::Occupied(mut count) = self.0.lock().entry(self.1) {
            *count.get_mut() -= 1;
            if *count.get() == 0 {
                count.remove();
            }
        }
    }
}

impl Admission {
    /// Fails with the limit of the address.
    pub(super) async fn admit(
        &mut self,
        address: IpAddr,
        limits: &ConnectionLimits,
    ) -> Result<Admitted, usize> {
        if self.resolved.0 != limits.overrides
            || self.resolved.1.is_some_and(|at| at.elapsed() > LOOK_UP_AGAIN)
        {
            self.resolve(&limits.overrides).await;
        }
        let (limit, mut open) =
            (self.overrides.get(&address).copied().unwrap_or(limits.per_ip), self.open.lock());
        if open.get(&address).copied().unwrap_or(0) >= limit {
            return Err(limit);
        }
        *open.entry(address).or_default() += 1;
        Ok(Admitted(Arc::clone(&self.open), address))
    }

    async fn resolve(&mut self, overrides: &[(String, usize)]) {
        let lookups = Vec::from_iter(overrides.iter().map(|(name, _)| addresses(name)));
        // A retry keeps the addresses of earlier lookups.
        self.overrides.retain(|_, _| self.resolved.0 == overrides);
        self.resolved = (overrides.to_vec(), None);
        for (found, (host, limit)) in join_all(lookups).await.into_iter().zip(overrides) {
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

    /// Counts a new connection. Returns the pause before the next, which is at most a second, as in Kafka.
    pub(super) fn pause(&mut self, per_second: usize, now: Instant) -> Duration {
        let before =
            self.paid.filter(|(_, rate)| *rate == per_second).map_or(now, |(until, _)| until.max(now));
        let (until, _) =
            self.paid.insert((before + Duration::from_secs(1) / per_second.max(1) as u32, per_second));
        until.saturating_duration_since(now + RATE_WINDOW)
    }
}

async fn addresses(name: &str) -> Vec<IpAddr> {
    if let Some(address) = host::address(name) {
        return vec![address];
    }
    let found = timeout(LOOKUP_TIME, tokio::net::lookup_host((name, 0))).await;
    found.into_iter().flatten().flatten().map(|it| it.ip().to_canonical()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn after_a_burst_connections_come_at_the_rate() {
        let (mut admission, start) = (Admission::default(), Instant::now());
        let end = (0..150).fold(start, |now, _| now + admission.pause(5, now));
        assert_eq!(end - start, Duration::from_secs(20));
        assert_eq!(admission.pause(1000, end), Duration::ZERO);
    }
}
