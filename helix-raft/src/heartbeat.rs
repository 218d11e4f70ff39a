//! Heartbeats between nodes. They show which nodes are alive, in which incarnation, and whether two nodes
//! agree on the leaders of their groups.
//!
//! There is one instance per node, whatever the number of groups and shards. The caller passes the time in
//! milliseconds of a monotonic clock.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::digest::DigestSource;
use crate::mismatches::{DigestMismatches, DigestPair};
use crate::peers::Liveness;
use crate::types::{BUCKETS, Bucket, Incarnation, ReplicaId};

/// Settings of [`Heartbeats`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HeartbeatOptions {
    /// This replica.
    pub me: ReplicaId,
    /// How many times its process has started.
    pub incarnation: Incarnation,
    /// The time between two heartbeats to a peer.
    pub interval_ms: u64,
    /// The time without any message after which a peer counts as gone.
    pub timeout_ms: u64,
}

/// The message that a node sends to every other node several times per election timeout.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Heartbeat {
    /// The sender's incarnation.
    pub incarnation: Incarnation,
    /// The receiver's incarnation, if the sender knows it; otherwise 0.
    pub to_incarnation: Incarnation,
    /// Sequence number of this heartbeat.
    pub sequence: u64,
    /// When it was sent, by the sender's clock. The response repeats it.
    pub sent_ms: u64,
    /// The digests of the groups that the sender leads and the receiver is a member of, by bucket, without
    /// zeros.
    pub digests: Vec<(u8, u64)>,
}

/// The response to a heartbeat.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HeartbeatResponse {
    /// The incarnation of the responding node.
    pub incarnation: Incarnation,
    /// Incarnation of the process that sent the heartbeat.
    pub to_incarnation: Incarnation,
    /// Sequence number of the heartbeat.
    pub sequence: u64,
    /// `sent_ms` of the heartbeat.
    pub echo_sent_ms: u64,
    /// Buckets whose digests have differed for some heartbeats.
    pub differing: Vec<u8>,
}

/// A bucket for [`MultiRaft::wake`](crate::MultiRaft::wake) of the shards.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Wake {
    /// The node whose digest differs.
    pub replica: ReplicaId,
    /// The bucket.
    pub bucket: Bucket,
}

/// News that the driver must pass to all shards.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HeartbeatEvent {
    /// For [`MultiRaft::peer_liveness`](crate::MultiRaft::peer_liveness).
    Liveness(ReplicaId, Liveness),
    /// For [`MultiRaft::peer_incarnation`](crate::MultiRaft::peer_incarnation).
    Incarnation(ReplicaId, Incarnation),
}

#[derive(Clone, Debug)]
struct Peer {
    incarnation: Incarnation,
    /// When the last message of the peer arrived, or when it was added, so that it gets a full timeout to
    /// respond.
    heard_ms: Option<u64>,
    /// When the last heartbeat that the peer has responded to was sent.
    answered_ms: Option<u64>,
    reported: Option<Liveness>,
    next_due_ms: u64,
    sequence: u64,
    sequence_seen: u64,
    mismatches: DigestMismatches,
}

/// The heartbeats between one node and all others.
#[derive(Clone, Debug)]
pub struct Heartbeats {
    options: HeartbeatOptions,
    peers: BTreeMap<ReplicaId, Peer>,
    events: Vec<HeartbeatEvent>,
}

impl Heartbeats {
    /// Creates the heartbeats of a node without peers.
    pub const fn new(options: HeartbeatOptions) -> Heartbeats {
        Heartbeats { options, peers: BTreeMap::new(), events: Vec::new() }
    }

    /// Starts to exchange heartbeats with `replica`. It counts as live until the first timeout.
    pub fn add_peer(&mut self, now_ms: u64, replica: ReplicaId) {
        self.peers.entry(replica).or_insert(Peer {
            incarnation: Incarnation::UNKNOWN,
            heard_ms: Some(now_ms),
            answered_ms: Some(now_ms),
            reported: None,
            next_due_ms: now_ms,
            sequence: 0,
            sequence_seen: 0,
            mismatches: DigestMismatches::default(),
        });
    }

    /// The liveness of `replica`, if it is known.
    pub fn liveness(&self, replica: ReplicaId) -> Option<Liveness> {
        self.peers.get(&replica)?.reported
    }

