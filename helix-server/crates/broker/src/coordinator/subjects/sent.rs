//! The schema in a request, and the text that it would be stored with.

use std::sync::Arc;

use helix_platform::security::acl::Operation;
use helix_schemas::Definition;
use helix_schemas::rest::RestError;
use serde::Deserialize;
use serde::de::IgnoredAny;

use super::contracts;
use super::errors::{Outcome, invalid_schema};
use super::identity::{MAX_REFERENCES, Understood, hash, parse};
use super::question::Question;
use super::records::{Stored, Traits};
use super::state::target;

const MAX_SCHEMA_BYTES: usize = 1 << 20;

pub(super) struct Sent {
    pub(super) stored: Stored,
    pub(super) parsed: Understood,
    pub(super) traits: Arc<Traits>,
    pub(super) origin: Origin,
}

/// How a schema has arrived.
pub(super) struct Origin {
    /// `None` if it is from generated code, which spells out the entries of maps.
    pub(super) text: Option<Arc<str>>,
    pub(super) is_descriptor: bool,
    pub(super) has_lost_options: bool,
}

impl Origin {
    fn of(definition: &Definition) -> Self {
        let (is_descriptor, has_lost_options) = (definition.is_descriptor(), definition.has_lost_options());
        let is_generated = is_descriptor || definition.indexes().spells_entries;
        Self {
            text: (!is_generated).then(|| definition.text.as_str().into()),
            is_descriptor,
            has_lost_options,
        }
    }
}

impl Sent {
    /// An imported text stays as it is, because records with its id exist.
    pub(super) fn of(it: &Question<'_>, subject: &str, is_import: bool) -> Outcome<Self> {
        let mut stored = completed(it, subject)?;
        let mut parsed = parse(it.state, &stored)?;
        let origin = Origin::of(&parsed.definition);

        if (!is_import || origin.is_descriptor)
            && parsed.definition.flaw.is_none()
            && let Some(text) = parsed
                .definition
                .text_for(it.request.client(), it.request.flag("normalize"))
                .map_err(invalid_schema)?
        {
            drop(parsed);
            stored.schema = text.into();
            parsed = parse(it.state, &stored)?;
        }
        check_size(&parsed.definition.text)?;
        let traits = Arc::new(parsed.traits()?);
        stored.schema = parsed.definition.text.as_str().into();
        // Without it, it is served as in the registry that it comes from.
        stored.helix_fingerprint = (!is_import || traits.indexes.ambiguous.is_none())
            .then(|| hash(&format!("{}{}", parsed.fingerprint, parsed.definition.layout())));
        stored.traits = Some(Arc::clone(&traits)).into();
        Ok(Self { stored, parsed, traits, origin })
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct TagChanges {
    schema_tags_to_add: Option<Vec<IgnoredAny>>,
    schema_tags_to_remove: Option<Vec<IgnoredAny>>,
}

/// With what the request leaves to the latest versions.
fn completed(it: &Question<'_>, subject: &str) -> Outcome<Stored> {
    let mut new = Stored { subject: subject.into(), deleted: false, md5: None, ..it.request.read()? };
    contracts::check(&new)?;
    let tags: TagChanges = it.request.read()?;
    if [tags.schema_tags_to_add, tags.schema_tags_to_remove].iter().flatten().any(|it| !it.is_empty()) {
        return Err(invalid_schema(
            "Helix adds and removes no tags: write them into the schema or its metadata",
        ));
    }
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
    Ok(new)
}

fn check_size(text: &str) -> Outcome {
    if text.len() > MAX_SCHEMA_BYTES {
        Err(RestError::new(42209, "the schema has more than 1 MiB: split it into references"))
    } else {
        Ok(())
    }
}
