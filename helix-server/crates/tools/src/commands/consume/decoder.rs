//! Decodes keys and values, and warns of those that stay as they are.

use helix_broker::decoding::{Content, Decoding, Decodings, Part, guess};
use helix_kafka::schema_framing::{Framed, SchemaId};
use helix_schemas::names::context_named;
use helix_schemas::rest::RestRequest;
use helix_schemas::{Registry, Remarks};
use serde_json::Value;

use crate::commands::output::Warnings;

pub(super) struct Decoder {
    decodings: Decodings,
    registry: Option<Registry>,
    warnings: Warnings,
    /// The registry was named, or is known to be in use.
    is_wanted: bool,
    /// What subjects begin with.
    prefix: String,
}

/// What is known of a key or value.
#[derive(Default)]
pub(super) struct Decoded {
    /// `None` if the bytes stay as they are.
    pub(super) text: Option<String>,
    is_json: bool,
    schema: Option<SchemaId>,
    error: Option<String>,
    remarks: Remarks,
    /// For a terminal, in place of bytes that stay.
    pub(super) labelled: Option<Vec<u8>>,
}

impl Decoded {
    fn of(text: String, is_json: bool) -> Self {
        Self { text: Some(text), is_json, ..Self::default() }
    }

    /// The fields that an export gets. They are text, which keeps all digits.
    pub(super) fn into_fields(self, side: &str) -> String {
        let quoted = |text: String| Value::from(text).to_string();
        let fields = [
            ("could_be", self.remarks.rival.map(quoted)),
            ("message", self.remarks.message.map(quoted)),
            ("schema_id", self.schema.map(|id| serde_json::json!(id).to_string())),
            ("decoded", self.text.map(|text| if self.is_json { text } else { quoted(text) })),
            ("error", self.error.map(quoted)),
        ];
        fields.into_iter().filter_map(|(name, json)| Some(format!(r#","{side}_{name}":{}"#, json?))).collect()
    }
}

impl Decoder {
    pub(super) fn new(decodings: Decodings, registry: Option<Registry>) -> Self {
        let is_wanted =
            registry.as_ref().is_some_and(Registry::has_url) || decodings.0.contains(&Decoding::Schema);
        Self { decodings, registry, is_wanted, prefix: String::new(), warnings: Warnings::default() }
    }

    pub(super) fn in_context(self, name: Option<&str>) -> Self {
        Self { prefix: name.map_or(String::new(), |it| format!(":{}:", context_named(it))), ..self }
    }

    pub(super) async fn decode(&mut self, topic: &str, part: Part<'_>) -> Decoded {
        match self.decodings.read(topic, part) {
            Ok(Content::Unknown) => {
                Decoded { labelled: as_number(part.bytes).map(Vec::from), ..Decoded::default() }
            }
            Ok(Content::Text) => Decoded::default(),
            Ok(Content::Hex) => Decoded::of(guess::hexadecimal(part.bytes), false),
            Ok(Content::Uuid(uuid)) => Decoded::of(uuid.to_string(), false),
            Ok(Content::Number(text)) => {
                Decoded { is_json: text.parse().is_ok_and(f64::is_finite), ..Decoded::of(text, false) }
            }
            // JSON has line ends and tabs only between its tokens.
            Ok(Content::Json(json)) => Decoded::of(json.replace(['\n', '\r', '\t'], " "), true),
            Ok(Content::Schema(framed)) => self.with_schema(topic, part, framed).await,
            Err(error) => {
                let side = part.side.name();
                self.warnings.once(side, format_args!("some {side}s are printed undecoded: {error}"));
                Decoded { error: Some(error), ..Decoded::default() }
            }
        }
    }

    async fn with_schema(&mut self, topic: &str, part: Part<'_>, framed: Framed<'_>) -> Decoded {
        let (id, long, mut json) = (framed.id, self.decodings.rival_long(part), Vec::new());
        let undecoded = |error| {
            let labelled = match long {
                Some(long) => format!("(long, or schema {id}) {long}").into(),
                None => [format!("(schema {id}) ").as_bytes(), framed.payload].concat(),
            };
            Decoded { schema: Some(id), error, labelled: Some(labelled), ..Decoded::default() }
        };
        if let Some(registry) = self.registry.as_ref().filter(|_| !self.is_wanted) {
            // Other clusters get no warnings about a registry that they don't use.
            let owned = registry.send(RestRequest::get("/helix/owned?orMirrored=true")).await;
            self.is_wanted = owned.is_ok_and(|it| it.read().unwrap_or(false));
            self.registry.take_if(|_| !self.is_wanted);
        }
        let Some(registry) = &self.registry else { return undecoded(None) };
        let subject = self.prefix.clone() + &part.side.subject(topic);
        match registry.schema(id, &subject).await.and_then(|schema| schema.decode(framed, &mut json)) {
            Ok(Remarks { message, rival }) => {
                let side = part.side.name();
                let hint = if rival.is_none() {
                    format!("; --{side}-decoder schema or long decides")
                } else {
                    String::new()
                };
                let rival = rival.or(long.map(|long| format!("the long {long}")));
                if let Some(rival) = &rival {
                    self.warnings
                        .once(&hint, format_args!("some {side}s are a guess: one could be {rival}{hint}"));
                }
                Decoded {
                    schema: Some(id),
                    remarks: Remarks { message, rival },
                    ..Decoded::of(String::from_utf8_lossy(&json).into(), true)
                }
            }
            Err(error) => {
                self.warnings.once(
                    &id.to_string(),
                    format_args!("records with schema id {id} are printed undecoded: {error}"),
                );
                undecoded(Some(error.to_string()))
            }
        }
    }
}

fn as_number(bytes: &[u8]) -> Option<String> {
    let number = guess::integer(bytes).filter(|_| !guess::is_text(bytes))?;
    Some(match guess::double(bytes) {
        Some(double) => format!("(long, or the double {double}) {number}"),
        None => format!("({}) {number}", if bytes.len() == 4 { "integer" } else { "long" }),
    })
}
