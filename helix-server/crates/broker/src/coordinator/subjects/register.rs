//! Registers and imports schemas.

use helix_platform::security::acl::Operation;
use helix_schemas::names::{context_of, topic_of};
use helix_schemas::rest::RestError;

use super::errors::{Outcome, invalid_schema, not_permitted};
use super::identity::new_guid;
use super::lookup::{Search, is_twin};
use super::question::{Decision, Question};
use super::records::Stored;
use super::sent::Sent;
use super::settings::{IMPORT, check_writable, config_of, mode_of};
use super::state::{By, target};
use super::{compatibility, contracts, guid, reads};

pub(super) fn register(it: &Question<'_>, subject: &str) -> Outcome<Decision> {
    topic_of(subject).ok_or_else(|| RestError::new(42208, "the name of the subject is empty"))?;
    let is_import = mode_of(it.state, subject) == IMPORT;
    let sent = Sent::of(it, subject, is_import)?;
    if sent.origin.has_lost_options {
        return Err(invalid_schema(
            "it has options that its imports don't define: refer to the files that it was generated with",
        ));
    }
    if let Some(known) = known(it, &sent, is_import) {
        return reads::schema(it, known);
    }
    let mut new = sent.stored;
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
        compatibility::check(it, subject, &sent.parsed)?;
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
        None if is_import && it.state.find(By::Guid(guid::derived(&new))).next().is_none() => {
            new.guid = guid::derived(&new);
        }
        None => new.guid = new_guid(it.state, &new),
    }
    if !it.state.has_room_for(context_of(subject)) {
        return Err(not_permitted("the registry has 1,000 contexts: delete the subjects of one permanently"));
    }
    it.check_room(subject, new.memory_bytes())?;
    Ok(Decision { records: vec![new.record()], ..reads::schema(it, &new)? })
}

/// A schema that says more than a similar version becomes a new one, so that nothing is dropped.
fn known<'a>(it: &Question<'a>, sent: &Sent, is_import: bool) -> Option<&'a Stored> {
    let (search, new) = (Search::new(it, sent, false), &sent.stored);
    let equivalent = || (!is_import && !sent.parsed.definition.has_extras()).then(|| search.equivalent())?;
    let has_numbers =
        |one: &&Stored| (new.id <= 0 || new.id == one.id) && (new.version <= 0 || new.version == one.version);
    // A producer of an older version must neither fail, nor make that the latest one.
    let must_stay = |one: &&Stored| {
        check_writable(it.state, &one.subject).is_err()
            || it.version(&one.subject, "latest", false).is_ok_and(|latest| {
                let [latest, one] =
                    [latest, one].map(|version| it.identities.traits(version).map(|it| it.likeness));
                latest != one
            })
    };
    search
        .same()
        .or_else(equivalent)
        .or_else(|| (!is_import).then(|| search.ambiguous().filter(must_stay))?)
        .filter(has_numbers)
}

/// The same schema in any subject of its context.
fn twin<'a>(it: &Question<'a>, new: &Stored) -> Option<&'a Stored> {
    let candidates =
        [new.helix_fingerprint, None].into_iter().flat_map(|one| it.state.find(By::Fingerprint(one)));
    let (context, wanted) = (context_of(&new.subject), contracts::of(new));
    // A forced adoption may have left an id with two meanings.
    let is_clear = |one: &Stored| {
        one.helix_fingerprint.is_some()
            || it.state.with_id(context, one.id).all(|other| it.identities.are_same(one, other))
    };
    candidates
        .filter(|one| context_of(&one.subject) == context)
        .find(|one| is_twin(it, new, one) && contracts::of(one) == wanted && is_clear(one))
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
        it.state.find(By::Guid(new.guid)).next().is_some_and(|one| !it.identities.are_same(new, one));
    if has_other_guid || twin.is_some_and(|twin| !it.identities.are_same(new, twin)) {
        return Err(not_permitted(format_args!("the id {} or its GUID belongs to another schema", new.id)));
    }
    if it.state.version(&new.subject, new.version).is_some_and(|one| one.id != new.id) {
        return Err(not_permitted(format_args!("version {} has another schema", new.version)));
    }
    Ok(twin)
}
