//! Looks schemas up, registers them, and imports them.

use super::errors::{Outcome, invalid_schema, no_schema, not_permitted};
use super::identity::{has_same_form, has_same_text, is_same, new_guid, requested};
use super::names::{context_of, topic_of};
use super::question::{Decision, Question};
use super::records::Stored;
use super::settings::{IMPORT, check_writable, config_of, mode_of};
use super::state::{By, State, target};
use super::{compatibility, contracts, reads};
use crate::schemas::rest::RestError;
use crate::security::acl::Operation;

/// A request is compared with so many versions that differ only in metadata or rules.
const MAX_CONTRACTS: usize = 100;

/// The newest version that a request means.
fn known<'a>(
    it: &Question<'a>,
    asked: &Stored,
    with_deleted: bool,
    is_like: fn(&State, &Stored, &Stored) -> bool,
) -> Option<&'a Stored> {
    let all = it.state.versions(&asked.subject, with_deleted).rev();
    let mut same = all.filter(|one| is_like(it.state, asked, one)).take(MAX_CONTRACTS).peekable();
    same.peek()?;
    let config = config_of(it.state, &asked.subject);
    same.find(|one| {
        let mut completed = Stored { version: one.version, ..asked.clone() };
        contracts::matches(asked, one)
            || contracts::inherit(&mut completed, Some(one), &config).is_ok()
                && contracts::of(&completed) == contracts::of(one)
    })
}

pub(super) fn look_up(it: &Question<'_>, subject: &str) -> Outcome<Decision> {
    let with_deleted = it.request.flag("deleted");
    it.version(subject, "latest", with_deleted)?;
    let (asked, definition) = requested(it, subject)?;
    let rearranged =
        || (!definition.layout().is_empty()).then(|| known(it, &asked, with_deleted, has_same_form))?;
    reads::schema(
        it,
        known(it, &asked, with_deleted, has_same_text).or_else(rearranged).ok_or_else(no_schema)?,
    )
}

pub(super) fn register(it: &Question<'_>, subject: &str) -> Outcome<Decision> {
    topic_of(subject).ok_or_else(|| RestError::new(42208, "the name of the subject is empty"))?;
    let (mut new, definition) = requested(it, subject)?;
    let is_import = mode_of(it.state, subject) == IMPORT;
    let has_numbers =
        |one: &&Stored| (new.id <= 0 || new.id == one.id) && (new.version <= 0 || new.version == one.version);
    if let Some(known) = known(it, &new, false, has_same_text).filter(has_numbers) {
        return reads::schema(it, known);
    }
    check_writable(it.state, subject)?;
    let last = it.state.versions(subject, true).next_back().map_or(0, |it| it.version);
    let next = last.checked_add(1).ok_or_else(|| not_permitted("the subject has used up its versions"));
    if new.version <= 0 {
        new.version = next.clone()?;
    }
    let twin = if is_import {
        check_import(it, &new)?
    } else {
        if new.id > 0 || new.version != next? {
            return Err(not_permitted("only the mode IMPORT accepts ids and versions"));
        }
        check_references(it, &new)?;
        compatibility::check(it, subject, &definition)?;
        contracts::inherit(
            &mut new,
            it.state.versions(subject, false).next_back(),
            &config_of(it.state, subject),
        )?;
        let twin = twin(it, &new);
        let next_id = || it.state.highest_id(context_of(subject)).checked_add(1);
        new.id = twin
            .map(|it| it.id)
            .or_else(next_id)
            .ok_or_else(|| not_permitted("the context has used up its ids: use another"))?;
        twin
    };
    // An id has one text, whichever subject a client reads it from.
    match twin {
        Some(twin) => (new.schema, new.guid) = (twin.schema.clone(), twin.guid),
        None if is_import && !new.guid.is_nil() => {}
        None => new.guid = new_guid(it.state, &new),
    }
    if !it.state.has_room_for(context_of(subject)) {
        return Err(not_permitted("the registry has had 1,000 contexts: use one of those"));
    }
    it.check_room(subject, new.memory_bytes())?;
    Ok(Decision { records: vec![new.record()], ..reads::schema(it, &new)? })
}

/// The same schema in any subject of its context.
fn twin<'a>(it: &Question<'a>, new: &Stored) -> Option<&'a Stored> {
    let candidates =
        [new.helix_fingerprint, None].into_iter().flat_map(|one| it.state.find(By::Fingerprint(one)));
    let (context, wanted) = (context_of(&new.subject), contracts::of(new));
    // A forced adoption may have left an id with two meanings.
    let is_clear = |one: &Stored| {
        one.helix_fingerprint.is_some()
            || it.state.with_id(context, one.id).all(|other| is_same(it.state, one, other))
    };
    candidates
        .filter(|one| context_of(&one.subject) == context)
        .find(|one| has_same_text(it.state, new, one) && contracts::of(one) == wanted && is_clear(one))
}

fn check_references(it: &Question<'_>, new: &Stored) -> Outcome {
    let deleted = new
        .references
        .iter()
        .find(|one| it.state.version(&target(new, one), one.version).is_none_or(|it| it.deleted));
    deleted.map_or(Ok(()), |one| {
        Err(invalid_schema(format_args!(
            "version {} of its reference {} is deleted",
            one.version, one.subject
        )))
    })
}

/// Returns a version that has the id already.
fn check_import<'a>(it: &Question<'a>, new: &Stored) -> Outcome<Option<&'a Stored>> {
    if new.id <= 0 {
        return Err(not_permitted("in the mode IMPORT, a schema needs an id"));
    }
    it.rights.check(Operation::Alter, None)?;
    let twin = it.state.find(By::Id(new.id)).find(|one| context_of(&one.subject) == context_of(&new.subject));
    let has_other_guid =
        it.state.find(By::Guid(new.guid)).next().is_some_and(|one| !is_same(it.state, new, one));
    if has_other_guid || twin.is_some_and(|twin| !is_same(it.state, new, twin)) {
        return Err(not_permitted(format_args!("the id {} or its GUID belongs to another schema", new.id)));
    }
    if it.state.version(&new.subject, new.version).is_some_and(|one| one.id != new.id) {
        return Err(not_permitted(format_args!("version {} has another schema", new.version)));
    }
    Ok(twin)
}