    /// The latest known incarnation of `replica`; otherwise 0.
    pub fn incarnation(&self, replica: ReplicaId) -> Incarnation {
        self.peers.get(&replica).map_or(Incarnation::UNKNOWN, |peer| peer.incarnation)
    }

    /// Advances the clock and returns the heartbeats that are due.
    pub fn tick(&mut self, now_ms: u64, digests: &dyn DigestSource) -> Vec<(ReplicaId, Heartbeat)> {
        let mut due = Vec::new();
        for (replica, peer) in &mut self.peers {
            if now_ms >= peer.next_due_ms {
                peer.next_due_ms = now_ms + self.options.interval_ms;
                peer.sequence += 1;
                due.push((*replica, heartbeat(&self.options, peer, now_ms, led_digests(digests, *replica))));
            }
            report_liveness(&self.options, &mut self.events, *replica, peer, now_ms);
        }
        due
    }

    /// An extra heartbeat whose response proves that the process of `replica` is alive now; `None` if
    /// `replica` is not a peer. It repeats the last sequence number and carries no digests, so the receiver
    /// does not compare any.
    pub fn probe(&mut self, now_ms: u64, replica: ReplicaId) -> Option<Heartbeat> {
        self.peers.get(&replica).map(|peer| heartbeat(&self.options, peer, now_ms, Vec::new()))
    }

    /// When the last heartbeat that `replica` has responded to was sent. `None` if there was no response
    /// since `replica` was last gone.
    pub fn answered_ms(&self, replica: ReplicaId) -> Option<u64> {
        self.peers.get(&replica)?.answered_ms
    }

    /// Handles a heartbeat. Returns the response and the buckets to wake on this side. There is no response
    /// to a process that is gone, to a message for a previous process of this node, or to a node that is not
    /// a peer.
    pub fn on_heartbeat(
        &mut self,
        now_ms: u64,
        from: ReplicaId,
        heartbeat: &Heartbeat,
        digests: &dyn DigestSource,
    ) -> (Option<HeartbeatResponse>, Vec<Wake>) {
        let addressee = heartbeat.to_incarnation;
        if addressee != Incarnation::UNKNOWN && addressee != self.options.incarnation {
            // The heartbeat is for a previous process of this node. The sender's incarnation still counts:
            // otherwise two nodes that each know the other's previous process would never accept a heartbeat
            // again.
            self.observe_incarnation(from, heartbeat.incarnation);
            return (None, Vec::new());
        }
        if !self.on_message(now_ms, from, heartbeat.incarnation) {
            return (None, Vec::new());
        }
        let Some(peer) = self.peers.get_mut(&from) else { return (None, Vec::new()) };
        let mut buckets = Vec::new();
        if heartbeat.sequence > peer.sequence_seen {
            peer.sequence_seen = heartbeat.sequence;
            peer.mismatches.group_count = digests.group_count();
            buckets = peer.mismatches.observe(&differing_buckets(digests, from, &heartbeat.digests));
        }
        let response = HeartbeatResponse {
            incarnation: self.options.incarnation,
            to_incarnation: heartbeat.incarnation,
            sequence: heartbeat.sequence,
            echo_sent_ms: heartbeat.sent_ms,
            differing: buckets.iter().map(|bucket| bucket.0).collect(),
        };
        (Some(response), wakes(from, buckets))
    }

    /// Handles a response. Returns the buckets to wake on this side.
    pub fn on_response(&mut self, now_ms: u64, from: ReplicaId, response: &HeartbeatResponse) -> Vec<Wake> {
        if response.to_incarnation != self.options.incarnation
            || !self.on_message(now_ms, from, response.incarnation)
        {
            return Vec::new();
        }
        if let Some(peer) = self.peers.get_mut(&from) {
            let sent_ms = response.echo_sent_ms.min(now_ms);
            peer.answered_ms = peer.answered_ms.max(Some(sent_ms));
            report_liveness(&self.options, &mut self.events, from, peer, now_ms);
        }
        let buckets =
            response.differing.iter().copied().filter(|bucket| *bucket < BUCKETS).map(Bucket).collect();
        wakes(from, buckets)
    }

