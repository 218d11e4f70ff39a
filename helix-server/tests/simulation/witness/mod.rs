//! Observes every event of every replica, and reports what must never happen:
//!
//! * two leaders in one term, or a leader without a committed entry;
//! * two entries with the same index and term, or a committed entry that changes;
//! * a log that comes back shorter than it was reported as stored;
//! * a commit that too few replicas have stored, or that counts copies of an entry of an earlier term;
//! * a vote that is given twice or forgotten, or a follower of a replica that has not won its term;
//! * a log that counts as sound but may lack entries, or the other way round;
//! * a replica that gives up its log while its group needs it, or keeps it after it has moved away;
//! * an unreadable replica that goes alone, or an entry that is given up while another replica has it;
//! * a recovery that loses more than its plan has announced, or uses the lost offsets again;
//! * records on a disk that has come back after its group went on without it.

mod announced;
pub(crate) mod asked;
mod brief;
mod committed;
mod dirs;
mod holdings;
mod last_copy;
mod pairs;
mod recovering;
mod released;
mod seen;
mod shadow;
mod votes;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use bytes::Bytes;
use helix_platform::entry::{Command, EntryTag};
use helix_platform::env::{Event, Observer};
use helix_raft::{
    Body, Durability, Entry, GroupId, HardState, Incarnation, Index, Membership, ReplicaId, Role, Term,
    is_takeover_between,
};
use helix_replication::controller::commands::METADATA_GROUP;
use helix_wal::disk::Crash;
use parking_lot::Mutex;

use self::brief::{Brief, mark};
use self::committed::Committed;
use self::holdings::Holdings;
pub(crate) use self::seen::{Path, Seen};
use self::shadow::{Digest, Logged, Shadow};
use self::votes::Votes;
use super::network::Place;

/// The replication factor of every topic, unless a schedule has some with few replicas.
const REPLICATION_FACTOR: usize = 3;

/// What is known of each group on one disk.
type OfDisk<T> = Vec<(GroupId, T)>;

