//! Quotas: what is limited, for whom, and which limit counts for a client. Kafka's rules.

pub mod address_limits;
pub mod meters;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use rpds::RedBlackTreeMapSync;
use serde::{Deserialize, Serialize};

use super::acl::host;
use super::principal::Principal;

/// What a quota limits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum QuotaKey {
    /// Bytes of produce requests per second.
    ProducedBytes,
    /// Bytes of fetch responses per second.
    FetchedBytes,
    /// Processor time, in percent of one core.
    RequestTime,
    /// Partitions created and deleted per second.
    Mutations,
    /// New connections per second.
    Connections,
}

impl QuotaKey {
    /// The limits of users and client ids. The other one is for addresses.
    pub(crate) const OF_CLIENTS: [Self; 4] =
        [Self::ProducedBytes, Self::FetchedBytes, Self::RequestTime, Self::Mutations];

    /// Kafka's name.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::ProducedBytes => "producer_byte_rate",
            Self::FetchedBytes => "consumer_byte_rate",
            Self::RequestTime => "request_percentage",
            Self::Mutations => "controller_mutation_rate",
            Self::Connections => "connection_creation_rate",
        }
    }

    /// Whether Kafka takes only whole numbers.
    #[must_use]
    pub const fn is_whole(self) -> bool {
        matches!(self, Self::ProducedBytes | Self::FetchedBytes | Self::Connections)
    }
}

/// Whom a part of an entity names.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum EntityName {
    /// Everyone without a limit of their own.
    Default,
    /// Only this one.
    Named(String),
}

/// Whom a quota is for: a user, a client id, both, or an address.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct QuotaEntity {
    /// The user.
    pub user: Option<EntityName>,
    /// The client id.
    pub client_id: Option<EntityName>,
    /// The address.
    pub ip: Option<EntityName>,
}

impl QuotaEntity {
    /// What can be limited for this entity; nothing if it isn't a valid combination.
    #[must_use]
    pub fn keys(&self) -> &'static [QuotaKey] {
        match (&self.user, &self.client_id, &self.ip) {
            (None, None, Some(_)) => &[QuotaKey::Connections],
            (Some(_), _, None) | (None, Some(_), None) => &QuotaKey::OF_CLIENTS,
            _ => &[],
        }
    }
}

/// The value of a quota. Always a number.
#[derive(Debug, Clone, Copy, PartialEq, PartialOrd, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Rate(f64);

impl Eq for Rate {}

impl Rate {
    /// `None` for what is no number.
    #[must_use]
    pub fn new(value: f64) -> Option<Self> {
        value.is_finite().then_some(Self(value))
    }

    /// The number.
    #[must_use]
    pub const fn get(self) -> f64 {
        self.0
    }

    /// Whether this `connection_creation_rate`, which is a whole number, is a ban.
    pub fn allows_no_connection(self) -> bool {
        self.0.round() < 1.0
    }
}

/// A change of an entity's quotas.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct QuotaChange {
    /// Whom it concerns.
    pub entity: QuotaEntity,
    /// New values; `None` removes the quota.
    pub values: BTreeMap<QuotaKey, Option<Rate>>,
}

/// The clients that share a limit.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Sharers {
    key: QuotaKey,
    user: Option<String>,
    client_id: Option<String>,
    ip: Option<String>,
}

impl Sharers {
    pub(super) const fn key(&self) -> QuotaKey {
        self.key
    }
}

impl QuotaEntity {
    /// The address, if the entity is one.
    fn address(&self) -> Option<IpAddr> {
        match &self.ip {
            Some(EntityName::Named(text)) => host::address(text),
            _ => None,
        }
    }
}

type Quotas = RedBlackTreeMapSync<QuotaEntity, BTreeMap<QuotaKey, Rate>>;

/// All quotas. Copies share their entries, so the cost of a change doesn't follow their number.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Quotas", into = "Quotas")]
pub struct QuotaTable {
    all: Quotas,
    /// The entities that spell each address.
    by_address: RedBlackTreeMapSync<IpAddr, BTreeSet<QuotaEntity>>,
}

impl From<Quotas> for QuotaTable {
    fn from(all: Quotas) -> Self {
        let mut by_address: BTreeMap<IpAddr, BTreeSet<QuotaEntity>> = BTreeMap::new();
        for (address, entity) in all.keys().filter_map(|entity| Some((entity.address()?, entity))) {
            by_address.entry(address).or_default().insert(entity.clone());
        }
        Self { by_address: by_address.into_iter().collect(), all }
    }
}

impl From<QuotaTable> for Quotas {
    fn from(table: QuotaTable) -> Self {
        table.all
    }
}

impl QuotaTable {
    /// Whether there are none.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    /// All entities with their quotas.
    pub fn iter(&self) -> impl Iterator<Item = (&QuotaEntity, &BTreeMap<QuotaKey, Rate>)> {
        self.all.iter()
    }

    /// Whether a sequence of changes leads to this table.
    #[must_use]
    pub fn is_valid(&self) -> bool {
        self.all.iter().all(|(entity, values)| {
            !values.is_empty()
                && values.iter().all(|(key, rate)| entity.keys().contains(key) && rate.0.is_finite())
        })
    }

    /// Changes the quotas of an entity.
    pub fn alter(&mut self, change: QuotaChange) {
        let mut values = self.all.get(&change.entity).cloned().unwrap_or_default();
        for (key, value) in change.values {
            match value {
                Some(rate) => drop(values.insert(key, rate)),
                None => drop(values.remove(&key)),
            }
        }
        let is_gone = values.is_empty();
        if is_gone {
            self.all.remove_mut(&change.entity);
        } else {
            self.all.insert_mut(change.entity.clone(), values);
        }
        let Some(address) = change.entity.address() else { return };
        let mut spellings = self.by_address.get(&address).cloned().unwrap_or_default();
        if is_gone {
            spellings.remove(&change.entity);
        } else {
            spellings.insert(change.entity);
        }
        if spellings.is_empty() {
            self.by_address.remove_mut(&address);
        } else {
            self.by_address.insert_mut(address, spellings);
        }
    }

