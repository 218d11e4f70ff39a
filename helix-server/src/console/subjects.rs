//! The subjects of the built-in schema registry, and their versions.

use axum::http::StatusCode;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use super::pages::{Page, Wanted};
use super::refusal::Refusal;
use super::viewer::Viewer;
use crate::schemas::rest::{RestRequest, encoded};

type Json = Box<RawValue>;

async fn ask<T: DeserializeOwned>(viewer: &Viewer, path: &str, body: &str) -> Result<T, Refusal> {
    let response = viewer.ask_registry(RestRequest::new("GET", path, body)).await;
    response.read().map_err(|it| {
        Refusal::new(StatusCode::from_u16(it.status()).unwrap_or(StatusCode::BAD_GATEWAY), it.message)
    })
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
