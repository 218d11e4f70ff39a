//! Reads text files as editors save them: UTF-8 or UTF-16, with or without a byte-order mark, with any line
//! ends.

use std::io;
use std::path::Path;

/// The text of a file, with `\n` as its line ends.
pub(crate) fn read(path: &Path) -> io::Result<String> {
    std::fs::read(path).map(|bytes| decode(&bytes))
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
    let units = |bytes: &[u8], unit: fn([u8; 2]) -> u16| {
        let units: Vec<u16> = bytes.as_chunks().0.iter().copied().map(unit).collect();
        String::from_utf16_lossy(&units)
    };
    let text = match bytes {
        // UTF-16 without a mark is recognized by the zero byte in every ASCII character.
        [0xff, 0xfe, ..] | [1..=0xff, 0, ..] => units(bytes, u16::from_le_bytes),
        [0xfe, 0xff, ..] | [0, 1..=0xff, ..] => units(bytes, u16::from_be_bytes),
        _ => String::from_utf8_lossy(bytes).into_owned(),
    };
    text.trim_start_matches('\u{feff}').replace("\r\n", "\n").replace('\r', "\n")
}
