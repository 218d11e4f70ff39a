//! Gets schemas from a Confluent-compatible registry, and caches them.

use std::collections::{HashMap, HashSet, VecDeque};
use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use helix_kafka::schema_framing::SchemaId;
use helix_platform::config::{BrokerConfig, RegistryUrl};
use helix_platform::env::Env;
use helix_platform::security::http_client::HttpCall;
use helix_platform::security::http_transport::HttpError;
use helix_platform::text_file;
use hyper::StatusCode;
use parking_lot::Mutex;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout, timeout_at};

use super::cost::MAX_PARSED_BYTES;
use super::encoder::Encoder;
use super::names::{context_of, qualified};
use super::rest::{
    CONTENT_TYPE, MAX_RESPONSE_BYTES, RestRequest, RestResponse, SubjectRights, Transport, encoded,
};
use super::schema::Schema;
use super::source::{SchemaError, Source, check_size};

/// For a schema with all its references.
const TIME_LIMIT: Duration = Duration::from_secs(3);
/// For so long, a user's right to a schema is not checked again.
const RIGHTS_TIME: Duration = Duration::from_secs(60);
/// How long a failure is remembered.
const PAUSE: Duration = Duration::from_secs(10);
/// So many failures within that time also start a pause. Other binary data can look like millions of ids.
const MAX_FAILURES: usize = 100;
/// Schemas that are fetched, or wait for the parser, at once.
const MAX_LOADING: usize = 16;
const DENIED: &str = "this needs the right Read on a topic whose subject has this schema";
const MAX_SUBJECT_BYTES: usize = 4 << 10;
/// The cache counts the memory of schemas, and at least this for each id.
const MIN_ENTRY_BYTES: usize = 16 << 10;
/// The schemas of a key and of a value always fit. Each schema holds its own copy of the files that it imports.
const MIN_CACHE_BYTES: usize = 2 * MAX_PARSED_BYTES;
const MAX_CACHE_BYTES: usize = 512 << 20;

/// A user, an id, and the subject that tells its context.
type Key = (Option<Arc<str>>, SchemaId, String);
pub(crate) type Found = Result<Arc<Schema>, SchemaError>;

/// A registry. It is asked once for each schema.
pub struct Registry {
    /// `None` for the cluster's own registry, which has a transport.
    url: Option<RegistryUrl>,
    transport: Option<Transport>,
    /// Whose rights the transport has. Users share no entries of the cache.
    user: Option<Arc<str>>,
    rights: Option<SubjectRights>,
    /// `USER:PASSWORD`.
    user_info: Option<String>,
    /// A file with the same, read for each request.
    credentials_file: Option<PathBuf>,
    cache: Arc<Mutex<Cache>>,
    loading: Arc<Semaphore>,
    /// One schema is parsed at a time.
    parser: Arc<tokio::sync::Mutex<()>>,
    env: Env,
}

impl fmt::Debug for Registry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Registry").field("url", &self.url).finish_non_exhaustive()
    }
}

/// A schema as the registry sends it.
#[derive(Deserialize)]
struct Stored {
    /// Only a version of a subject has it.
    id: Option<u32>,
    #[serde(rename = "schemaType")]
    kind: Option<String>,
    schema: String,
    references: Option<Vec<Reference>>,
    subject: Option<String>,
    #[serde(rename = "helixRival")]
    rival: Option<String>,
}

/// Where a GUID is used.
#[derive(Deserialize)]
struct Use {
    context: String,
    id: u32,
}

#[derive(Deserialize)]
struct Reference {
    name: String,
    subject: String,
    version: i32,
}

impl Stored {
    fn kind(&self) -> &str {
        self.kind.as_deref().unwrap_or("AVRO")
    }

    fn bytes(&self) -> usize {
        let of_reference = |it: &Reference| size_of::<Reference>() + it.name.len() + it.subject.len();
        self.schema.len() + self.references.iter().flatten().map(of_reference).sum::<usize>()
    }

    fn context(&self) -> &str {
        context_of(self.subject.as_deref().filter(|it| it.len() <= MAX_SUBJECT_BYTES).unwrap_or_default())
    }

