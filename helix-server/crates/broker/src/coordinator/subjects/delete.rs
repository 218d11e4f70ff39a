//! Deletes versions: softly, which keeps them readable by id, and then for good.

use helix_schemas::names::context_of;
use helix_schemas::rest::RestError;
use serde_json::json;

use super::errors::Outcome;
use super::question::{Decision, Question};
use super::records::{Key, Number, Stored};
use super::settings::check_writable;
use crate::coordinator::machine::LogRecord;

pub(super) fn subject(it: &Question<'_>, subject: &str) -> Outcome<Decision> {
    let (is_permanent, last) = (it.request.flag("permanent"), it.version(subject, "latest", true)?.version);
    let is_deleted = it.state.versions(subject, false).next().is_none();
    check_order(it, is_deleted, 40404, &format!("Subject '{subject}'"))?;
    let versions = Vec::from_iter(it.state.versions(subject, is_permanent));
    check_free(it, subject, &versions, |referrer| *referrer.subject == *subject)?;
    let mut records = match is_permanent {
        true => erasure(it, subject, &versions),
        // Compaction keeps only this record of its key, so it must cover what earlier ones did.
        false => {
            vec![Key::DeleteSubject(subject.into()).with(&json!({ "subject": subject, "version": last }))]
        }
    };
    // A new subject of this name must not inherit the level NONE.
    records.extend(
        [Key::Config, Key::Mode]
            .into_iter()
            .filter(|_| !is_permanent)
            .flat_map(|key| it.state.tombstones(key(subject.into()))),
    );
    Ok(Decision::after(records, &Vec::from_iter(versions.iter().map(|it| it.version))))
}

pub(super) fn version(it: &Question<'_>, subject: &str, version: &str) -> Outcome<Decision> {
    let is_permanent = it.request.flag("permanent");
    let found = it.version(subject, version, is_permanent).or_else(|_| it.version(subject, version, true))?;
    check_order(it, found.deleted, 40406, &format!("Subject '{subject}' Version {}", found.version))?;
    check_free(it, subject, &[found], |_| false)?;
    let records = if is_permanent {
        erasure(it, subject, &[found])
    } else {
        vec![Stored { deleted: true, ..found.clone() }.record()]
    };
    Ok(Decision::after(records, &found.version))
}

/// `code` is for a second soft deletion, and the next one for a hard deletion that comes first.
fn check_order(it: &Question<'_>, is_deleted: bool, code: u32, what: &str) -> Outcome {
    match (is_deleted, it.request.flag("permanent")) {
        (true, false) => Err(RestError::new(
            code,
            format_args!("{what} was soft deleted. Set permanent=true to delete permanently"),
        )),
        (false, true) => Err(RestError::new(
            code + 1,
            format_args!("{what} was not deleted first before being permanently deleted"),
        )),
        _ => Ok(()),
    }
}

/// A soft-deleted schema still needs its references to exist.
fn check_free(
    it: &Question<'_>,
    subject: &str,
    versions: &[&Stored],
    goes_too: impl Fn(&Stored) -> bool,
) -> Outcome {
    check_writable(it.state, subject)?;
    let mut referrers = versions.iter().flat_map(|one| it.state.referrers(one)).filter(|one| !goes_too(one));
    let Some(referrer) = referrers.find(|one| !one.deleted || it.request.flag("permanent")) else {
        return Ok(());
    };
    let name = if it.sees(&referrer.subject) { &*referrer.subject } else { "another subject" };
    let how = if referrer.deleted { " permanently" } else { "" };
    Err(RestError::new(
        42206,
        format_args!(
            "One or more references exist to the schema: first delete version {} of {name}{how}",
            referrer.version
        ),
    ))
}

fn erasure(it: &Question<'_>, subject: &str, versions: &[&Stored]) -> Vec<LogRecord> {
    let context = context_of(subject);
    // Otherwise an id would return once compaction has removed the highest one.
    let highest = Key::HighestId(context.into()).with(&Number { number: it.state.highest_id(context) });
    let is_all = it.state.versions(subject, true).nth(versions.len()).is_none();
    let rest = [Key::DeleteSubject, Key::Config, Key::Mode]
        .into_iter()
        .filter(|_| is_all)
        .map(|key| key(subject.into()));
    let tombstones =
        versions.iter().map(|one| one.key()).chain(rest).flat_map(|key| it.state.tombstones(key));
    [highest].into_iter().chain(tombstones).collect()
}
