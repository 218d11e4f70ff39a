//! Stops a serializer when its JSON gets too deep or too long.

use std::io::{self, Write};

use base64::display::Base64Display;
use base64::engine::general_purpose::STANDARD;
use serde::Serialize;
use serde_json::ser::Formatter;

use super::source::{MAX_DEPTH, SchemaError};

pub(super) struct SizeLimit<'a> {
    pub(super) out: &'a mut Vec<u8>,
    pub(super) max_bytes: usize,
}

impl SizeLimit<'_> {
    pub(super) fn json(&mut self, value: &(impl Serialize + ?Sized)) -> Result<(), SchemaError> {
        serde_json::to_writer(self, value).map_err(SchemaError::new)
    }

    pub(super) fn raw(&mut self, json: &str) -> Result<(), SchemaError> {
        self.write_all(json.as_bytes()).map_err(SchemaError::new)
    }

    pub(super) fn base64(&mut self, bytes: &[u8]) -> Result<(), SchemaError> {
        self.json(&format_args!("{}", Base64Display::new(bytes, &STANDARD)))
    }

    /// JSON has no numbers for infinity and NaN.
    pub(super) fn float(&mut self, number: impl Serialize + Into<f64> + Copy) -> Result<(), SchemaError> {
        match number.into() {
            f64::INFINITY => self.json("Infinity"),
            f64::NEG_INFINITY => self.json("-Infinity"),
            wide if wide.is_nan() => self.json("NaN"),
            _ => self.json(&number),
        }
    }
}

impl Write for SizeLimit<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.out.len() + bytes.len() > self.max_bytes {
            return Err(io::Error::other(SchemaError::too_large()));
        }
        self.out.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Writes compact JSON.
pub(super) struct DepthLimit {
    pub(super) depth: usize,
}

impl Formatter for DepthLimit {
    fn begin_object<W: Write + ?Sized>(&mut self, out: &mut W) -> io::Result<()> {
        self.depth += 1;
        if self.depth > MAX_DEPTH {
            return Err(io::Error::other(SchemaError::too_deep()));
        }
        out.write_all(b"{")
    }

    fn end_object<W: Write + ?Sized>(&mut self, out: &mut W) -> io::Result<()> {
        self.depth -= 1;
        out.write_all(b"}")
    }
}
