//! A request with all that decides it: its parts, the state, and the rights of its sender.

use std::collections::{BTreeMap, BTreeSet};

use helix_platform::config::state_limits::Limit;
use helix_platform::cpu_time::CpuDeadline;
use helix_platform::ordered::CollectOrdered;
use helix_platform::security::acl::Operation;
use helix_schemas::Client;
use helix_schemas::names::{DEFAULT_CONTEXT, context_named, qualified, topic_of};
use helix_schemas::rest::{
    CLIENT_PARAMETER, MAX_REQUEST_BYTES, MAX_RESPONSE_BYTES, RestError, RestRequest, RestResponse,
};
use parking_lot::Mutex;
use percent_encoding::percent_decode_str;
use serde::Serialize;
use serde::de::DeserializeOwned;
use uuid::Uuid;

use super::errors::{Outcome, no_subject, no_version, not_permitted};
use super::identity::Identities;
use super::records::Stored;
use super::state::State;
use crate::coordinator::machine::LogRecord;

const MAX_PATH_BYTES: usize = 8 << 10;
const MAX_SUBJECT_BYTES: usize = 1024;

/// What a sender may do with a topic, or with the cluster (`None`).
pub(crate) trait Rights {
    fn has(&self, operation: Operation, topic: Option<&str>) -> bool;

    /// The same, but the log tells of a denial.
    fn demand(&self, operation: Operation, topic: Option<&str>) -> bool;

    fn sees(&self, subject: &str) -> bool {
        [Operation::Read, Operation::Write].into_iter().any(|it| self.has(it, topic_of(subject)))
    }

    fn check(&self, operation: Operation, topic: Option<&str>) -> Outcome {
        if self.demand(operation, topic) {
            return Ok(());
        }
        let what = topic.map_or("the cluster".to_owned(), |name| format!("the topic {name}"));
        Err(RestError::new(
            40301,
            format_args!("this needs the right {} on {what}: ask for an ACL", operation.word()),
        ))
    }
}

/// A request in its parts.
pub(crate) struct Parsed {
    pub(crate) method: String,
    /// Without a leading `contexts/NAME`.
    segments: Vec<String>,
    pub(super) context: String,
    parameters: BTreeMap<String, String>,
    pub(crate) body: String,
    /// The comparisons that have passed. A request may be decided several times.
    pub(super) compatible: Mutex<BTreeSet<Uuid>>,
}

impl Parsed {
    pub(crate) fn new(RestRequest { method, path, body }: RestRequest) -> Outcome<Self> {
        if path.len() > MAX_PATH_BYTES || body.len() > MAX_REQUEST_BYTES {
            return Err(RestError::new(413, "a path may have 8 KiB, and a body 4 MiB"));
        }
        let (path, query) = path.split_once('?').unwrap_or((&path, ""));
        let decoded = |part| percent_decode_str(part).decode_utf8().map(String::from);
        let segments = path.trim_matches('/').split('/').map(decoded).collect::<Result<Vec<_>, _>>();
        let mut segments = segments.map_err(|_| RestError::new(400, "the path is not UTF-8"))?;
        let mut context = DEFAULT_CONTEXT.to_owned();
        if segments.len() > 2 && segments[0] == "contexts" {
            context = context_named(&segments[1]);
            segments.drain(..2);
        }
        let parameters = url::form_urlencoded::parse(query.as_bytes()).into_owned().collect_map();
        Ok(Self { method, segments, context, parameters, body, compatible: Mutex::default() })
    }

    pub(crate) fn segments(&self) -> Vec<&str> {
        self.segments.iter().map(String::as_str).collect()
    }

    pub(super) fn parameter(&self, name: &str) -> Option<&str> {
        self.parameters.get(name).map(String::as_str).filter(|it| !it.is_empty())
    }

    pub(super) fn client(&self) -> Client {
        Client::named(self.parameter(CLIENT_PARAMETER).unwrap_or_default())
    }

    pub(crate) fn flag(&self, name: &str) -> bool {
        self.parameter(name).is_some_and(|it| it.eq_ignore_ascii_case("true"))
    }

    pub(super) fn read<T: DeserializeOwned>(&self) -> Outcome<T> {
        let body = self.body.trim_start_matches(['\u{FEFF}', ' ', '\t', '\r', '\n']);
        if !body.starts_with('{') {
            return Err(RestError::new(422, "the body must be a JSON object"));
        }
        serde_json::from_str(body).map_err(|error| {
            RestError::new(
                if error.is_data() { 422 } else { 400 },
                format_args!("the body is not valid: {error}"),
            )
        })
    }

