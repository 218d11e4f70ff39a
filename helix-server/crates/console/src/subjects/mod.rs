//! The subjects of the built-in schema registry, and their versions.

pub(crate) mod changes;

use std::time::Duration;

use helix_platform::ordered::OrderBy;
use helix_replication::controller::image::internal_topics::SCHEMAS_TOPIC;
use helix_schemas::names::{split, topic_of};
use helix_schemas::rest::{RestRequest, encoded};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use tokio::time::timeout;

use super::http::pages::{Page, Wanted};
use super::http::refusal::Refusal;
use super::login::viewer::Viewer;

/// The page of a topic shows the rest without the registry.
const PATIENCE: Duration = Duration::from_secs(1);
const MAX_OF_TOPIC: usize = 50;

pub(crate) type Json = Box<RawValue>;

async fn ask<T: DeserializeOwned>(viewer: &Viewer, path: &str, body: &str) -> Result<T, Refusal> {
    Ok(viewer.ask_registry(RestRequest::new("GET", path, body)).await.read()?)
}

/// The subjects that are named after a topic, in any context; `None` if the registry doesn't tell.
pub(super) async fn of_topic(viewer: &Viewer, topic: &str) -> Option<Vec<String>> {
    if !viewer.image.topic_named(SCHEMAS_TOPIC).is_some_and(|it| it.is_registry() || it.is_mirror()) {
        return Some(Vec::new());
    }
    let path = format!("/subjects?subjectPrefix={}", encoded(&format!(":*:{topic}-")));
    let names: Vec<String> = timeout(PATIENCE, ask(viewer, &path, "")).await.ok()?.ok()?;
    let mut names = Vec::from_iter(names.into_iter().filter(|it| is_named_after(it, topic)));
    names.order_by_key(|it| topic_of(it) != Some(topic));
    names.truncate(MAX_OF_TOPIC);
    Some(names)
}

/// `TOPIC-key`, `TOPIC-value` or `TOPIC-RECORD`. The name of a record has no hyphen.
fn is_named_after(subject: &str, topic: &str) -> bool {
    split(subject).1.rsplit_once('-').is_some_and(|(first, _)| first == topic)
}

/// The settings of subjects that have none of their own.
pub(super) async fn defaults(viewer: &Viewer) -> Result<Json, Refusal> {
    ask(viewer, "/config", "").await
}

pub(super) async fn list(viewer: &Viewer, wanted: &Wanted) -> Result<Page<Json>, Refusal> {
    let mut names: Vec<String> = ask(viewer, "/subjects?deleted=true", "").await?;
    names.retain(|name| wanted.names(name));
    let Page { rows, page, pages, total } = Page::of(names, wanted.page);
    let rows =
        if rows.is_empty() { Vec::new() } else { ask(viewer, "/helix/subjects", &rows.join("\0")).await? };
    Ok(Page { rows, page, pages, total })
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct SubjectQuestion {
    subject: String,
    /// By default the latest one, compared with the one before it.
    version: Option<i32>,
    against: Option<i32>,
}

#[derive(Serialize)]
pub(super) struct Subject {
    summary: serde_json::Value,
    versions: Vec<i32>,
    deleted: Vec<i32>,
    shown: Json,
    against: Option<Json>,
}

pub(super) async fn show(viewer: &Viewer, question: &SubjectQuestion) -> Result<Subject, Refusal> {
    let path = format!("/subjects/{}/versions", encoded(&question.subject));
    let versions: Vec<i32> = ask(viewer, &format!("{path}?deleted=true"), "").await?;
    let deleted: Vec<i32> = ask(viewer, &format!("{path}?deletedOnly=true"), "").await?;
    let latest = versions.iter().rfind(|it| deleted.binary_search(it).is_err()).or(versions.last());
    let version = question.version.or(latest.copied()).unwrap_or_default();
    let against = match question.against.or(versions.iter().copied().rfind(|it| *it < version)) {
        Some(other) => ask(viewer, &format!("{path}/{other}?deleted=true"), "").await?,
        None => None,
    };
    let shown = ask(viewer, &format!("{path}/{version}?deleted=true"), "").await?;
    let summary = ask::<Vec<_>>(viewer, "/helix/subjects", &question.subject).await?.pop();
    Ok(Subject {
        summary: summary.ok_or_else(|| Refusal::unknown("there is no such subject"))?,
        versions,
        deleted,
        shown,
        against,
    })
}
