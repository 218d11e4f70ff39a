//! The entry of the fuzz target for what commands read.

use crate::client::assignment::MemberReader;
use crate::partition::batch::export;

/// Reads the bytes as each kind of input.
///
/// # Panics
/// If a record changes when it is exported and read again.
pub fn read_input(bytes: &[u8]) {
    let mut reader = MemberReader::default();
    drop((reader.assignment(bytes), reader.subscription(bytes)));
    if let Ok((record, _)) = export::from_json(bytes, 0) {
        let line = export::to_json("topic", 0, &record).to_string();
        assert_eq!(export::from_json(line.as_bytes(), 1), Ok((record, Some(0))));
    }
}