    /// Its references, the first one last. They are in its context, unless they name another.
    fn take_references(&mut self) -> impl Iterator<Item = Reference> + use<> {
        let (context, all) = (self.context().to_owned(), self.references.take().unwrap_or_default());
        all.into_iter().rev().map(move |it| match it.subject.starts_with(":.") {
            true => it,
            false => Reference { subject: qualified(&context, &it.subject), ..it },
        })
    }
}

/// Why a schema is missing.
enum Missing {
    /// Other schemas would fail too.
    Outage(String),
    Unusable(String),
}

impl Registry {
    /// A registry at this address. `user_info` is `USER:PASSWORD` for basic authentication.
    #[must_use]
    pub fn new(url: RegistryUrl, user_info: Option<String>) -> Self {
        Self { url: Some(url), user_info, ..Self::built_in(None) }
    }

    pub fn built_in(transport: Option<Transport>) -> Self {
        Self {
            url: None,
            transport,
            user: None,
            rights: None,
            user_info: None,
            credentials_file: None,
            cache: Cache::shared(MAX_CACHE_BYTES),
            loading: Arc::new(Semaphore::new(MAX_LOADING)),
            parser: Arc::default(),
            env: Env::real(),
        }
    }

    /// Without an address, it only holds the cache for [`Self::for_user`].
    pub fn for_console(config: &BrokerConfig) -> Self {
        let credentials_file = config.console_registry_credentials.clone();
        let cache = Cache::shared(config.memory_bytes.clamp(MIN_CACHE_BYTES, MAX_CACHE_BYTES));
        Self { url: config.console_registry_url.clone(), credentials_file, cache, ..Self::built_in(None) }
    }

    pub const fn has_url(&self) -> bool {
        self.url.is_some()
    }

    /// It shares the memory and the threads of this one. The built-in registry needs a transport.
    pub fn for_user(&self, user: &str, transport: Option<Transport>, rights: Option<SubjectRights>) -> Self {
        Self {
            url: self.url.clone(),
            transport,
            user: Some(user.into()),
            rights,
            user_info: self.user_info.clone(),
            credentials_file: self.credentials_file.clone(),
            cache: Arc::clone(&self.cache),
            loading: Arc::clone(&self.loading),
            parser: Arc::clone(&self.parser),
            env: self.env.clone(),
        }
    }

    fn key(&self, id: SchemaId, subject: &str) -> Key {
        (self.user.clone(), id, subject.to_owned())
    }

    /// Parses on the blocking threads of this environment.
    pub fn with_env(self, env: &Env) -> Self {
        Self { env: env.clone(), ..self }
    }

    /// What [`Self::schema`] would return without asking the registry, if anything.
    pub fn cached(&self, id: SchemaId, subject: &str) -> Option<Found> {
        self.cache.lock().get(&self.key(id, subject))
    }

    /// The schema with this id, for a record that would usually have this subject. The registry gets three
    /// seconds, and is not asked while it is down.
    ///
    /// # Errors
    /// If the registry doesn't send it, or it is not valid.
    pub async fn schema(&self, id: SchemaId, subject: &str) -> Found {
        if let Some(found) = self.cached(id, subject) {
            return found;
        }
        let busy = |_| SchemaError::new("many other schemas are loading; try again");
        let _loading = timeout(TIME_LIMIT, self.loading.acquire()).await.map_err(busy)?;
        if let Some(found) = self.cached(id, subject) {
            return found;
        }

        // JSON can be read without its schema.
        match self.fetch(self.with_id(id, subject), |root| root.kind() != "JSON").await {
            Ok((root, references)) => self.parse(id, subject, root, references).await,
            Err(Missing::Unusable(reason)) => {
                self.cache.lock().insert(self.key(id, subject), Err(unusable(id, reason)))
            }
            Err(Missing::Outage(reason)) => {
                let error = self.outage(&reason);
                self.cache.lock().outage = Some((Instant::now() + PAUSE, error.clone()));
                Err(error)
            }
        }
    }

