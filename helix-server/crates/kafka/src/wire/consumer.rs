//! Decodes the subscriptions and assignments that consumers embed in the classic protocol. Members may send
//! any bytes, and the lists of `kafka-protocol` would take many times their size. This decoder collects no
//! list, so each caller bounds what it keeps.

use bytes::Buf;

use super::fields::{borrowed_text, optional, short, take};

/// First version of a subscription with the owned partitions, and with the rack.
const OWNED_FROM: i16 = 1;
const RACK_FROM: i16 = 3;

/// The partitions of one topic. The list may be truncated.
#[derive(Clone, Copy)]
pub struct Numbers<'a> {
    count: usize,
    bytes: &'a [u8],
}

impl Numbers<'_> {
    /// All of them, or an error before the first.
    pub fn whole(mut self) -> Result<impl ExactSizeIterator<Item = i32>, String> {
        let bytes = take(&mut self.bytes, self.count.saturating_mul(size_of::<i32>()))?;
        Ok(bytes.as_chunks().0.iter().copied().map(i32::from_be_bytes))
    }

    /// One by one, with errors from where the bytes end.
    pub fn each(mut self) -> impl Iterator<Item = Result<i32, String>> {
        (0..self.count).map(move |_| self.bytes.try_get_i32().map_err(short))
    }
}

/// Reads fields in their order, as far as the caller needs them. Errors say what is malformed.
///
/// * A subscription has `topics`, `user_data`, `owned` and `rack`.
/// * An assignment has `partitions` and `user_data`.
pub struct Decoder<'a> {
    bytes: &'a [u8],
    version: i16,
    max_listed: usize,
}

impl<'a> Decoder<'a> {
    pub fn new(mut bytes: &'a [u8]) -> Result<Self, String> {
        let version = bytes.try_get_i16().map_err(short)?;
        Ok(Self { bytes, version, max_listed: usize::MAX })
    }

    /// Refuses a field with more topics than this, or more partitions.
    pub const fn with_max_listed(self, max_listed: usize) -> Self {
        Self { max_listed, ..self }
    }

    pub fn topics(&mut self) -> Result<impl Iterator<Item = Result<&'a str, String>>, String> {
        Ok((0..self.listed(&mut 0)?).map(move |_| borrowed_text(&mut self.bytes)))
    }

    /// Visits each topic, until the first error.
    pub fn partitions(
        &mut self,
        mut visit: impl FnMut(&str, Numbers<'_>) -> Result<(), String>,
    ) -> Result<(), String> {
        let mut total = 0;
        for _ in 0..self.listed(&mut 0)? {
            let topic = borrowed_text(&mut self.bytes)?;
            let count = self.listed(&mut total)?;
            visit(topic, Numbers { count, bytes: self.bytes })?;
            take(&mut self.bytes, count.saturating_mul(size_of::<i32>()))?;
        }
        Ok(())
    }

    pub fn user_data(&mut self) -> Result<&'a [u8], String> {
        let len = self.count()?;
        take(&mut self.bytes, len)
    }

    pub fn owned(
        &mut self,
        visit: impl FnMut(&str, Numbers<'_>) -> Result<(), String>,
    ) -> Result<(), String> {
        if self.version >= OWNED_FROM { self.partitions(visit) } else { Ok(()) }
    }

    pub fn rack(mut self) -> Result<Option<String>, String> {
        if self.version < RACK_FROM {
            return Ok(None);
        }
        let _generation = self.bytes.try_get_i32().map_err(short)?;
        Ok(optional(&mut self.bytes)?.filter(|rack| !rack.is_empty()))
    }

    /// The length of an array or of bytes; 0 for null.
    fn count(&mut self) -> Result<usize, String> {
        Ok(usize::try_from(self.bytes.try_get_i32().map_err(short)?).unwrap_or(0))
    }

    /// The length of an array, which adds to a `total` of its kind.
    fn listed(&mut self, total: &mut usize) -> Result<usize, String> {
        let len = self.count()?;
        *total += len;
        if *total > self.max_listed {
            return Err(format!("it lists more than {} topics or partitions", self.max_listed));
        }
        Ok(len)
    }
}
