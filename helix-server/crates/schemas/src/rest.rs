//! Requests to a registry's REST API, apart from how they travel.

use std::fmt::Display;

use futures_util::future::BoxFuture;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// The media type of requests and responses.
pub const CONTENT_TYPE: &str = "application/vnd.schemaregistry.v1+json";
/// The tagged field of DescribeCluster that carries a request, or its response.
pub const REGISTRY_TAG: i32 = 0x4860;
/// The port tells the leader in this parameter which library has sent a request.
pub const CLIENT_PARAMETER: &str = "helixClient";
pub const MAX_REQUEST_BYTES: usize = 4 << 20;
pub const MAX_RESPONSE_BYTES: usize = 8 << 20;
/// The defaults come first.
pub const MODES: [&str; 4] = ["READWRITE", "READONLY", "READONLY_OVERRIDE", "IMPORT"];
pub const LEVELS: [&str; 7] =
    ["BACKWARD", "BACKWARD_TRANSITIVE", "FORWARD", "FORWARD_TRANSITIVE", "FULL", "FULL_TRANSITIVE", "NONE"];

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct RestRequest {
    pub method: String,
    /// With the query.
    pub path: String,
    pub body: String,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct RestResponse {
    pub status: u16,
    pub body: String,
}

/// Reaches the cluster's own registry without HTTP.
pub type Transport =
    Box<dyn Fn(RestRequest) -> BoxFuture<'static, Result<RestResponse, String>> + Send + Sync>;

/// Whether a user may read a subject of another registry, which knows only the login of the node.
pub type SubjectRights = Box<dyn Fn(&str) -> bool + Send + Sync>;

/// The first three digits of the code are the status.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct RestError {
    pub error_code: u32,
    pub message: String,
}

impl RestRequest {
    pub fn new(method: &str, path: impl Display, body: impl Display) -> Self {
        Self { method: method.to_owned(), path: path.to_string(), body: body.to_string() }
    }

    /// Names the client of a request that may have a schema. If it is named already, that counts.
    pub fn sent_by(mut self, client: &str) -> Self {
        if self.method == "POST" && !self.path.contains(&format!("?{CLIENT_PARAMETER}=")) {
            let (path, query) = self.path.split_once('?').unwrap_or((&self.path, ""));
            self.path = format!("{path}?{CLIENT_PARAMETER}={}&{query}", encoded(&format!("{client:.40}")));
        }
        self
    }

    pub fn get(path: impl Display) -> Self {
        Self::new("GET", path, "")
    }
}

impl RestResponse {
    pub fn of(body: &impl Serialize) -> Self {
        Self { status: 200, body: serde_json::to_string(body).expect("keys are texts") }
    }

    pub fn read<T: DeserializeOwned>(&self) -> Result<T, RestError> {
        let strange = |_| {
            RestError::new(
                502,
                format!("the response (status {}) is not from a schema registry", self.status),
            )
        };
        match self.status {
            200 => serde_json::from_str(&self.body).map_err(strange),
            204 => serde_json::from_str("null").map_err(strange),
            _ => Err(serde_json::from_str(&self.body).unwrap_or_else(strange)),
        }
    }
}

impl RestError {
    /// Messages may quote the request, so they are cut.
    pub fn new(error_code: u32, message: impl Display) -> Self {
        Self { error_code, message: format!("{:.8000}", message.to_string()) }
    }

    pub const fn status(&self) -> u16 {
        (if self.error_code < 1000 { self.error_code } else { self.error_code / 100 }) as u16
    }
}

impl From<RestError> for RestResponse {
    fn from(error: RestError) -> Self {
        Self { status: error.status(), ..Self::of(&error) }
    }
}

/// A subject as a part of a path. Those of Protobuf's imports have slashes.
pub fn encoded(subject: &str) -> String {
    const SPECIAL: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');
    utf8_percent_encode(subject, SPECIAL).to_string()
}
