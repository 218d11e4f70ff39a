//! Observes every event of every replica, and passes it to the checks. Each has a file:
//!
//! * Raft: `leaders`, `votes`, `appends`, `quorums` and `applied`.
//! * Disks: `durability`, `recovering`, `sections`, `dirs` and `last_copy`.
//! * Members and losses: `released`, `pairs`, `unclean` and `announced`.
//!
//! `committed`, `holdings` and `shadow` model what the checks compare with.

mod announced;
mod appends;
mod applied;
pub(crate) mod asked;
mod brief;
mod committed;
mod dirs;
mod durability;
mod holdings;
mod last_copy;
mod leaders;
mod machines;
mod pairs;
mod quorums;
mod recovering;
mod released;
mod sections;
mod seen;
mod shadow;
mod unclean;
mod votes;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use bytes::Bytes;
use helix_platform::entry::Command;
use helix_platform::env::{Event, Observer};
use helix_raft::{Entry, GroupId, HardState, Index, Membership, ReplicaId, Role, Term};
use helix_wal::disk::Crash;
use parking_lot::Mutex;

use self::brief::{Brief, mark};
use self::committed::Committed;
use self::holdings::Holdings;
use self::machines::{OfDisk, exchange};
pub(crate) use self::seen::{Path, Seen};
use self::shadow::{Logged, Shadow};
use self::votes::Votes;
use super::network::Place;

/// Observes one process of one node.
pub(crate) struct WitnessOf {
    witness: Arc<Witness>,
    place: Place,
    /// The number of the process. Events of earlier ones are ignored.
    process: u64,
}

impl WitnessOf {
    pub(crate) fn new(witness: Arc<Witness>, place: Place) -> Self {
        let process = witness.inner.lock().process_began(place);
        Self { witness, place, process }
    }
}

impl Observer for WitnessOf {
    fn observe(&self, group: GroupId, event: &Event<'_>) {
        let mut inner = self.witness.inner.lock();
        if inner.processes.get(&self.place) == Some(&self.process) {
            inner.observe(self.place, group, event);
        }
    }

    fn observe_substitute(&self, group: GroupId, entry: &Entry<Command>) {
        self.witness.inner.lock().on_substitute(self.place, group, entry);
    }

    fn observe_path(&self, name: &'static str) {
        self.witness.reach(Path::named(name));
    }
}

/// What a schedule guarantees.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Promises {
    /// Data counts as stored once a majority has synced it.
    pub(crate) synced: bool,
    /// The same holds for a group with one voter.
    pub(crate) only_replica_syncs: bool,
    /// Number of nodes that found the cluster.
    pub(crate) founders: usize,
    /// More machines may lose power at once than the mode survives. Entries that no voter has any more may
    /// then be lost.
    pub(crate) may_lose: bool,
    /// Some topics have one or two replicas.
    pub(crate) few_replicas: bool,
    /// Some of those continue on one of two.
    pub(crate) may_shrink: bool,
}

/// Observes all nodes of a simulation.
pub(crate) struct Witness {
    pub(crate) asked: asked::Asked,
    /// The transactional id with the newest acknowledged record.
    pub(crate) last_writer: Mutex<Option<String>>,
    inner: Mutex<Inner>,
}

