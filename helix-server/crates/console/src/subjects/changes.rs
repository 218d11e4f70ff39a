//! Changes of the built-in schema registry, which checks the user's ACLs itself.

use helix_api::handlers::audit;
use helix_schemas::names::topic_of;
use helix_schemas::rest::{RestError, RestRequest, encoded};
use serde::{Deserialize, Serialize};
use serde_json::json;
use serde_json::value::RawValue;

use crate::http::refusal::Refusal;
use crate::login::viewer::Viewer;

pub(crate) type Json = Box<RawValue>;

async fn send(viewer: &Viewer, method: &str, path: &str, body: &str) -> Result<Json, RestError> {
    viewer.ask_registry(RestRequest::new(method, path, body)).await.read()
}

/// For the events. The registry's leader logs each change too, even if its response is lost.
fn log(viewer: &Viewer, subject: &str, changed: &str) {
    audit::schemas_changed(&viewer.services, viewer.client.session(), subject, changed);
}

/// Other names would stand for a context, or the whole registry.
fn segment(subject: &str) -> Result<String, Refusal> {
    Some(subject)
        .filter(|it| topic_of(it.trim()).is_some())
        .map(encoded)
        .ok_or_else(|| Refusal::invalid("name a subject"))
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct NewSchema {
    #[serde(skip_serializing)]
    subject: String,
    #[serde(rename(serialize = "schemaType"))]
    format: String,
    schema: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    references: Option<Json>,
    #[serde(default, skip_serializing)]
    normalize: bool,
}

impl NewSchema {
    async fn post(&self, viewer: &Viewer, prefix: &str) -> Result<Json, Refusal> {
        viewer.check_administration("schemas", "schemas")?;
        let (subject, normalize) = (segment(&self.subject)?, self.normalize);
        let path = format!("{prefix}/subjects/{subject}/versions?verbose=true&normalize={normalize}");
        let body = serde_json::to_string(self).map_err(|error| Refusal::invalid(error.to_string()))?;
        Ok(send(viewer, "POST", &path, &body).await?)
    }
}

/// Returns the registry's verdict on its compatibility.
pub(crate) async fn check(viewer: &Viewer, new: &NewSchema) -> Result<Json, Refusal> {
    new.post(viewer, "/compatibility").await
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Registered {
    id: i32,
    version: i32,
}

pub(crate) async fn register(viewer: &Viewer, new: &NewSchema) -> Result<Registered, Refusal> {
    let stored = new.post(viewer, "").await?;
    let stored: Registered = serde_json::from_str(stored.get()).map_err(|_| Refusal::no_response())?;
    log(viewer, &new.subject, &format!("version {} registered or found", stored.version));
    Ok(stored)
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct OldSchema {
    subject: String,
    /// By default all.
    version: Option<u32>,
    /// Removes what was soft-deleted before.
    #[serde(default)]
    permanent: bool,
}

pub(crate) async fn delete(viewer: &Viewer, old: &OldSchema) -> Result<(), Refusal> {
    viewer.check_administration("schemas", "schemas")?;
    let (part, what) = match old.version {
        Some(version) => (format!("/versions/{version}"), format!("version {version}")),
        None => (String::new(), "all versions".to_owned()),
    };
    let path = format!("/subjects/{}{part}?permanent={}", segment(&old.subject)?, old.permanent);
    send(viewer, "DELETE", &path, "").await?;
    log(viewer, &old.subject, &(what + if old.permanent { " deleted permanently" } else { " soft-deleted" }));
    Ok(())
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct NewCompatibility {
    /// `None` for the registry's default.
    subject: Option<String>,
    compatibility: String,
}

pub(crate) async fn set_compatibility(viewer: &Viewer, new: &NewCompatibility) -> Result<(), Refusal> {
    viewer.check_administration("schemas", "schemas")?;
    let path = match &new.subject {
        Some(subject) => format!("/config/{}", segment(subject)?),
        None => "/config".to_owned(),
    };
    send(viewer, "PUT", &path, &json!({ "compatibility": new.compatibility }).to_string()).await?;
    log(viewer, new.subject.as_deref().unwrap_or_default(), &format!("compatibility={}", new.compatibility));
    Ok(())
}
