//! Prints records.

use std::io::{self, Write};

use clap::ValueEnum;
use helix_kafka::batch::export::Lossy;
use helix_kafka::batch::stored::StoredRecord;

use crate::client::topics::TopicPartition;
use crate::commands::input::time;

/// A part of a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Field {
    /// The topic
    Topic,
    /// The number of the partition
    Partition,
    /// The offset in the partition
    Offset,
    /// The timestamp
    Time,
    /// The key
    Key,
    /// The headers, as NAME=VALUE,...
    Headers,
    /// The value
    Value,
}

/// Writes the fields of a record, separated by tabs, on one line. `null` stands for a missing key or value.
pub(crate) fn write_fields(
    out: &mut impl Write,
    fields: &[Field],
    null: &str,
    (topic, partition): &TopicPartition,
    record: &StoredRecord<'_>,
) -> io::Result<()> {
    let null = null.as_bytes();
    for (at, field) in fields.iter().enumerate() {
        if at > 0 {
            out.write_all(b"\t")?;
        }
        match field {
            Field::Topic => out.write_all(topic.as_bytes())?,
            Field::Partition => write!(out, "{partition}")?,
            Field::Offset => write!(out, "{}", record.offset)?,
            Field::Time => out.write_all(time::format(record.timestamp_ms).as_bytes())?,
            Field::Key => out.write_all(record.key.unwrap_or(null))?,
            Field::Value => out.write_all(record.value.unwrap_or(null))?,
            Field::Headers => {
                for (at, (name, value)) in record.headers().enumerate() {
                    write!(out, "{}{}=", if at > 0 { "," } else { "" }, Lossy(name))?;
                    out.write_all(value.unwrap_or_default())?;
                }
            }
        }
    }
    out.write_all(b"\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record() -> StoredRecord<'static> {
        let (value, encoded_headers) = (Some(&b"v\xFF"[..]), b"\x04\x02a\x021\x02b\x01");
        StoredRecord {
            offset: 5,
            timestamp_ms: 0,
            key: None,
            is_tombstone: false,
            value,
            encoded: &[],
            encoded_headers,
        }
    }

    #[test]
    fn text_has_the_chosen_fields_and_the_bytes_themselves() {
        let mut out = Vec::new();
        let fields = [Field::Offset, Field::Time, Field::Key, Field::Headers, Field::Value];
        write_fields(&mut out, &fields, "-", &("t".to_owned(), 2), &record()).unwrap();
        assert_eq!(out, b"5\t1970-01-01T00:00:00.000Z\t-\ta=1,b=\tv\xFF\n");
    }
}
