//! Calls a registry for a command.

use helix_schemas::Registry;
use helix_schemas::rest::{RestError, RestRequest};
use serde_json::Value;

use crate::commands::failure::Failure;
use crate::commands::output::masked;

pub(in crate::commands) struct Api(pub(in crate::commands) Registry);

impl Api {
    /// The inner error is the registry's.
    pub(super) async fn try_call(
        &self,
        method: &str,
        path: &str,
        body: &str,
    ) -> Result<Result<Value, RestError>, Failure> {
        Ok(self.0.send(RestRequest::new(method, path, body)).await?.read())
    }

    pub(in crate::commands) async fn call(
        &self,
        method: &str,
        path: &str,
        body: &str,
    ) -> Result<Value, Failure> {
        self.try_call(method, path, body).await?.map_err(|error| failure(&error))
    }

    pub(super) async fn get(&self, path: &str) -> Result<Value, Failure> {
        self.call("GET", path, "").await
    }
}

pub(super) fn failure(error: &RestError) -> Failure {
    let advice = match error.error_code {
        401 => "\nSet HELIX_SCHEMA_REGISTRY_USER_INFO to USER:PASSWORD.",
        40401 | 40402 => " See `helix-server schemas list [SUBJECT] --deleted`.",
        _ => "",
    };
    Failure::new(masked(&error.message) + advice)
}

pub(super) fn items(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}
