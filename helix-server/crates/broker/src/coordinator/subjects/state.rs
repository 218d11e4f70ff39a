//! What the log of the registry says. Replay checks no rule and parses no schema: compaction may have removed
//! what once made a record valid.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use helix_schemas::names::{DEFAULT_CONTEXT, context_of, qualified, split};
use uuid::Uuid;

use super::contract_shape::MAX_SETTINGS_BYTES;
use super::guid;
use super::records::{Key, Name, Number, Reference, Stored};
use crate::coordinator::machine::LogRecord;

/// New ids skip so many where the log may lack its newest records.
const GAP_IDS: i32 = 100_000;
/// Of those with subjects. A lookup may search them all.
const MAX_CONTEXTS: usize = 1000;

/// What versions are found by.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum By {
    Id(i32),
    Guid(Uuid),
    Fingerprint(Option<Uuid>),
    Reference(Name, i32),
    /// The subject without its context, and the id.
    Use(Name, i32),
}

#[derive(Debug, Clone, Default)]
pub struct State {
    pub(super) subjects: BTreeMap<Name, BTreeMap<i32, Arc<Stored>>>,
    index: BTreeSet<(By, Name, i32)>,
    /// Configurations and modes.
    pub(super) settings: BTreeMap<Key, Arc<[u8]>>,
    /// The keys that have a value in the log. Registries spell the same key in several ways.
    spellings: BTreeSet<(Key, Bytes)>,
    /// Deleted keys that would return, because one of their spellings has no tombstone.
    undead: BTreeSet<Key>,
    highest_ids: BTreeMap<Name, i32>,
    /// Those that have a record of their own.
    written_ids: BTreeMap<Name, i32>,
    /// `None` unless Helix has owned this log.
    pub(crate) gaps: Option<i32>,
    pub memory_bytes: usize,
    pub(super) unreadable: usize,
}

impl State {
    pub fn replay(&mut self, record: &LogRecord) {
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
                let guid = if stored.guid.is_nil() { guid::derived(&stored) } else { stored.guid };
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
            Key::HighestId(context) => {
                self.raise_id(context, number()?);
                self.written_ids.insert(Arc::clone(context), number()?);
            }
            Key::Gaps => self.gaps = Some(number()?.max(0)),
            Key::NoOp => {}
        }
        Some(())
    }

    fn insert(&mut self, mut stored: Stored) {
        stored.guids = guid::all(&stored);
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

    /// The versions in other contexts whose subjects have this name of the default one.
    pub(super) fn namesakes<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a Stored> {
        let entries = self.index.range((By::Use(name.into(), i32::MIN), Name::default(), i32::MIN)..);
        let named = entries.take_while(move |(by, ..)| matches!(by, By::Use(it, _) if **it == *name));
        named
            .filter(move |it| *it.1 != *name)
            .filter_map(|(_, subject, version)| self.version(subject, *version))
    }

    /// What an id may mean to a consumer that knows no context. It gets the first.
    pub(super) fn meanings<'a>(&'a self, name: &str, id: i32) -> impl Iterator<Item = &'a Stored> + use<'a> {
        let (name, by) = (Name::from(name), By::Use(name.into(), id));
        let own = self.index.range((by.clone(), name.clone(), i32::MIN)..=(by.clone(), name, i32::MAX));
        own.filter_map(|(_, subject, version)| self.version(subject, *version)).chain(self.find(by))
    }

    pub(super) fn is_in_use(&self, context: &str) -> bool {
        let prefix = Name::from(qualified(context, ""));
        self.subjects.range(Arc::clone(&prefix)..).next().is_some_and(|(name, _)| name.starts_with(&*prefix))
    }

    pub(super) fn has_room_for(&self, context: &str) -> bool {
        let first_from =
            |from: String| self.subjects.range(Name::from(from)..).next().map(|(name, _)| context_of(name));
        // `;` follows the `:` that ends a context.
        let used = std::iter::successors(first_from(":.".to_owned()), |last| first_from(format!(":{last};")));
        context == DEFAULT_CONTEXT
            || self.is_in_use(context)
            || used.take(MAX_CONTEXTS).take_while(|it| *it != DEFAULT_CONTEXT).count() < MAX_CONTEXTS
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
            let is_written = self.written_ids.get(context) == Some(id);
            if skipped > 0 || !is_written && self.with_id(context, *id).next().is_none() {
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
    let name = Some(split(&stored.subject).1).filter(|it| it.len() < stored.subject.len());
    let in_use = By::Use(name.map_or_else(|| Arc::clone(&stored.subject), Name::from), stored.id);
    let own = [By::Id(stored.id), By::Fingerprint(stored.helix_fingerprint), in_use];
    references
        .chain(own)
        .chain(stored.guids.iter().copied().map(By::Guid))
        .map(|by| (by, Arc::clone(&stored.subject), stored.version))
}
