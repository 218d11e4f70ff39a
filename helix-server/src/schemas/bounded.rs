//! Stops a serializer when its JSON gets too deep or too long.

use std::io::{self, Write};

use serde_json::ser::Formatter;

use super::source::{MAX_DEPTH, SchemaError};

pub(super) struct SizeLimit<'a> {
    pub(super) out: &'a mut Vec<u8>,
    pub(super) max_bytes: usize,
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
#[derive(Default)]
pub(super) struct DepthLimit {
    depth: usize,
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