struct Inner {
    promises: Promises,
    verdict: Option<String>,
    events: u64,
    fingerprint: u64,
    processes: HashMap<Place, u64>,
    deleted: BTreeSet<GroupId>,
    /// No node will apply the metadata again from its start, so a deleted replica returns only with its vote.
    keeps_deleted_votes: bool,
    replicas: BTreeMap<(Place, GroupId), Replica>,
    /// The replicas and votes on the disk that each machine had before.
    away: BTreeMap<Place, (OfDisk<Replica>, OfDisk<HardState>)>,
    /// The number of voters with which each group began.
    founders: BTreeMap<GroupId, usize>,
    /// The term in which one replica has last continued a group alone, at the risk of a loss. Logs that end
    /// in earlier terms may have diverged.
    diverged_before: BTreeMap<GroupId, Term>,
    votes: Votes,
    holdings: Holdings,
    committed: Committed,
    leaders: HashMap<(GroupId, Term), ReplicaId>,
    /// For each process that serves clients, the first group that was created after its start.
    young_from: BTreeMap<Place, GroupId>,
    lasting: BTreeSet<GroupId>,
    /// The groups of which a replica has been released.
    released: BTreeSet<GroupId>,
    /// The groups that have had a joint configuration with a half of two voters.
    changed_pairs: BTreeSet<GroupId>,
    /// Every configuration that a leader has appended.
    configurations: BTreeMap<GroupId, Vec<(Index, Logged, Membership)>>,
    /// The committed batches of compacted topics.
    payloads: BTreeMap<GroupId, Vec<Bytes>>,
    /// Nodes with bad disks: their replicas may give up.
    may_fail: BTreeSet<Place>,
    /// Nodes that run an earlier release.
    old_releases: BTreeSet<Place>,
    failed: BTreeSet<Place>,
    with_failed_dirs: BTreeSet<Place>,
    /// The replicas of nodes as they were when a directory was lost.
    former: Vec<((Place, GroupId), Replica)>,
    /// Discarded logs, which a failed directory may still have.
    replaced: Vec<((Place, GroupId), Replica)>,
    last_copies: last_copy::LastCopies,
    announced: announced::Announced,
    seen: Seen,
}

/// The state of one replica, according to its events.
#[derive(Clone)]
struct Replica {
    log: Shadow,
    applied: Index,
    recovering: bool,
    /// The worst crash since it was last opened.
    crash: Option<Crash>,
    opened: bool,
    /// The term in which it leads.
    leads: Option<Term>,
    /// Segments of its log were damaged. The log may then end early, if the replica marks it as recovering.
    damaged: bool,
    /// Its last entry is the first one of a takeover.
    takes_over: bool,
    /// Its disk has come back at some time. An operator may have decided without it.
    has_returned: bool,
    /// It is closed, and its partition has moved away. Its log may be gone.
    has_left: bool,
    /// A log directory of its node has failed since it was opened.
    may_lack_cache: bool,
}

/// Whether a node has ended because the cluster uses formats of a later release.
pub(crate) fn is_upgrade_needed(reason: &str) -> bool {
    reason.contains("upgrade this node")
}

impl Witness {
    pub(crate) fn new(promises: Promises) -> Arc<Self> {
        let inner = Inner {
            old_releases: BTreeSet::new(),
            promises,
            verdict: None,
            events: 0,
            fingerprint: 0,
            processes: HashMap::new(),
            deleted: BTreeSet::new(),
            keeps_deleted_votes: false,
            replicas: BTreeMap::new(),
            away: BTreeMap::new(),
            founders: BTreeMap::new(),
            diverged_before: BTreeMap::new(),
            votes: Votes::default(),
            holdings: Holdings::default(),
            committed: Committed::default(),
            leaders: HashMap::new(),
            young_from: BTreeMap::new(),
            lasting: BTreeSet::new(),
            released: BTreeSet::new(),
            changed_pairs: BTreeSet::new(),
            configurations: BTreeMap::new(),
            payloads: BTreeMap::new(),
            may_fail: BTreeSet::new(),
            failed: BTreeSet::new(),
            with_failed_dirs: BTreeSet::new(),
            former: Vec::new(),
            replaced: Vec::new(),
            last_copies: Default::default(),
            announced: Default::default(),
            seen: Seen::default(),
        };
        Arc::new(Self {
            last_writer: Mutex::default(),
            asked: asked::Asked::default(),
            inner: Mutex::new(inner),
        })
    }

    /// Records a violation that was found elsewhere.
    pub(crate) fn report_violation(&self, text: String) {
        self.inner.lock().report_violation(text);
    }

