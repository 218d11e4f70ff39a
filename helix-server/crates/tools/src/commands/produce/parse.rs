//! Turns a line into a record.

use bytes::Bytes;
use clap::{Args, ValueEnum};
use helix_broker::decoding::Side;
use helix_kafka::batch::codec::Record;
use helix_kafka::batch::export;
use regex::{Captures, Regex};

use super::import;
use super::subjects::Encoders;
use crate::commands::input::arguments::assignment;
use crate::commands::input::time;
use crate::commands::output::{Warnings, warn};

const BYTE_ORDER_MARK: &[u8] = "\u{FEFF}".as_bytes();

/// A record, with the number of its line in place of an offset, and its partition if the line decides that.
pub(super) type Parsed = (Record, Option<i32>);

#[derive(Debug, Default, PartialEq, Eq, Args)]
pub(super) struct LineFormat {
    /// The format of the input lines
    #[arg(long, value_enum, value_name = "FORMAT", default_value = "text")]
    input: Input,
    /// What separates key and value on each line; \t is a tab, and \x1f a character by its code. Without it,
    /// records have no key
    #[arg(long, short = 'K', value_name = "TEXT", value_parser = separator)]
    key_separator: Option<String>,
    /// A header of all records; can be repeated
    #[arg(long, short = 'H', value_name = "NAME=VALUE", value_parser = assignment)]
    header: Vec<(String, String)>,
    /// Write null for a key or a value that equals this text. A null value is a tombstone
    #[arg(long, value_name = "TEXT")]
    null: Option<String>,
    /// With --input json, write each record to the partition that it came from
    #[arg(long)]
    keep_partitions: bool,
    /// With --input json, write records although the topic's retention then deletes them
    #[arg(long)]
    allow_expiry: bool,
}

#[derive(Debug, Default, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Input {
    /// Text without its line ends and its byte order mark. UTF-16 needs that mark, and becomes UTF-8
    #[default]
    Text,
    /// All bytes up to each LF
    Raw,
    /// What `consume --json` prints, with keys, headers and timestamps
    Json,
}

fn separator(text: &str) -> Result<String, &'static str> {
    let escape = Regex::new(r"\\t|\\x([0-7][[:xdigit:]])").expect("a valid pattern");
    let character = |found: &Captures<'_>| {
        let code = found.get(1).and_then(|code| u8::from_str_radix(code.as_str(), 16).ok());
        char::from(code.unwrap_or(b'\t')).to_string()
    };
    let separator = escape.replace_all(text, character).into_owned();
    if separator.is_empty() { Err("it must not be empty") } else { Ok(separator) }
}

impl LineFormat {
    pub(super) fn is_raw(&self) -> bool {
        self.input == Input::Raw
    }

    /// Whether the lines are an import, whose records have to stay.
    pub(super) fn refuses_expiry(&self) -> bool {
        self.input == Input::Json && !self.allow_expiry
    }

