//! The requests that only read. Lists leave out what the sender may not see.

use std::collections::BTreeSet;

use helix_platform::ordered::CollectOrdered;
use helix_platform::security::acl::Operation;
use helix_schemas::names::{DEFAULT_CONTEXT, context_of, split};
use helix_schemas::rest::RestError;
use helix_schemas::{Client, Kind};
use serde_json::json;

use super::errors::{Outcome, no_schema};
use super::identity::parse;
use super::question::{Decision, Question};
use super::records::Stored;
use super::settings::{level_of, mode_of};
use super::state::By;

const ALL_CONTEXTS: &str = ":*:";

/// Whether the parameters select something that is, or isn't, deleted.
fn selects(it: &Question<'_>, is_deleted: bool) -> bool {
    if it.request.flag("deletedOnly") { is_deleted } else { !is_deleted || it.request.flag("deleted") }
}

/// The visible subjects with the prefix of the request.
fn listed<'a>(it: &'a Question<'_>) -> impl Iterator<Item = &'a str> {
    let usual = if it.request.context == DEFAULT_CONTEXT { ALL_CONTEXTS } else { "" };
    let prefix = it.request.parameter("subjectPrefix").unwrap_or(usual);
    let scope = it.request.scope(prefix);
    let has_prefix = move |subject: &str| match prefix.strip_prefix(ALL_CONTEXTS) {
        Some(prefix) => split(subject).1.starts_with(prefix),
        None => subject.starts_with(&scope) && context_of(subject) == context_of(&scope),
    };
    it.state.subjects.keys().map(|name| &**name).filter(move |name| has_prefix(name) && it.sees(name))
}

pub(super) fn contexts(it: &Question<'_>) -> Outcome<Decision> {
    it.request.page(BTreeSet::from_iter(listed(it).map(context_of).chain([DEFAULT_CONTEXT])))
}

pub(super) fn subjects(it: &Question<'_>) -> Outcome<Decision> {
    it.request.page(listed(it).filter(|name| selects(it, it.state.versions(name, false).next().is_none())))
}

pub(super) fn schemas(it: &Question<'_>) -> Outcome<Decision> {
    let of_subject = |name| {
        let mut all = it.state.versions(name, it.request.flag("deleted"));
        let latest = all.next_back();
        all.filter(|_| !it.request.flag("latestOnly")).chain(latest)
    };
    it.request.page(listed(it).flat_map(of_subject).map(Stored::shown))
}

/// For the console: a line about each subject that the body names.
pub(super) fn summaries(it: &Question<'_>) -> Outcome<Decision> {
    let summary = |name: &str| {
        let latest = [false, true]
            .into_iter()
            .find_map(|with_deleted| it.state.versions(name, with_deleted).next_back())?;
        Some(json!({
            "subject": name, "version": latest.version, "id": latest.id, "format": latest.schema_type,
            "is_deleted": latest.deleted, "compatibility": level_of(it.state, name), "mode": mode_of(it.state, name),
        }))
    };
    it.request.page(it.request.body.split('\0').take(100).filter(|name| it.sees(name)).filter_map(summary))
}

pub(super) fn versions(it: &Question<'_>, subject: &str) -> Outcome<Decision> {
    it.version(subject, "latest", selects(it, true))?;
    it.request
        .page(it.state.versions(subject, true).filter(|one| selects(it, one.deleted)).map(|one| one.version))
}

/// The visible versions with an id, at least one. The subject in the request tells the context.
pub(super) fn with_id<'a>(it: &Question<'a>, id: &str) -> Outcome<Vec<&'a Stored>> {
    let all = it.state.find(By::Id(id.parse().map_err(|_| RestError::new(404, "HTTP 404 Not Found"))?));
    let subject = it.request.scope(it.request.parameter("subject").unwrap_or_default());
    let exact = all.clone().find(|one| *one.subject == subject);
    // A consumer may not know in which context the subject of its topic is.
    let nearest = exact.or_else(|| all.clone().find(|one| split(&one.subject).1 == subject));
    let context = context_of(nearest.map_or(&subject, |one| &one.subject));
    let others = all.filter(|one| {
        context_of(&one.subject) == context && nearest.is_none_or(|it| !std::ptr::eq(it, *one))
    });
    visible(it, nearest.into_iter().chain(others))
}

pub(super) fn with_guid<'a>(it: &Question<'a>, guid: &str) -> Outcome<Vec<&'a Stored>> {
    visible(it, it.state.find(By::Guid(guid.parse().map_err(|_| no_schema())?)))
}

