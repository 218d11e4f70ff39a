//! Limits the connections of each address.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::net::IpAddr;
use std::sync::Arc;

use helix_platform::config::BrokerConfig;
use helix_platform::security::quota::address_limits::AddressLimits;
use parking_lot::Mutex;

type Counts = Arc<Mutex<HashMap<IpAddr, usize>>>;

#[derive(Default)]
pub(super) struct Admission {
    open: Counts,
    limits: AddressLimits,
}

/// Counts a connection until it is dropped.
pub(crate) struct Admitted(Counts, IpAddr);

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
    pub(super) async fn admit(&mut self, address: IpAddr, config: &BrokerConfig) -> Result<Admitted, usize> {
        let limit = self.limits.of(address, config).await;
        let mut open = self.open.lock();
        if open.get(&address).copied().unwrap_or(0) >= limit {
            return Err(limit);
        }
        *open.entry(address).or_default() += 1;
        Ok(Admitted(Arc::clone(&self.open), address))
    }
}