    /// A connection to `replica` was refused: its node is up, but its process is not.
    pub fn refused(&mut self, now_ms: u64, replica: ReplicaId) {
        if let Some(peer) = self.peers.get_mut(&replica) {
            peer.heard_ms = None;
            peer.answered_ms = None;
            report_liveness(&self.options, &mut self.events, replica, peer, now_ms);
        }
    }

    /// Takes the news for all shards, oldest first.
    pub fn take_events(&mut self) -> Vec<HeartbeatEvent> {
        std::mem::take(&mut self.events)
    }

    fn observe_incarnation(&mut self, from: ReplicaId, incarnation: Incarnation) {
        let Some(peer) = self.peers.get_mut(&from).filter(|peer| incarnation > peer.incarnation) else {
            return;
        };
        peer.incarnation = incarnation;
        peer.sequence_seen = 0;
        peer.mismatches = DigestMismatches::default();
        self.events.push(HeartbeatEvent::Incarnation(from, incarnation));
    }

    /// Records a message from `from`. Returns `false` if its process is gone or if it is not a peer.
    fn on_message(&mut self, now_ms: u64, from: ReplicaId, incarnation: Incarnation) -> bool {
        self.observe_incarnation(from, incarnation);
        let Some(peer) = self.peers.get_mut(&from).filter(|peer| peer.incarnation == incarnation) else {
            return false;
        };
        peer.heard_ms = Some(now_ms);
        report_liveness(&self.options, &mut self.events, from, peer, now_ms);
        true
    }
}

fn heartbeat(options: &HeartbeatOptions, peer: &Peer, sent_ms: u64, digests: Vec<(u8, u64)>) -> Heartbeat {
    Heartbeat {
        incarnation: options.incarnation,
        to_incarnation: peer.incarnation,
        sequence: peer.sequence,
        sent_ms,
        digests,
    }
}

fn report_liveness(
    options: &HeartbeatOptions,
    events: &mut Vec<HeartbeatEvent>,
    replica: ReplicaId,
    peer: &mut Peer,
    now_ms: u64,
) {
    let recent = |at: Option<u64>| at.is_some_and(|at| now_ms.saturating_sub(at) < options.timeout_ms);
    let liveness = Liveness { heard: recent(peer.heard_ms), round_trip: recent(peer.answered_ms) };
    // The shards assume that a peer is live until they hear otherwise.
    let before = peer.reported.unwrap_or(Liveness { heard: true, round_trip: true });
    if liveness != before {
        events.push(HeartbeatEvent::Liveness(replica, liveness));
    }
    peer.reported = Some(liveness);
}

fn led_digests(digests: &dyn DigestSource, to: ReplicaId) -> Vec<(u8, u64)> {
    (0..BUCKETS).zip(digests.led_digests(to)).filter(|(_, digest)| *digest != 0).collect()
}

fn differing_buckets(
    digests: &dyn DigestSource,
    leader: ReplicaId,
    theirs: &[(u8, u64)],
) -> BTreeMap<Bucket, DigestPair> {
    let mut led = [0; BUCKETS as usize];
    for &(bucket, digest) in theirs.iter().filter(|(bucket, _)| *bucket < BUCKETS) {
        led[usize::from(bucket)] = digest;
    }
    let pairs = led.into_iter().zip(digests.followed_digests(leader));
    Bucket::all().zip(pairs).filter(|(_, (led, followed))| led != followed).collect()
}

