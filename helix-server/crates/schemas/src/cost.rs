//! Counts what a schema or a record expands to, before it does.

use super::source::SchemaError;

/// The most memory for the syntax trees of a schema. They are dropped after parsing.
pub(super) const MAX_SYNTAX_BYTES: usize = 64 << 20;
/// The most memory for a parsed schema.
pub(super) const MAX_PARSED_BYTES: usize = 32 << 20;

/// An estimate of memory. Work that allocates nothing counts as bytes too, so the limit also bounds time.
pub(super) struct Cost {
    bytes: usize,
    max_bytes: usize,
}

impl Cost {
    pub(super) fn up_to(max_bytes: usize) -> Self {
        Self { bytes: 0, max_bytes }
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn add(&mut self, bytes: usize) -> Result<(), SchemaError> {
        self.bytes = self.bytes.saturating_add(bytes);
        self.check()
    }

    pub(super) fn check(&self) -> Result<(), SchemaError> {
        if self.bytes > self.max_bytes { Err(SchemaError::too_large()) } else { Ok(()) }
    }
}

/// The most memory that a byte of JSON adds to its tree.
pub(super) fn tree_bytes(byte: u8) -> usize {
    match byte {
        b'{' => 640,
        b'[' | b',' => 128,
        _ => 2,
    }
}