    /// The changes that give a change its effect: one for each spelling under which its address has a quota.
    #[must_use]
    pub fn in_all_spellings(&self, change: QuotaChange) -> Vec<QuotaChange> {
        match change.entity.address().and_then(|address| self.by_address.get(&address)) {
            Some(known) => {
                known.iter().map(|entity| QuotaChange { entity: entity.clone(), ..change.clone() }).collect()
            }
            None => vec![change],
        }
    }

    /// The limit that counts for a client, and who shares it: the most specific one, users before client ids.
    #[must_use]
    pub fn of_client(&self, key: QuotaKey, user: &str, client_id: &str) -> Option<(Rate, Sharers)> {
        self.of_principal(key, &Principal::user(user), client_id)
    }

    /// The same for a user with any of its names.
    #[must_use]
    pub fn of_principal(&self, key: QuotaKey, user: &Principal, client_id: &str) -> Option<(Rate, Sharers)> {
        let named = |name: &str| Some(EntityName::Named(name.to_owned()));
        let default = Some(EntityName::Default);
        let clients = [named(client_id), default.clone(), None];
        let find = |of_user: Option<EntityName>, name: &str, of_client: &Option<EntityName>| {
            let entity = QuotaEntity { user: of_user, client_id: of_client.clone(), ip: None };
            let rate = *self.all.get(&entity)?.get(&key)?;
            let (user, client_id) =
                (entity.user.map(|_| name.to_owned()), entity.client_id.map(|_| client_id.to_owned()));
            Some((rate, Sharers { key, user, client_id, ip: None }))
        };
        let own = |client| user.names().find_map(|name| find(named(name), name, client));
        (clients.iter().find_map(own))
            .or_else(|| clients.iter().find_map(|client| find(default.clone(), user.name(), client)))
            .or_else(|| clients.iter().find_map(|client| find(None, user.name(), client)))
    }

    /// The limit for connections from an address, each of which has its own. Of several spellings, the lowest
    /// limit counts.
    #[must_use]
    pub fn of_address(&self, ip: &str) -> Option<(Rate, Sharers)> {
        let (key, address) = (QuotaKey::Connections, host::address(ip));
        let rate_of = |entity: &QuotaEntity| self.all.get(entity)?.get(&key).copied();
        let spellings = address.and_then(|address| self.by_address.get(&address)).into_iter().flatten();
        let own = spellings.filter_map(rate_of).min_by(|one, other| one.0.total_cmp(&other.0));
        let rate = own
            .or_else(|| rate_of(&QuotaEntity { ip: Some(EntityName::Default), ..QuotaEntity::default() }))?;
        let ip = address.map_or_else(|| ip.to_owned(), |address| address.to_string());
        Some((rate, Sharers { key, user: None, client_id: None, ip: Some(ip) }))
    }

    /// Whether the quota of an address, or else the default, allows it no connection.
    pub fn bans(&self, ip: &str) -> bool {
        self.of_address(ip).is_some_and(|(rate, _)| rate.allows_no_connection())
    }

    /// Whether an address has a quota of its own.
    pub fn names(&self, address: IpAddr) -> bool {
        self.by_address.contains_key(&address)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entity(user: Option<&str>, client_id: Option<&str>) -> QuotaEntity {
        let name = |name: &str| match name {
            "" => EntityName::Default,
            name => EntityName::Named(name.to_owned()),
        };
        QuotaEntity { user: user.map(name), client_id: client_id.map(name), ip: None }
    }

    fn set(table: &mut QuotaTable, entity: QuotaEntity, value: Option<f64>) {
        let values = [(QuotaKey::ProducedBytes, value.and_then(Rate::new))].into();
        table.alter(QuotaChange { entity, values });
    }

    /// From the most specific entity to the least; each is removed after it was found.
    #[test]
    fn the_most_specific_quota_counts() {
        let order = [
            (Some("alice"), Some("app")),
            (Some("alice"), Some("")),
            (Some("alice"), None),
            (Some(""), Some("app")),
            (Some(""), Some("")),
            (Some(""), None),
            (None, Some("app")),
            (None, Some("")),
        ];
        let mut table = QuotaTable::default();
        for (rank, (user, client)) in (1..).zip(order) {
            set(&mut table, entity(user, client), Some(f64::from(rank)));
        }
        assert!(table.is_valid());
        for (rank, (user, client)) in (1..).zip(order) {
            let (rate, sharers) = table.of_client(QuotaKey::ProducedBytes, "alice", "app").unwrap();
            assert_eq!(rate.get(), f64::from(rank));
            assert_eq!(sharers.user.is_some(), user.is_some());
            assert_eq!(sharers.client_id.is_some(), client.is_some());
            assert_eq!(table.of_client(QuotaKey::FetchedBytes, "alice", "app"), None);
            set(&mut table, entity(user, client), None);
        }
        assert!(table.is_empty());
    }

    #[test]
    fn only_some_combinations_have_quotas() {
        let ip = Some(EntityName::Default);
        assert_eq!(QuotaEntity::default().keys(), []);
        assert_eq!(QuotaEntity { ip: ip.clone(), ..entity(Some("a"), None) }.keys(), []);
        assert_eq!(QuotaEntity { ip, ..QuotaEntity::default() }.keys(), [QuotaKey::Connections]);
        assert_eq!(entity(None, Some("a")).keys(), QuotaKey::OF_CLIENTS);
    }
}
