//! Names the versions whose records some consumers may misread.

use helix_schemas::names::split;
use serde_json::json;

use super::errors::Outcome;
use super::question::{Decision, Question};
use super::records::Stored;

pub(super) fn list(it: &Question<'_>) -> Outcome<Decision> {
    let visible = it.state.subjects.keys().filter(|name| it.sees(name));
    let versions = visible.flat_map(|name| it.state.versions(name, true));
    it.request.page(versions.filter_map(|one| {
        Some(json!({ "subject": one.subject, "version": one.version, "id": one.id, "problem": problem(it, one)? }))
    }))
}

fn problem(it: &Question<'_>, one: &Stored) -> Option<String> {
    if let Some(message) = it.identities.ambiguous(one) {
        return Some(format!("clients disagree on the index of the nested message {message}"));
    }
    let first = it.state.meanings(split(&one.subject).1, one.id).next().filter(|it| it.guid != one.guid)?;
    Some(format!("a consumer without the context takes the id for that of {}", first.subject))
}
