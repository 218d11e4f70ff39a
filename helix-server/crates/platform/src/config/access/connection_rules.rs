//! What follows from the limits on the connections of clients.

use super::connection_limits::{NAMES, OVERRIDES, PER_IP};
use crate::config::properties::{self, BrokerConfig};

impl BrokerConfig {
    /// The names of the limits in which two configurations differ.
    pub fn differing_connection_limits(&self, other: &Self) -> Vec<&'static str> {
        let limits = NAMES.into_iter().filter_map(properties::find);
        limits.filter(|limit| limit.show(self) != limit.show(other)).map(|limit| limit.name).collect()
    }

    /// Whether some addresses may have no connection.
    pub fn bans_addresses(&self) -> bool {
        self.max_connections_per_ip == 0
            || self.max_connections_overrides.0.iter().any(|(_, count)| *count == 0)
    }

    pub(crate) fn check_connection_limits(&self) -> Result<(), String> {
        if self.max_connections_per_ip == 0 && self.max_connections_overrides.0.is_empty() {
            return Err(format!("{PER_IP}=0 would refuse every client: name some in {OVERRIDES}"));
        }
        Ok(())
    }
}
