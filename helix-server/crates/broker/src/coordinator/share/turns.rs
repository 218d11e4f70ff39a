//! The members to which a queue may give suspects: records whose holders have vanished. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use helix_platform::ordered::CollectOrdered;
use tokio::time::Instant;

use super::window::{Holder, Window};
use crate::coordinator::groups::share::turns::{TURN_TIME, Wish};

/// How often a queue asks for turns.
pub(super) const TURN_PAUSE: Duration = Duration::from_millis(250);
/// Other nodes have this time to learn that a member has gone.
const TURN_OVERLAP: Duration = Duration::from_secs(2);

#[derive(Default)]
pub(super) struct Turns {
    /// When the last write has asked for any, if it has.
    pub(super) asked_at: Option<Instant>,
    /// Each with its end.
    granted: BTreeMap<String, Instant>,
    /// Who has fetched while suspects waited, and when.
    fetched: BTreeMap<String, Instant>,
    /// Who has left during its turn, and when.
    left: BTreeMap<String, Instant>,
    /// Since when each has used its turn, and since when it is left to other partitions.
    used: BTreeMap<String, Instant>,
    lent: BTreeMap<String, Instant>,
}

impl Turns {
    fn lasts(&self, key: &str) -> bool {
        self.granted.get(key).is_some_and(|until| Instant::now() < *until) && !self.lent.contains_key(key)
    }

    /// Of this member, or of any.
    pub(super) fn has(&self, holder: Option<&Holder>) -> bool {
        holder.map_or(!self.granted.is_empty(), |it| self.lasts(&it.member))
    }

    pub(super) fn note_fetch(&mut self, holder: &Holder) {
        self.fetched.insert(holder.member.clone(), Instant::now());
    }

    pub(super) fn note_leaving(&mut self, holder: &Holder) {
        let key = &holder.member;
        self.fetched.remove(key);
        self.left.extend(self.lasts(key).then(|| (key.clone(), Instant::now())));
    }

    pub(super) fn wish<'a>(
        &mut self,
        window: &Window,
        can_read: bool,
        waiting: impl Iterator<Item = &'a Holder>,
    ) -> Wish {
        // A member may work for so long until it fetches again.
        self.fetched.retain(|_, at| at.elapsed() < TURN_TIME.max(window.settings.lock_duration));
        self.left.retain(|_, at| at.elapsed() < TURN_OVERLAP);
        let holders = window
            .open()
            .filter(|(_, it)| window.needs_turn(it))
            .filter_map(|(_, it)| Some(it.lock.as_ref()?.0.member.clone()));
        let mut wish =
            Wish { kept: holders.chain(self.left.keys().cloned()).collect_set(), candidates: Vec::new() };
        self.lend(&wish.kept);
        if can_read && window.has_waiting_suspects() {
            let mut seen = BTreeSet::new();
            for key in waiting
                .map(|it| it.member.clone())
                .chain(self.fetched.keys().cloned())
                .filter(|it| !self.lent.contains_key(it))
            {
                if self.granted.contains_key(&key) {
                    wish.kept.insert(key);
                } else if !wish.kept.contains(&key) && seen.insert(key.clone()) {
                    wish.candidates.push(key);
                }
            }
        }
        wish
    }

    /// Between two jobs, a member that has long worked for this partition is free until others have asked.
    fn lend(&mut self, busy: &BTreeSet<String>) {
        self.lent.retain(|_, at| at.elapsed() < 2 * TURN_PAUSE);
        for key in busy {
            self.used.entry(key.clone()).or_insert_with(Instant::now);
        }
        self.used.retain(|key, since| {
            let is_over = !busy.contains(key) && since.elapsed() >= TURN_TIME;
            self.lent.extend(is_over.then(|| (key.clone(), Instant::now())));
            !is_over && self.granted.contains_key(key)
        });
    }

    pub(super) fn must_tell(&self, wish: &Wish) -> bool {
        let lacks = !wish.candidates.is_empty() || !wish.kept.iter().all(|it| self.lasts(it));
        let gives_up = self.granted.keys().any(|it| !wish.kept.contains(it))
            || (wish.is_empty() && self.asked_at.is_some());
        gives_up || (lacks && self.asked_at.is_none_or(|at| at.elapsed() >= TURN_PAUSE))
    }

    pub(super) fn ask(&mut self, wish: &Wish) {
        self.granted.retain(|key, _| wish.kept.contains(key));
        self.asked_at = (!wish.is_empty()).then(Instant::now);
    }

    pub(super) fn take(&mut self, granted: Vec<String>, asked_at: Instant) {
        self.granted = granted.into_iter().map(|key| (key, asked_at + TURN_TIME)).collect_map();
    }
}
