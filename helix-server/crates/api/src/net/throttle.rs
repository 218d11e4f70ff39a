//! Holds back clients that have used up a quota: the connection stops reading for a while. Responses leave at
//! once.
//!
//! Producers that share a quota take turns. After each request, a connection waits for the whole debt that the
//! quota has then. So all of them together keep to the quota, however many they are.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use kafka_protocol::messages::ApiKey;
use parking_lot::Mutex;
use tokio::time::Instant;

/// Members of a group send heartbeats on the same connection. They would lose their place if it were held
/// back for longer.
const LONGEST_WITH_HEARTBEATS: Duration = Duration::from_secs(5);
/// Half of the usual timeout for a request, which may wait behind others of the same client.
const LONGEST: Duration = Duration::from_secs(15);

/// The longest wait for fetched bytes. In sarama, a heartbeat can queue behind several of these waits. A short
/// one lets no more bytes through, because fetches are empty until the debt is paid.
pub(super) const LONGEST_AFTER_FETCH: Duration = Duration::from_secs(1);

/// The longest wait that a producer is told. Up to this debt, a producer without a turn may send one request.
pub(super) const LONGEST_TOLD: Duration = Duration::from_secs(60);
/// How often a waiting producer looks whether its quota has changed.
const RECHECK: Duration = Duration::from_secs(1);

/// Until when a connection is held back.
#[derive(Debug)]
pub(super) struct Throttle {
    until: Mutex<Instant>,
    /// When the client may produce again, once it has had to wait.
    turn: Mutex<Option<Instant>>,
    /// The client does more than produce.
    may_send_heartbeats: AtomicBool,
}

impl Throttle {
    pub(super) fn new() -> Self {
        Self {
            until: Mutex::new(Instant::now()),
            turn: Mutex::new(None),
            may_send_heartbeats: AtomicBool::new(false),
        }
    }

    /// Takes note of a request.
    pub(super) fn note(&self, api: ApiKey) {
        let of_producers = matches!(
            api,
            ApiKey::Produce
                | ApiKey::Metadata
                | ApiKey::ApiVersions
                | ApiKey::InitProducerId
                | ApiKey::SaslHandshake
                | ApiKey::SaslAuthenticate
        );
        if !of_producers {
            self.may_send_heartbeats.store(true, Ordering::Relaxed);
        }
    }

    /// Holds the connection back for this time, within limits. Returns the time that it is.
    pub(super) fn hold(&self, wait: Duration) -> Duration {
        let wait = wait.min(self.at_most(LONGEST));
        if !wait.is_zero() {
            let mut until = self.until.lock();
            *until = (*until).max(Instant::now() + wait);
        }
        wait
    }

    fn at_most(&self, for_producers: Duration) -> Duration {
        if self.may_send_heartbeats.load(Ordering::Relaxed) { LONGEST_WITH_HEARTBEATS } else { for_producers }
    }

    /// Gives a producer its next turn, after the debt that its request has left. Returns the wait to tell it.
    pub(super) fn next_turn(&self, debt: Duration) -> Duration {
        if !debt.is_zero() {
            *self.turn.lock() = Some(Instant::now() + debt);
        }
        debt.min(self.at_most(LONGEST_TOLD))
    }

    /// Waits for the turn of a producer. `debt` tells the debt of its quota.
    ///
    /// # Errors
    /// If the request `can_be_refused` and the turn does not come in time: the wait to tell the client.
    pub(super) async fn wait_for_turn(
        &self,
        debt: impl Fn() -> Duration,
        can_be_refused: bool,
    ) -> Result<(), Duration> {
        let deadline = Instant::now() + self.at_most(LONGEST);
        loop {
            let (debt, now) = (debt(), Instant::now());
            let first_turn = if debt <= LONGEST_TOLD { now } else { now + debt };
            let turn = *self.turn.lock().get_or_insert(first_turn);
            let left = turn.saturating_duration_since(now).min(debt);
            if left.is_zero() {
                return Ok(());
            }
            if can_be_refused && now >= deadline {
                return Err(left.min(self.at_most(LONGEST_TOLD)));
            }
            tokio::time::sleep(left.min(RECHECK)).await;
        }
    }

    /// Waits until the client may send again.
    pub(super) async fn wait(&self) {
        loop {
            let until = *self.until.lock();
            if until <= Instant::now() {
                return;
            }
            tokio::time::sleep_until(until).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use futures_util::future::join_all;
    use helix_platform::security::quota::meters::QuotaMeters;
    use helix_platform::security::quota::{EntityName, QuotaChange, QuotaEntity, QuotaKey, QuotaTable, Rate};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_producers_are_held_back_for_long() {
        let (throttle, begun) = (Throttle::new(), Instant::now());
        throttle.note(ApiKey::Produce);
        assert_eq!(throttle.hold(Duration::from_secs(60)), LONGEST);
        throttle.wait().await;
        assert_eq!(begun.elapsed(), LONGEST);
        throttle.note(ApiKey::Heartbeat);
        assert_eq!(throttle.hold(Duration::from_secs(60)), LONGEST_WITH_HEARTBEATS);
        assert_eq!(throttle.hold(Duration::from_secs(1)), Duration::from_secs(1));
        throttle.wait().await;
        assert_eq!(begun.elapsed(), LONGEST + LONGEST_WITH_HEARTBEATS);
    }

    /// What each of these producers gets through in this time, in requests of one second's worth.
    async fn requests(producers: usize, seconds: u64, reconnects: bool) -> Vec<u64> {
        let mut table = QuotaTable::default();
        let entity = QuotaEntity { user: Some(EntityName::Default), ..QuotaEntity::default() };
        table.alter(QuotaChange { entity, values: [(QuotaKey::ProducedBytes, Rate::new(1.0))].into() });
        let (meters, limit) =
            (QuotaMeters::default(), table.of_client(QuotaKey::ProducedBytes, "", "").unwrap());
        let charge = |amount| meters.charge(limit.clone(), amount, Instant::now());
        let counts = vec![Cell::new(0); producers];
        let produce = async |count: &Cell<u64>| {
            let mut throttle = Throttle::new();
            loop {
                if throttle.wait_for_turn(|| charge(0.0), true).await.is_ok() {
                    throttle.next_turn(charge(1.0));
                    count.set(count.get() + 1);
                }
                if reconnects {
                    throttle = Throttle::new();
                }
            }
        };
        let all = join_all(counts.iter().map(produce));
        tokio::time::timeout(Duration::from_secs(seconds), all).await.expect_err("they never end");
        counts.iter().map(Cell::get).collect()
    }

    #[tokio::test(start_paused = true)]
    async fn any_number_of_producers_keep_to_their_shared_quota_and_all_get_turns() {
        for producers in [1, 40, 400] {
            let counts = requests(producers, 1500, false).await;
            let total: u64 = counts.iter().sum();
            assert!((1500..=1511 + producers as u64).contains(&total), "{producers}: {total}");
            assert!(counts.iter().all(|count| *count >= 2), "{counts:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn new_connections_do_not_escape_the_quota() {
        let total: u64 = requests(40, 600, true).await.iter().sum();
        assert!((600..=611 + LONGEST_TOLD.as_secs()).contains(&total), "{total}");
    }
}
