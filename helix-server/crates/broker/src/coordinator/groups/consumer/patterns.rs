//! The patterns of a group and their topics. Matching runs elsewhere, and no heartbeat of a known pattern
//! waits for it. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use helix_kafka::pattern::{Alphabet, Expression, PatternError};
use helix_platform::security::acl::ResourceKind;
use helix_platform::security::acl::authorizer::Grounds;
use helix_replication::controller::image::ClusterImage;

use super::call::{Matched, Sight};
use super::member::Pattern;
use super::records::Matches;
use crate::coordinator::groups::space::TEXT_BYTES;

/// All patterns of a group share one record with their topics. The rest of a batch is for its members.
const MAX_RECORD_BYTES: usize = 12 << 20;

#[derive(Debug, Default)]
pub(super) struct Patterns {
    pub(super) matches: Matches,
    states: BTreeMap<Pattern, State>,
    pub(super) bytes: usize,
}

/// What ends with the coordinator.
#[derive(Debug, Default)]
struct State {
    compiled: Option<Arc<Expression>>,
    /// The index of the metadata at which it was last matched.
    index: Option<u64>,
    /// What its stored topics follow from, unless some are left out of them.
    basis: Option<Basis>,
    is_matching: bool,
}

#[derive(Debug)]
struct Basis {
    image: Arc<ClusterImage>,
    grounds: Option<Arc<Grounds>>,
}

impl Basis {
    fn has_rights_of(&self, sight: &Sight) -> bool {
        match (&self.grounds, &sight.grounds) {
            (Some(earlier), Some(now)) => now.decide_like(earlier, ResourceKind::Topic),
            (earlier, now) => earlier.is_none() && now.is_none(),
        }
    }
}

impl Matched {
    /// What a group needs to keep this.
    pub(super) fn bytes(&self) -> usize {
        let Self { matching, topics } = self;
        matching.expression.bytes()
            + topics.as_ref().map_or(0, |topics| stored_bytes(&matching.pattern, topics))
    }
}

fn record_bytes((pattern, topics): (&Pattern, &BTreeSet<String>)) -> usize {
    [&pattern.text, &pattern.principal].into_iter().chain(topics).map(|text| text.len() + 2).sum()
}

/// As a value, and as a record.
fn stored_bytes(pattern: &Pattern, topics: &BTreeSet<String>) -> usize {
    let names: usize = topics.iter().map(|name| TEXT_BYTES + 2 * name.len()).sum();
    3 * (TEXT_BYTES + pattern.text.len() + pattern.principal.len()) + names
}

impl Patterns {
    pub(super) fn restore(matches: Matches) -> Self {
        let bytes = matches.iter().map(|(pattern, topics)| stored_bytes(pattern, topics)).sum();
        Self { matches, states: BTreeMap::new(), bytes }
    }

    pub(super) fn bytes_of(&self, pattern: &Pattern) -> usize {
        let compiled = self.states.get(pattern).and_then(|state| state.compiled.as_ref());
        compiled.map_or(0, |it| it.bytes())
            + self.matches.get(pattern).map_or(0, |topics| stored_bytes(pattern, topics))
    }

    /// Whether the record can take this result.
    pub(super) fn can_store(&self, matched: &Matched) -> bool {
        let (pattern, Ok(topics)) = (&matched.matching.pattern, &matched.topics) else { return true };
        let before = self.matches.get_key_value(pattern).map_or(0, record_bytes);
        let growth = record_bytes((pattern, topics)).saturating_sub(before);
        growth == 0 || self.matches.iter().map(record_bytes).sum::<usize>() + growth <= MAX_RECORD_BYTES
    }

    /// Whether the topics are as new as this client's rights.
    pub(super) fn is_current(&self, pattern: &Pattern, sight: &Sight) -> bool {
        self.states.get(pattern).is_some_and(|state| state.index >= Some(sight.metadata_index))
    }

