//! The limits on state that clients create in coordinators.

use super::properties::BrokerConfig;

/// A limit, and the property that sets it.
#[derive(Debug, Clone, Copy)]
pub struct Limit {
    pub property: &'static str,
    pub bytes: usize,
}

impl BrokerConfig {
    pub fn all_groups_limit(&self) -> Limit {
        Limit {
            property: "helix.groups.total.max.bytes",
            bytes: self.groups_total_max_bytes.unwrap_or(self.memory_bytes),
        }
    }

    pub fn registry_limit(&self) -> Limit {
        Limit { property: "helix.registry.max.bytes", bytes: self.registry_max_bytes.unwrap_or(64 << 20) }
    }

    pub fn share_locks_limit(&self) -> Limit {
        Limit {
            property: "helix.share.locks.max.bytes",
            bytes: self.share_locks_max_bytes.unwrap_or(self.memory_bytes / 4),
        }
    }

    pub fn group_limit(&self) -> Limit {
        Limit {
            property: "helix.group.max.bytes",
            bytes: self.group_max_bytes.unwrap_or(self.all_groups_limit().bytes / 2),
        }
    }

    pub fn transactional_ids_limit(&self) -> Limit {
        Limit {
            property: "helix.transactional.ids.max.bytes",
            bytes: self.transactional_ids_max_bytes.unwrap_or(self.transactional_ids_max.saturating_mul(256)),
        }
    }

    pub fn open_transactions_limit(&self) -> Limit {
        Limit {
            property: "helix.transactions.open.max.bytes",
            bytes: self.transactions_open_max_bytes.unwrap_or(self.memory_bytes / 2),
        }
    }
}

#[test]
fn each_limit_follows_the_property_that_it_names() {
    for limit in [
        BrokerConfig::all_groups_limit,
        BrokerConfig::group_limit,
        BrokerConfig::registry_limit,
        BrokerConfig::share_locks_limit,
        BrokerConfig::transactional_ids_limit,
        BrokerConfig::open_transactions_limit,
    ] {
        let mut config = BrokerConfig::default();
        let property = super::properties::find(limit(&config).property).unwrap();
        assert_eq!(property.value(&config), None);
        property.set(&mut config, "1234567").unwrap();
        assert_eq!((limit(&config).bytes, property.show(&config)), (1_234_567, "1234567".to_owned()));
    }
}
