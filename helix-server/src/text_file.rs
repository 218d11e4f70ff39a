//! Reads text files as editors save them: UTF-8, or UTF-16 with a byte order mark, with any line ends.

use std::io;
use std::path::Path;

/// The text of a file, with `\n` as its line ends.
pub(crate) fn read(path: &Path) -> io::Result<String> {
    let text = decode(&std::fs::read(path)?);
    // With a zero between its letters, the name of a security setting could pass as an unknown one.
    if text.contains('\0') {
        let reason = "it has zero bytes, as UTF-16 without a byte order mark does: save the file as UTF-8";
        return Err(io::Error::new(io::ErrorKind::InvalidData, reason));
    }
    Ok(text)
}

/// The same for a file with names or passwords, which must not change unnoticed.
pub(crate) fn read_exact(path: &Path) -> io::Result<String> {
    let text = read(path)?;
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
