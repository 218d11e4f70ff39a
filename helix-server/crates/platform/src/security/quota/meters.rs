//! Measures how much clients use of their quotas.
//!
//! Each limit has a credit. Use lowers it, time raises it at the allowed rate. A client may use the credit at
//! once, as in Kafka; below zero it has to wait.

use std::collections::HashMap;
use std::hash::BuildHasher;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use super::{QuotaKey, Rate, Sharers};

/// The most credit that a client can save, in seconds: Kafka measures rates over this time.
const MAX_CREDIT_S: f64 = 10.0;
/// The most debt of a limit that only delays clients, in seconds. It would grow for as long as they insist.
const MAX_DEBT_S: f64 = 60.0;
/// The same for bytes. Clients get no further bytes while they are in debt, so it has to be paid in full.
const MAX_BYTES_DEBT_S: f64 = 3600.0;
/// Stands for a rate of zero or less.
const MIN_RATE: f64 = 1e-9;
/// Meters are looked through for idle ones when there are this many, and again whenever their number has
/// doubled.
const MIN_METERS: usize = 1000;

#[derive(Debug, Clone, Copy)]
struct Meter {
    /// In the unit of the quota, so that a higher rate pays a debt sooner.
    credit: f64,
    rate: f64,
    at: Instant,
}

impl Meter {
    fn credit(&self, now: Instant) -> f64 {
        let gained = now.saturating_duration_since(self.at).as_secs_f64() * self.rate;
        (self.credit + gained).min(MAX_CREDIT_S * self.rate)
    }
}

/// The meters of all clients with limits.
#[derive(Debug, Default)]
pub struct QuotaMeters {
    meters: Mutex<Meters>,
}

#[derive(Debug, Default)]
struct Meters {
    /// By a hash with a secret key, because each request can bring a new client id of 32 KiB.
    by_sharers: HashMap<u64, Meter>,
    purge_at: usize,
}

impl QuotaMeters {
    /// Counts what a client has used. Returns how long it has to wait now.
    pub fn charge(&self, limit: (Rate, Sharers), amount: f64, now: Instant) -> Duration {
        let Meter { credit, rate, .. } = self.update(limit, amount, now);
        Duration::from_secs_f64((-credit / rate).max(0.0))
    }

    /// How much a client may use now: its credit, but at least a second's worth. `None` while it has to wait.
    pub fn allowance(&self, limit: (Rate, Sharers), now: Instant) -> Option<f64> {
        let Meter { credit, rate, .. } = self.update(limit, 0.0, now);
        (credit >= 0.0).then(|| credit.max(rate))
    }

    /// Counts one use if the credit covers it. A refused one leaves no debt.
    pub fn try_take_one(&self, limit: (Rate, Sharers), now: Instant) -> bool {
        if limit.0.allows_no_connection() {
            return false;
        }
        // One task accepts all connections, so none comes between the two steps.
        let has_credit = self.update(limit.clone(), 0.0, now).credit >= 1.0;
        if has_credit {
            self.update(limit, 1.0, now);
        }
        has_credit
    }

    fn update(&self, (rate, sharers): (Rate, Sharers), amount: f64, now: Instant) -> Meter {
        let rate = rate.get().max(MIN_RATE);
        let is_bytes = matches!(sharers.key(), QuotaKey::ProducedBytes | QuotaKey::FetchedBytes);
        let max_debt = rate * if is_bytes { MAX_BYTES_DEBT_S } else { MAX_DEBT_S };
        let mut meters = self.meters.lock();
        if meters.by_sharers.len() >= meters.purge_at.max(MIN_METERS) {
            meters.by_sharers.retain(|_, meter| meter.credit(now) < MAX_CREDIT_S * meter.rate);
            meters.purge_at = 2 * meters.by_sharers.len();
        }
        let new = Meter { credit: MAX_CREDIT_S * rate, rate, at: now };
        let hash = meters.by_sharers.hasher().hash_one(sharers);
        let meter = meters.by_sharers.entry(hash).or_insert(new);
        let credit = meter.credit(now).min(new.credit) - amount.max(0.0);
        *meter = Meter { credit: credit.max(-max_debt), ..new };
        *meter
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::security::quota::{EntityName, QuotaChange, QuotaEntity, QuotaTable};

    fn limit(rate: f64, user: &str) -> (Rate, Sharers) {
        let mut table = QuotaTable::default();
        let entity = QuotaEntity { user: Some(EntityName::Default), ..QuotaEntity::default() };
        table.alter(QuotaChange { entity, values: [(QuotaKey::ProducedBytes, Rate::new(rate))].into() });
        table.of_client(QuotaKey::ProducedBytes, user, "").unwrap()
    }

    #[test]
    fn a_client_waits_once_its_credit_is_used_up() {
        let (meters, start) = (QuotaMeters::default(), Instant::now());
        let charge = |amount, after_s| {
            meters.charge(limit(100.0, "alice"), amount, start + Duration::from_secs(after_s)).as_secs()
        };
        assert_eq!((charge(1000.0, 0), charge(200.0, 0)), (0, 2));
        assert_eq!((charge(0.0, 1), charge(0.0, 2), charge(100.0, 2)), (1, 0, 1));
        assert_eq!(charge(20_000.0, 2), 201);
        let raised = meters.charge(limit(10_000.0, "alice"), 0.0, start + Duration::from_secs(2));
        assert_eq!(raised.as_secs(), 2, "a higher quota pays the debt sooner");
        assert_eq!(meters.charge(limit(100.0, "bob"), 500.0, start), Duration::ZERO, "each user has a limit");
        assert_eq!(meters.charge(limit(0.0, "carol"), 1.0, start).as_secs_f64().round(), MAX_BYTES_DEBT_S);
    }

    #[test]
    fn refused_attempts_leave_no_debt() {
        let (meters, start) = (QuotaMeters::default(), Instant::now());
        let taken = |rate, after_s| {
            let now = start + Duration::from_secs(after_s);
            (0..300).filter(|_| meters.try_take_one(limit(rate, "alice"), now)).count()
        };
        assert_eq!(
            [taken(0.0, 0), taken(1.0, 0), taken(1.0, 0), taken(1.0, 3), taken(0.0, 99)],
            [0, 10, 0, 3, 0]
        );
    }

    #[test]
    fn meters_of_idle_clients_are_removed() {
        let (meters, start) = (QuotaMeters::default(), Instant::now());
        for client in 0..10 * MIN_METERS {
            let now = start + Duration::from_secs(client as u64);
            meters.charge(limit(100.0, &client.to_string()), 1.0, now);
        }
        assert!(meters.meters.lock().by_sharers.len() <= MIN_METERS);
    }
}