    /// For a version of a subject, or its latest one. That may change, so nothing is cached.
    pub async fn encoder(&self, subject: &str, version: Option<u32>) -> Result<Encoder, SchemaError> {
        let failed =
            |reason: &dyn fmt::Display| SchemaError::new(format_args!("subject {subject:.100}: {reason}"));
        if self.rights.as_ref().is_some_and(|sees| !sees(subject)) {
            return Err(failed(&DENIED));
        }
        let version = version.map_or("latest".to_owned(), |number| number.to_string());
        let path = format!("subjects/{}/versions/{version}", encoded(subject));
        let (root, references) =
            self.fetch(self.get(&path), |_| true).await.map_err(|missing| match missing {
                Missing::Outage(reason) => self.outage(&reason),
                Missing::Unusable(reason) => failed(&reason),
            })?;
        let id = root.id.ok_or_else(|| failed(&"the registry sends no id"))?;
        let turn = Arc::clone(&self.parser).lock_owned().await;
        let parsing = self.env.spawn_blocking(move || {
            let _turn = turn;
            Encoder::parse(id, root.kind(), &root.schema, &references)
        });
        parsing.await.map_err(|error| failed(&error))?.map_err(|error| failed(&error))
    }

    fn outage(&self, reason: &str) -> SchemaError {
        let url = self.url.as_ref().map_or("of the cluster".to_owned(), RegistryUrl::to_string);
        SchemaError::new(format_args!("can't use the schema registry {url}: {reason}"))
    }

    /// The work holds the turn and fills the cache, so a caller that leaves causes no second parse.
    async fn parse(&self, id: SchemaId, subject: &str, root: Stored, references: Vec<Source>) -> Found {
        let turn = Arc::clone(&self.parser).lock_owned().await;
        if let Some(found) = self.cache.lock().entry(&self.key(id, subject)) {
            return found;
        }
        let (cache, key) = (Arc::clone(&self.cache), self.key(id, subject));
        let parsing = self.env.spawn_blocking(move || {
            let _turn = turn;
            let parsed = Schema::parse(root.kind(), &root.schema, &references);
            cache.lock().insert(
                key,
                parsed.map(|it| Arc::new(it.with_rival(root.rival))).map_err(|error| unusable(id, error)),
            )
        });
        parsing
            .await
            .unwrap_or_else(|error| self.cache.lock().insert(self.key(id, subject), Err(unusable(id, error))))
    }

    async fn with_id(&self, id: SchemaId, subject: &str) -> Result<Stored, Missing> {
        let path = match id {
            SchemaId::Number(_) => format!("schemas/ids/{id}"),
            SchemaId::Guid(_) => format!("schemas/guids/{id}"),
        };
        let in_subject = format!("{path}?subject={}&helixRival=true", encoded(subject));
        let root: Stored = match id {
            SchemaId::Number(_) if self.url.is_none() || subject.starts_with(":.") => {
                self.get(&in_subject).await?
            }
            // Registries without contexts name no subject, and some fail if the schema has another one.
            SchemaId::Number(_) if !subject.is_empty() => match self.get::<Stored>(&path).await {
                Ok(root) if root.subject.is_none() => root,
                Err(outage @ Missing::Outage(_)) => return Err(outage),
                plain => match self.get(&in_subject).await {
                    Err(Missing::Unusable(_)) => plain?,
                    found => found?,
                },
            },
            _ => self.get(&path).await?,
        };
        self.check_rights(id, &root).await.map(|()| root)
    }

    async fn check_rights(&self, id: SchemaId, root: &Stored) -> Result<(), Missing> {
        let Some(sees) = self.rights.as_ref().filter(|sees| !root.subject.as_deref().is_some_and(sees))
        else {
            return Ok(());
        };
        let uses = match id {
            SchemaId::Number(id) => vec![Use { context: root.context().to_owned(), id }],
            SchemaId::Guid(guid) => self.get(&format!("schemas/guids/{guid}/ids")).await?,
        };
        for Use { context, id } in uses {
            let scope =
                if context == "." { String::new() } else { format!("&subject=:{}:", encoded(&context)) };
            let subjects: Vec<String> =
                self.get(&format!("schemas/ids/{id}/subjects?deleted=true{scope}")).await?;
            if subjects.iter().any(|it| sees(it)) {
                return Ok(());
            }
        }
        Err(Missing::Unusable(DENIED.to_owned()))
    }