    /// Fails at flags that the format would ignore.
    pub(super) fn check(&self, encoders: &Encoders) -> Result<(), &'static str> {
        match self.input {
            Input::Text | Input::Raw if encoders.has(Side::Key) && self.key_separator.is_none() => {
                Err("--key-subject needs --key-separator or --input json")
            }
            Input::Json if self.key_separator.is_some() || self.null.is_some() => {
                Err("--input json has its own keys and nulls: leave out --key-separator and --null")
            }
            Input::Text | Input::Raw if self.keep_partitions => Err("--keep-partitions needs --input json"),
            Input::Text | Input::Raw if self.allow_expiry => Err("--allow-expiry needs --input json"),
            _ => Ok(()),
        }
    }

    /// `None` for a line without a record. The topic has `partitions` partitions.
    pub(super) fn parse(
        &self,
        number: i64,
        mut line: Vec<u8>,
        partitions: usize,
        (encoders, warnings): (&Encoders, &mut Warnings),
    ) -> Result<Option<Parsed>, String> {
        if self.input != Input::Raw {
            line.pop_if(|last| *last == b'\r');
            if (number == 1 || self.input == Input::Json) && line.starts_with(BYTE_ORDER_MARK) {
                line.drain(..BYTE_ORDER_MARK.len());
            }
        }
        if number == 1
            && self.input == Input::Text
            && export::from_json(&line, 0).is_ok_and(|(_, from)| from.is_some())
        {
            warn(
                "the lines look like an export, and are written as text; --input json restores their records",
            );
        }
        let (mut record, partition) = match self.input {
            _ if (self.input == Input::Json || encoders.has(Side::Value)) && line.trim_ascii().is_empty() => {
                return Ok(None);
            }
            Input::Json => import::read(&line, encoders, warnings)?,
            Input::Text | Input::Raw => (self.split(line.into())?, None),
        };
        if self.input != Input::Json {
            encoders.apply(&mut record, &[None, None])?;
        }
        record.offset = number;
        record
            .headers
            .extend(self.header.iter().map(|(name, value)| (name.clone(), Some(value.clone().into()))));
        match partition {
            _ if !self.keep_partitions => Ok(Some((record, None))),
            Some(index) if (0..partitions as i32).contains(&index) => Ok(Some((record, partition))),
            Some(index) => Err(format!(
                "the topic has no partition {index}: add partitions, or leave out --keep-partitions"
            )),
            None => Err("it has no `partition`, which --keep-partitions needs".to_owned()),
        }
    }

    fn split(&self, mut value: Bytes) -> Result<Record, String> {
        let mut key = None;
        if let Some(separator) = &self.key_separator {
            let at = value.windows(separator.len()).position(|window| window == separator.as_bytes());
            let at = at.ok_or_else(|| {
                let line = String::from_utf8_lossy(&value[..value.len().min(60)]).into_owned();
                format!("it has no key, because it lacks the --key-separator: {line:?}")
            })?;
            key = Some(value.split_to(at));
            value = value.slice(separator.len()..);
        }
        let present = |field: &Bytes| self.null.as_ref().is_none_or(|null| *field != null.as_bytes());
        let (key, value) = (key.filter(present), Some(value).filter(present));
        Ok(Record { timestamp_ms: time::now_ms(), key, value, ..Record::default() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fields(input: Input, key_separator: Option<&str>, line: &str) -> Result<[Option<Bytes>; 2], String> {
        let (key_separator, null) =
            (key_separator.map(|text| separator(text).unwrap()), Some("NULL".to_owned()));
        let format = LineFormat { input, key_separator, null, ..LineFormat::default() };
        let (record, _) =
            format.parse(1, line.into(), 1, (&Encoders::default(), &mut Warnings::default()))?.unwrap();
        Ok([record.key, record.value])
    }

    #[test]
    fn the_first_separator_ends_the_key() {
        for (separator, line, key, value) in [
            (None, "a=b", None, Some("a=b")),
            (None, "", None, Some("")),
            (Some("::"), "k::v::w", Some("k"), Some("v::w")),
            (Some(r"\t"), "k\t", Some("k"), Some("")),
            (Some(r"\x1f\"), "k\x1f\\v", Some("k"), Some("v")),
            (Some(":"), "\u{FEFF}k:NULL\r", Some("k"), None),
            (Some(":"), "NULL:NULLS", None, Some("NULLS")),
        ] {
            assert_eq!(fields(Input::Text, separator, line), Ok([key, value].map(|it| it.map(Bytes::from))));
        }
        assert!(fields(Input::Text, Some("::"), "k:v").unwrap_err().contains("k:v"));
    }

    #[test]
    fn raw_lines_keep_every_byte() {
        assert_eq!(fields(Input::Raw, None, "\u{FEFF}a\r"), Ok([None, Some("\u{FEFF}a\r".into())]));
    }
}
