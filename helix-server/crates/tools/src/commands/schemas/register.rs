//! `schemas register` and `schemas check`.

use std::path::PathBuf;

use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use helix_platform::text_file;
use helix_schemas::Kind;
use helix_schemas::rest::encoded;
use serde_json::{Value, json};

use super::api::{Api, items};
use crate::commands::failure::Failure;
use crate::commands::output::{Output, masked, warn};

#[derive(Debug, PartialEq, Eq, Args)]
pub(super) struct SchemaArgs {
    /// The subject, usually TOPIC-value or TOPIC-key
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    subject: String,
    /// The schema
    file: PathBuf,
    /// Its format [default: by the file extension .avsc, .proto or .json]
    #[arg(long = "type", value_name = "FORMAT", value_enum, ignore_case = true)]
    kind: Option<Kind>,
    /// A schema reference: a type, import or $ref that another subject defines; can be repeated
    #[arg(long, value_name = "NAME=SUBJECT:VERSION", value_parser = reference)]
    reference: Vec<Value>,
    /// Send normalize=true. Protobuf producers in JavaScript, or in Java with normalize.schemas, need that
    #[arg(long)]
    normalize: bool,
}

fn reference(text: &str) -> Result<Value, &'static str> {
    let parse = || {
        let (name, rest) = text.split_once('=')?;
        let (subject, version) = rest.rsplit_once(':')?;
        let version: i32 = if version == "latest" { -1 } else { version.parse().ok()? };
        Some(json!({ "name": name, "subject": subject, "version": version }))
    };
    parse().ok_or("write NAME=SUBJECT:VERSION, such as address.proto=address:1")
}

impl SchemaArgs {
    fn body(&self) -> Result<String, Failure> {
        let name = self.file.display();
        let text =
            text_file::read_exact(&self.file).map_err(|error| format!("can't read {name}: {error}"))?;
        let ending = self.file.extension().unwrap_or_default();
        let endings = [("avsc", Kind::Avro), ("proto", Kind::Protobuf), ("json", Kind::Json)];
        let kind = self.kind.or(endings
            .into_iter()
            .find_map(|(known, kind)| ending.eq_ignore_ascii_case(known).then_some(kind)));
        let kind = kind.ok_or_else(|| {
            format!("the ending of {name} doesn't tell its format: add --type avro, protobuf or json")
        })?;
        let json: Value = serde_json::from_str(&text).unwrap_or_default();
        if self.kind.is_none()
            && kind == Kind::Json
            && (json["schema"].is_string() || json["type"] == "record")
        {
            return Err(format!(
                "{name} seems to be Avro, or a registry's response: save just the schema, and add --type"
            )
            .into());
        }
        Ok(json!({ "schemaType": kind, "schema": text, "references": self.reference }).to_string())
    }

    pub(super) async fn register(&self, api: &Api, output: &mut Output) -> Result<(), Failure> {
        let stored = api
            .call(
                "POST",
                &format!("/subjects/{}/versions?normalize={}", encoded(&self.subject), self.normalize),
                &self.body()?,
            )
            .await?;
        Ok(if output.is_json() { output.json(&stored) } else { output.text(&format!("{}\n", stored["id"])) }?)
    }

    pub(super) async fn check(&self, api: &Api, output: &mut Output) -> Result<(), Failure> {
        let path = format!("/subjects/{}/versions", encoded(&self.subject));
        let verdict = api
            .call(
                "POST",
                &format!("/compatibility{path}?verbose=true&normalize={}", self.normalize),
                &self.body()?,
            )
            .await?;
        if output.is_json() {
            output.json(&verdict)?;
        }
        if verdict["is_compatible"] != true {
            let reasons = items(&verdict["messages"])
                .iter()
                .filter_map(Value::as_str)
                .map(|it| format!("\n  {}", masked(it)));
            return Err(format!("the schema is incompatible:{}", String::from_iter(reasons)).into());
        }
        if api.try_call("GET", &path, "").await?.is_err_and(|it| it.error_code == 40401) {
            warn(&format!("there is no subject {} to compare it with", self.subject));
        }
        Ok(if output.is_json() { Ok(()) } else { output.text("compatible\n") }?)
    }
}