    async fn fetch(
        &self,
        root: impl Future<Output = Result<Stored, Missing>>,
        needs_references: fn(&Stored) -> bool,
    ) -> Result<(Stored, Vec<Source>), Missing> {
        let (deadline, seconds) = (Instant::now() + TIME_LIMIT, TIME_LIMIT.as_secs());
        let silent = |_| Missing::Outage(format!("no response in {seconds} seconds"));
        let mut root = timeout_at(deadline, root).await.map_err(silent)??;
        if !needs_references(&root) {
            return Ok((root, Vec::new()));
        }
        let slow = |_| Missing::Unusable(format!("its references took more than {seconds} seconds"));
        let references = timeout_at(deadline, self.references(&mut root)).await.map_err(slow)??;
        Ok((root, references))
    }

    async fn references(&self, root: &mut Stored) -> Result<Vec<Source>, Missing> {
        let (mut references, mut names, mut bytes) = (Vec::new(), HashSet::new(), root.bytes());
        // A reference is visited twice: to fetch it, and with its text after its own references.
        let mut wanted: Vec<_> = root.take_references().map(|it| (it, None)).collect();
        while let Some((reference, text)) = wanted.pop() {
            check_size(names.len(), bytes).map_err(|error| Missing::Unusable(error.to_string()))?;
            if let Some(text) = text {
                references.push(Source { name: reference.name, text });
            } else if reference.subject.len() > MAX_SUBJECT_BYTES {
                return Err(Missing::Unusable("the subject of a reference is too long".to_owned()));
            } else if names.insert(reference.name.clone()) {
                // Records outlive the soft deletion of their schemas.
                let (subject, version) = (encoded(&reference.subject), reference.version);
                let mut stored: Stored =
                    self.get(&format!("subjects/{subject}/versions/{version}?deleted=true")).await?;
                bytes += stored.bytes();
                let indirect = stored.take_references();
                wanted.push((reference, Some(stored.schema)));
                wanted.extend(indirect.map(|it| (it, None)));
            }
        }
        Ok(references)
    }

    async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T, Missing> {
        let Some(url) = &self.url else {
            let response = self.send(RestRequest::get(path)).await.map_err(Missing::Outage)?;
            return response.read().map_err(|it| {
                if it.status() < 500 { Missing::Unusable(it.message) } else { Missing::Outage(it.message) }
            });
        };
        let url = address(url, &format!("/{path}")).map_err(Missing::Unusable)?;
        let call = HttpCall {
            url: &url,
            authorization: self.authorization().map_err(Missing::Outage)?,
            ..HttpCall::default()
        };
        let body = call.send().await.map_err(|error| match error {
            HttpError::Status(StatusCode::NOT_FOUND) => {
                Missing::Unusable(format!("there is nothing at {url}"))
            }
            HttpError::Status(StatusCode::FORBIDDEN) => {
                Missing::Unusable(format!("access to {url} is denied"))
            }
            HttpError::Status(StatusCode::UNAUTHORIZED) => {
                Missing::Outage("it needs a valid user and password".to_owned())
            }
            HttpError::TooLarge { .. }
            | HttpError::Status(
                StatusCode::BAD_REQUEST
                | StatusCode::URI_TOO_LONG
                | StatusCode::UNPROCESSABLE_ENTITY
                | StatusCode::INTERNAL_SERVER_ERROR,
            ) => Missing::Unusable(format!("{error} at {url}")),
            other => Missing::Outage(other.to_string()),
        })?;
        serde_json::from_slice(&body).map_err(|_| Missing::Unusable(format!("{url} is not a schema")))
    }

