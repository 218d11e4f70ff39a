//! Reads text as editors and shells save it: also in UTF-16, or with CR as the end of its lines.

use std::io::{self, BufRead, BufReader, Cursor, Read};

use super::lines::{BUFFER_BYTES, MAX_LINE_BYTES};
use crate::commands::output::Warnings;

/// UTF-8 whose lines end in LF or CR LF. It waits for the first line.
pub(super) fn normalised<'a>(
    input: impl Read + 'a,
    warnings: &mut Warnings,
) -> io::Result<Box<dyn Read + 'a>> {
    let mut input = BufReader::with_capacity(BUFFER_BYTES, input);
    let input: Box<dyn Read> = match input.fill_buf()? {
        [] => return Ok(Box::new(io::empty())),
        [0xFF, 0xFE, 0, 0, ..] | [0, 0, 0xFE, 0xFF, ..] => return Err(foreign("UTF-32")),
        [0xFF, 0xFE, ..] => Box::new(Utf16::new(input, u16::from_le_bytes)),
        [0xFE, 0xFF, ..] => Box::new(Utf16::new(input, u16::from_be_bytes)),
        [b'\t'..0x7F, 0, b'\t'..0x7F, 0, ..] | [0, b'\t'..0x7F, 0, b'\t'..0x7F, ..] => {
            return Err(foreign("UTF-16"));
        }
        _ => Box::new(input),
    };
    let (mut input, mut start) = (BufReader::with_capacity(BUFFER_BYTES, input), Vec::new());
    input.by_ref().take(MAX_LINE_BYTES).read_until(b'\n', &mut start)?;
    let is_all = !start.ends_with(b"\n") && (start.len() as u64) < MAX_LINE_BYTES;
    match start.trim_ascii_end().contains(&b'\r') {
        true if is_all => {
            warnings.once("CR", "the input has no LF, so each CR ends a line; --input raw keeps all bytes");
            start.iter_mut().filter(|byte| **byte == b'\r').for_each(|byte| *byte = b'\n');
        }
        true => warnings.once("CR", "the first line has a CR in it, which is kept: only LF ends a line here"),
        false => {}
    }
    // What has arrived together goes into one batch.
    start.extend(input.buffer());
    Ok(if is_all {
        Box::new(Cursor::new(start))
    } else {
        Box::new(Cursor::new(start).chain(input.into_inner()))
    })
}

fn foreign(encoding: &str) -> io::Error {
    io::Error::other(format!(
        "it looks like {encoding}: save it as UTF-8, or keep its bytes with --input raw"
    ))
}

struct Utf16<R> {
    input: R,
    unit: fn([u8; 2]) -> u16,
    /// From the first character that is not whole, or not valid.
    rest: Vec<u8>,
    text: Cursor<String>,
}

impl<R: BufRead> Utf16<R> {
    fn new(input: R, unit: fn([u8; 2]) -> u16) -> Self {
        Self { input, unit, rest: Vec::new(), text: Cursor::default() }
    }
}

impl<R: BufRead> Read for Utf16<R> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        while self.text.fill_buf()?.is_empty() {
            // No character has more than four bytes.
            let more = if self.rest.len() < 4 { self.input.fill_buf()? } else { &[] };
            self.rest.extend(more);
            match more.len() {
                0 if self.rest.is_empty() => return Ok(0),
                0 => return Err(io::Error::other("its UTF-16 is not valid; --input raw keeps all bytes")),
                count => self.input.consume(count),
            }
            let units = self.rest.as_chunks().0.iter().copied().map(self.unit);
            let text: String = char::decode_utf16(units).map_while(Result::ok).collect();
            self.rest.drain(..2 * text.encode_utf16().count());
            self.text = Cursor::new(text);
        }
        self.text.read(out)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn utf_16_is_read_wherever_it_is_split() {
        let read = |one: &[u8], other: &[u8]| {
            io::read_to_string(normalised(one.chain(other), &mut Warnings::muted())?)
        };
        let bytes = Vec::from_iter("\u{FEFF}ä\r😀\r".encode_utf16().flat_map(u16::to_le_bytes));
        for at in 2..bytes.len() {
            assert_eq!(read(&bytes[..at], &bytes[at..]).unwrap(), "\u{FEFF}ä\n😀\n");
        }
        assert!(read(&bytes[..8], b"").is_err() && read(b"a\0\n\0", b"").is_err());
        assert_eq!(read(b"a\rb", b"\nc").unwrap(), "a\rb\nc");
    }
}
