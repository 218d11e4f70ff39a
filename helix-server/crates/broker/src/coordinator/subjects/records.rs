//! The records of `_schemas`, in the JSON that other registries use too.

use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use helix_schemas::{Indexes, Kind};
use serde::{Deserialize, Serialize};
use serde_json::json;
use serde_json::value::RawValue;
use uuid::Uuid;

use crate::coordinator::machine::LogRecord;

pub(crate) type Name = Arc<str>;

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Key {
    Schema(Name, i32),
    /// Soft-deletes the versions up to the one in its value.
    DeleteSubject(Name),
    Config(Name),
    Mode(Name),
    /// The highest id of a context. Other registries skip it, and the next two.
    HighestId(Name),
    /// How often new ids have skipped those that may have been lost.
    Gaps,
    NoOp,
}

#[derive(Deserialize)]
struct KeyFields {
    keytype: String,
    subject: Option<Name>,
    version: Option<i32>,
    helix: Option<Name>,
}

impl Key {
    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        let KeyFields { keytype, subject, version, helix } = serde_json::from_slice(bytes).ok()?;
        Some(match (keytype.as_str(), helix) {
            ("SCHEMA", _) => Self::Schema(subject?, version?),
            ("DELETE_SUBJECT", _) => Self::DeleteSubject(subject?),
            ("CONFIG", _) => Self::Config(subject.unwrap_or_default()),
            ("MODE", _) => Self::Mode(subject.unwrap_or_default()),
            ("NOOP", Some(context)) if context.starts_with('.') => Self::HighestId(context),
            ("NOOP", Some(name)) if &*name == "gaps" => Self::Gaps,
            ("NOOP" | "CONTEXT" | "CLEAR_SUBJECT", _) => Self::NoOp,
            _ => return None,
        })
    }

    /// Compaction compares bytes, so the order of the fields matters.
    pub(super) fn encode(&self) -> Bytes {
        let of_subject = |kind, subject: &str| {
            format!(
                r#"{{"keytype":"{kind}","subject":{},"magic":0}}"#,
                json!(Some(subject).filter(|it| !it.is_empty()))
            )
        };
        let own = |name: &str| format!(r#"{{"keytype":"NOOP","magic":0,"helix":{}}}"#, json!(name));
        Bytes::from(match self {
            Self::Schema(subject, version) => format!(
                r#"{{"keytype":"SCHEMA","subject":{},"version":{version},"magic":1}}"#,
                json!(subject)
            ),
            Self::DeleteSubject(subject) => of_subject("DELETE_SUBJECT", subject),
            Self::Config(subject) => of_subject("CONFIG", subject),
            Self::Mode(subject) => of_subject("MODE", subject),
            Self::HighestId(context) => own(context),
            Self::Gaps => own("gaps"),
            Self::NoOp => r#"{"keytype":"NOOP","magic":0}"#.to_owned(),
        })
    }

    pub(super) fn with(&self, value: &impl Serialize) -> LogRecord {
        LogRecord {
            key: self.encode(),
            value: Some(serde_json::to_vec(value).expect("keys are texts").into()),
        }
    }
}

/// The value of the keys that need only a number.
#[derive(Serialize, Deserialize)]
pub(super) struct Number {
    #[serde(alias = "version")]
    pub(super) number: i32,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Reference {
    pub(super) name: String,
    pub(super) subject: String,
    pub(super) version: i32,
}

/// A version of a subject: in the log, in a response, or with fewer fields in a request.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Stored {
    #[serde(deserialize_with = "or_default")]
    pub(super) subject: Name,
    #[serde(deserialize_with = "or_default")]
    pub(super) version: i32,
    #[serde(deserialize_with = "or_default")]
    pub(super) id: i32,
    #[serde(deserialize_with = "valid_guid")]
    pub(super) guid: Uuid,
    #[serde(deserialize_with = "or_default")]
    pub(super) schema_type: Kind,
    #[serde(deserialize_with = "or_default", skip_serializing_if = "Vec::is_empty")]
    pub(super) references: Vec<Reference>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) metadata: Option<Box<RawValue>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) rule_set: Option<Box<RawValue>>,
    #[serde(deserialize_with = "or_default")]
    pub(super) schema: Arc<str>,
    #[serde(deserialize_with = "or_default")]
    pub(super) deleted: bool,
    /// Of format, normal form, layout and references, so that a new leader parses nothing. Another normal form
    /// needs another name for this field.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) helix_fingerprint: Option<Uuid>,
    /// The GUID in Base64, where Confluent's registry can't derive it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) md5: Option<String>,
    /// All that name it, once it is in the state.
    #[serde(skip)]
    pub(super) guids: Vec<Uuid>,
    /// Once they are needed; `None` if it can't be parsed.
    #[serde(skip)]
    pub(super) traits: OnceLock<Option<Arc<Traits>>>,
}

/// What lookups need to know of a parsed schema.
#[derive(Debug)]
pub(super) struct Traits {
    /// Of format, normal form and references.
    pub(super) fingerprint: Uuid,
    /// Of its lenient form, without and with `normalize=true`.
    pub(super) likeness: Uuid,
    pub(super) normalized: Uuid,
    pub(super) indexes: Indexes,
}

fn or_default<'de, D: serde::Deserializer<'de>, T: Default + Deserialize<'de>>(
    field: D,
) -> Result<T, D::Error> {
    Option::deserialize(field).map(Option::unwrap_or_default)
}

fn valid_guid<'de, D: serde::Deserializer<'de>>(field: D) -> Result<Uuid, D::Error> {
    or_default(field).map(|text: String| text.parse().unwrap_or_default())
}

impl Stored {
    pub(super) fn key(&self) -> Key {
        Key::Schema(Arc::clone(&self.subject), self.version)
    }

    pub(super) fn record(&self) -> LogRecord {
        self.key().with(self)
    }

    /// As clients get it.
    pub(super) fn shown(&self) -> Self {
        Self { helix_fingerprint: None, md5: None, ..self.clone() }
    }

    pub(super) fn contract_texts(&self) -> impl Iterator<Item = &str> {
        self.metadata.iter().chain(&self.rule_set).map(|it| it.get())
    }

    /// With its entries in the indexes.
    pub(super) fn memory_bytes(&self) -> usize {
        let references =
            self.references.iter().map(|it| 256 + it.name.len() + 2 * it.subject.len() + self.subject.len());
        768 + self.schema.len() + references.chain(self.contract_texts().map(str::len)).sum::<usize>()
    }
}
