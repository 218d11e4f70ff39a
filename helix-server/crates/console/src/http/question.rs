//! Receives and parses the bodies of questions, within limits.

use std::collections::BTreeMap;
use std::fmt;
use std::marker::PhantomData;
use std::time::Duration;

use axum::body::{Body, HttpBody};
use axum::http::StatusCode;
use http_body_util::BodyExt;
use serde::de::{DeserializeOwned, Error, MapAccess, Visitor};
use serde::{Deserialize, Deserializer};

use super::refusal::Refusal;

/// Every connection may hold a question of this size. Longer ones need a user and a turn.
pub(super) const SHORT_BYTES: usize = 16 << 10;
/// Enough for an offset in each partition of a topic.
const LONG_BYTES: usize = 512 << 10;
/// For a message to write, or a schema.
const MESSAGE_BYTES: usize = 2 << 20;
const RECEIVE_TIME: Duration = Duration::from_secs(10);
/// The most headers or settings. Each takes far more memory than its text.
const MAX_ENTRIES: usize = 10_000;

pub(super) fn max_bytes(call: &str) -> usize {
    if ["produce", "check-schema", "register-schema"].contains(&call) { MESSAGE_BYTES } else { LONG_BYTES }
}

pub(super) fn is_short(body: &Body) -> bool {
    body.size_hint().upper().is_some_and(|bytes| bytes <= SHORT_BYTES as u64)
}

pub(super) async fn receive(body: &mut Body, max_bytes: usize) -> Result<Vec<u8>, Refusal> {
    let mut text = Vec::new();
    match each_part(body, max_bytes, |part| text.extend_from_slice(part)).await? {
        true => Ok(text),
        false => Err(Refusal::too_large(format!("the request is longer than {max_bytes} bytes"))),
    }
}

/// Skips what is left of a body: closing a socket with unread bytes resets the connection.
pub(super) async fn skip(body: &mut Body) {
    skip_within(body, MESSAGE_BYTES).await;
}

pub(super) async fn skip_within(body: &mut Body, max_bytes: usize) {
    let _ended = each_part(body, max_bytes, |_| ()).await;
}

/// Returns whether the body has ended within `left_bytes`.
pub(super) async fn each_part(
    body: &mut Body,
    mut left_bytes: usize,
    mut take: impl FnMut(&[u8]),
) -> Result<bool, Refusal> {
    let all = async {
        while let Some(frame) = body.frame().await {
            let part =
                frame.map_err(|error| Refusal::invalid(error.to_string()))?.into_data().unwrap_or_default();
            let Some(left) = left_bytes.checked_sub(part.len()) else { return Ok(false) };
            left_bytes = left;
            take(&part);
        }
        Ok(true)
    };
    let late = |_| Refusal::new(StatusCode::REQUEST_TIMEOUT, "the request has arrived too slowly: try again");
    tokio::time::timeout(RECEIVE_TIME, all).await.map_err(late)?
}

pub(super) fn read<T: DeserializeOwned>(body: &[u8]) -> Result<T, Refusal> {
    serde_json::from_slice(body).map_err(|error| Refusal::invalid(error.to_string()))
}

/// Parses a map of at most [`MAX_ENTRIES`].
pub(crate) fn short_map<'de, D: Deserializer<'de>, V: Deserialize<'de>>(
    map: D,
) -> Result<BTreeMap<String, V>, D::Error> {
    map.deserialize_map(ShortMap(PhantomData))
}

struct ShortMap<V>(PhantomData<V>);

impl<'de, V: Deserialize<'de>> Visitor<'de> for ShortMap<V> {
    type Value = BTreeMap<String, V>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a map of at most {MAX_ENTRIES} entries")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<Self::Value, A::Error> {
        let mut map = BTreeMap::new();
        for _ in 0..=MAX_ENTRIES {
            let Some((name, value)) = entries.next_entry()? else { return Ok(map) };
            map.insert(name, value);
        }
        Err(Error::invalid_length(MAX_ENTRIES + 1, &self))
    }
}
