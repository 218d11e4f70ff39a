//! Decodes keys and values, with the schemas that the node already has. It never waits for the registry: it notes
//! what it lacks, and its caller loads that.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use helix_broker::decoding::{Content, Decodings, Part, Side};
use helix_kafka::schema_framing::{Framed, SchemaId};
use helix_platform::env::Env;
use helix_schemas::{Registry, Remarks, Schema};

/// The most schemas that are loaded at once. Binary data may only look as if it had one.
const MAX_LACKING: usize = 16;

/// Why a key or value stays as it is.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Undecoded {
    NoRegistry,
    NotLoaded,
    TooSlow,
    Failed(Cow<'static, str>),
}

impl Undecoded {
    pub(super) fn reason(&self) -> &str {
        match self {
            Self::NoRegistry => "no schema registry is set (helix.console.schema.registry.url)",
            Self::NotLoaded => "the schema registry hasn't answered yet",
            Self::TooSlow => "this page takes too long to decode, so open the message",
            Self::Failed(reason) => reason,
        }
    }
}

type Wanted = (SchemaId, Side);
type Found = Result<Arc<Schema>, Undecoded>;

pub(super) struct Decoded<'a> {
    pub(super) format: &'static str,
    pub(super) json: &'a [u8],
    pub(super) remarks: Remarks,
}

#[derive(Debug, Clone, Default)]
pub(super) struct Decoder {
    topic: Arc<str>,
    pub(super) decodings: Decodings,
    registry: Option<Arc<Registry>>,
    /// Neighbouring records mostly have the same schemas: one for the key, one for the value.
    recent: [Option<(Wanted, Found)>; 2],
    lacking: BTreeSet<Wanted>,
    json: Vec<u8>,
    /// It decodes nothing more.
    pub(super) is_late: bool,
}

impl Decoder {
    pub(super) fn new(registry: Option<Arc<Registry>>, topic: &str, decodings: Decodings) -> Self {
        Self { topic: topic.into(), decodings, registry, ..Self::default() }
    }

    pub(super) fn read<'a>(&self, part: Part<'a>) -> Result<Content<'a>, String> {
        self.decodings.read(&self.topic, part)
    }

    pub(super) fn decode(&mut self, side: Side, framed: Framed<'_>) -> Result<Decoded<'_>, Undecoded> {
        let id = (framed.id, side);
        if self.is_late {
            return Err(Undecoded::TooSlow);
        }
        let is_wanted = |slot: &Option<(Wanted, _)>| slot.as_ref().is_some_and(|(known, _)| *known == id);
        if !is_wanted(&self.recent[0]) {
            self.recent.swap(0, 1);
        }
        if !is_wanted(&self.recent[0]) {
            self.recent[0] = Some((id, self.look_up(id)));
        }
        let (_, schema) = self.recent[0].as_ref().ok_or(Undecoded::NotLoaded)?;
        let schema = schema.as_ref().map_err(Undecoded::clone)?;
        let remarks = schema
            .decode(framed, &mut self.json)
            .map_err(|error| Undecoded::Failed(error.to_string().into()))?;
        Ok(Decoded { format: schema.format(), json: &self.json, remarks })
    }

    fn look_up(&mut self, id: Wanted) -> Found {
        let cached =
            self.registry.as_ref().ok_or(Undecoded::NoRegistry)?.cached(id.0, &id.1.subject(&self.topic));
        if cached.is_none() && self.lacking.len() < MAX_LACKING {
            self.lacking.insert(id);
        }
        cached.ok_or(Undecoded::NotLoaded)?.map_err(|error| Undecoded::Failed(error.to_string().into()))
    }

    /// Frees its memory, and keeps only what it lacks.
    pub(super) fn emptied(self) -> Self {
        Self { lacking: self.lacking, topic: self.topic, registry: self.registry, ..Self::default() }
    }

    pub(super) fn lacks_schemas(&self) -> bool {
        !self.lacking.is_empty()
    }

    /// Loads the schemas that it has lacked. After `patience` they go on loading for the next question.
    pub(super) async fn load_lacking(self, env: &Env, patience: Duration) {
        let Self { registry: Some(registry), lacking, topic, .. } = self else { return };
        let subjects = Side::BOTH.map(|side| side.subject(&topic));
        let loading = env.spawn(async move {
            join_all(lacking.iter().map(|(id, side)| registry.schema(*id, &subjects[*side as usize]))).await;
        });
        let _late = tokio::time::timeout(patience, loading).await;
    }
}