fn wakes(replica: ReplicaId, buckets: Vec<Bucket>) -> Vec<Wake> {
    buckets.into_iter().map(|bucket| Wake { replica, bucket }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The digests of bucket 3, as leader and as follower.
    #[derive(Default)]
    struct Fixed {
        led: u64,
        followed: u64,
    }

    impl DigestSource for Fixed {
        fn led_digest(&self, _: ReplicaId, bucket: Bucket) -> u64 {
            if bucket == Bucket(3) { self.led } else { 0 }
        }

        fn followed_digest(&self, _: ReplicaId, bucket: Bucket) -> u64 {
            if bucket == Bucket(3) { self.followed } else { 0 }
        }
    }

    #[test]
    fn a_probe_gets_a_response_and_wakes_no_group() {
        let mut one = heartbeats(ONE, 5, TWO, 0);
        let mut two = heartbeats(TWO, 7, ONE, 0);
        let leads = Fixed { led: 1, followed: 0 };
        let (_, usual) = one.tick(0, &leads).remove(0);
        let (response, woken) = two.on_heartbeat(1, ONE, &usual, &Fixed::default());
        assert!(woken.is_empty(), "a single mismatch may be a change in flight");
        one.on_response(2, TWO, &response.unwrap());
        assert_eq!(one.answered_ms(TWO), Some(0));
        let probe = one.probe(50, TWO).unwrap();
        let (response, woken) = two.on_heartbeat(51, ONE, &probe, &Fixed::default());
        assert!(woken.is_empty(), "it differs for the second time, but a probe is not compared");
        one.on_response(52, TWO, &response.unwrap());
        assert_eq!(one.answered_ms(TWO), Some(50));
        assert!(one.probe(60, ReplicaId(9)).is_none());
    }

    const ONE: ReplicaId = ReplicaId(1);
    const TWO: ReplicaId = ReplicaId(2);

    fn heartbeats(me: ReplicaId, incarnation: u64, peer: ReplicaId, now_ms: u64) -> Heartbeats {
        let options =
            HeartbeatOptions { me, incarnation: Incarnation(incarnation), interval_ms: 100, timeout_ms: 500 };
        let mut heartbeats = Heartbeats::new(options);
        heartbeats.add_peer(now_ms, peer);
        heartbeats
    }

    fn exchange(
        now_ms: u64,
        one: &mut Heartbeats,
        two: &mut Heartbeats,
        led: &Fixed,
        followed: &Fixed,
    ) -> Vec<Wake> {
        let mut woken = Vec::new();
        for (_, heartbeat) in one.tick(now_ms, led) {
            let (response, wakes) = two.on_heartbeat(now_ms, ONE, &heartbeat, followed);
            woken.extend(wakes);
            if let Some(response) = response {
                woken.extend(one.on_response(now_ms, TWO, &response));
            }
        }
        woken
    }

    #[test]
    fn a_silent_peer_is_reported_once_after_the_timeout() {
        let mut one = heartbeats(ONE, 1, TWO, 0);
        for now_ms in (0..500).step_by(100) {
            assert_eq!(one.tick(now_ms, &Fixed::default()).len(), 1);
            assert_eq!(one.take_events(), []);
        }
        one.tick(500, &Fixed::default());
        let gone = Liveness { heard: false, round_trip: false };
        assert_eq!(one.take_events(), [HeartbeatEvent::Liveness(TWO, gone)]);
        one.tick(2000, &Fixed::default());
        assert_eq!(one.take_events(), []);
    }

    #[test]
    fn a_one_way_connection_is_heard_without_a_round_trip() {
        let mut one = heartbeats(ONE, 1, TWO, 0);
        let mut two = heartbeats(TWO, 1, ONE, 0);
        for now_ms in (0..=600).step_by(100) {
            for (_, heartbeat) in one.tick(now_ms, &Fixed::default()) {
                // Its responses are lost.
                assert!(two.on_heartbeat(now_ms, ONE, &heartbeat, &Fixed::default()).0.is_some());
            }
            two.tick(now_ms, &Fixed::default());
        }
        assert_eq!(two.liveness(ONE), Some(Liveness { heard: true, round_trip: false }));
        assert_eq!(one.liveness(TWO), Some(Liveness { heard: false, round_trip: false }));
    }

    #[test]
    fn an_old_response_proves_no_contact() {
        let mut one = heartbeats(ONE, 1, TWO, 0);
        let mut two = heartbeats(TWO, 1, ONE, 0);
        let (_, heartbeat) = one.tick(0, &Fixed::default()).remove(0);
        let (response, _) = two.on_heartbeat(0, ONE, &heartbeat, &Fixed::default());
        one.on_response(700, TWO, &response.unwrap());
        assert_eq!(one.liveness(TWO), Some(Liveness { heard: true, round_trip: false }));
    }

    #[test]
    fn a_refused_connection_marks_the_peer_as_gone_at_once() {
        let mut one = heartbeats(ONE, 1, TWO, 0);
        let mut two = heartbeats(TWO, 1, ONE, 0);
        exchange(100, &mut one, &mut two, &Fixed::default(), &Fixed::default());
        one.take_events();
        one.refused(150, TWO);
        let gone = Liveness { heard: false, round_trip: false };
        assert_eq!(one.take_events(), [HeartbeatEvent::Liveness(TWO, gone)]);
    }

    #[test]
    fn a_mismatch_wakes_the_bucket_when_it_is_seen_twice_in_a_row() {
        let mut one = heartbeats(ONE, 1, TWO, 0);
        let mut two = heartbeats(TWO, 1, ONE, 0);
        let (led, same, differs) =
            (Fixed { led: 7, followed: 0 }, Fixed { led: 0, followed: 7 }, Fixed { led: 0, followed: 8 });
        let both = [Wake { replica: ONE, bucket: Bucket(3) }, Wake { replica: TWO, bucket: Bucket(3) }];
        assert_eq!(exchange(0, &mut one, &mut two, &led, &differs), []);
        assert_eq!(exchange(100, &mut one, &mut two, &led, &same), []);
        assert_eq!(exchange(200, &mut one, &mut two, &led, &differs), []);
        assert_eq!(exchange(300, &mut one, &mut two, &led, &differs), both);
        for at_ms in [400, 500, 600] {
            assert_eq!(
                exchange(at_ms, &mut one, &mut two, &led, &differs),
                [],
                "the next wake takes more heartbeats"
            );
        }
        assert_eq!(exchange(700, &mut one, &mut two, &led, &differs), both);
    }

    #[test]
    fn a_duplicate_heartbeat_is_not_compared_again() {
        let mut one = heartbeats(ONE, 1, TWO, 0);
        let mut two = heartbeats(TWO, 1, ONE, 0);
        let (_, heartbeat) = one.tick(0, &Fixed { led: 7, followed: 0 }).remove(0);
        for _ in 0..3 {
            assert_eq!(two.on_heartbeat(0, ONE, &heartbeat, &Fixed::default()).1, []);
        }
    }

    #[test]
    fn a_new_incarnation_is_reported_and_replaces_the_old_one() {
        let mut old = heartbeats(ONE, 1, TWO, 0);
        let mut new = heartbeats(ONE, 2, TWO, 0);
        let mut two = heartbeats(TWO, 1, ONE, 0);
        exchange(0, &mut old, &mut two, &Fixed::default(), &Fixed::default());
        assert_eq!(two.take_events(), [HeartbeatEvent::Incarnation(ONE, Incarnation(1))]);
        exchange(0, &mut new, &mut two, &Fixed::default(), &Fixed::default());
        assert_eq!(two.take_events(), [HeartbeatEvent::Incarnation(ONE, Incarnation(2))]);
        assert_eq!(two.incarnation(ONE), Incarnation(2));
        let (_, late) = old.tick(100, &Fixed::default()).remove(0);
        assert_eq!(two.on_heartbeat(100, ONE, &late, &Fixed::default()).0, None);
    }

    #[test]
    fn two_restarted_nodes_learn_each_others_incarnation() {
        let (mut one, mut two) = (heartbeats(ONE, 2, TWO, 0), heartbeats(TWO, 2, ONE, 0));
        let (_, late) = heartbeats(TWO, 1, ONE, 0).tick(0, &Fixed::default()).remove(0);
        one.on_heartbeat(0, TWO, &late, &Fixed::default());
        let (_, late) = heartbeats(ONE, 1, TWO, 0).tick(0, &Fixed::default()).remove(0);
        two.on_heartbeat(0, ONE, &late, &Fixed::default());
        for now_ms in [100, 200] {
            exchange(now_ms, &mut one, &mut two, &Fixed::default(), &Fixed::default());
            for (_, heartbeat) in two.tick(now_ms, &Fixed::default()) {
                one.on_heartbeat(now_ms, TWO, &heartbeat, &Fixed::default());
            }
        }
        assert_eq!((one.incarnation(TWO), two.incarnation(ONE)), (Incarnation(2), Incarnation(2)));
    }

    #[test]
    fn unknown_buckets_in_a_response_are_ignored() {
        let mut one = heartbeats(ONE, 1, TWO, 0);
        let differing = vec![BUCKETS - 1, BUCKETS, u8::MAX];
        let response = HeartbeatResponse {
            incarnation: Incarnation(1),
            to_incarnation: Incarnation(1),
            sequence: 0,
            echo_sent_ms: 0,
            differing,
        };
        assert_eq!(one.on_response(0, TWO, &response), [Wake { replica: TWO, bucket: Bucket(BUCKETS - 1) }]);
    }
}
