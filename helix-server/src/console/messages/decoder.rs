//! Decodes keys and values that have a schema, with the schemas that the node already has. It never waits for
//! the registry: it notes what it lacks, and its caller loads that.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;

use crate::env::Env;
use crate::schemas::{self, Registry, Schema};

/// The most schemas that are loaded at once. Binary data may only look as if it had one.
const MAX_LACKING: usize = 16;

/// Why a key or value with a schema id stays as it is.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Undecoded {
    NoRegistry,
    NotLoaded,
    TooSlow,
    Failed(String),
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

type Found = Result<Arc<Schema>, Undecoded>;

#[derive(Debug, Default)]
pub(super) struct Decoder {
    registry: Option<Arc<Registry>>,
    /// Neighbouring records mostly have the same schemas: one for the key, one for the value.
    recent: [Option<(u32, Found)>; 2],
    lacking: BTreeSet<u32>,
    json: Vec<u8>,
    /// It decodes nothing more.
    pub(super) is_late: bool,
}

/// The id of the schema. Registries count from 1, and small numbers begin like an id of 0.
pub(super) fn schema_id(bytes: &[u8]) -> Option<u32> {
    schemas::schema_id(bytes).filter(|id| *id != 0)
}

impl Decoder {
    pub(super) fn new(registry: Option<Arc<Registry>>) -> Self {
        Self { registry, ..Self::default() }
    }

    /// The format of the schema with this id, and the bytes as JSON.
    pub(super) fn decode(&mut self, id: u32, bytes: &[u8]) -> Result<(&'static str, &[u8]), Undecoded> {
        if self.is_late {
            return Err(Undecoded::TooSlow);
        }
        let is_wanted = |slot: &Option<(u32, _)>| slot.as_ref().is_some_and(|(known, _)| *known == id);
        if !is_wanted(&self.recent[0]) {
            self.recent.swap(0, 1);
        }
        if !is_wanted(&self.recent[0]) {
            self.recent[0] = Some((id, self.look_up(id)));
        }
        let (_, schema) = self.recent[0].as_ref().ok_or(Undecoded::NotLoaded)?;
        let schema = schema.as_ref().map_err(Undecoded::clone)?;
        schema.write_json(bytes, &mut self.json).map_err(|error| Undecoded::Failed(error.to_string()))?;
        Ok((schema.format(), &self.json))
    }

    fn look_up(&mut self, id: u32) -> Found {
        let cached = self.registry.as_ref().ok_or(Undecoded::NoRegistry)?.cached(id);
        if cached.is_none() && self.lacking.len() < MAX_LACKING {
            self.lacking.insert(id);
        }
        cached.ok_or(Undecoded::NotLoaded)?.map_err(|error| Undecoded::Failed(error.to_string()))
    }

    /// Frees its memory, and keeps only what it lacks.
    pub(super) fn emptied(self) -> Self {
        Self { lacking: self.lacking, ..Self::new(self.registry) }
    }

    pub(super) fn lacks_schemas(&self) -> bool {
        !self.lacking.is_empty()
    }

    /// Loads the schemas that it has lacked. After `patience` they go on loading for the next question.
    pub(super) async fn load_lacking(self, env: &Env, patience: Duration) {
        let Self { registry: Some(registry), lacking, .. } = self else { return };
        let loading =
            env.spawn(async move { drop(join_all(lacking.iter().map(|id| registry.schema(*id))).await) });
        let _late = tokio::time::timeout(patience, loading).await;
    }
}
