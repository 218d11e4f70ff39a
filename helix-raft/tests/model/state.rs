//! The state of the model: the replicas, what they know of each other, and the acknowledged entries.

use crate::directories::Directory;
use crate::wal::{Body, Entry, Wal};

/// The fourth replica, which replaces another one.
pub(crate) const NEWCOMER: u8 = 3;

/// A set of replicas.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct Set(u8);

impl Set {
    pub(crate) const NONE: Set = Set(0);
    pub(crate) const FOUNDERS: Set = Set(0b111);

    pub(crate) const fn of(replica: u8) -> Set {
        Set(1 << replica)
    }

    pub(crate) const fn with(self, replica: u8) -> Set {
        Set(self.0 | 1 << replica)
    }

    pub(crate) const fn without(self, replica: u8) -> Set {
        Set(self.0 & !(1 << replica))
    }

    pub(crate) const fn union(self, other: Set) -> Set {
        Set(self.0 | other.0)
    }

    pub(crate) const fn contains(self, replica: u8) -> bool {
        self.0 & 1 << replica != 0
    }

    pub(crate) fn iter(self) -> impl Iterator<Item = u8> {
        (0..=NEWCOMER).filter(move |replica| self.contains(*replica))
    }

    pub(crate) fn subsets(self) -> impl Iterator<Item = Set> {
        (0..=self.0).filter(move |set| set & !self.0 == 0).map(Set)
    }

    const fn is_majority_of(self, voters: Set) -> bool {
        2 * (self.0 & voters.0).count_ones() > voters.0.count_ones()
    }
}

impl std::fmt::Debug for Set {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_set().entries(self.iter()).finish()
    }
}

/// The voters: both halves of a joint configuration, or the same set twice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Configuration {
    pub(crate) halves: [Set; 2],
}

impl Configuration {
    pub(crate) fn all(self) -> Set {
        self.halves[0].union(self.halves[1])
    }

    pub(crate) fn is_majority(self, set: Set) -> bool {
        self.halves.iter().all(|half| set.is_majority_of(*half))
    }
}

/// One replica: the state of its disk and of its process.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Replica {
    /// Its disk is lost, and the replica with it.
    pub(crate) lost: bool,
    pub(crate) term: u8,
    pub(crate) vote: Option<u8>,
    /// The durable mark that its log may lack acknowledged entries.
    pub(crate) recovering: bool,
    pub(crate) wal: Wal,
    pub(crate) directory: Directory,
    pub(crate) leading: Option<Leading>,
}

/// The state that only a leader keeps.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Leading {
    pub(crate) commit: u8,
    /// The last index at the election, if too few voters were verified.
    pub(crate) unclean_last: Option<u8>,
    pub(crate) peers: [Peer; 4],
}

/// What a leader knows of another replica.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Peer {
    /// The highest index that an earlier process acknowledged and then lost, if the leader may still count
    /// it; otherwise 0.
    pub(crate) stale_ack: u8,
    /// The index through which the log of this recovering replica must match.
    pub(crate) verify_through: Option<u8>,
}

/// A leader.
#[derive(Clone, Copy)]
pub(crate) struct Leader<'a> {
    pub(crate) id: u8,
    pub(crate) replica: &'a Replica,
    pub(crate) leading: &'a Leading,
}

impl<'a> Leader<'a> {
    pub(crate) fn log(self) -> &'a [Entry] {
        self.replica.wal.log()
    }

    pub(crate) fn peer(self, id: u8) -> &'a Peer {
        &self.leading.peers[usize::from(id)]
    }

    /// Whether it has committed an entry of its own term.
    pub(crate) fn is_ready(self) -> bool {
        let committed = &self.log()[..usize::from(self.leading.commit)];
        committed.iter().any(|entry| entry.term == self.replica.term)
    }

    /// The highest index through which the terms in its log and that of `follower` match.
    pub(crate) fn agrees_through(self, follower: &Replica) -> u8 {
        let pairs = self.log().iter().zip(follower.wal.log());
        pairs.take_while(|(ours, theirs)| ours.term == theirs.term).count() as u8
    }

    /// Whether `follower` accepts its messages.
    pub(crate) fn reaches(self, follower: &Replica) -> bool {
        let rival = follower.leading.is_some() && follower.term == self.replica.term;
        !follower.lost && !follower.directory.offline && follower.term <= self.replica.term && !rival
    }
}

