//! Searches and deletes contexts.

use helix_platform::ordered::CollectOrdered;
use helix_platform::security::acl::Operation;
use helix_schemas::names::{DEFAULT_CONTEXT, context_named, qualified};
use helix_schemas::rest::RestError;
use serde_json::json;

use super::errors::{Outcome, not_permitted};
use super::question::{Decision, Question};
use super::records::{Key, Stored};

/// Tries a subject of the default context, and then those of its name in the others, with the same rights.
pub(super) fn search<'a>(
    it: &Question<'a>,
    subject: &str,
    find: impl Fn(&str) -> Outcome<&'a Stored>,
) -> Outcome<&'a Stored> {
    let miss = match find(subject) {
        Err(miss) if matches!(miss.error_code, 40401..=40403 | 42201) => miss,
        found => return found,
    };
    for other in it.state.namesakes(subject).map(|one| &one.subject).collect_set() {
        if it.identities.deadline.has_passed() {
            return Err(RestError::new(422, "searching all contexts takes too long: name the context"));
        }
        // A consumer knows only the id and the plain subject, and must arrive at the same schema.
        let is_reached =
            |one: &&Stored| it.state.meanings(subject, one.id).next().is_some_and(|it| it.guid == one.guid);
        if let Some(found) = find(other).ok().filter(is_reached) {
            return Ok(found);
        }
    }
    Err(miss)
}

/// Its highest id stays, so that none is given out twice.
pub(super) fn delete(it: &Question<'_>, name: &str) -> Outcome<Decision> {
    let context = context_named(name);
    it.rights.check(Operation::AlterConfigs, None)?;
    if context == DEFAULT_CONTEXT {
        return Err(not_permitted("the default context can't be deleted"));
    } else if it.state.is_in_use(&context) {
        return Err(RestError::new(
            42211,
            format_args!("The context {context} is not empty: first delete its subjects permanently"),
        ));
    }
    let prefix = qualified(&context, "");
    let is_inside =
        |key: &&Key| matches!(key, Key::Config(scope) | Key::Mode(scope) if scope.starts_with(&prefix));
    let records = it.state.settings.keys().filter(is_inside).flat_map(|key| it.state.tombstones(key.clone()));
    Ok(Decision::after(records.collect(), &json!({})))
}