    /// The stored spelling of a subject or context.
    pub(super) fn scope(&self, name: &str) -> String {
        qualified(&self.context, name)
    }

    /// A list, within `offset` and `limit`.
    pub(super) fn page(&self, all: impl IntoIterator<Item: Serialize>) -> Outcome<Decision> {
        let number = |name| {
            let given = self.parameter(name).map(str::parse::<i64>).transpose();
            given
                .map(|it| usize::try_from(it?).ok())
                .map_err(|_| RestError::new(400, format_args!("{name} must be a number")))
        };
        let mut body = "[".to_owned();
        for item in
            all.into_iter().skip(number("offset")?.unwrap_or(0)).take(number("limit")?.unwrap_or(usize::MAX))
        {
            body.extend([if body.len() > 1 { "," } else { "" }, &RestResponse::of(&item).body]);
            if body.len() >= MAX_RESPONSE_BYTES {
                return Err(RestError::new(
                    422,
                    "the list has more than 8 MiB: ask for its parts with offset and limit",
                ));
            }
        }
        Ok(Decision::text(body + "]"))
    }
}

/// The response, which counts once the records are committed.
pub(crate) struct Decision {
    pub(crate) response: RestResponse,
    pub(crate) records: Vec<LogRecord>,
}

impl Decision {
    pub(super) fn of(body: &impl Serialize) -> Self {
        Self::after(Vec::new(), body)
    }

    pub(super) fn after(records: Vec<LogRecord>, body: &impl Serialize) -> Self {
        Self { response: RestResponse::of(body), records }
    }

    pub(super) fn text(body: String) -> Self {
        Self { response: RestResponse { status: 200, body }, records: Vec::new() }
    }
}

pub(crate) struct Question<'a> {
    pub(crate) request: &'a Parsed,
    pub(crate) state: &'a State,
    pub(crate) rights: &'a dyn Rights,
    pub(crate) limit: Limit,
    pub(super) identities: Identities<'a>,
}

impl<'a> Question<'a> {
    pub(crate) fn new(
        request: &'a Parsed,
        state: &'a State,
        rights: &'a dyn Rights,
        limit: Limit,
        deadline: CpuDeadline,
    ) -> Self {
        Self { request, state, rights, limit, identities: Identities::new(state, deadline) }
    }

    pub(super) fn sees(&self, subject: &str) -> bool {
        self.rights.sees(subject)
    }

    /// The subject of this name, if the sender has the right. Writers may read too.
    pub(super) fn subject(&self, name: &str, operation: Operation) -> Outcome<String> {
        let subject = self.request.scope(name);
        self.check(&subject, operation).map(|()| subject)
    }

    pub(super) fn check(&self, subject: &str, operation: Operation) -> Outcome {
        let topic = topic_of(subject);
        if operation == Operation::Read && self.rights.has(Operation::Write, topic) {
            Ok(())
        } else {
            self.rights.check(operation, topic)
        }
    }

    /// A version by its number, or `latest`.
    pub(super) fn version(&self, subject: &str, version: &str, with_deleted: bool) -> Outcome<&'a Stored> {
        let number = version.parse().ok().filter(|number| *number > 0);
        if number.is_none() && !["latest", "-1"].contains(&version) {
            return Err(RestError::new(
                42202,
                format_args!(
                    "The specified version '{version}' is not a valid version id. Use a number from 1, or latest."
                ),
            ));
        }
        let latest =
            self.state.versions(subject, with_deleted).next_back().ok_or_else(|| no_subject(subject))?;
        let found = number.map_or(Some(latest), |it| self.state.version(subject, it));
        found.filter(|it| with_deleted || !it.deleted).ok_or_else(|| no_version(version))
    }

    /// Whether something of this size may be stored under this name.
    pub(super) fn check_room(&self, name: &str, bytes: usize) -> Outcome {
        if name.len() > MAX_SUBJECT_BYTES
            || name.contains(char::is_control)
            || name.starts_with(":*:")
            || name.contains("__GLOBAL")
        {
            return Err(RestError::new(
                42208,
                "the name is reserved, has a control character, or has more than 1024 bytes",
            ));
        }
        if bytes > 0 && self.state.memory_bytes + bytes > self.limit.bytes {
            return Err(not_permitted(format_args!(
                "the registry is full: delete schemas permanently, or raise {}",
                self.limit.property
            )));
        }
        Ok(())
    }
}
