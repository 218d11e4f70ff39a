//! Walks a request by its schema. The recursion is as deep as the schema nests, which no client can change.

use std::ops::Range;

use super::GuardError;
use super::schema::{Field, Kind, Schema};
use super::texts::Edit;
use crate::varint;

/// The memory that decoding allocates besides arrays and tagged fields: shared buffer handles, or an error.
const BASE_DECODED_BYTES: usize = 1024;
/// The decoder keeps unknown tagged fields in a B-tree per structure. Its first node:
const FIRST_TAG_DECODED_BYTES: usize = 512;
/// The share of each further entry if every node is only half full.
const MORE_TAG_DECODED_BYTES: usize = 128;

pub(super) struct Walker<'a> {
    total_bytes: usize,
    rest: &'a [u8],
    version: i16,
    flexible: bool,
    decoded_bytes: usize,
    max_decoded_bytes: usize,
    /// What each element of the next array in this structure takes besides itself.
    copied_bytes: usize,
    /// The edits that make every text valid UTF-8, in the order of the request. `None` if texts are not
    /// checked.
    edits: Option<Vec<Edit>>,
}

impl<'a> Walker<'a> {
    pub(super) fn new(bytes: &'a [u8], version: i16, flexible: bool, max_decoded_bytes: usize) -> Self {
        let (total_bytes, edits) = (bytes.len(), None);
        Self {
            total_bytes,
            rest: bytes,
            version,
            flexible,
            decoded_bytes: 0,
            max_decoded_bytes,
            copied_bytes: 0,
            edits,
        }
    }

    /// Also checks texts and collects the edits for [`Self::into_edits`].
    pub(super) fn collecting_edits(self) -> Self {
        Self { edits: Some(Vec::new()), ..self }
    }

    pub(super) fn into_edits(self) -> Vec<Edit> {
        self.edits.unwrap_or_default()
    }

    /// The number of bytes that have been walked.
    fn position(&self) -> usize {
        self.total_bytes - self.rest.len()
    }

    pub(super) fn remaining(&self) -> usize {
        self.rest.len()
    }

    pub(super) fn decoded_bytes(&self) -> usize {
        self.decoded_bytes
    }

    /// Walks one message, and leaves the bytes after it.
    pub(super) fn message(&mut self, schema: &'static Schema) -> Result<(), GuardError> {
        self.charge(BASE_DECODED_BYTES)?;
        self.structure(schema)
    }

    fn structure(&mut self, schema: &'static Schema) -> Result<(), GuardError> {
        for field in schema.fields {
            if field.is_in(self.version) {
                let at = self.position();
                self.value(&field.kind, field.name, field.nullable)?;
                if field.is_copied {
                    self.copied_bytes = self.position() - at;
                }
            }
        }
        self.copied_bytes = 0;
        if self.flexible { self.tagged_fields(schema) } else { Ok(()) }
    }

    fn value(&mut self, kind: &'static Kind, field: &'static str, nullable: bool) -> Result<(), GuardError> {
        match kind {
            Kind::Fixed(bytes) => self.skip(*bytes, field),
            Kind::Struct(schema) => self.structure(schema),
            Kind::OptionalStruct(schema) => match self.take(field)? {
                [1] => self.structure(schema),
                [_] => null(nullable, field),
            },
            Kind::Text | Kind::OldText | Kind::Blob => {
                let at = self.position();
                match self.length(kind, field)? {
                    Some(bytes) if matches!(kind, Kind::Blob) => self.skip(bytes, field),
                    Some(bytes) => {
                        let compact = self.flexible && matches!(kind, Kind::Text);
                        self.text(at, bytes, compact, field)
                    }
                    None => null(nullable, field),
                }
            }
            Kind::Array { element, decoded_bytes } => match self.length(kind, field)? {
                Some(count) => self.array(count, element, *decoded_bytes, field),
                None => null(nullable, field),
            },
        }
    }

    /// Walks a text of `bytes` whose length field begins at `at`.
    fn text(
        &mut self,
        at: usize,
        bytes: usize,
        compact: bool,
        field: &'static str,
    ) -> Result<(), GuardError> {
        let text = self.rest;
        self.skip(bytes, field)?;
        if self.edits.is_some()
            && let Some(edit) = Edit::of_text(at..self.position(), &text[..bytes], compact)
        {
            self.charge(edit.allocated_bytes())?;
            self.edits.get_or_insert_default().push(edit);
        }
        Ok(())
    }

    fn array(
        &mut self,
        count: usize,
        element: &'static Kind,
        decoded_bytes: usize,
        field: &'static str,
    ) -> Result<(), GuardError> {
        let needed = count.saturating_mul(self.min_bytes(element));
        if needed > self.rest.len() {
            return Err(GuardError::Truncated { field });
        }
        let element_bytes = decoded_bytes + std::mem::take(&mut self.copied_bytes);
        self.charge(count.saturating_mul(element_bytes))?;
        if let Kind::Fixed(_) = element {
            return self.skip(needed, field);
        }
        for _ in 0..count {
            self.value(element, field, false)?;
        }
        Ok(())
    }