    /// The first violation.
    pub(crate) fn verdict(&self) -> Option<String> {
        self.inner.lock().verdict.clone()
    }

    pub(crate) fn events(&self) -> u64 {
        self.inner.lock().events
    }

    /// A hash of all events in their order.
    pub(crate) fn fingerprint(&self) -> u64 {
        self.inner.lock().fingerprint
    }

    /// Counts a path that no event shows.
    pub(crate) fn reach(&self, path: Path) {
        self.inner.lock().seen.reach(path);
    }

    /// The process of a node serves clients. Groups from `next` on are younger than it.
    /// Its metadata has the groups of `elsewhere` on other nodes.
    pub(crate) fn serves(&self, place: Place, next: GroupId, elsewhere: impl Iterator<Item = GroupId>) {
        let mut inner = self.inner.lock();
        inner.young_from.insert(place, next);
        elsewhere.for_each(|group| inner.note_elsewhere(place, group));
    }

    /// The topic of this group is never deleted.
    pub(crate) fn note_lasting(&self, group: GroupId) {
        self.inner.lock().lasting.insert(group);
    }

    /// The schedule is over, and any topic may go.
    pub(crate) fn allow_deletions(&self) {
        self.inner.lock().lasting.clear();
    }

    /// From now on, keeps the batches that a group commits.
    pub(crate) fn keep_payloads(&self, group: GroupId) {
        self.inner.lock().payloads.entry(group).or_default();
    }

    pub(crate) fn payloads(&self, group: GroupId) -> Vec<Bytes> {
        self.inner.lock().payloads[&group].clone()
    }

    pub(crate) fn seen(&self) -> Seen {
        self.inner.lock().seen.clone()
    }

    /// The first offset of a group that unclean recoveries have taken.
    pub(crate) fn lost_from(&self, group: GroupId) -> Option<u64> {
        self.inner.lock().committed.lost_from(group)
    }

    /// From now on until the process restarts, replicas of the node may give up.
    pub(crate) fn let_fail(&self, place: Place) {
        self.inner.lock().may_fail.insert(place);
    }

    /// Whether the node runs an earlier release. Its metadata may then tell it to upgrade.
    pub(crate) fn set_old_release(&self, place: Place, is_old: bool) {
        let mut inner = self.inner.lock();
        if is_old {
            inner.old_releases.insert(place);
        } else {
            inner.old_releases.remove(&place);
        }
    }

    /// Whether a replica of the process has given up.
    pub(crate) fn has_failed(&self, place: Place) -> bool {
        self.inner.lock().failed.contains(&place)
    }

    #[allow(dead_code, reason = "only scripted schedules need it, which the program lacks")]
    pub(crate) fn keep_deleted_votes(&self) {
        self.inner.lock().keeps_deleted_votes = true;
    }

    /// Whether the newest committed configuration of a group has just these members. The first one is
    /// `founders`.
    pub(crate) fn has_members(&self, group: GroupId, founders: &[ReplicaId], wanted: &Membership) -> bool {
        let known = self.members(group).unwrap_or_else(|| Membership::of_voters(founders.to_vec()));
        let sets = |of: &Membership| [&of.voters, &of.learners].map(|it| BTreeSet::from_iter(it.clone()));
        !known.is_joint() && sets(&known) == sets(wanted)
    }

    /// The members that a group has last committed, if it has changed them.
    pub(crate) fn members(&self, group: GroupId) -> Option<Membership> {
        self.inner.lock().committed.members(group).cloned()
    }

    /// Records which groups were deleted according to the metadata, because nodes that were down did not open
    /// them again.
    pub(crate) fn note_deleted(&self, is_deleted: impl Fn(GroupId) -> bool) {
        let inner = &mut *self.inner.lock();
        let groups = inner.replicas.keys().map(|(_, group)| *group);
        inner.deleted.extend(groups.filter(|group| is_deleted(*group)));
    }
}

