//! Parses schemas with their references, and tells whether two are the same.

use std::collections::BTreeSet;

use aws_lc_rs::digest::{SHA256, digest};
use serde_json::json;
use uuid::Uuid;

use super::contracts;
use super::errors::{Outcome, invalid_schema};
use super::question::Question;
use super::records::Stored;
use super::state::{State, target};
use crate::ordered::CollectOrdered;
use crate::schemas::rest::RestError;
use crate::schemas::{Definition, Source};
use crate::security::acl::Operation;

const MAX_SCHEMA_BYTES: usize = 1 << 20;
/// Indirect ones count too.
const MAX_REFERENCES: usize = 256;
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
    let references =
        stored.references.iter().map(|it| (&it.name, target(stored, it), it.version)).collect_set();
    let fingerprint = hash(&format!("{}{}", json!([stored.schema_type, references]), definition.normal_form));
    Ok(Understood { definition, fingerprint, text_bytes: stored.schema.len() + closure.bytes })
}

fn hash(text: &str) -> Uuid {
    Uuid::from_bytes(*digest(&SHA256, text.as_bytes()).as_ref().first_chunk().expect("it has 32 bytes"))
}

fn fingerprint(state: &State, stored: &Stored) -> Option<Uuid> {
    *stored.computed_fingerprint.get_or_init(|| parse(state, stored).ok().map(|it| it.fingerprint))
}

/// Apart from metadata and rules.
pub(super) fn has_same_text(state: &State, one: &Stored, other: &Stored) -> bool {
    one.helix_fingerprint
        .zip(other.helix_fingerprint)
        .map_or_else(|| has_same_form(state, one, other), |(one, other)| one == other)
}

/// Also apart from the layout, which other registries and Java's serializer don't keep.
pub(super) fn has_same_form(state: &State, one: &Stored, other: &Stored) -> bool {
    one.schema_type == other.schema_type
        && (one.schema == other.schema && one.references == other.references
            || fingerprint(state, one).is_some_and(|it| fingerprint(state, other) == Some(it)))
}

pub(super) fn is_same(state: &State, one: &Stored, other: &Stored) -> bool {
    has_same_text(state, one, other) && contracts::of(one) == contracts::of(other)
}

/// It is the same in every cluster, and changes with what the references contain.
pub(super) fn new_guid(state: &State, new: &Stored) -> Uuid {
    let referenced = BTreeSet::from_iter(
        new.references.iter().filter_map(|it| Some(state.version(&target(new, it), it.version)?.guid)),
    );
    hash(&json!([new.helix_fingerprint, referenced, contracts::of(new)]).to_string())
}

/// The schema in a request, with its text as it would be stored.
pub(super) fn requested(it: &Question<'_>, subject: &str) -> Outcome<(Stored, Definition)> {
    let mut new = Stored { subject: subject.into(), deleted: false, ..it.request.read()? };
    contracts::check(&new)?;
    if new.schema.trim().is_empty() {
        // Only the metadata or rules change.
        let latest =
            it.state.versions(subject, false).next_back().filter(|_| new.contract_texts().count() > 0);
        let latest = latest.ok_or_else(|| RestError::new(42201, "Empty schema"))?.clone();
        (new.schema, new.schema_type, new.references) =
            (latest.schema, latest.schema_type, latest.references);
    }
    check_size(&new.schema)?;
    for at in 0..new.references.len().min(MAX_REFERENCES + 1) {
        let subject = target(&new, &new.references[at]);
        it.check(&subject, Operation::Read)?;
        if let Some(latest) =
            it.state.versions(&subject, false).next_back().filter(|_| new.references[at].version == -1)
        {
            new.references[at].version = latest.version;
        }
    }
    let Understood { definition, fingerprint, .. } = parse(it.state, &new)?;
    check_size(&definition.text)?;
    Ok((
        Stored {
            schema: definition.text.as_str().into(),
            helix_fingerprint: Some(hash(&format!("{fingerprint}{}", definition.layout()))),
            computed_fingerprint: Some(fingerprint).into(),
            ..new
        },
        definition,
    ))
}

fn check_size(text: &str) -> Outcome {
    if text.len() > MAX_SCHEMA_BYTES {
        Err(RestError::new(42209, "the schema has more than 1 MiB: split it into references"))
    } else {
        Ok(())
    }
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
