//! Paces the records of moving partitions, so that they leave disk, network and memory to clients.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use helix_platform::config::live::LiveConfig;
use helix_platform::ops::metrics::Metrics;
use helix_raft::ReplicaId;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use super::pace::MovePace;
use crate::cluster::ClusterLink;

/// A changed rate takes effect after this long at the latest.
const LONGEST_PAUSE: Duration = Duration::from_millis(200);
/// Unused time is made up for up to this much, because timers are late.
const SLACK: Duration = Duration::from_millis(20);
/// The entries of clients may have to wait for one such read.
const MAX_READ_BYTES: u64 = 1 << 20;
const QUEUE_PAUSE: Duration = Duration::from_millis(2);
/// Moves fill at most this fraction of a send queue. A full one would drop the entries for voters too.
const QUEUE_SHARE: usize = 4;
/// The speed is that of about this much of the recent past.
const SPEED_WINDOW: Duration = Duration::from_secs(5);

/// The pace of all moves of a node.
#[derive(Debug)]
pub struct Throttle {
    config: Arc<LiveConfig>,
    cluster: ClusterLink,
    metrics: Arc<Metrics>,
    /// The rate in bytes per second that the receivers take from this node.
    receivers_rate: AtomicU64,
    sending: Bucket,
    fetching: Bucket,
    speed: Mutex<Speed>,
    pace: Mutex<MovePace>,
}

/// The bytes that have passed too early, and when that was computed. Callers take turns.
#[derive(Debug)]
pub struct Bucket(tokio::sync::Mutex<(f64, Instant)>);

/// The permission to pass some bytes. Others wait until it is dropped.
pub(crate) struct Turn<'a>(tokio::sync::MutexGuard<'a, (f64, Instant)>);

impl Turn<'_> {
    pub(crate) fn charge(mut self, bytes: usize) {
        self.0.0 += bytes as f64;
    }
}

/// The bytes sent so far, and what they were at two earlier moments.
#[derive(Debug)]
struct Speed {
    total_bytes: u64,
    marks: [(u64, Instant); 2],
}

impl Bucket {
    pub fn new() -> Self {
        Self(tokio::sync::Mutex::new((0.0, Instant::now())))
    }

    pub async fn pass(&self, bytes: usize, rate: impl Fn() -> Option<u64>) {
        if let Some(turn) = self.turn(rate).await {
            turn.charge(bytes);
        }
    }

    /// Waits until nothing has passed too early. `None` if there is no limit.
    async fn turn(&self, rate: impl Fn() -> Option<u64>) -> Option<Turn<'_>> {
        let mut turn = self.0.lock().await;
        while let Some(rate) = rate().map(|rate| rate as f64) {
            let (before, at) = *turn;
            let debt = (before - rate * at.elapsed().as_secs_f64()).max(-rate * SLACK.as_secs_f64());
            *turn = (debt, Instant::now());
            if debt <= 0.0 {
                return Some(Turn(turn));
            }
            sleep(Duration::from_secs_f64((debt / rate).clamp(0.001, LONGEST_PAUSE.as_secs_f64()))).await;
        }
        None
    }
}

impl Speed {
    fn add(&mut self, bytes: u64) {
        let now = (self.total_bytes, Instant::now());
        match self.marks[1].1.elapsed() {
            idle if idle > 2 * SPEED_WINDOW => self.marks = [now; 2],
            age if age > SPEED_WINDOW => self.marks = [self.marks[1], now],
            _ => {}
        }
        self.total_bytes += bytes;
    }
}

impl Throttle {
    pub fn new(config: Arc<LiveConfig>, cluster: ClusterLink, metrics: Arc<Metrics>) -> Self {
        Self {
            config,
            cluster,
            metrics,
            receivers_rate: AtomicU64::new(u64::MAX),
            sending: Bucket::new(),
            pace: Mutex::new(MovePace::new(Instant::now())),
            fetching: Bucket::new(),
            speed: Mutex::new(Speed { total_bytes: 0, marks: [(0, Instant::now()); 2] }),
        }
    }

    /// `None` if no receiver has a limit.
    pub fn set_receivers_rate(&self, bytes_per_s: Option<u64>) {
        self.receivers_rate.store(bytes_per_s.unwrap_or(u64::MAX).max(1), Ordering::Relaxed);
    }

    fn send_rate(&self) -> Option<u64> {
        let of_receivers = Some(self.receivers_rate.load(Ordering::Relaxed)).filter(|rate| *rate < u64::MAX);
        of_receivers.into_iter().chain(self.config.get().move_send_rate()).min()
    }

    /// Learns how long producers wait without moves.
    pub(crate) fn observe(&self) {
        self.pace.lock().observe(Instant::now(), self.metrics.produce_totals(), false);
    }

    fn yielding(&self, limit_bytes_per_s: u64) -> u64 {
        let mut pace = self.pace.lock();
        pace.observe(Instant::now(), self.metrics.produce_totals(), true);
        pace.rate(limit_bytes_per_s)
    }

    /// How much to read at a time. At a low rate, other partitions would wait long after a large read.
    pub(crate) fn read_bytes(&self) -> usize {
        let Some(rate) = self.send_rate() else { return MAX_READ_BYTES as usize };
        let is_yielding = self.pace.lock().rate(rate) < rate;
        (rate / 8).clamp(1, if is_yielding { MAX_READ_BYTES / 4 } else { MAX_READ_BYTES }) as usize
    }

    /// Waits until these bytes may be sent.
    pub(crate) async fn send(&self, to: ReplicaId, bytes: usize) {
        self.sending.pass(bytes, || self.send_rate().map(|limit| self.yielding(limit))).await;
        while self.cluster.queued_bytes(to) > self.config.get().memory().send_queue_bytes / QUEUE_SHARE {
            sleep(QUEUE_PAUSE).await;
        }
        self.speed.lock().add(bytes as u64);
        self.metrics.move_sent(bytes);
    }

    /// Waits until more may be fetched.
    pub(crate) async fn fetch_turn(&self) -> Option<Turn<'_>> {
        self.fetching.turn(|| self.config.get().move_fetch_rate()).await
    }

    /// Shows in the metrics how far the moves are that this node leads.
    pub fn show(&self, partitions: usize, bytes_left: u64) {
        self.metrics.moves(partitions, bytes_left, self.bytes_per_s());
    }

    /// The recent speed of sending.
    pub fn bytes_per_s(&self) -> u64 {
        let mut speed = self.speed.lock();
        speed.add(0);
        let (before, at) = speed.marks[0];
        ((speed.total_bytes - before) as f64 / at.elapsed().as_secs_f64().max(1.0)) as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn bytes_pass_at_the_rate_in_force() {
        let (bucket, rate, begun) = (Bucket::new(), AtomicU64::new(1000), Instant::now());
        let pass = |bytes| bucket.pass(bytes, || Some(rate.load(Ordering::Relaxed)));
        for _ in 0..11 {
            pass(500).await;
        }
        assert_eq!(begun.elapsed().as_secs_f64().round() as u64, 5, "in simulated time");
        pass(1_000_000).await;
        let raise = async {
            sleep(Duration::from_secs(3)).await;
            rate.store(1_000_000, Ordering::Relaxed);
        };
        tokio::join!(pass(1), raise);
        assert_eq!(begun.elapsed().as_secs(), 9);
    }
}
