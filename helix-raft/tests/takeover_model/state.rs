//! The state of the model: two nodes with several disks each, the cluster's metadata, and what clients know.

/// Disk `d` belongs to node `d % 2`. The first two found the partition; the others are blank.
pub(crate) const DISKS: u8 = 5;
/// How far a takeover moves the term. The model holds fewer than half as many elections.
pub(crate) const JUMP: u8 = 20;

/// The voters, one bit per disk. With two nodes, a joint configuration needs all of its voters too.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Voters {
    pub(crate) disks: u8,
    pub(crate) joint: bool,
}

impl Voters {
    pub(crate) const fn has(self, disk: u8) -> bool {
        self.disks & 1 << disk != 0
    }

    pub(crate) fn iter(self) -> impl Iterator<Item = u8> {
        (0..DISKS).filter(move |disk| self.has(*disk))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Body {
    NoOp,
    /// The record with this number.
    Record(u8),
    Voters(Voters),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Entry {
    pub(crate) term: u8,
    pub(crate) body: Body,
}

/// A takeover as the metadata records it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Takeover {
    pub(crate) term: u8,
    pub(crate) disk: u8,
    pub(crate) forced: bool,
}

/// A takeover on its way to the metadata, with what its proposer knew.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Proposal {
    pub(crate) takeover: Takeover,
    pub(crate) previous: Option<Takeover>,
    pub(crate) assigned: [u8; 2],
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Disk {
    pub(crate) term: u8,
    pub(crate) log: Vec<Entry>,
    /// It leads, and may have sent its last entry without having stored it.
    pub(crate) unstored: bool,
    pub(crate) recovering: bool,
    /// It was reset, and no leader has refilled it.
    pub(crate) emptied: bool,
    pub(crate) forgot_founders: bool,
    pub(crate) leads: bool,
    /// Its process has registered, and so knows the takeovers before that.
    pub(crate) serves: bool,
    /// The last takeover in its copy of the metadata.
    pub(crate) knows: Option<Takeover>,
    /// The term of the last takeover that it has begun.
    pub(crate) begun: u8,
}

impl Disk {
    /// The term and index of the last entry.
    pub(crate) fn last(&self) -> (u8, usize) {
        (self.log.last().map_or(0, |entry| entry.term), self.log.len())
    }

    pub(crate) fn is_superseded(&self) -> bool {
        self.term - self.last().0 >= JUMP / 2
    }

    pub(crate) fn append(&mut self, body: Body) {
        self.log.push(Entry { term: self.term, body });
        self.unstored = self.leads && !matches!(body, Body::Record(_));
    }
}

/// How many more steps of each kind may happen.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Bounds {
    pub(crate) swaps: u8,
    pub(crate) crashes: u8,
    pub(crate) elections: u8,
    pub(crate) writes: u8,
    pub(crate) forces: u8,
    pub(crate) resets: u8,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct State {
    /// The nodes with a replica: 1 or 2.
    pub(crate) replicas: usize,
    pub(crate) disks: [Disk; DISKS as usize],
    /// The disk in each machine.
    pub(crate) mounted: [u8; 2],
    /// The disk of each node in the metadata.
    pub(crate) assigned: [u8; 2],
    pub(crate) takeover: Option<Takeover>,
    pub(crate) proposals: Vec<Proposal>,
    /// The records that were acknowledged and that no operator has given up.
    pub(crate) acknowledged: Vec<Entry>,
    /// The highest term in which a record was acknowledged.
    pub(crate) epoch: u8,
    /// A record was acknowledged in a lower term than an earlier one.
    pub(crate) went_back: bool,
    /// A replica that was reset has won an election before it held any entry.
    pub(crate) led_empty: bool,
    pub(crate) left: Bounds,
}

impl State {
    pub(crate) fn disk(&self, disk: u8) -> &Disk {
        &self.disks[usize::from(disk)]
    }

    pub(crate) fn disk_mut(&mut self, disk: u8) -> &mut Disk {
        &mut self.disks[usize::from(disk)]
    }

    pub(crate) fn running(&self) -> impl Iterator<Item = u8> + use<> {
        self.mounted.into_iter().take(self.replicas)
    }

    pub(crate) fn runs(&self, disk: u8) -> bool {
        self.mounted.contains(&disk)
    }

    pub(crate) fn is_assigned(&self, disk: u8) -> bool {
        self.assigned.contains(&disk)
    }

    /// Whether a disk leads, and its voters have its whole log, so that it can commit more.
    pub(crate) fn is_ready(&self, disk: u8) -> bool {
        let leader = self.disk(disk);
        let follows =
            |voter: &Disk| voter.term == leader.term && voter.log == leader.log && !voter.recovering;
        leader.leads && self.voters(disk).iter().all(|voter| self.runs(voter) && follows(self.disk(voter)))
    }

    /// The configuration in force on a disk. A blank one has none.
    pub(crate) fn voters(&self, disk: u8) -> Voters {
        let in_log = self.disk(disk).log.iter().rev().find_map(|entry| match entry.body {
            Body::Voters(voters) => Some(voters),
            _ => None,
        });
        let founders =
            if disk < 2 && !self.disk(disk).forgot_founders { (1 << self.replicas) - 1 } else { 0 };
        in_log.unwrap_or(Voters { disks: founders, joint: false })
    }
}
