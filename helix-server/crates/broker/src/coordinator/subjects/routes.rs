//! The paths of the REST API.

use helix_platform::ids::ClusterId;
use helix_platform::security::acl::Operation::{Delete, Read, Write};
use helix_schemas::rest::RestError;
use serde_json::json;

use super::errors::{Outcome, unavailable};
use super::question::{Decision, Parsed, Question};
use super::{ambiguity, compatibility, contexts, delete, lookup, reads, register, settings};

/// A decision begins no further step after this.
pub(crate) const MAX_CPU_TIME: std::time::Duration = std::time::Duration::from_secs(3);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Work {
    /// Finds one thing.
    Quick,
    /// Parses schemas, or makes a list.
    Slow,
    /// Compares schemas. No producer or consumer waits for it.
    Check,
    Change,
}

pub(crate) fn work_of(request: &Parsed) -> Work {
    match (request.method.as_str(), &request.segments()[..]) {
        ("GET", ["schemas", "ids" | "guids", _] | ["subjects", _, "versions", ..] | ["helix", "ids", _])
            if request.parameter("format").is_none() =>
        {
            Work::Quick
        }
        ("GET", _) | ("POST", ["subjects", _]) => Work::Slow,
        ("POST", ["compatibility", ..]) => Work::Check,
        _ => Work::Change,
    }
}

fn unknown_path() -> RestError {
    RestError::new(404, "HTTP 404 Not Found")
}

/// The decisions that need no state.
pub(crate) fn constant(
    request: &Parsed,
    cluster_id: ClusterId,
    owns_topic: bool,
) -> Option<Outcome<Decision>> {
    let body = match (request.method.as_str(), &request.segments()[..]) {
        ("GET" | "POST", [""]) => json!({}),
        ("GET", ["helix", "owned"]) => owns_topic.into(),
        ("GET", ["schemas", "types"]) => json!(["JSON", "PROTOBUF", "AVRO"]),
        ("GET", ["v1", "metadata", "id"]) => {
            let clusters = json!({ "kafka-cluster": cluster_id.to_string(), "schema-registry-cluster": "schema-registry" });
            json!({ "scope": { "path": [], "clusters": clusters } })
        }
        (_, ["subjects" | "schemas" | "compatibility" | "config" | "mode" | "contexts" | "helix", ..]) => {
            return None;
        }
        _ => return Some(Err(unknown_path())),
    };
    Some(Ok(Decision::of(&body)))
}

pub(crate) fn decide(it: &Question<'_>) -> Outcome<Decision> {
    let decided = route(it);
    if it.identities.is_incomplete.get() {
        return Err(unavailable("the registry is still parsing its schemas: try again"));
    }
    decided
}

fn route(it: &Question<'_>) -> Outcome<Decision> {
    let with_deleted = it.request.flag("deleted");
    match (it.request.method.as_str(), &it.request.segments()[..]) {
        ("GET", ["contexts"]) => reads::contexts(it),
        ("GET", ["subjects"]) => reads::subjects(it),
        ("GET", ["schemas"]) => reads::schemas(it),
        ("GET", ["schemas", "ids", id, part @ ..]) => {
            let uses = reads::with_id(it, id)?;
            match part {
                [] => reads::schema(it, uses[0]),
                ["schema"] => reads::text(it, uses[0]),
                ["subjects"] => reads::subjects_among(it, &uses),
                ["versions"] => reads::versions_among(it, &uses),
                _ => Err(unknown_path()),
            }
        }
        ("GET", ["schemas", "guids", guid]) => reads::schema(it, reads::with_guid(it, guid)?[0]),
        ("GET", ["schemas", "guids", guid, "ids"]) => reads::ids_among(it, &reads::with_guid(it, guid)?),
        ("GET", ["subjects", name, "versions"]) => reads::versions(it, &it.subject(name, Read)?),
        ("GET", ["subjects", name, "versions", version, part @ ..]) => {
            let (subject, find) =
                (it.subject(name, Read)?, |subject: &str| it.version(subject, version, with_deleted));
            let is_known = it.state.versions(&subject, true).next().is_some();
            let found = if is_known { find(&subject) } else { contexts::search(it, &subject, find) }?;
            match part {
                [] => reads::schema(it, found),
                ["schema"] => reads::text(it, found),
                ["referencedby"] => reads::referrers(it, found),
                _ => Err(unknown_path()),
            }
        }
        ("POST", ["subjects", name]) => lookup::look_up(it, &it.subject(name, Read)?),
        ("POST", ["subjects", name, "versions"]) => register::register(it, &it.subject(name, Write)?),
        ("DELETE", ["subjects", name]) => delete::subject(it, &it.subject(name, Delete)?),
        ("DELETE", ["subjects", name, "versions", version]) => {
            delete::version(it, &it.subject(name, Delete)?, version)
        }
        ("POST", ["compatibility", "subjects", name, "versions", version @ ..]) if version.len() < 2 => {
            compatibility::test(it, &it.subject(name, Read)?, version.first().copied())
        }
        (method @ ("GET" | "PUT" | "DELETE"), [kind @ ("config" | "mode"), name @ ..]) if name.len() < 2 => {
            let scope = it.request.scope(name.first().unwrap_or(&""));
            if *kind == "config" {
                settings::config(it, method, &scope)
            } else {
                settings::mode(it, method, &scope)
            }
        }
        ("GET", ["helix", "subjects"]) => reads::summaries(it),
        ("GET", ["helix", "ids", name]) => reads::valid_ids(it, &it.subject(name, Read)?),
        ("GET", ["helix", "ambiguous"]) => ambiguity::list(it),
        ("DELETE", ["contexts", name]) => contexts::delete(it, name),
        _ => Err(unknown_path()),
    }
}