    /// Sends any request once.
    pub async fn send(&self, request: RestRequest) -> Result<RestResponse, String> {
        let Some(base) = &self.url else {
            return self.transport.as_ref().ok_or("there is no registry")?(request).await;
        };
        let (url, authorization) = (address(base, &request.path)?, self.authorization()?);
        let call = HttpCall { url: &url, authorization, ..HttpCall::default() };
        let response = call.exchange(&request.method, CONTENT_TYPE, request.body, MAX_RESPONSE_BYTES).await;
        let response = response.map_err(|error| self.outage(&error.to_string()).to_string())?;
        Ok(RestResponse {
            status: response.status().as_u16(),
            body: String::from_utf8_lossy(response.body()).into(),
        })
    }

    fn authorization(&self) -> Result<Option<String>, String> {
        let read = |path: &PathBuf| {
            let text = text_file::read(path);
            text.map_err(|error| format!("can't read {}: {error}", path.display()))
        };
        let user_info =
            self.credentials_file.as_ref().map(read).transpose()?.or_else(|| self.user_info.clone());
        Ok(user_info.map(|text| format!("Basic {}", STANDARD.encode(text.trim_end_matches(['\r', '\n'])))))
    }
}

fn unusable(id: SchemaId, reason: impl fmt::Display) -> SchemaError {
    SchemaError::new(format_args!("schema {id}: {reason}"))
}

/// Forgets the oldest schemas when it is full.
#[derive(Default)]
struct Cache {
    entries: HashMap<Key, Entry>,
    order: VecDeque<Key>,
    bytes: usize,
    max_bytes: usize,
    /// Until when the registry is left alone, and why.
    outage: Option<(Instant, SchemaError)>,
    /// When the last few ids failed.
    failures: VecDeque<Instant>,
}

struct Entry {
    found: Found,
    bytes: usize,
    since: Instant,
}

impl Cache {
    fn shared(max_bytes: usize) -> Arc<Mutex<Self>> {
        Arc::new(Mutex::new(Self { max_bytes, ..Self::default() }))
    }

    fn get(&self, key: &Key) -> Option<Found> {
        let outage = || self.outage.as_ref().filter(|(until, _)| Instant::now() < *until);
        self.entry(key).or_else(|| outage().map(|(_, error)| Err(error.clone())))
    }

    fn entry(&self, key: &Key) -> Option<Found> {
        let entry = self.entries.get(key)?;
        let is_current = key.0.is_none() || entry.since.elapsed() < RIGHTS_TIME;
        (entry.found.is_ok() && is_current || entry.since.elapsed() < PAUSE).then(|| entry.found.clone())
    }

    fn insert(&mut self, key: Key, found: Found) -> Found {
        let bytes = found.as_ref().map_or(0, |schema| schema.memory_bytes());
        let entry = Entry { found: found.clone(), bytes: bytes.max(MIN_ENTRY_BYTES), since: Instant::now() };
        if found.is_err() {
            self.count_failure();
        }
        self.bytes += entry.bytes;
        match self.entries.insert(key.clone(), entry) {
            Some(earlier) => self.bytes -= earlier.bytes,
            None => self.order.push_back(key),
        }
        while self.bytes > self.max_bytes
            && let Some(oldest) = self.order.pop_front()
        {
            self.bytes -= self.entries.remove(&oldest).map_or(0, |entry| entry.bytes);
        }
        found
    }

    fn count_failure(&mut self) {
        self.failures.push_back(Instant::now());
        if self.failures.len() == MAX_FAILURES
            && self.failures.pop_front().is_some_and(|at| at.elapsed() < PAUSE)
        {
            let error = SchemaError::new(
                "the schema registry is not asked for a moment, because many ids were unknown",
            );
            self.outage = Some((Instant::now() + PAUSE, error));
        }
    }
}

/// URLs resolve `.` and `..`, even encoded, so a request for such a subject would go to another resource.
fn address(base: &RegistryUrl, path_and_query: &str) -> Result<String, String> {
    let url = format!("{base}{path_and_query}");
    let path = url.split_once('?').map_or(&*url, |(path, _)| path);
    match path.split('/').any(|part| matches!(part, "." | "..")) {
        true => Err("the names `.` and `..` can't be part of a URL: use another name, or leave out \
                     `/contexts/.`"
            .to_owned()),
        false => Ok(url),
    }
}

