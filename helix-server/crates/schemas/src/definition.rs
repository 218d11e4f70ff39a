//! A schema as a registry needs it: checked, with a normal form, and comparable with others.

use std::borrow::Cow;
use std::sync::LazyLock;

use regex::Regex;
use serde::{Deserialize, Serialize};

use super::findings::{Findings, Verdict};
use super::protobuf::{Client, Indexes, Leniency};
use super::source::{SchemaError, Source};
use super::{avro, json, protobuf};

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "UPPERCASE")]
pub enum Kind {
    #[default]
    Avro,
    Protobuf,
    Json,
}

pub struct Definition {
    /// What to store.
    pub text: String,
    /// The same for all spellings. Stored fingerprints depend on it.
    pub normal_form: String,
    /// Why it is refused as a new schema, although other registries may have stored it.
    pub flaw: Option<SchemaError>,
    model: Model,
}

enum Model {
    Avro(avro::Resolved),
    Protobuf(protobuf::Compiled),
    Json(json::Documents),
}

impl Definition {
    /// `references` also has the indirect ones, each after those that it refers to.
    pub fn parse(kind: Kind, text: &str, references: &[Source]) -> Result<Self, SchemaError> {
        let text = text.trim_start_matches('\u{FEFF}');
        let text = &*if kind == Kind::Avro { without_comments(text) } else { text.into() };
        let of_json = |normal_form: String, flaw, model| {
            Ok(Self {
                text: json::compact(text)?,
                normal_form: normal_form + &long_numbers(text),
                flaw,
                model,
            })
        };
        match kind {
            Kind::Avro => {
                let schema = avro::Resolved::parse(text, references)?;
                of_json(schema.normal_form(), schema.flaw.clone(), Model::Avro(schema))
            }
            Kind::Json => {
                let documents = json::Documents::parse(text, references)?;
                of_json(documents.root.to_string(), json::check(&documents).err(), Model::Json(documents))
            }
            Kind::Protobuf => {
                let (file, text) = protobuf::Compiled::of_any(text, references)?;
                Ok(Self {
                    text,
                    normal_form: file.normal_form()?,
                    flaw: file.flaw.clone(),
                    model: Model::Protobuf(file),
                })
            }
        }
    }

    /// Whether it can read what was written with `writer`.
    pub fn reads(&self, writer: &Self, findings: &mut Findings) -> Verdict {
        match (&self.model, &writer.model) {
            (Model::Avro(reader), Model::Avro(writer)) => avro::reads(reader, writer, findings),
            (Model::Protobuf(reader), Model::Protobuf(writer)) => {
                protobuf::reads(&reader.file, &writer.file, findings)
            }
            (Model::Json(reader), Model::Json(writer)) => json::reads(reader, writer, findings),
            _ => Ok(findings.need(false, "schemaType", "the formats differ")),
        }
    }

    /// What the normal form leaves out, although the records of some clients depend on it.
    pub fn layout(&self) -> String {
        if let Model::Protobuf(file) = &self.model { file.layout() } else { String::new() }
    }

    /// The same for all that clients and other registries make of it. Nothing stored depends on it.
    pub fn lenient_form(&self, leniency: Leniency) -> Result<String, SchemaError> {
        match &self.model {
            Model::Avro(schema) => Ok(avro::Essence::of(schema).form),
            Model::Protobuf(file) => file.lenient_form(leniency),
            Model::Json(_) => Ok(self.normal_form.clone()),
        }
    }

    /// Whether it says something that the lenient form leaves out.
    pub fn has_extras(&self) -> bool {
        matches!(&self.model, Model::Avro(schema) if avro::Essence::of(schema).is_partial)
    }

    pub const fn is_descriptor(&self) -> bool {
        matches!(&self.model, Model::Protobuf(file) if file.is_descriptor)
    }

    pub const fn has_lost_options(&self) -> bool {
        matches!(&self.model, Model::Protobuf(file) if file.has_lost_options)
    }

    pub fn indexes(&self) -> Indexes {
        if let Model::Protobuf(file) = &self.model { file.indexes.clone() } else { Indexes::default() }
    }

    /// Another text, if some clients would not read this one as its producer means it.
    pub fn text_for(&self, client: Client, normalizes: bool) -> Result<Option<String>, SchemaError> {
        let Model::Protobuf(file) = &self.model else { return Ok(None) };
        Ok(Some(file.text_for(&self.text, client, normalizes)?).filter(|it| *it != self.text))
    }

    /// A Protobuf file as a descriptor in Base64. Other formats have only their text.
    pub fn serialized(self) -> String {
        match &self.model {
            Model::Protobuf(file) => file.serialized(),
            _ => self.text,
        }
    }
}

/// Avro for Java accepts them, so many files begin with their licence.
fn without_comments(text: &str) -> Cow<'_, str> {
    static PART: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new(r#"("(?:\\.|[^"\\])*"?)|//.*|/\*(?s:.*?)(?:\*/|\z)"#).expect("a valid pattern")
    });
    if text.contains('/') { PART.replace_all(text, "$1 ") } else { text.into() }
}

/// The numbers that a tree of JSON may have rounded.
fn long_numbers(text: &str) -> String {
    static LONG: LazyLock<Regex> =
        LazyLock::new(|| Regex::new(r#""(?:\\.|[^"\\])*"|[0-9.]{19,}"#).expect("a valid pattern"));
    let mut numbers =
        Vec::from_iter(LONG.find_iter(text).map(|it| it.as_str()).filter(|it| !it.starts_with('"')));
    numbers.sort_unstable();
    numbers.join(" ")
}
