//! Encodes keys and values with the schemas of a registry.

use std::collections::BTreeMap;
use std::sync::Once;

use bytes::Bytes;
use clap::Args;
use helix_broker::decoding::{Part, Side};
use helix_kafka::batch::codec::Record;
use helix_kafka::schema_framing::Framed;
use helix_platform::config::RegistryUrl;
use helix_schemas::{Encoder, TYPE_FIELD};
use serde_json::value::{RawValue, to_raw_value};

use crate::commands::failure::Failure;
use crate::commands::input::connection::ConnectionArgs;
use crate::commands::output::warn;

#[derive(Debug, PartialEq, Eq, Args)]
pub(super) struct SubjectArgs {
    /// Take JSON, and encode it with a schema of this Confluent-compatible registry. USER:PASSWORD comes from
    /// HELIX_SCHEMA_REGISTRY_USER_INFO
    #[arg(long, value_name = "URL")]
    schema_registry: Option<RegistryUrl>,
    /// The subject for keys, by default its latest version. Without --schema-registry, the built-in registry
    /// is used
    #[arg(long, value_name = "SUBJECT[:VERSION]")]
    key_subject: Option<String>,
    /// The same for values [default: TOPIC-value, unless only --key-subject is given]
    #[arg(long, value_name = "SUBJECT[:VERSION]")]
    value_subject: Option<String>,
}

/// The JSON that an export has beside the bytes of a key or value. It may have been edited.
pub(super) struct Decoded {
    pub(super) json: String,
    pub(super) message: Option<String>,
}

impl Decoded {
    fn typed(&self) -> Option<String> {
        let message = to_raw_value(self.message.as_ref()?).ok()?;
        let mut object: BTreeMap<String, &RawValue> = serde_json::from_str(&self.json).ok()?;
        object.entry(TYPE_FIELD.to_owned()).or_insert(&message);
        serde_json::to_string(&object).ok()
    }
}

#[derive(Default)]
pub(super) struct Encoders(Vec<(Side, String, Encoder)>);

impl SubjectArgs {
    pub(super) async fn load(&self, connection: &ConnectionArgs, topic: &str) -> Result<Encoders, Failure> {
        if self.schema_registry.is_none() && self.key_subject.is_none() && self.value_subject.is_none() {
            return Ok(Encoders::default());
        }
        let registry = connection.registry(self.schema_registry.as_ref())?;
        let of_values = self
            .value_subject
            .clone()
            .or_else(|| self.key_subject.is_none().then(|| format!("{topic}-value")));
        let mut encoders = Vec::new();
        for (side, name) in Side::BOTH.into_iter().zip([self.key_subject.clone(), of_values]) {
            let Some(name) = name else { continue };
            if name.starts_with(":.") && !name.split(':').any(|it| it == side.subject(topic)) {
                warn("this subject is not named after the topic, so consumers must be told its context");
            }
            let (subject, version) = name
                .rsplit_once(':')
                .and_then(|(subject, version)| Some((subject, version.parse().ok()?)))
                .unzip();
            let encoder =
                registry.encoder(subject.or(name.strip_suffix(":latest")).unwrap_or(&name), version).await;
            let failed = |error| {
                Failure::new(format!("{error}; check --schema-registry and --{}-subject", side.name()))
            };
            encoders.push((side, name, encoder.map_err(failed)?));
        }
        Ok(Encoders(encoders))
    }
}

impl Encoders {
    pub(super) fn has(&self, side: Side) -> bool {
        self.0.iter().any(|(own, ..)| *own == side)
    }

    /// A missing key or value stays missing.
    pub(super) fn apply(&self, record: &mut Record, decoded: &[Option<Decoded>; 2]) -> Result<(), String> {
        for (side, subject, encoder) in &self.0 {
            let (name, decoded) = (side.name(), &decoded[*side as usize]);
            let part = Part::of_record(*side, record);
            let encoded = match (part, part.and_then(Part::framed), decoded) {
                (None, _, None) => continue,
                (None, _, Some(_)) => {
                    return Err(format!("its `{name}` is null: remove that, or `{name}_decoded`"));
                }
                (Some(part), ..) if decoded.is_none() && part.bytes.starts_with(&[0]) => {
                    return Err(format!(
                        "the {name} is encoded already: leave out --schema-registry, or export with it"
                    ));
                }
                (Some(part), _, None) => encoder.encode(part.bytes),
                (_, stored, Some(it)) => {
                    match stored.and_then(|stored| encoder.reuse(stored, &it.json, it.message.as_deref())) {
                        Some(unchanged) => Ok(unchanged),
                        None => {
                            stored.inspect(|it| warn_of_loss(encoder, *it));
                            encoder.encode(it.typed().as_ref().unwrap_or(&it.json).as_bytes())
                        }
                    }
                }
            };
            let encoded = encoded.map_err(|error| format!("the {name} doesn't fit {subject}: {error}"))?;
            *(if *side == Side::Key { &mut record.key } else { &mut record.value }) =
                Some(Bytes::from(encoded));
            // Readers would prefer it to the new id.
            record.headers.retain(|(name, _)| name != side.schema_header());
        }
        Ok(())
    }
}

fn warn_of_loss(encoder: &Encoder, edited: Framed<'_>) {
    static WARNED: Once = Once::new();
    if !WARNED.is_completed() && encoder.would_lose(edited) {
        WARNED.call_once(|| {
            warn("edited records lose what their JSON doesn't tell: unknown fields, or a union's variant");
        });
    }
}
