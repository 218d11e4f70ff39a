//! What speaks against taking over the log of another registry.

use helix_platform::cpu_time::CpuDeadline;
use helix_schemas::names::context_of;
use serde::Serialize;

use super::identity::{Identities, parse};
use super::records::Key;
use super::settings::{level_of, stored, unsupported};
use super::state::{State, target};

const MAX_PROBLEMS: usize = 20;

#[derive(Serialize)]
pub(crate) struct Survey {
    subjects: usize,
    versions: usize,
    /// The other registry may have had another default in its own configuration.
    compatibility: &'static str,
    pub(crate) problems: Vec<String>,
}

/// The latest versions that Helix serves, but would refuse as new ones. This parses each of them.
pub(crate) fn flawed(state: &State) -> Vec<String> {
    let latest = state.subjects.keys().filter_map(|name| state.versions(name, false).next_back());
    let flawed = latest.filter(|it| it.helix_fingerprint.is_none()).filter_map(|it| {
        let flaw = parse(state, it)
            .map_or_else(|error| Some(error.message), |it| Some(it.definition.flaw?.to_string()))?;
        Some(format!("the next version of {:.200} must mend this: {flaw}", it.subject))
    });
    flawed.take(MAX_PROBLEMS).collect()
}

pub(crate) fn survey(state: &State) -> Survey {
    let all = || state.subjects.values().flat_map(|it| it.values());
    let unreadable = (state.unreadable > 0)
        .then(|| format!("{} record(s) can't be read, and would be skipped", state.unreadable));
    let identities = Identities::new(state, CpuDeadline::default());
    let conflicts = all().filter_map(|one| {
        let first = state
            .with_id(context_of(&one.subject), one.id)
            .next()
            .filter(|it| !identities.are_same(it, one))?;
        Some(format!(
            "the id {} has different schemas in {:.200} and {:.200}",
            one.id, first.subject, one.subject
        ))
    });
    let dangling = all().filter(|one| !one.deleted).filter_map(|one| {
        let missing =
            one.references.iter().find(|it| state.version(&target(one, it), it.version).is_none())?;
        Some(format!(
            "version {} of {:.200} lacks its reference {:.200}",
            one.version, one.subject, missing.subject
        ))
    });
    let settings = state.settings.keys().filter_map(|key| {
        let (Key::Config(scope) | Key::Mode(scope)) = key else { return None };
        let fields = stored(state, key)?;
        let name = unsupported(&fields).or(scope.contains("__GLOBAL").then_some("of the global context"))?;
        Some(format!(
            "Helix lacks the setting {name}, which {:.200} has",
            if scope.is_empty() { "the registry" } else { scope }
        ))
    });
    let problems =
        unreadable.into_iter().chain(conflicts).chain(dangling).chain(settings).take(MAX_PROBLEMS).collect();
    Survey {
        subjects: state.subjects.len(),
        versions: all().count(),
        compatibility: level_of(state, ""),
        problems,
    }
}
