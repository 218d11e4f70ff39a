//! Finds the version that a request means: the same schema, or else one that its client can't tell from it.

use helix_schemas::rest::RestError;
use helix_schemas::{Client, Indexes, Leniency};
use uuid::Uuid;

use super::errors::{Outcome, no_schema};
use super::identity::references;
use super::question::{Decision, Question};
use super::records::{Stored, Traits};
use super::sent::Sent;
use super::settings::config_of;
use super::{contexts, contracts, reads};

/// A request is compared with so many versions that differ only in metadata or rules.
const MAX_CONTRACTS: usize = 100;

pub(super) fn look_up(it: &Question<'_>, subject: &str) -> Outcome<Decision> {
    reads::schema(it, contexts::search(it, subject, |subject| in_subject(it, subject))?)
}

fn in_subject<'a>(it: &Question<'a>, subject: &str) -> Outcome<&'a Stored> {
    let with_deleted = it.request.flag("deleted");
    it.version(subject, "latest", with_deleted)?;
    let sent = Sent::of(it, subject, false)?;
    let mut search = Search::new(it, &sent, with_deleted);
    if let Some(found) = search.same() {
        return Ok(found);
    }
    let bare = Leniency { enum_order: search.normalizes, custom_options: true };
    search.if_adopted = sent.origin.is_descriptor.then(|| sent.parsed.likeness(bare)).transpose()?;
    if let Some(found) = search.equivalent().or_else(|| search.ambiguous()) {
        return Ok(found);
    }
    match search.alike(|_, _| true).ok_or_else(no_schema)? {
        // Only consumers ask for deleted versions too, and they write no indexes.
        found if with_deleted => Ok(found),
        // Nothing is known of its indexes.
        _ if sent.traits.indexes.ambiguous.is_some() => search.sole(|_| true).ok_or_else(|| {
            RestError::new(
                40403,
                "Schema not found: versions differ only in the order of maps and nested messages, which this \
                 client doesn't send. Delete those that it was not generated from",
            )
        }),
        other => Err(RestError::new(
            40403,
            format_args!(
                "Schema not found: version {} gives the nested messages other indexes than this client does. Register the \
                 .proto file again: with --normalize for JavaScript or normalize.schemas, and else without",
                other.version
            ),
        )),
    }
}

pub(super) struct Search<'a, 'b> {
    it: &'b Question<'a>,
    sent: &'b Sent,
    with_deleted: bool,
    config: serde_json::Value,
    normalizes: bool,
    /// The likeness that Confluent's registry would have left of it.
    if_adopted: Option<Uuid>,
}

impl<'a, 'b> Search<'a, 'b> {
    pub(super) fn new(it: &'b Question<'a>, sent: &'b Sent, with_deleted: bool) -> Self {
        let config = config_of(it.state, &sent.stored.subject);
        let normalizes = it.request.flag("normalize") || config["normalize"] == true;
        Self { it, sent, with_deleted, config, normalizes, if_adopted: None }
    }

    pub(super) fn same(&self) -> Option<&'a Stored> {
        let is_vague = self.it.request.client() == Client::Go && self.sent.traits.indexes.ambiguous.is_some();
        // The original file tells what Go's text doesn't.
        let original = || self.sole(|it| it.ambiguous.is_none() && !it.skips_entries);
        is_vague
            .then(original)
            .flatten()
            .or_else(|| self.newest(&|one| is_twin(self.it, &self.sent.stored, one)))
    }

    /// No id is right for all producers of an ambiguous schema. The client has got this one so far.
    pub(super) fn ambiguous(&self) -> Option<&'a Stored> {
        self.alike(|one, Traits { indexes, .. }| {
            let was_found = one.helix_fingerprint.is_some()
                || self.normalizes
                || self.sent.origin.text.is_some()
                || indexes.spells_entries;
            indexes.ambiguous.is_some() && was_found
        })
    }

    /// In the text and in the descriptor that it is served as, it has the indexes of this producer. A file
    /// also keeps the id that it has got before Helix arranged files.
    pub(super) fn equivalent(&self) -> Option<&'a Stored> {
        self.alike(|one, Traits { indexes, .. }| {
            let forms_agree =
                indexes.ambiguous.is_none() || indexes.spells_entries || one.helix_fingerprint.is_none();
            let sent = &self.sent.traits.indexes;
            forms_agree && sent.ambiguous.is_none() && indexes.skipped == sent.skipped
                || self.sent.origin.text.as_ref() == Some(&one.schema)
        })
    }

    /// Unless several fit, with different indexes.
    fn sole(&self, fits: fn(&Indexes) -> bool) -> Option<&'a Stored> {
        let newest = self.alike(|_, it| fits(&it.indexes))?;
        let skipped = &self.it.identities.traits(newest)?.indexes.skipped;
        self.alike(|_, it| fits(&it.indexes) && it.indexes.skipped != *skipped).is_none().then_some(newest)
    }

    /// A request without references may have them inlined.
    fn alike(&self, fits: impl Fn(&Stored, &Traits) -> bool) -> Option<&'a Stored> {
        let likeness = |it: &Traits| if self.normalizes { it.normalized } else { it.likeness };
        let named = references(&self.sent.stored);
        self.newest(&|one| {
            let wanted = [
                Some(likeness(&self.sent.traits)),
                self.if_adopted.filter(|_| one.helix_fingerprint.is_none()),
            ];
            one.schema_type == self.sent.stored.schema_type
                && (named.is_empty() || named == references(one))
                && self
                    .it
                    .identities
                    .traits(one)
                    .is_some_and(|it| wanted.contains(&Some(likeness(it))) && fits(one, it))
        })
    }

    fn newest(&self, is_like: &dyn Fn(&Stored) -> bool) -> Option<&'a Stored> {
        let asked = &self.sent.stored;
        let all = self.it.state.versions(&asked.subject, self.with_deleted).rev();
        all.filter(|one| is_like(one)).take(MAX_CONTRACTS).find(|one| {
            let mut completed = Stored { version: one.version, ..asked.clone() };
            contracts::matches(asked, one)
                || contracts::inherit(&mut completed, Some(one), &self.config).is_ok()
                    && contracts::of(&completed) == contracts::of(one)
        })
    }
}

/// Apart from metadata and rules.
pub(super) fn is_twin(it: &Question<'_>, new: &Stored, known: &Stored) -> bool {
    it.identities.have_same_text(new, known) && it.identities.ambiguous(new) == it.identities.ambiguous(known)
}