/// Exchanges what is known of the disk at `place` for `other`.
fn exchange<T>(all: &mut BTreeMap<(Place, GroupId), T>, place: Place, other: OfDisk<T>) -> OfDisk<T> {
    let (taken, kept): (BTreeMap<_, _>, _) =
        std::mem::take(all).into_iter().partition(|((at, _), _)| *at == place);
    *all = kept;
    all.extend(other.into_iter().map(|(group, it)| ((place, group), it)));
    taken.into_iter().map(|((_, group), it)| (group, it)).collect()
}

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

    pub(crate) fn crashed(&self, place: Place, crash: Crash) {
        let mut inner = self.inner.lock();
        inner.seen.reach(Path::Crash);
        inner.processes.remove(&place);
        inner.young_from.remove(&place);
        inner.may_fail.remove(&place);
        inner.failed.remove(&place);
        // Crashes of the machine and of the process without a start between them count as one of the machine.
        let Inner { replicas, away, .. } = &mut *inner;
        let mounted = replicas.iter_mut().filter(|((at, _), _)| *at == place).map(|(_, replica)| replica);
        let away = away.get_mut(&place).into_iter().flat_map(|(replicas, _)| replicas);
        for replica in mounted.chain(away.map(|(_, replica)| replica)) {
            replica.opened = false;
            if replica.crash != Some(Crash::Machine) {
                replica.crash = Some(crash);
            }
        }
    }

    /// A machine gets a blank disk, or the one that it had before.
    pub(crate) fn disk_replaced(&self, place: Place, returns: bool) {
        let inner = &mut *self.inner.lock();
        if returns {
            inner.seen.reach(Path::DiskReturned);
        }
        let (mut replicas, votes) = inner.away.remove(&place).filter(|_| returns).unwrap_or_default();
        replicas.iter_mut().for_each(|(_, replica)| replica.has_returned = true);
        let removed =
            (exchange(&mut inner.replicas, place, replicas), inner.votes.replace_disk(place, votes));
        inner.away.insert(place, removed);
    }

    /// Old segments were damaged: the logs of the node may come back truncated, but only as recovering.
    pub(crate) fn disk_damaged(&self, place: Place) {
        let mut inner = self.inner.lock();
        inner.seen.reach(Path::Damage);
        for (_, replica) in inner.replicas.iter_mut().filter(|((at, _), _)| *at == place) {
            replica.damaged = true;
        }
    }

    #[allow(dead_code, reason = "only scripted schedules need it, which the program lacks")]
    pub(crate) fn keep_deleted_votes(&self) {
        self.inner.lock().keeps_deleted_votes = true;
    }

    /// Whether the machine has crashed since the node last started.
    pub(crate) fn has_crashed(&self, place: Place) -> bool {
        let inner = self.inner.lock();
        inner.replicas.iter().any(|((at, group), replica)| {
            *at == place
                && (replica.crash == Some(Crash::Machine) || replica.may_lack_cache)
                && !replica.has_left
                && !inner.deleted.contains(group)
        })
    }

    /// Whether the newest committed configuration of a group has just these members. The first one is
    /// `founders`.
    pub(crate) fn has_members(&self, group: GroupId, founders: &[ReplicaId], wanted: &Membership) -> bool {
        let known = self.inner.lock().committed.members(group).cloned();
        let known = known.unwrap_or_else(|| Membership::of_voters(founders.to_vec()));
        let sets = |of: &Membership| [&of.voters, &of.learners].map(|it| BTreeSet::from_iter(it.clone()));
        !known.is_joint() && sets(&known) == sets(wanted)
    }

    /// Records which groups were deleted according to the metadata, because nodes that were down did not open
    /// them again.
    pub(crate) fn note_deleted(&self, is_deleted: impl Fn(GroupId) -> bool) {
        let inner = &mut *self.inner.lock();
        let groups = inner.replicas.keys().map(|(_, group)| *group);
        inner.deleted.extend(groups.filter(|group| is_deleted(*group)));
    }

    /// Checks that every replica of every group has applied everything committed, and names one that has not.
    pub(crate) fn agreement(&self) -> Result<(), String> {
        let inner = self.inner.lock();
        for ((place, group), replica) in &inner.replicas {
            if inner.deleted.contains(group) || replica.has_left {
                continue;
            }
            if !replica.opened {
                return Err(format!("node {} has not opened group {group}", place + 1));
            }
            let last = inner.committed.last(*group);
            if replica.applied < last {
                return Err(format!(
                    "node {} has applied {} of {last} in group {group}",
                    place + 1,
                    replica.applied
                ));
            }
        }
        Ok(())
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

    /// The log is being deleted. Until that is durable, it may come back.
    fn on_log_discarded(&mut self, place: Place, group: GroupId) {
        if let Some(replica) = self.replicas.get_mut(&(place, group)) {
            if self.with_failed_dirs.contains(&place) {
                self.replaced.push(((place, group), replica.clone()));
            }
            let before = replica.log.positions();
            replica.log.doubt();
            replica.opened = false;
            self.holdings.unmark_lost(place, group, before, |_, _| false);
        }
    }

    fn on_section_changed(&mut self, is_filled: bool, loses_tombstones: bool) {
        self.seen.reach(if is_filled { Path::SectionTransferred } else { Path::Compacted });
        if loses_tombstones && !is_filled {
            self.seen.reach(Path::TombstonesRemoved);
        }
    }

    fn on_section_incomplete(&mut self, place: Place, group: GroupId) {
        if self.replicas.get(&(place, group)).is_some_and(|replica| !replica.damaged) {
            self.report_violation(format!(
                "node {}, group {group}: its snapshot names a missing cleaned segment",
                place + 1
            ));
        }
    }

    /// A replica considers its log committed up to `through`.
    fn on_committed(
        &mut self,
        place: Place,
        group: GroupId,
        through: Index,
        known_incarnations: &[(ReplicaId, Incarnation)],
    ) {
        self.founders.entry(group).or_insert(known_incarnations.len());
        let replica =
            self.replicas.get(&(place, group)).filter(|replica| !self.is_left_behind(group, replica));
        let Some(replica) = replica else { return };
        // A leader's log is verified once it is stored. If that comes with a commit, the commit is shown first.
        if replica.recovering && replica.leads.is_some() {
            self.holdings.mark_all(place, group, &replica.log);
        }
        let news = self.committed.count(group, through, &replica.log);
        if let Some((last, logged)) = news.last()
            && replica.leads.is_some_and(|term| logged.term < term)
        {
            // See the Raft thesis, section 3.6.2.
            let text = format!(
                "node {}, group {group}: it leads in {:?} and counts copies of {last} of {}",
                place + 1,
                replica.leads,
                logged.term
            );
            self.report_violation(text);
        }
        for (index, logged) in news {
            self.check_stored(place, group, index, logged, known_incarnations);
        }
    }

    /// Whether a replica's log may have diverged. What it commits means nothing.
    fn is_left_behind(&self, group: GroupId, replica: &Replica) -> bool {
        self.diverged_before.get(&group).is_some_and(|term| replica.log.last_term() < *term)
    }

    fn on_opened(
        &mut self,
        place: Place,
        group: GroupId,
        last: (Index, Term),
        applied: Index,
        recovering: bool,
    ) {
        if recovering {
            self.seen.reach(Path::Recovering);
        }
        let fresh = || Replica {
            log: Shadow::default(),
            applied,
            recovering,
            crash: None,
            opened: true,
            leads: None,
            damaged: false,
            takes_over: false,
            has_returned: false,
            has_left: false,
            may_lack_cache: false,
        };
        let replica = self.replicas.entry((place, group)).or_insert_with(fresh);
        replica.applied = applied;
        replica.recovering = recovering;
        replica.opened = true;
        replica.leads = None;
        let crash = replica.crash.take();
        if (std::mem::take(&mut replica.has_left) || replica.log.is_doubtful()) && last.0 == Index::ZERO {
            // The log was discarded, and is empty now.
            replica.log = Shadow::default();
        }
        if self.deleted.contains(&group) {
            // The crash may have undone the deletion; the group is then deleted again.
            replica.log.doubt();
        }
        let before = replica.log.positions();
        // A recovering replica may lack what is unreadable.
        let may_be_cut = replica.damaged && recovering;
        let reopened = replica.log.reopen(last, crash.unwrap_or(Crash::Process), may_be_cut);
        let now: BTreeMap<Index, Logged> = replica.log.positions().into_iter().collect();
        // Entries in a suspect log don't count as stored.
        self.holdings.unmark_lost(place, group, before, |index, logged| {
            !recovering && now.get(&index) == Some(&logged)
        });
        if let Some(replica) = self.replicas.get(&(place, group))
            && !recovering
        {
            // Writes in flight at the crash may have reached the disk; they count like everything else that
            // is there.
            self.holdings.mark_all(place, group, &replica.log);
        }
        if let Err(claimed) = reopened {
            self.report_violation(format!(
                "node {}, group {group}: after {crash:?}, the log ends at {last:?}; {claimed}",
                place + 1
            ));
        }
    }

    fn on_appended(&mut self, place: Place, group: GroupId, entries: &[Entry<Command>]) {
        let mut logged = Vec::with_capacity(entries.len());
        for entry in entries {
            if !self.holdings.knows(group, entry.index, entry.term) {
                self.on_first_append(place, group, entry);
            }
            self.judge_lone_entry(place, group, entry);
            let (what, is_the_same) = self.holdings.record(group, entry);
            if !is_the_same {
                let text = format!(
                    "node {}, group {group}: two different entries at {} of {}",
                    place + 1,
                    entry.index,
                    entry.term
                );
                self.report_violation(text);
            }
            logged.push((entry.index, what));
        }
        let Some(first) = entries.first() else { return };
        let Some(replica) = self.replicas.get_mut(&(place, group)) else { return };
        if first.index <= replica.applied {
            let text = format!(
                "node {}, group {group}: {} is replaced, and {} is applied",
                place + 1,
                first.index,
                replica.applied
            );
            return self.report_violation(text);
        }
        replica.log.append(logged);
    }

    /// A leader appends a new entry.
    fn on_first_append(&mut self, place: Place, group: GroupId, entry: &Entry<Command>) {
        if let Body::Membership(members) = &entry.body {
            let logged = Logged { term: entry.term, digest: Digest::of(&entry.body) };
            self.configurations.entry(group).or_default().push((entry.index, logged, members.clone()));
            self.judge_shrinking(place, group, members);
            if members.is_joint() && [&members.voters, &members.outgoing].iter().any(|half| half.len() == 2) {
                self.changed_pairs.insert(group);
            }
        }
        let takes_over = is_takeover_between(entry.prev_term, entry.term);
        if takes_over {
            self.seen.reach(Path::Takeover);
            self.committed.learn_members(group, entry.term, &entry.body);
        }
        let Some(replica) = self.replicas.get_mut(&(place, group)) else { return };
        replica.takes_over = takes_over;
        let is_old = self.diverged_before.get(&group).is_some_and(|term| entry.term < *term);
        if is_old && Digest::of(&entry.body).base_offset().is_some() {
            self.report_violation(format!(
                "node {}, group {group}: it takes records after a takeover",
                place + 1
            ));
        }
    }

    fn on_stored(&mut self, place: Place, group: GroupId, index: Index, term: Term, durability: Durability) {
        let Some(replica) = self.replicas.get_mut(&(place, group)) else { return };
        let stored = replica.log.stored(index, term, durability);
        if !replica.recovering {
            for (index, logged) in stored {
                self.holdings.mark(place, group, index, logged.term, durability);
            }
        }
    }

    fn on_sound(&mut self, place: Place, group: GroupId) {
        self.seen.reach(Path::Verified);
        let Some(replica) = self.replicas.get_mut(&(place, group)) else { return };
        replica.recovering = false;
        self.holdings.mark_all(place, group, &replica.log);
    }

    fn on_applied(&mut self, place: Place, group: GroupId, index: Index, term: Term, body: &Body<Command>) {
        let Some(replica) = self.replicas.get_mut(&(place, group)) else { return };
        if index != replica.applied.next() {
            let text =
                format!("node {}, group {group}: {index} is applied after {}", place + 1, replica.applied);
            return self.report_violation(text);
        }
        replica.applied = index;
        if self.is_left_behind(group, &self.replicas[&(place, group)]) {
            return;
        }
        let logged = Logged { term, digest: self.holdings.digest_of(group, index, term, body) };
        match self.committed.apply(group, index, logged) {
            Ok(true) => self.on_first_commit(place, group, index, term, body),
            Ok(false) => {}
            Err(other) => self.report_violation(format!(
                "node {}, group {group}: {index} is committed with {other:?} and applied with {logged:?}",
                place + 1
            )),
        }
    }

    /// An entry is applied for the first time on any node.
    fn on_first_commit(
        &mut self,
        place: Place,
        group: GroupId,
        index: Index,
        term: Term,
        body: &Body<Command>,
    ) {
        self.seen.reach(Path::Commit);
        self.note_header(group, index, body);
        self.note_entry(group, Digest::of(body).offsets());
        if let (Some(payloads), Body::Data(command)) = (self.payloads.get_mut(&group), body) {
            payloads.extend((command.tag == EntryTag::Data).then(|| command.payload.to_bytes()));
        }
        if !self.holdings.knows(group, index, term) {
            self.report_violation(format!(
                "node {}, group {group}: {index} of {term} is applied, but was never appended",
                place + 1
            ));
        }
        if self.committed.learn_members(group, term, body) {
            self.seen.reach(Path::MembershipChanged);
        }
    }

    /// Checks that a majority has stored a committed entry, as durably as required.
    fn check_stored(
        &mut self,
        place: Place,
        group: GroupId,
        index: Index,
        logged: Logged,
        known_incarnations: &[(ReplicaId, Incarnation)],
    ) {
        // A group that a crash has brought back continues until it is deleted again. What was stored of it
        // before is unknown.
        if self.deleted.contains(&group) {
            return;
        }
        let must_be_synced = self.promises.synced || group == METADATA_GROUP || logged.digest.is_membership();
        let voters = self.voters(group);
        let has_one_copy = self.is_shrunk(group) || (voters == 1 && self.promises.only_replica_syncs);
        let must_be_synced = must_be_synced || has_one_copy;
        let entry = (index, logged.term);
        let Some(held_by) = self.holdings.holders(group, entry, must_be_synced, known_incarnations) else {
            return;
        };
        if (held_by.count_ones() as usize) <= voters / 2 && !self.is_quorum_at(place, group, entry, held_by) {
            let text = format!(
                "node {}, group {group}: {index} of {} counts as committed, but only nodes {held_by:#b} have stored it",
                place + 1,
                logged.term
            );
            self.report_violation(text);
        }
    }

    /// Whether `nodes` are a quorum of a configuration under which a leader can commit `index`: the last one
    /// before it, or the next. A configuration counts once it is appended, also for the entries before it.
    fn is_quorum_at(
        &self,
        place: Place,
        group: GroupId,
        (index, logged_term): (Index, Term),
        nodes: u32,
    ) -> bool {
        let (log, disks) = (&self.replicas[&(place, group)].log, self.holdings.disks(nodes));
        let all = self.configurations.get(&group).into_iter().flatten();
        // A follower may show a commit before its leader, and still lack that leader's next configuration.
        let of_leader = all.clone().find(|it| it.0 >= index && it.1.term == logged_term);
        let in_log = all.filter(|(at, logged, _)| log.has(*at, *logged));
        let around = [in_log.clone().rfind(|it| it.0 <= index), in_log.clone().find(|it| it.0 >= index)];
        // The winner of the metadata's vote may inherit a change that is not committed.
        let shrunk =
            in_log.clone().find(|it| it.0 >= index && it.1.term > logged_term && it.2.lone_voter().is_some());
        around.into_iter().chain([of_leader, shrunk]).flatten().any(|(.., members)| {
            let mut halves = [&members.voters, &members.outgoing].into_iter().filter(|half| !half.is_empty());
            halves.all(|half| half.iter().filter(|voter| disks.contains(voter)).count() > half.len() / 2)
        })
    }

    fn voters(&self, group: GroupId) -> usize {
        match self.committed.members(group) {
            Some(membership) => membership.lone_voter().map_or(membership.voters.len(), |_| 1),
            None if group == METADATA_GROUP => self.promises.founders,
            None if self.promises.few_replicas || self.announced.has_lost_machines => {
                self.founders.get(&group).copied().unwrap_or(1)
            }
            None => REPLICATION_FACTOR,
        }
    }

    fn on_installed(&mut self, place: Place, group: GroupId, index: Index, term: Term) {
        self.seen.reach(if group == METADATA_GROUP {
            Path::MetadataInstalled
        } else {
            Path::SnapshotInstalled
        });
        let Some(replica) = self.replicas.get_mut(&(place, group)) else { return };
        replica.log.install(index, term);
        replica.applied = index;
    }

    fn on_follower(&mut self, place: Place, group: GroupId, term: Term, leader: ReplicaId) {
        if self.leaders.get(&(group, term)) != Some(&leader) {
            let node = place + 1;
            self.report_violation(format!(
                "node {node}, group {group}: it follows {leader}, which has not won {term}"
            ));
        }
    }

    fn on_leader(&mut self, place: Place, group: GroupId, term: Term, me: ReplicaId) {
        self.seen.reach(Path::Election);
        self.announced.note_leader(group);
        let leader = *self.leaders.entry((group, term)).or_insert(me);
        if leader != me {
            self.report_violation(format!("group {group}: {leader} and {me} both lead in {term}"));
        }
        let Some((index, logged)) = self.committed.last_before(group, term) else { return };
        let Some(replica) = self.replicas.get(&(place, group)) else { return };
        if !replica.log.holds(index, logged) && !self.is_left_behind(group, replica) {
            let text = format!(
                "node {}, group {group}: it leads in {term} without {index} of {}, which is committed",
                place + 1,
                logged.term
            );
            self.report_violation(text);
        }
    }

    /// The longest log has won an election of all voters, or an operator has forced a takeover. Entries that no
    /// replica has any more are no longer committed.
    fn on_unclean(&mut self, place: Place, group: GroupId) {
        let Some(winner) = self.replicas.get(&(place, group)) else { return };
        let (forced, term) = (winner.takes_over, winner.log.last_term());
        // A sole voter asks nobody, not even the learner that is to join it.
        let is_alone = self.voters(group) == 1 && !self.is_shrunk(group);
        let was_alone = self.committed.members(group).is_some_and(|members| members.outgoing.len() == 1);
        self.seen.reach(if forced { Path::ForcedTakeover } else { Path::UncleanRecovery });
        if self.is_left_behind(group, winner) {
            return;
        }
        // A client has deleted this topic, so its entries are no loss.
        if self.announced.has_lost_machines && self.deleted.contains(&group) {
            self.committed.take_back(group, &Shadow::default());
            return;
        }
        // A joint configuration with a half of two voters has no majority while one is recovering.
        // Nothing may be lost then.
        let is_exchanging =
            (self.voters(group) <= 2 || self.promises.may_shrink) && self.changed_pairs.contains(&group);
        // The same holds if directories of several nodes have failed, but everything was synced.
        let is_distrusted = self.promises.synced && !self.with_failed_dirs.is_empty();
        let is_damaged = self.is_majority_damaged(group);
        let has_lost_machines = self.announced.has_lost_machines;
        if !self.promises.may_lose
            && !has_lost_machines
            && !is_alone
            && !was_alone
            && !is_exchanging
            && !is_distrusted
            && !is_damaged
        {
            let text = format!("node {}, group {group}: an unclean recovery where none is needed", place + 1);
            return self.report_violation(text);
        }
        let is_damaged_pair = self.promises.may_shrink && is_exchanging && self.seen.count(Path::Damage) > 0;
        let was_asked = |replica: &Replica| if forced { !replica.has_returned } else { !is_alone };
        let kept_end =
            winner.log.positions().iter().map(|(_, it)| it.digest.offsets().end).max().unwrap_or(0);
        for (index, logged) in self.committed.take_back(group, &winner.log) {
            if forced {
                self.announced
                    .close(group, logged.digest.offsets().start.max(kept_end)..logged.digest.offsets().end);
            }
            if let Some(offset) = logged.digest.base_offset() {
                let first_lost = if forced { self.judge_loss(place, group, offset) } else { offset };
                self.committed.note_loss(group, first_lost);
            }
            let mut others = self.replicas.iter().filter(|((at, of), replica)| {
                *of == group && was_asked(replica) && self.may_vote(*at, group)
            });
            let holds =
                |replica: &Replica| replica.log.holds(index, logged) && !self.is_left_behind(group, replica);
            let why_not = match others.find(|(_, replica)| holds(replica)) {
                Some(((holder, _), _)) => format!("node {} holds", holder + 1),
                None if is_damaged_pair || is_damaged || has_lost_machines => continue,
                None if self.announced.lets_election_lose(group, logged.digest.base_offset()) => continue,
                None if self.promises.synced && !forced => "was synced".to_owned(),
                None if self.promises.only_replica_syncs && is_alone && !forced => {
                    "its only replica had acknowledged".to_owned()
                }
                None if self.promises.may_shrink
                    && !(self.promises.may_lose || forced || is_alone || was_alone) =>
                {
                    "was promised".to_owned()
                }
                None => continue,
            };
            let (node, term) = (place + 1, logged.term);
            let text = format!(
                "node {node}, group {group}: an unclean recovery loses {index} of {term}, which {why_not}"
            );
            self.verdict.get_or_insert(text);
        }
        if is_alone {
            self.diverged_before.insert(group, term);
        }
    }
}
