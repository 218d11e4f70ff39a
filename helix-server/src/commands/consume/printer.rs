//! Prints records for a terminal, a pipe or an export, and decodes those with a schema.

use std::collections::BTreeSet;
use std::io::{self, IsTerminal, Write};

use serde::Serializer;

use crate::client::topics::TopicPartition;
use crate::commands::output::{Escapes, Output, warn};
use crate::commands::progress::Progress;
use crate::commands::record_format::{Field, write_fields};
use crate::partition::batch::export::{Exported, Lossy};
use crate::partition::batch::stored::StoredRecord;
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

    pub(super) async fn print(
        &mut self,
        partition: &TopicPartition,
        record: StoredRecord<'_>,
    ) -> io::Result<()> {
        self.progress.add(1);
        if self.output.is_json() {
            return self.print_json(partition, record).await;
        }
        let key = self.readable(Field::Key, record.key).await;
        let value = self.readable(Field::Value, record.value).await;
        let record = StoredRecord {
            key: key.as_deref().or(record.key),
            value: value.as_deref().or(record.value),
            ..record
        };
        write_fields(&mut self.output.writer(Escapes::Text), self.fields, self.null, partition, &record)
    }

    pub(super) fn flush(&mut self) -> io::Result<()> {
        self.output.flush()
    }

    /// The export format, and what is known of schemas. That is appended as text, which keeps all digits.
    async fn print_json(
        &mut self,
        (topic, index): &TopicPartition,
        record: StoredRecord<'_>,
    ) -> io::Result<()> {
        let StoredRecord { offset, timestamp_ms, key, value, .. } = record;
        let of_key = self.schema_fields("key", key).await.unwrap_or_default();
        let of_value = self.schema_fields("value", value).await.unwrap_or_default();
        let exported = Exported {
            topic,
            partition: *index,
            offset,
            timestamp_ms,
            key,
            value,
            headers: record.headers(),
        };
        let mut out = self.output.writer(Escapes::Json);
        exported.add_to(&mut serde_json::Serializer::new(&mut out).serialize_map(None)?)?;
        writeln!(out, "{of_key}{of_value}}}")
    }

    async fn schema_fields(&mut self, name: &str, bytes: Option<&[u8]>) -> Option<String> {
        let id = schema_id(bytes?)?;
        let outcome = match self.decode(id, bytes?).await {
            None => String::new(),
            Some(Ok(json)) => format!(r#","{name}_decoded":{}"#, Lossy(&json)),
            Some(Err(error)) => format!(r#","{name}_error":{}"#, serde_json::Value::from(error.to_string())),
        };
        Some(format!(r#","{name}_schema_id":{id}{outcome}"#))
    }

    /// JSON in place of bytes that have a schema. If that fails, a terminal gets the schema id in words.
    async fn readable(&mut self, field: Field, bytes: Option<&[u8]>) -> Option<Vec<u8>> {
        const FRAMING_BYTES: usize = 5;
        let bytes = bytes.filter(|_| self.fields.contains(&field))?;
        let id = schema_id(bytes)?;
        match self.decode(id, bytes).await {
            Some(Ok(json)) => Some(json),
            _ => self
                .is_terminal
                .then(|| [format!("(schema {id}) ").as_bytes(), &bytes[FRAMING_BYTES..]].concat()),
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
