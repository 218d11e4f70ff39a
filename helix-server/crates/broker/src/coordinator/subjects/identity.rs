//! Parses schemas with their references, and tells whether two are the same.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::sync::Arc;

use aws_lc_rs::digest::{SHA256, digest};
use helix_platform::cpu_time::CpuDeadline;
use helix_platform::ordered::CollectOrdered;
use helix_schemas::{Definition, Kind, Leniency, Source};
use serde_json::json;
use uuid::Uuid;

use super::contracts;
use super::errors::{Outcome, invalid_schema};
use super::records::{Stored, Traits};
use super::state::{State, target};

/// Indirect ones count too.
pub(super) const MAX_REFERENCES: usize = 256;
const MAX_REFERENCED_BYTES: usize = 8 << 20;
const MAX_REFERENCE_NAME_BYTES: usize = 1024;

pub(super) struct Understood {
    pub(super) definition: Definition,
    pub(super) fingerprint: Uuid,
    /// With its references.
    pub(super) text_bytes: usize,
}

pub(super) fn parse(state: &State, stored: &Stored) -> Outcome<Understood> {
    let mut closure = Closure { state, seen: BTreeSet::new(), sources: Vec::new(), bytes: 0 };
    closure.visit(stored, stored)?;
    let definition =
        Definition::parse(stored.schema_type, &stored.schema, &closure.sources).map_err(invalid_schema)?;

    let fingerprint =
        hash(&format!("{}{}", json!([stored.schema_type, references(stored)]), definition.normal_form));
    Ok(Understood { definition, fingerprint, text_bytes: stored.schema.len() + closure.bytes })
}

pub(super) fn hash(text: &str) -> Uuid {
    Uuid::from_bytes(*digest(&SHA256, text.as_bytes()).as_ref().first_chunk().expect("it has 32 bytes"))
}

impl Understood {
    pub(super) fn likeness(&self, leniency: Leniency) -> Outcome<Uuid> {
        Ok(hash(&self.definition.lenient_form(leniency).map_err(invalid_schema)?))
    }

    pub(super) fn traits(&self) -> Outcome<Traits> {
        Ok(Traits {
            fingerprint: self.fingerprint,
            likeness: self.likeness(Leniency::default())?,
            normalized: self.likeness(Leniency { enum_order: true, ..Leniency::default() })?,
            indexes: self.definition.indexes(),
        })
    }
}

pub(super) fn references(stored: &Stored) -> BTreeSet<(&String, String, i32)> {
    stored.references.iter().map(|it| (&it.name, target(stored, it), it.version)).collect_set()
}

/// Compares stored schemas. Each is parsed at most once, and none after the deadline.
pub(super) struct Identities<'a> {
    state: &'a State,
    pub(super) deadline: CpuDeadline,
    /// Some were not parsed for lack of time, so no answer counts.
    pub(super) is_incomplete: Cell<bool>,
}

impl<'a> Identities<'a> {
    pub(super) fn new(state: &'a State, deadline: CpuDeadline) -> Self {
        Self { state, deadline, is_incomplete: Cell::new(false) }
    }

    /// `None` if it can't be parsed.
    pub(super) fn traits<'b>(&self, stored: &'b Stored) -> Option<&'b Traits> {
        if stored.traits.get().is_none() && self.deadline.has_passed() {
            self.is_incomplete.set(true);
            return None;
        }
        stored
            .traits
            .get_or_init(|| parse(self.state, stored).and_then(|it| it.traits()).ok().map(Arc::new))
            .as_deref()
    }

    /// A message whose index depends on the client.
    pub(super) fn ambiguous<'b>(&self, stored: &'b Stored) -> Option<&'b str> {
        let may_be = stored.schema_type == Kind::Protobuf
            && ["map", "group"].iter().any(|it| stored.schema.contains(it));
        may_be.then(|| self.traits(stored))??.indexes.ambiguous.as_deref()
    }

    /// Apart from metadata and rules.
    pub(super) fn have_same_text(&self, one: &Stored, other: &Stored) -> bool {
        let computed = |stored| self.traits(stored).map(|it| it.fingerprint);
        match one.helix_fingerprint.zip(other.helix_fingerprint) {
            Some((one, other)) => one == other,
            None => {
                one.schema_type == other.schema_type
                    && (one.schema == other.schema && one.references == other.references
                        || computed(one).is_some_and(|it| computed(other) == Some(it)))
            }
        }
    }

    pub(super) fn are_same(&self, one: &Stored, other: &Stored) -> bool {
        self.have_same_text(one, other) && contracts::of(one) == contracts::of(other)
    }
}

/// It is the same in every cluster, and changes with what the references contain.
pub(super) fn new_guid(state: &State, new: &Stored) -> Uuid {
    let referenced = BTreeSet::from_iter(
        new.references.iter().filter_map(|it| Some(state.version(&target(new, it), it.version)?.guid)),
    );
    let fingerprint = new.helix_fingerprint.unwrap_or_else(|| hash(&new.schema));
    hash(&json!([fingerprint, referenced, contracts::of(new)]).to_string())
}

/// Gathers references, each after those that it refers to. A direct one overrides others of its name.
struct Closure<'a> {
    state: &'a State,
    seen: BTreeSet<&'a str>,
    sources: Vec<Source>,
    bytes: usize,
}

impl<'a> Closure<'a> {
    fn visit(&mut self, root: &'a Stored, of: &'a Stored) -> Outcome {
        for reference in &of.references {
            let direct =
                root.references.iter().find(|it| it.name == reference.name && !std::ptr::eq(root, of));
            let (referrer, reference) = direct.map_or((of, reference), |it| (root, it));
            let (subject, version) = (target(referrer, reference), reference.version);
            let found = self.state.version(&subject, version).filter(|it| it.schema_type == root.schema_type);
            let found = found.ok_or_else(|| {
                invalid_schema(format_args!(
                    "its reference {subject} has no version {version} in this format"
                ))
            })?;
            let is_new = self.seen.insert(&reference.name);
            self.bytes += if is_new { found.schema.len() } else { 0 };
            if self.seen.len().max(of.references.len()) > MAX_REFERENCES
                || self.bytes > MAX_REFERENCED_BYTES
                || reference.name.len() > MAX_REFERENCE_NAME_BYTES
            {
                return Err(invalid_schema(
                    "its references are more than 256, have more than 8 MiB, or have a name above 1 KiB",
                ));
            }
            if is_new {
                self.visit(root, found)?;
                self.sources.push(Source { name: reference.name.clone(), text: found.schema.to_string() });
            }
        }
        Ok(())
    }
}