/// An entry that was committed and acknowledged in `term`.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Acknowledged {
    pub(crate) entry: Entry,
    pub(crate) term: u8,
}

/// How many faults of each kind may still happen, over all replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Faults {
    /// A process crashes; the page cache survives.
    pub(crate) process: u8,
    /// A machine loses power.
    pub(crate) machine: u8,
    /// A disk is replaced by an empty one.
    pub(crate) disk: u8,
}

/// The state of the whole cluster.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct State {
    pub(crate) replicas: Vec<Replica>,
    /// The voter that the newcomer replaces.
    pub(crate) outgoing: u8,
    /// The entries that clients know to be committed, from index 1 on.
    pub(crate) acknowledged: Vec<Acknowledged>,
    /// The highest acknowledged index that a refill has discarded.
    pub(crate) discarded: u8,
    /// Two different entries were committed at one index.
    pub(crate) conflict: bool,
    /// Two replicas were elected in one term.
    pub(crate) rivals: bool,
    /// The faults that may still happen.
    pub(crate) faults: Faults,
}

impl State {
    pub(crate) fn replica(&self, id: u8) -> &Replica {
        &self.replicas[usize::from(id)]
    }

    pub(crate) fn replica_mut(&mut self, id: u8) -> &mut Replica {
        &mut self.replicas[usize::from(id)]
    }

    pub(crate) fn ids(&self) -> impl Iterator<Item = u8> + use<> {
        0..self.replicas.len() as u8
    }

    pub(crate) fn live(&self) -> impl Iterator<Item = u8> {
        self.ids().filter(|id| !self.replica(*id).lost && !self.replica(*id).directory.offline)
    }

    pub(crate) fn leaders(&self) -> impl Iterator<Item = Leader<'_>> {
        self.ids().filter_map(|id| {
            let replica = self.replica(id);
            replica.leading.as_ref().map(|leading| Leader { id, replica, leading })
        })
    }

    pub(crate) fn leader(&self, id: u8) -> Option<Leader<'_>> {
        self.leaders().find(|leader| leader.id == id)
    }

    /// What `leader` knows of `peer`, if it leads.
    pub(crate) fn peer_mut(&mut self, leader: u8, peer: u8) -> Option<&mut Peer> {
        let leading = self.replica_mut(leader).leading.as_mut();
        leading.map(|leading| &mut leading.peers[usize::from(peer)])
    }

    /// A new process drops the messages that would have verified the old one.
    pub(crate) fn forget_verification(&mut self, id: u8) {
        for leader in self.ids() {
            if let Some(peer) = self.peer_mut(leader, id) {
                peer.verify_through = None;
            }
        }
    }

    /// The index through which a replica holds the acknowledged entries.
    pub(crate) fn acknowledged_on(&self, id: u8) -> u8 {
        let pairs = self.acknowledged.iter().zip(self.replica(id).wal.log());
        pairs.take_while(|(one, entry)| one.entry == **entry).count() as u8
    }

    /// The configuration that `body` puts in force.
    fn configuration_by(&self, body: Body) -> Configuration {
        let replaced = Set::FOUNDERS.without(self.outgoing).with(NEWCOMER);
        let halves = match body {
            Body::Data | Body::Learner => [Set::FOUNDERS; 2],
            Body::Joint => [Set::FOUNDERS, replaced],
            Body::Replaced => [replaced; 2],
        };
        Configuration { halves }
    }

    /// The configuration in force at the end of `log`.
    pub(crate) fn configuration(&self, log: &[Entry]) -> Configuration {
        self.configuration_by(last_change(log).1)
    }

    /// Whether the last configuration in `log` allows `replica` to campaign.
    pub(crate) fn may_campaign(&self, replica: u8, log: &[Entry]) -> bool {
        let has_members = !self.replica(replica).directory.emptied || last_change(log).0 > 0;
        has_members && (replica != NEWCOMER || matches!(last_change(log).1, Body::Joint | Body::Replaced))
    }

    pub(crate) fn is_verified(&self, replica: u8) -> bool {
        let replica = self.replica(replica);
        !replica.lost && !replica.recovering
    }
}

/// Index and body of the last entry that changed the configuration; `Data` at 0 if there is none.
pub(crate) fn last_change(log: &[Entry]) -> (u8, Body) {
    let last = log.iter().rposition(|entry| entry.body != Body::Data);
    last.map_or((0, Body::Data), |position| (position as u8 + 1, log[position].body))
}
