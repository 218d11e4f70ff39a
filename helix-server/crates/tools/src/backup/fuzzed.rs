//! The entry of the fuzz target for the objects of a backup.

use bytes::Bytes;
use helix_platform::store::object::{self, Page};
use uuid::Uuid;

use super::chain::{self, Part};
use super::fill;
use super::manifest::{self, Manifest};
use crate::mirror::topics::facts::Stored;

/// Reads these bytes as each kind of object, also with a correct checksum.
pub fn read_backup(bytes: &[u8]) {
    let (text, bytes) = (String::from_utf8_lossy(bytes), Bytes::copy_from_slice(bytes));
    let _rounds = [manifest::round_of(&text), chain::first_round(&text)];
    drop(object::pages("", &bytes));
    if let Ok((pages, rest)) = postcard::take_from_bytes::<Vec<Page>>(&bytes) {
        drop(object::pages("", &[&object::frame("", &pages), rest].concat().into()));
    }
    if let Ok((mut manifest, rest)) = postcard::take_from_bytes::<Manifest>(&bytes) {
        // A manifest without settings is valid too.
        if let Ok((settings, rest)) = postcard::take_from_bytes(rest) {
            manifest.settings = Some(settings);
            manifest.extents = postcard::from_bytes(rest).unwrap_or_default();
        }
        assert!(Manifest::decode(manifest.round, &manifest.encode()).is_ok());
    }
    drop(fill::step(
        &Stored::default(),
        Uuid::max(),
        &Part { start: 1, end: i64::MAX, ..Part::default() },
        bytes,
    ));
}
