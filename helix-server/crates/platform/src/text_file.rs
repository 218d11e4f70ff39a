//! Reads text files as editors save them: UTF-8, or UTF-16 with a byte order mark, with any line ends.

use std::io::{self, BufRead};
use std::path::Path;

/// The text of a file, with `\n` as its line ends.
pub fn read(path: &Path) -> io::Result<String> {
    without_zeros(decode(&std::fs::read(path)?))
}

/// The same for a file with names or passwords, which must not change unnoticed.
pub fn read_exact(path: &Path) -> io::Result<String> {
    without_replacements(read(path)?)
}

/// The same for the first line of a stream. It has no line end.
pub fn read_exact_line(mut input: impl BufRead) -> io::Result<String> {
    let mut bytes = Vec::new();
    input.read_until(b'\n', &mut bytes)?;
    let line = decode(&bytes).lines().next().unwrap_or_default().to_owned();
    without_replacements(without_zeros(line)?)
}

/// With a zero between its letters, the name of a security setting could pass as an unknown one.
fn without_zeros(text: String) -> io::Result<String> {
    if text.contains('\0') {
        let reason = "it has zero bytes, as UTF-16 without a byte order mark does: save the file as UTF-8";
        return Err(io::Error::new(io::ErrorKind::InvalidData, reason));
    }
    Ok(text)
}

fn without_replacements(text: String) -> io::Result<String> {
    if text.contains(char::REPLACEMENT_CHARACTER) {
        let reason = "some characters are in another encoding: save the file as UTF-8";
        return Err(io::Error::new(io::ErrorKind::InvalidData, reason));
    }
    Ok(text)
}

/// Bytes of another encoding become replacement characters.
pub(crate) fn decode(bytes: &[u8]) -> String {
    let (text, ..) = encoding_rs::UTF_8.decode(bytes);
    // Some tools put a second mark in front of the first.
    text.trim_start_matches('\u{feff}').replace("\r\n", "\n").replace('\r', "\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_of_a_stream_is_read_like_a_file() {
        for saved in [&b"pw"[..], b"pw\nmore", b"\xEF\xBB\xBFpw\r\n", b"\xFF\xFEp\0w\0\r\0\n\0"] {
            assert_eq!(read_exact_line(saved).unwrap(), "pw", "{saved:?}");
        }
        for unreadable in [&b"p\0w\0\n\0"[..], b"p\xFCw\n"] {
            assert!(read_exact_line(unreadable).is_err(), "{unreadable:?}");
        }
    }
}
