//! Compares a new schema with earlier versions, as the level of its subject says.

use helix_schemas::Findings;
use helix_schemas::rest::RestError;
use serde_json::json;

use super::errors::{Outcome, invalid_schema, no_version};
use super::identity::{Understood, hash, parse};
use super::question::{Decision, Question};
use super::records::Stored;
use super::sent::Sent;
use super::settings::level_of;

/// For all versions together: bytes that are parsed, and steps of comparisons.
const MAX_WORK: usize = 16 << 20;
/// What each version counts at least, and each step.
const VERSION_WORK: usize = 2 << 10;
const STEP_WORK: usize = 2;

pub(super) fn check(it: &Question<'_>, subject: &str, new: &Understood) -> Outcome {
    let reasons = reasons(it, subject, new, None)?;
    if reasons.is_empty() {
        return Ok(());
    }
    let (level, reasons) = (level_of(it.state, subject), reasons.join("; "));
    Err(RestError::new(
        409,
        format_args!(
            "Schema being registered is incompatible with an earlier schema for subject \"{subject}\" ({level}): {reasons}"
        ),
    ))
}

pub(super) fn test(it: &Question<'_>, subject: &str, version: Option<&str>) -> Outcome<Decision> {
    let is_first = version == Some("latest") && it.state.versions(subject, false).next().is_none();
    let only = version
        .filter(|_| !is_first)
        .map(|version| {
            it.version(subject, version, false)
                .map_err(|error| if error.status() == 404 { no_version(version) } else { error })
        })
        .transpose()?;
    let reasons = reasons(it, subject, &Sent::of(it, subject, false)?.parsed, only)?;
    let mut body = json!({ "is_compatible": reasons.is_empty() });
    if it.request.flag("verbose") {
        body["messages"] = json!(reasons);
    }
    Ok(Decision::of(&body))
}

/// Why the newest version that doesn't fit is incompatible; none if all fit.
fn reasons(
    it: &Question<'_>,
    subject: &str,
    new: &Understood,
    only: Option<&Stored>,
) -> Outcome<Vec<String>> {
    let Understood { definition: new, fingerprint, .. } = new;
    if let Some(flaw) = &new.flaw {
        return Err(invalid_schema(flaw));
    }
    let (level, mut work, mut reasons) = (level_of(it.state, subject), 0, Vec::new());
    let count = if level.ends_with("_TRANSITIVE") { usize::MAX } else { usize::from(level != "NONE") };
    let versions = it
        .state
        .versions(subject, false)
        .rev()
        .filter(|one| only.is_none_or(|only| only.version == one.version));
    for earlier in versions.take(count) {
        let pair = hash(&format!("{fingerprint}{level}{}", earlier.guid));
        if it.request.compatible.lock().contains(&pair) {
            continue;
        }
        if work > MAX_WORK || it.identities.deadline.has_passed() {
            return Err(invalid_schema(
                "comparing it with all versions takes too long: delete some, or use a level that is not transitive",
            ));
        }
        let name = format!("version {}", earlier.version);
        let broken = |error: RestError| {
            RestError::new(
                42201,
                format_args!("{name} can't be compared: delete it, or use the level NONE. {}", error.message),
            )
        };
        let old = parse(it.state, earlier).map_err(broken)?;
        let [new, old_side] = [(new, "the new schema"), (&old.definition, name.as_str())];
        for (reader, writer, opposite) in [(new, old_side, "FORWARD"), (old_side, new, "BACKWARD")] {
            let mut findings = Findings::until(it.identities.deadline);
            if !level.starts_with(opposite)
                && !reader.0.reads(writer.0, &mut findings).map_err(invalid_schema)?
            {
                let unexplained = findings.reasons.is_empty().then(|| "they differ".to_owned());
                let all = findings.reasons.iter().chain(&unexplained);
                reasons.extend(
                    all.map(|reason| format!("{reason} (reader: {}, writer: {})", reader.1, writer.1)),
                );
            }
            work += STEP_WORK * findings.steps;
        }
        if !reasons.is_empty() {
            break;
        }
        it.request.compatible.lock().insert(pair);
        work += old.text_bytes.max(new.0.text.len()).max(VERSION_WORK);
    }
    Ok(reasons)
}
