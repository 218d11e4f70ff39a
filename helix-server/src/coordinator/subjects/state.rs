//! What the log of the registry says. Replay checks no rule and parses no schema: compaction may have removed
//! what once made a record valid.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use uuid::Uuid;

use super::names::{DEFAULT_CONTEXT, context_of, qualified};
use super::records::{Key, Name, Number, Reference, Stored};
use crate::coordinator::machine::LogRecord;

/// New ids skip so many where the log may lack its newest records.
const GAP_IDS: i32 = 100_000;
/// The highest id of each stays for good, and one batch must hold them all.
const MAX_CONTEXTS: usize = 1000;
/// For settings, and for metadata with rules. Their trees take far more memory than their texts.
pub(super) const MAX_SETTINGS_BYTES: usize = 64 << 10;

/// What versions are found by.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum By {
    Id(i32),
    Guid(Uuid),
    Fingerprint(Option<Uuid>),
    Reference(Name, i32),
}

#[derive(Debug, Clone, Default)]
pub(crate) struct State {
    pub(super) subjects: BTreeMap<Name, BTreeMap<i32, Arc<Stored>>>,
    index: BTreeSet<(By, Name, i32)>,
    /// Configurations and modes.
    pub(super) settings: BTreeMap<Key, Arc<[u8]>>,
    /// The keys that have a value in the log. Registries spell the same key in several ways.
    spellings: BTreeSet<(Key, Bytes)>,
    /// Deleted keys that would return, because one of their spellings has no tombstone.
    undead: BTreeSet<Key>,
    highest_ids: BTreeMap<Name, i32>,
    /// `None` unless Helix has owned this log.
    pub(crate) gaps: Option<i32>,
    pub(crate) memory_bytes: usize,
    pub(super) unreadable: usize,
}

impl State {
    pub(crate) fn replay(&mut self, record: &LogRecord) {
        let applied = Key::decode(&record.key).and_then(|key| {
            match &record.value {
                _ if key == Key::NoOp => return Some(()),
                Some(value) => self.put(&key, value)?,
                None => self.remove(&key),
            }
            self.note_spelling(key, record);
            Some(())
        });
        self.unreadable += usize::from(applied.is_none() && record.value.is_some());
    }

    fn put(&mut self, key: &Key, value: &[u8]) -> Option<()> {
        let number = || serde_json::from_slice(value).ok().map(|it: Number| it.number);
        match key {
            Key::Schema(subject, version) => {
                let stored = serde_json::from_slice(value).ok().filter(|it: &Stored| it.id > 0)?;
                let guid = if stored.guid.is_nil() { stored.derived_guid() } else { stored.guid };
                self.remove(key);
                self.insert(Stored { subject: Arc::clone(subject), version: *version, guid, ..stored });
            }
            Key::DeleteSubject(subject) => {
                let last = number()?;
                for (_, stored) in
                    self.subjects.get_mut(subject).into_iter().flat_map(|it| it.range_mut(..=last))
                {
                    Arc::make_mut(stored).deleted = true;
                }
            }
            Key::Config(_) | Key::Mode(_) => {
                serde_json::from_slice::<serde_json::Map<_, _>>(
                    Some(value).filter(|it| it.len() <= MAX_SETTINGS_BYTES)?,
                )
                .ok()?;
                self.remove(key);
                self.memory_bytes += value.len();
                self.settings.insert(key.clone(), value.into());
            }
            Key::HighestId(context) => self.raise_id(context, number()?),
            Key::Gaps => self.gaps = Some(number()?.max(0)),
            Key::NoOp => {}
        }
        Some(())
    }

    fn insert(&mut self, stored: Stored) {
        self.raise_id(context_of(&stored.subject), stored.id);
        self.memory_bytes += stored.memory_bytes();
        self.index.extend(index_entries(&stored));
        self.subjects
            .entry(Arc::clone(&stored.subject))
            .or_default()
            .insert(stored.version, Arc::new(stored));
    }

    fn remove(&mut self, key: &Key) {
        self.memory_bytes -= self.settings.remove(key).map_or(0, |it| it.len());
        if let Key::Schema(subject, version) = key
            && let Some(versions) = self.subjects.get_mut(subject)
            && let Some(stored) = versions.remove(version)
        {
            if versions.is_empty() {
                self.subjects.remove(subject);
            }
            self.memory_bytes -= stored.memory_bytes();
            for entry in index_entries(&stored) {
                self.index.remove(&entry);
            }
        }
    }