    /// Counts the pattern as matched at the client's index, if neither a name nor its rights have changed.
    /// Returns whether that is so.
    pub(super) fn renew(&mut self, pattern: &Pattern, sight: &Sight, image: &Arc<ClusterImage>) -> bool {
        let Some(state) = self.states.get_mut(pattern).filter(|state| !state.is_matching) else {
            return false;
        };
        let Some(basis) = state.basis.as_mut().filter(|basis| basis.has_rights_of(sight)) else {
            return false;
        };
        let changes = image.topics_changed_since(&basis.image);
        let is_same = changes.iter().all(|change| change.before.is_some() && change.now.is_some());
        if is_same {
            *basis = Basis { image: Arc::clone(image), grounds: sight.grounds.clone() };
            state.index = Some(sight.metadata_index);
        }
        is_same
    }

    /// The image and the topics of the last match, if this client has the rights that it was made with.
    pub(super) fn earlier(
        &self,
        pattern: &Pattern,
        sight: &Sight,
    ) -> Option<(Arc<ClusterImage>, Arc<BTreeSet<String>>)> {
        let basis = self.states.get(pattern)?.basis.as_ref().filter(|basis| basis.has_rights_of(sight))?;
        Some((Arc::clone(&basis.image), Arc::new(self.matches.get(pattern)?.clone())))
    }

    /// The expression to match, unless that is under way.
    pub(super) fn begin(&mut self, pattern: &Pattern) -> Option<Arc<Expression>> {
        let state = self.states.entry(pattern.clone()).or_default();
        let new = || Arc::new(Expression::new(&pattern.text, Alphabet::Ascii));
        (!std::mem::replace(&mut state.is_matching, true)).then(|| state.compiled.clone().unwrap_or_else(new))
    }

    pub(super) fn is_matching(&self, pattern: &Pattern) -> bool {
        self.states.get(pattern).is_some_and(|state| state.is_matching)
    }

    /// Takes a result, and returns whether the topics have changed. Without room, or if the pattern is
    /// refused although it is stored, it gains no topics. It still loses those that its user may not see.
    pub(super) fn finish(&mut self, matched: Matched, has_room: bool) -> bool {
        let Matched { matching, topics } = matched;
        let (pattern, sight) = (&matching.pattern, &matching.sight);
        self.bytes -= self.bytes_of(pattern);
        let state = self.states.entry(pattern.clone()).or_default();
        let is_outdated = state.index > Some(sight.metadata_index);
        state.is_matching = false;
        let before = self.matches.get(pattern);
        // A new coordinator may lack room only for the compiled form.
        let is_same = before.is_some_and(|before| topics.as_ref() == Ok(before));
        if (has_room || is_same) && topics != Err(PatternError::Busy) && !is_outdated {
            (state.compiled, state.index) =
                (has_room.then_some(matching.expression), Some(sight.metadata_index));
        }
        if !is_outdated {
            let is_whole = topics.is_ok() && (has_room || is_same);
            state.basis = is_whole
                .then(|| Basis { image: Arc::clone(&matching.image), grounds: sight.grounds.clone() });
        }
        let topics = topics.ok().filter(|_| has_room).unwrap_or_else(|| {
            before.into_iter().flatten().filter(|name| (sight.sees)(name)).cloned().collect()
        });
        let has_changed = !is_outdated && before != Some(&topics);
        if has_changed {
            self.matches.insert(pattern.clone(), topics);
        }
        self.bytes += self.bytes_of(pattern);
        has_changed
    }

    /// Drops all other patterns, and returns whether a stored one was among them.
    pub(super) fn keep(&mut self, used: &BTreeSet<&Pattern>) -> bool {
        let unused = self.matches.keys().filter(|pattern| !used.contains(pattern));
        let freed: usize = unused.map(|pattern| self.bytes_of(pattern)).sum();
        self.bytes -= freed;
        self.matches.retain(|pattern, _| used.contains(pattern));
        self.states.retain(|pattern, _| used.contains(pattern));
        freed > 0
    }
}
