//! Prints records for a terminal, a pipe or an export.

use std::io::{self, IsTerminal, Write};

use helix_broker::decoding::{Part, Side};
use helix_kafka::batch::export::Exported;
use helix_kafka::batch::stored::StoredRecord;
use serde::Serializer;

use super::decoder::{Decoded, Decoder};
use crate::client::topics::TopicPartition;
use crate::commands::output::progress::Progress;
use crate::commands::output::record_format::{Field, write_fields};
use crate::commands::output::{Escapes, Output};

pub(super) struct Printer<'a> {
    output: Output,
    is_terminal: bool,
    fields: &'a [Field],
    null: &'a str,
    decoder: Decoder,
    progress: Progress,
}

impl<'a> Printer<'a> {
    pub(super) fn new(is_json: bool, fields: &'a [Field], null: &'a str, decoder: Decoder) -> Self {
        let (output, is_terminal) = (Output::new(is_json), io::stdout().is_terminal());
        let progress = Progress::new("read", !is_terminal);
        Self { output, is_terminal, fields, null, decoder, progress }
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
        let key = self.readable(Field::Key, &partition.0, &record).await;
        let value = self.readable(Field::Value, &partition.0, &record).await;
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

    /// The export format, and what was decoded.
    async fn print_json(
        &mut self,
        (topic, index): &TopicPartition,
        record: StoredRecord<'_>,
    ) -> io::Result<()> {
        let StoredRecord { offset, timestamp_ms, key, value, .. } = record;
        let of_key = self.decode(Side::Key, topic, &record).await.into_fields("key");
        let of_value = self.decode(Side::Value, topic, &record).await.into_fields("value");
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

    /// What to print in place of the bytes.
    async fn readable(&mut self, field: Field, topic: &str, record: &StoredRecord<'_>) -> Option<Vec<u8>> {
        if !self.fields.contains(&field) {
            return None;
        }
        let decoded =
            self.decode(if field == Field::Key { Side::Key } else { Side::Value }, topic, record).await;
        decoded.text.map(Vec::from).or(decoded.labelled.filter(|_| self.is_terminal))
    }

    async fn decode(&mut self, side: Side, topic: &str, record: &StoredRecord<'_>) -> Decoded {
        match Part::of(side, [record.key, record.value], record.headers()) {
            Some(part) => self.decoder.decode(topic, part).await,
            None => Decoded::default(),
        }
    }
}