    fn raise_id(&mut self, context: &str, id: i32) {
        let highest = self.highest_ids.entry(context.into()).or_default();
        *highest = id.max(*highest);
    }

    fn note_spelling(&mut self, key: Key, record: &LogRecord) {
        let (spelling, bytes) =
            ((key.clone(), Bytes::copy_from_slice(&record.key)), 128 + 2 * record.key.len());
        self.undead.remove(&key);
        if record.value.is_some() {
            self.memory_bytes += bytes * usize::from(self.spellings.insert(spelling));
        } else {
            self.memory_bytes -= bytes * usize::from(self.spellings.remove(&spelling));
            if self.tombstones(key.clone()).next().is_some() {
                self.undead.insert(key);
            }
        }
    }

    /// The records that delete a key for good.
    pub(super) fn tombstones(&self, key: Key) -> impl Iterator<Item = LogRecord> {
        let spellings =
            self.spellings.range((key.clone(), Bytes::new())..).take_while(move |(it, _)| *it == key);
        spellings.map(|(_, key)| LogRecord { key: key.clone(), value: None })
    }

    /// Oldest first.
    pub(super) fn versions<'a>(
        &'a self,
        subject: &str,
        with_deleted: bool,
    ) -> impl DoubleEndedIterator<Item = &'a Stored> + use<'a> {
        let all = self.subjects.get(subject).into_iter().flat_map(BTreeMap::values);
        all.map(|it| &**it).filter(move |it| with_deleted || !it.deleted)
    }

    pub(super) fn version(&self, subject: &str, version: i32) -> Option<&Stored> {
        Some(self.subjects.get(subject)?.get(&version)?)
    }

    pub(super) fn find(&self, by: By) -> impl Iterator<Item = &Stored> + Clone {
        let entries =
            self.index.range((by.clone(), Name::default(), i32::MIN)..).take_while(move |(it, ..)| *it == by);
        entries.filter_map(|(_, subject, version)| self.version(subject, *version))
    }

    pub(super) fn with_id<'a>(&'a self, context: &'a str, id: i32) -> impl Iterator<Item = &'a Stored> {
        self.find(By::Id(id)).filter(move |it| context_of(&it.subject) == context)
    }

    pub(super) fn referrers<'a>(&'a self, of: &Stored) -> impl Iterator<Item = &'a Stored> + use<'a> {
        self.find(By::Reference(Arc::clone(&of.subject), of.version))
    }

    pub(super) fn has_room_for(&self, context: &str) -> bool {
        self.highest_ids.len() < MAX_CONTEXTS
            || context == DEFAULT_CONTEXT
            || self.highest_ids.contains_key(context)
    }

    /// The log may have lost a whole context, so new ones have the gaps too.
    pub(super) fn highest_id(&self, context: &str) -> i32 {
        self.highest_ids
            .get(context)
            .copied()
            .unwrap_or(0)
            .max(GAP_IDS.saturating_mul(self.gaps.unwrap_or(0)))
    }

    /// What a leader writes before its first change: the gaps that are due, and what compaction must not lose.
    pub(crate) fn opening_records(&self, gaps: i32) -> Vec<LogRecord> {
        let (made, mut records) = (self.gaps.unwrap_or(0), Vec::new());
        let skipped = GAP_IDS.saturating_mul(gaps.max(made) - made);
        for (context, id) in &self.highest_ids {
            if skipped > 0 || self.with_id(context, *id).next().is_none() {
                let number = self.highest_id(context).saturating_add(skipped);
                records.push(Key::HighestId(Arc::clone(context)).with(&Number { number }));
            }
        }
        records.extend(self.undead.iter().flat_map(|key| self.tombstones(key.clone())));
        records.push(Key::Gaps.with(&Number { number: gaps.max(made) }));
        records
    }
}

/// The subject that a reference names.
pub(super) fn target(referrer: &Stored, reference: &Reference) -> String {
    qualified(context_of(&referrer.subject), &reference.subject)
}

fn index_entries(stored: &Stored) -> impl Iterator<Item = (By, Name, i32)> {
    let references = stored.references.iter().map(|it| By::Reference(target(stored, it).into(), it.version));
    let own = [By::Id(stored.id), By::Guid(stored.guid), By::Fingerprint(stored.helix_fingerprint)];
    references.chain(own).map(|by| (by, Arc::clone(&stored.subject), stored.version))
}