    /// The fewest bytes that a value can take. Never 0, so that the remaining bytes bound the count of an
    /// array.
    fn min_bytes(&self, kind: &'static Kind) -> usize {
        match kind {
            Kind::Fixed(bytes) => *bytes,
            Kind::OptionalStruct(_) => 1,
            Kind::OldText => 2,
            Kind::Text => {
                if self.flexible {
                    1
                } else {
                    2
                }
            }
            Kind::Blob | Kind::Array { .. } => {
                if self.flexible {
                    1
                } else {
                    4
                }
            }
            Kind::Struct(schema) => {
                let fields = schema.fields.iter().filter(|field| field.is_in(self.version));
                let tags = usize::from(self.flexible);
                (tags + fields.map(|field| self.min_bytes(&field.kind)).sum::<usize>()).max(1)
            }
        }
    }

    fn tagged_fields(&mut self, schema: &'static Schema) -> Result<(), GuardError> {
        let count = self.varint(schema.name)?;
        let mut least_tag = 0;
        let mut unknown = 0;
        for _ in 0..count {
            let tag = self.varint(schema.name)?;
            let bad = |reason| GuardError::Tag { field: schema.name, tag, reason };
            if u64::from(tag) < least_tag {
                return Err(bad("is not in ascending order"));
            }
            least_tag = u64::from(tag) + 1;
            let size_at = self.position();
            let size = self.varint(schema.name)? as usize;
            if size > self.rest.len() {
                return Err(bad("reaches past the end of the message"));
            }
            match schema.tagged.iter().find(|(known, _)| *known == tag) {
                Some((_, field)) if field.is_in(self.version) => {
                    let (prefix, earlier) =
                        (size_at..self.position(), self.edits.as_ref().map_or(0, Vec::len));
                    self.known_tag(field, size, &bad)?;
                    self.edit_size(prefix, size, earlier);
                }
                Some(_) => return Err(bad("is not defined in this version")),
                None => {
                    self.charge(if unknown == 0 { FIRST_TAG_DECODED_BYTES } else { MORE_TAG_DECODED_BYTES })?;
                    unknown += 1;
                    self.skip(size, schema.name)?;
                }
            }
        }
        Ok(())
    }

    /// Walks a known tagged field. The decoder ignores its size, so the size must be correct.
    fn known_tag(
        &mut self,
        field: &'static Field,
        size: usize,
        bad: &dyn Fn(&'static str) -> GuardError,
    ) -> Result<(), GuardError> {
        let after = self.rest.len() - size;
        self.value(&field.kind, field.name, field.nullable)?;
        if self.rest.len() == after { Ok(()) } else { Err(bad("has another size than it claims")) }
    }

    /// Edits the size of a tagged field if the texts in it have edits, which are those after the first
    /// `earlier`.
    fn edit_size(&mut self, prefix: Range<usize>, size: usize, earlier: usize) {
        if let Some(edits) = &mut self.edits
            && let Some(edit) = Edit::of_size(prefix, size, &edits[earlier..])
        {
            edits.insert(earlier, edit);
        }
    }

    /// The length of a string, bytes or an array; `None` is null.
    fn length(&mut self, kind: &Kind, field: &'static str) -> Result<Option<usize>, GuardError> {
        let signed = match kind {
            Kind::OldText => i64::from(i16::from_be_bytes(self.take(field)?)),
            _ if self.flexible => i64::from(self.varint(field)?) - 1,
            Kind::Text => i64::from(i16::from_be_bytes(self.take(field)?)),
            _ => i64::from(i32::from_be_bytes(self.take(field)?)),
        };
        match signed {
            -1 => Ok(None),
            length => usize::try_from(length).map(Some).map_err(|_| GuardError::Length { field }),
        }
    }

    fn varint(&mut self, field: &'static str) -> Result<u32, GuardError> {
        varint::read_u32(|| self.take(field).map(|[byte]| byte))?.ok_or(GuardError::VarInt { field })
    }

    fn take<const N: usize>(&mut self, field: &'static str) -> Result<[u8; N], GuardError> {
        let (taken, rest) = self.rest.split_first_chunk().ok_or(GuardError::Truncated { field })?;
        self.rest = rest;
        Ok(*taken)
    }

    fn skip(&mut self, bytes: usize, field: &'static str) -> Result<(), GuardError> {
        self.rest = self.rest.get(bytes..).ok_or(GuardError::Truncated { field })?;
        Ok(())
    }

    fn charge(&mut self, bytes: usize) -> Result<(), GuardError> {
        self.decoded_bytes = self.decoded_bytes.saturating_add(bytes);
        let limit = self.max_decoded_bytes;
        if self.decoded_bytes > limit { Err(GuardError::TooLarge { limit }) } else { Ok(()) }
    }
}

fn null(nullable: bool, field: &'static str) -> Result<(), GuardError> {
    if nullable { Ok(()) } else { Err(GuardError::Length { field }) }
}
