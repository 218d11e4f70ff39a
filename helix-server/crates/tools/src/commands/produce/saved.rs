//! Reads text as editors and shells save it: also in UTF-16 with a byte order mark, or with CR as the end of
//! its lines.

use std::io::{self, BufRead, BufReader, Cursor, Read};

use encoding_rs::{Decoder, DecoderResult, Encoding};

use super::lines::{BUFFER_BYTES, MAX_LINE_BYTES};
use crate::commands::output::Warnings;

/// The input, with UTF-16 turned into UTF-8, and with lines that end in LF or CR LF. It waits for the first
/// line.
pub(super) fn normalised<'a>(
    input: impl Read + 'a,
    warnings: &mut Warnings,
) -> io::Result<Box<dyn Read + 'a>> {
    let mut input = BufReader::with_capacity(BUFFER_BYTES, input);
    if input.fill_buf()?.is_empty() {
        return Ok(Box::new(io::empty()));
    }
    let (mut input, mut start) = (BufReader::with_capacity(BUFFER_BYTES, decoded(input)?), Vec::new());
    input.by_ref().take(MAX_LINE_BYTES).read_until(b'\n', &mut start)?;
    if start.contains(&0) {
        return Err(unreadable("its first line has zero bytes, as UTF-32 or unmarked UTF-16 does"));
    }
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

/// Only UTF-16 passes the decoder, which would hold back a short first line and replace binary data.
fn decoded<'a>(mut input: BufReader<impl Read + 'a>) -> io::Result<Box<dyn Read + 'a>> {
    let mut start = Vec::new();
    // A pipe may deliver the two bytes of a mark apart.
    if let [0xFE | 0xFF, ..] = input.buffer() {
        input.by_ref().take(2).read_to_end(&mut start)?;
    }
    let Some((encoding, _)) = Encoding::for_bom(&start) else {
        return Ok(Box::new(Cursor::new(start).chain(input)));
    };
    let state = State::Decoding(encoding.new_decoder_without_bom_handling());
    Ok(Box::new(BufReader::with_capacity(BUFFER_BYTES, Lossless { input, state })))
}

/// Decodes a stream, and fails after its last valid character. `encoding_rs_io` would replace invalid bytes
/// without a sign.
struct Lossless<R> {
    input: R,
    state: State,
}

enum State {
    Decoding(Decoder),
    Ended,
    Malformed,
}

impl<R: BufRead> Read for Lossless<R> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        assert!(out.len() >= char::MAX_LEN_UTF8, "the buffer has room for a character");
        loop {
            let decoder = match &mut self.state {
                State::Decoding(decoder) => decoder,
                State::Ended => return Ok(0),
                State::Malformed => return Err(unreadable("its UTF-16 has an invalid character")),
            };
            let bytes = self.input.fill_buf()?;
            let is_last = bytes.is_empty();
            let (result, read, written) = decoder.decode_to_utf8_without_replacement(bytes, out, is_last);
            self.input.consume(read);
            match result {
                DecoderResult::Malformed(..) => self.state = State::Malformed,
                _ if is_last => self.state = State::Ended,
                _ => {}
            }
            if written > 0 {
                return Ok(written);
            }
        }
    }
}

fn unreadable(reason: &str) -> io::Error {
    io::Error::other(format!("{reason}: save it as UTF-8, or keep its bytes with --input raw"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(one: &[u8], other: &[u8]) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        normalised(one.chain(other), &mut Warnings::muted())?.read_to_end(&mut bytes)?;
        Ok(bytes)
    }

    #[test]
    fn utf_16_is_read_wherever_it_is_split() {
        for unit in [u16::to_le_bytes, u16::to_be_bytes] {
            let bytes = Vec::from_iter("\u{FEFF}ä\r😀\u{FFFD}\r".encode_utf16().flat_map(unit));
            for at in 1..bytes.len() {
                assert_eq!(read(&bytes[..at], &bytes[at..]).unwrap(), "ä\n😀\u{FFFD}\n".as_bytes());
            }
            assert!(read(&bytes[..8], b"").is_err() && read(&bytes[..3], b"").is_err());
            assert_eq!(read(&bytes[..2], b"").unwrap(), b"");
        }
    }

    #[test]
    fn the_lines_before_an_invalid_character_are_read() {
        let mut text = Vec::new();
        let mut input = normalised(&b"\xFF\xFEa\0\n\0b\0\n\0\0\xDCc\0"[..], &mut Warnings::muted()).unwrap();
        assert!(input.read_to_end(&mut text).is_err());
        assert_eq!(text, b"a\nb\n");
    }

    #[test]
    fn utf_32_and_unmarked_utf_16_are_refused() {
        for bytes in [&b"a\0\n\0"[..], b"\0a\0\n", b"\xFF\xFE\0\0a\0\0\0", b"\0\0\xFE\xFF\0\0\0a"] {
            assert!(read(bytes, b"").unwrap_err().to_string().contains("zero bytes"), "{bytes:?}");
        }
    }

    #[test]
    fn other_bytes_are_kept() {
        for bytes in [&b"a\n\0\n"[..], b"\xFF\x80\n\xFE", b"\xEF\xBB\xBF\xFC\n", b"a\rb\nc"] {
            assert_eq!(read(&bytes[..3], &bytes[3..]).unwrap(), bytes);
        }
    }
}