#[cfg(test)]
mod tests {
    use axum::Router;
    use axum::http::{HeaderMap, Uri};
    use serde_json::json;
    use tokio::net::TcpListener;

    use super::*;

    async fn listen() -> (TcpListener, RegistryUrl) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/", listener.local_addr().unwrap()).parse().unwrap();
        (listener, url)
    }

    /// Has a schema with a reference that has another one, for the user `a` with the password `b`.
    async fn respond(uri: Uri, headers: HeaderMap) -> Result<String, StatusCode> {
        headers
            .get("authorization")
            .filter(|value| *value == "Basic YTpi")
            .ok_or(StatusCode::UNAUTHORIZED)?;
        let holder = |name: &str, of: &str| {
            let schema = json!({"type": "record", "name": name, "fields": [{"name": "it", "type": of}]});
            let references = json!([{"name": of, "subject": format!("of/{of}"), "version": 1}]);
            json!({"schema": schema.to_string(), "references": references}).to_string()
        };
        match uri.to_string().as_str() {
            "/schemas/ids/1" => Ok(holder("a.A", "b.B")),
            "/subjects/of%2Fb.B/versions/1?deleted=true" => Ok(holder("b.B", "b.C")),
            "/subjects/of%2Fb.C/versions/1?deleted=true" => {
                Ok(json!({"schema": r#"{"type":"enum","name":"b.C","symbols":["X"]}"#}).to_string())
            }
            "/schemas/ids/1/subjects?deleted=true" => Ok(r#"["x","a-value"]"#.to_owned()),
            "/schemas/ids/3" => Ok(" ".repeat(1_100_000)),
            "/schemas/ids/4" => Err(StatusCode::UNPROCESSABLE_ENTITY),
            "/schemas/ids/5" => Ok(holder("A", &"b".repeat(70_000))),
            "/schemas/ids/6" => Err(StatusCode::INTERNAL_SERVER_ERROR),
            "/schemas/ids/7" => Ok("{}".to_owned()),
            _ => Err(StatusCode::NOT_FOUND),
        }
    }

    #[tokio::test]
    async fn schemas_are_fetched_with_their_references_and_cached() {
        let (listener, url) = listen().await;
        tokio::spawn(axum::serve(listener, Router::new().fallback(respond)).into_future());
        let registry = Registry::new(url.clone(), Some("a:b\n".to_owned()));
        assert!(registry.cached(SchemaId::Number(1), "").is_none());
        assert!(
            registry.schema(SchemaId::Number(2), "").await.unwrap_err().to_string().contains("nothing at")
        );
        registry.schema(SchemaId::Number(1), "").await.unwrap();
        let mut json = Vec::new();
        registry
            .cached(SchemaId::Number(1), "")
            .unwrap()
            .unwrap()
            .write_json(&[0, 0, 0, 0, 1, 0], &mut json)
            .unwrap();
        assert_eq!(json, br#"{"it":{"it":"X"}}"#);
        let refused = Registry::new(url, None).schema(SchemaId::Number(1), "").await.unwrap_err();
        assert!(refused.to_string().contains("user and password"), "{refused}");
    }

    #[tokio::test]
    async fn a_user_gets_only_the_schemas_of_their_subjects() {
        let (listener, url) = listen().await;
        tokio::spawn(axum::serve(listener, Router::new().fallback(respond)).into_future());
        let node = Registry::new(url, Some("a:b".to_owned()));
        let [allowed, denied] =
            ["a", "b"].map(|user| node.for_user(user, None, Some(Box::new(move |it| it.starts_with(user)))));
        allowed.schema(SchemaId::Number(1), "").await.unwrap();
        for error in [
            denied.schema(SchemaId::Number(1), "").await.unwrap_err(),
            denied.encoder("a-value", None).await.unwrap_err(),
        ] {
            assert!(error.to_string().ends_with(DENIED), "{error}");
        }
    }

    #[tokio::test]
    async fn one_bad_schema_is_no_outage_and_a_good_one_is_parsed_once() {
        let (listener, url) = listen().await;
        tokio::spawn(axum::serve(listener, Router::new().fallback(respond)).into_future());
        let registry = Registry::new(url, Some("a:b".to_owned()));
        for (id, reason) in [(3, "1 MiB"), (4, "422"), (5, "too long"), (6, "500"), (7, "not a schema")] {
            let error = registry.schema(SchemaId::Number(id), "").await.unwrap_err().to_string();
            assert!(error.contains(reason), "{error}");
        }
        let (one, other) =
            tokio::join!(registry.schema(SchemaId::Number(1), ""), registry.schema(SchemaId::Number(1), ""));
        assert!(Arc::ptr_eq(&one.unwrap(), &other.unwrap()));
    }

    #[test]
    fn the_cache_of_the_console_follows_the_memory_of_its_node() {
        let console_registry_url = Some("http://127.0.0.1:1/".parse().unwrap());
        let cache_mib = |mib: usize| {
            let mut config = BrokerConfig::default();
            (config.memory_bytes, config.console_registry_url) = (mib << 20, console_registry_url.clone());
            Registry::for_console(&config).cache.lock().max_bytes >> 20
        };
        assert_eq!([16, 192, 4096].map(cache_mib), [64, 192, 512]);
    }

    #[test]
    fn the_cache_counts_what_schemas_expand_to() {
        let fields: String = (1..200).map(|number| format!("optional M f{number} = {number};")).collect();
        let text = format!("package {}; message M {{ {fields} }}", "p".repeat(500));
        let schema = Arc::new(Schema::parse("PROTOBUF", &text, &[]).unwrap());
        let mut cache = Cache { max_bytes: MIN_CACHE_BYTES, ..Cache::default() };
        for id in 0..200 {
            cache.insert((None, SchemaId::Number(id), String::new()), Ok(Arc::clone(&schema))).unwrap();
        }
        assert!(
            cache.get(&(None, SchemaId::Number(0), String::new())).is_none()
                && cache.get(&(None, SchemaId::Number(199), String::new())).is_some()
        );
    }

    #[test]
    fn a_subject_of_dots_leads_to_no_other_resource() {
        let to = |path| address(&"http://localhost/v1".parse().unwrap(), path);
        assert!(to("/config/.").is_err() && to("/subjects/..?permanent=true").is_err());
        assert_eq!(to("/subjects/a..b?subject=/.").unwrap(), "http://localhost/v1/subjects/a..b?subject=/.");
    }

    #[tokio::test(start_paused = true)]
    async fn a_silent_registry_is_left_alone_for_a_while() {
        let (_listener, url) = listen().await;
        let registry = Registry::new(url, None);
        let error = registry.schema(SchemaId::Number(1), "").await.unwrap_err();
        assert!(error.to_string().contains("no response"), "{error}");
        assert_eq!(registry.cached(SchemaId::Number(2), "").unwrap().unwrap_err(), error);
        tokio::time::advance(PAUSE).await;
        assert!(registry.cached(SchemaId::Number(1), "").is_none());
    }

    #[tokio::test(start_paused = true)]
    async fn the_cache_and_the_requests_for_unknown_ids_are_bounded() {
        let mut cache = Cache { max_bytes: MIN_CACHE_BYTES, ..Cache::default() };
        for id in (0..5000).flat_map(|id| [id, id]) {
            cache
                .insert((None, SchemaId::Number(id), String::new()), Err(SchemaError::too_large()))
                .unwrap_err();
        }
        assert_eq!([cache.entries.len(), cache.order.len()], [MIN_CACHE_BYTES / MIN_ENTRY_BYTES; 2]);
        assert!(
            !cache.entries.contains_key(&(None, SchemaId::Number(0), String::new()))
                && cache.entries.contains_key(&(None, SchemaId::Number(4999), String::new()))
        );
        assert!(
            cache
                .get(&(None, SchemaId::Number(5000), String::new()))
                .unwrap()
                .unwrap_err()
                .to_string()
                .contains("many ids")
        );
    }
}
