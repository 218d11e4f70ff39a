//! Prints records for a terminal, a pipe or an export, and decodes those with a schema.

use std::collections::BTreeSet;
use std::io::{self, IsTerminal, Write};

use bytes::Bytes;

use crate::client::topics::TopicPartition;
use crate::commands::output::{Output, masked, warn};
use crate::commands::progress::Progress;
use crate::commands::record_format::{Field, write_fields};
use crate::partition::batch::codec::Record;
use crate::partition::batch::export;
use crate::schemas::{Registry, SchemaError, schema_id};

/// Binary data can look like any number of schema ids.
const MAX_WARNINGS: usize = 10;

pub(super) struct Printer<'a> {
    output: Output,
    is_terminal: bool,
    fields: &'a [Field],
    null: &'a str,
    registry: Option<Registry>,
    /// The schemas that the user has been warned of.
    warned: BTreeSet<u32>,
    progress: Progress,
}

impl<'a> Printer<'a> {
    pub(super) fn new(is_json: bool, fields: &'a [Field], null: &'a str, registry: Option<Registry>) -> Self {
        let (output, is_terminal) = (Output::new(is_json), io::stdout().is_terminal());
        let progress = Progress::new("read", !is_terminal);
        Self { output, is_terminal, fields, null, registry, warned: BTreeSet::new(), progress }
    }

    pub(super) async fn print(&mut self, partition: &TopicPartition, mut record: Record) -> io::Result<()> {
        self.progress.add(1);
        if self.output.is_json() {
            let line = self.json(partition, &record).await;
            return self.output.json_line(&line);
        }
        for (field, bytes) in [(Field::Key, &mut record.key), (Field::Value, &mut record.value)] {
            if let Some(bytes) = bytes.as_mut().filter(|_| self.fields.contains(&field)) {
                self.make_readable(bytes).await;
            }
        }
        if !self.is_terminal {
            return write_fields(self.output.writer(), self.fields, self.null, partition, &record);
        }
        let mut line = Vec::new();
        write_fields(&mut line, self.fields, self.null, partition, &record)?;
        self.output.writer().write_all(masked(&line).as_bytes())
    }

    pub(super) fn flush(&mut self) -> io::Result<()> {
        self.output.writer().flush()
    }

    /// The export format, and what is known of schemas. That is appended as text, which keeps all digits.
    async fn json(&mut self, (topic, index): &TopicPartition, record: &Record) -> String {
        let mut line = export::to_json(topic, *index, record).to_string();
        for (name, bytes) in [("key", &record.key), ("value", &record.value)] {
            let Some((id, bytes)) = bytes.as_deref().and_then(|bytes| Some((schema_id(bytes)?, bytes)))
            else {
                continue;
            };
            line.pop();
            line += &format!(r#","{name}_schema_id":{id}"#);
            line += &match self.decode(id, bytes).await {
                None => String::new(),
                Some(Ok(json)) => format!(r#","{name}_decoded":{}"#, String::from_utf8_lossy(&json)),
                Some(Err(error)) => {
                    format!(r#","{name}_error":{}"#, serde_json::Value::from(error.to_string()))
                }
            };
            line.push('}');
        }
        line
    }

    /// Replaces bytes that have a schema with JSON. If that fails, a terminal gets the schema id in words.
    async fn make_readable(&mut self, bytes: &mut Bytes) {
        const FRAMING_BYTES: usize = 5;
        let Some(id) = schema_id(bytes) else { return };
        if let Some(Ok(json)) = self.decode(id, bytes).await {
            *bytes = json.into();
        } else if self.is_terminal {
            *bytes = [format!("(schema {id}) ").as_bytes(), &bytes[FRAMING_BYTES..]].concat().into();
        }
    }

    /// `None` without a registry.
    async fn decode(&mut self, id: u32, bytes: &[u8]) -> Option<Result<Vec<u8>, SchemaError>> {
        let mut json = Vec::new();
        let decoded =
            self.registry.as_ref()?.schema(id).await.and_then(|schema| schema.write_json(bytes, &mut json));
        if let Err(error) = &decoded
            && self.warned.len() < MAX_WARNINGS
            && self.warned.insert(id)
        {
            warn(&format!("records with schema id {id} are printed undecoded: {error}"));
        }
        Some(decoded.map(|()| json))
    }
}