fn visible<'a>(it: &Question<'_>, all: impl Iterator<Item = &'a Stored>) -> Outcome<Vec<&'a Stored>> {
    let mut all = all.peekable();
    let first = *all.peek().ok_or_else(no_schema)?;
    let wanted = if it.request.segments().len() > 3 { usize::MAX } else { 1 };
    let found = Vec::from_iter(all.filter(|one| it.sees(&one.subject)).take(wanted));
    if !found.is_empty() {
        return Ok(found);
    }
    // The error must not tell the subject.
    let denied = |error: RestError| {
        RestError::new(error.error_code, "this needs the right Read on a topic whose subject has this schema")
    };
    it.check(&first.subject, Operation::Read).map(|()| vec![first]).map_err(denied)
}

pub(super) fn subjects_among(it: &Question<'_>, uses: &[&Stored]) -> Outcome<Decision> {
    it.request.page(uses.iter().filter(|one| selects(it, one.deleted)).map(|one| &one.subject).collect_set())
}

pub(super) fn versions_among(it: &Question<'_>, uses: &[&Stored]) -> Outcome<Decision> {
    it.request.page(
        uses.iter()
            .filter(|one| selects(it, one.deleted))
            .map(|one| json!({ "subject": one.subject, "version": one.version })),
    )
}

pub(super) fn ids_among(it: &Question<'_>, uses: &[&Stored]) -> Outcome<Decision> {
    let ids = uses.iter().map(|one| (context_of(&one.subject), one.id)).collect_set();
    it.request.page(ids.iter().map(|(context, id)| json!({ "context": context, "id": id })))
}

pub(super) fn referrers(it: &Question<'_>, of: &Stored) -> Outcome<Decision> {
    it.request.page(BTreeSet::from_iter(
        it.state.referrers(of).filter(|one| !one.deleted && it.sees(&one.subject)).map(|one| one.id),
    ))
}

pub(super) fn schema(it: &Question<'_>, stored: &Stored) -> Outcome<Decision> {
    let mut decision = Decision::of(&formatted(it, stored)?);
    if let Some(name) = it.request.parameter("subject").filter(|_| it.request.flag("helixRival"))
        && let Some(rival) =
            it.state.meanings(name, stored.id).find(|one| one.guid != stored.guid && it.sees(name))
    {
        decision.response.body.insert_str(1, &format!(r#""helixRival":{},"#, json!(rival.subject)));
    }
    if it.request.flag("fetchMaxId") {
        let highest = it.state.highest_id(context_of(&stored.subject));
        decision.response.body.insert_str(1, &format!(r#""maxId":{highest},"#));
    }
    Ok(decision)
}

pub(super) fn text(it: &Question<'_>, stored: &Stored) -> Outcome<Decision> {
    Ok(Decision::text(formatted(it, stored)?.schema.to_string()))
}

fn formatted(it: &Question<'_>, stored: &Stored) -> Outcome<Stored> {
    match (stored.schema_type, it.request.parameter("format")) {
        (Kind::Protobuf, Some("serialized")) => {
            Ok(Stored { schema: descriptor(it, stored)?.into(), ..stored.shown() })
        }
        (Kind::Avro, Some("resolved")) if !stored.references.is_empty() => {
            Err(RestError::new(422, "Helix lacks format=resolved: fetch the references"))
        }
        _ => Ok(stored.shown()),
    }
}

/// Confluent's registry puts the entries of maps last, so those of its schemas stay there.
fn descriptor(it: &Question<'_>, stored: &Stored) -> Outcome<String> {
    let definition = parse(it.state, stored)?.definition;
    let is_foreign = stored.helix_fingerprint.is_none() && !definition.indexes().spells_entries;
    match is_foreign.then(|| definition.text_for(Client::Java, false)) {
        Some(Ok(Some(text))) => {
            Ok(parse(it.state, &Stored { schema: text.into(), ..stored.clone() })?.definition.serialized())
        }
        _ => Ok(definition.serialized()),
    }
}

/// What a topic with validation accepts: the ids of its subject in any context, and their GUIDs.
pub(super) fn valid_ids(it: &Question<'_>, subject: &str) -> Outcome<Decision> {
    let all = it.state.versions(subject, false).chain(it.state.namesakes(subject).filter(|one| !one.deleted));
    it.request.page(all.flat_map(|one| one.guids.iter().map(|it| json!(it)).chain([json!(one.id)])))
}