impl Inner {
    fn process_began(&mut self, place: Place) -> u64 {
        let number = self.events + 1;
        self.processes.insert(place, number);
        number
    }

    fn report_violation(&mut self, text: String) {
        tracing::error!("{text}");
        self.verdict.get_or_insert(text);
    }

    fn check(&mut self, outcome: Result<(), String>) {
        if let Err(text) = outcome {
            self.report_violation(text);
        }
    }

    fn observe(&mut self, place: Place, group: GroupId, event: &Event<'_>) {
        self.events += 1;
        let [kind, one, two] = mark(event);
        for part in [place as u64, group.0, kind, one, two] {
            self.fingerprint = (self.fingerprint.rotate_left(5) ^ part).wrapping_mul(0x9E37_79B9_7F4A_7C15);
        }
        tracing::trace!(node = place + 1, %group, "{}", Brief(event));
        match *event {
            Event::Opened { last, applied, recovering, promised, me, incarnation, .. } => {
                self.holdings.runs(place, me, incarnation);
                self.check(self.judge_mark(place, group, last, recovering));
                self.judge_cut(place, group, last.0);
                self.open_in_dir(place, group, last, applied, recovering);
                if self.keeps_deleted_votes || !self.deleted.contains(&group) {
                    self.check(self.votes.find(place, group, promised));
                }
            }
            Event::VoteStored(state) => {
                let outcome = self.votes.promise(place, group, state);
                self.check(outcome);
            }
            Event::Committed { through, incarnations } => {
                self.on_committed(place, group, through, incarnations);
            }
            Event::Appended(entries) => self.on_appended(place, group, entries),
            Event::Stored { index, term, durability } => {
                self.on_stored(place, group, index, term, durability);
            }
            Event::Applied { index, term, body } => self.on_applied(place, group, index, term, body),
            Event::InstallingSnapshot { index, term } => {
                if let Some(replica) = self.replicas.get_mut(&(place, group)) {
                    replica.log.begin_install(index, term);
                }
            }
            Event::SnapshotInstalled { index, term } => self.on_installed(place, group, index, term),
            Event::LogStartMoved { index } => {
                self.seen.reach(Path::LogStartMoved);
                if let Some(replica) = self.replicas.get_mut(&(place, group)) {
                    replica.log.forget_through(index);
                }
            }
            Event::Role { role, term, leader } => {
                if let Some(replica) = self.replicas.get_mut(&(place, group)) {
                    replica.leads = (role == Role::Leader).then_some(term);
                }
                match leader {
                    Some(me) if role == Role::Leader => self.on_leader(place, group, term, me),
                    Some(leader) => self.on_follower(place, group, term, leader),
                    None => {}
                }
            }
            Event::Serving { .. } => {}
            Event::Sorted => self.seen.reach(Path::Sorted),
            Event::HeadChanged { is_filled, loses_tombstones } => {
                self.on_section_changed(is_filled, loses_tombstones);
            }
            Event::HeadIncomplete => self.on_section_incomplete(place, group),
            Event::UncleanRecovery => self.on_unclean(place, group),
            Event::Verified => self.on_sound(place, group),
            Event::Released => self.on_released(place, group),
            Event::LogDiscarded => self.on_log_discarded(place, group),
            Event::Failed(_) if self.may_fail.contains(&place) => {
                self.failed.insert(place);
            }
            Event::Failed(reason) if self.old_releases.contains(&place) && is_upgrade_needed(reason) => {
                self.failed.insert(place);
            }
            Event::Failed(reason) => {
                self.report_violation(format!(
                    "node {}, group {group}: the replica failed: {reason}",
                    place + 1
                ));
            }
            Event::Deleted => {
                self.deleted.insert(group);
                self.replicas.remove(&(place, group));
                if !self.keeps_deleted_votes {
                    self.votes.forget(place, group);
                }
            }
        }
    }
}
