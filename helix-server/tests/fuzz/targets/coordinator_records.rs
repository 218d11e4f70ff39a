//! The records in the coordinators' logs. A decoded record encodes to the same record again.

use bytes::Bytes;
use helix_server::reencode_transaction;

use crate::support::allocations::within;
use crate::target::Target;

pub(crate) const TARGET: Target = Target { name: "coordinator_records", run, seeds };

/// The first byte is the length of the key.
fn run(input: &[u8]) {
    let Some((length, rest)) = input.split_first() else { return };
    let mut value = Bytes::copy_from_slice(rest);
    let key = value.split_to(usize::from(*length).min(rest.len()));
    // Each partition of a topic holds a copy of its name.
    let most_bytes = (4 << 20) + input.len() * input.len();
    if let Ok(Some(again)) = within(most_bytes, || reencode_transaction(key.clone(), value.clone())) {
        assert_eq!(reencode_transaction(key, again.clone()), Ok(Some(again)));
    }
}

fn seeds() -> Vec<Vec<u8>> {
    let key = b"\0\0\0\x02id";
    let (producer, timeout_ms, is_ongoing) = ([0, 0, 0, 0, 0, 0, 0, 7, 0, 3], 60_000_i32.to_be_bytes(), [1]);
    let (partitions, times_ms) = (b"\x02\x02t\x02\0\0\0\x05\0", [0; 16]);
    let own_tag = [1, 0x90, 0x4e, 6, 1, 9, 0, 0, 1, 12];
    let value = [&[0, 1][..], &producer, &timeout_ms, &is_ongoing, partitions, &times_ms, &own_tag].concat();
    assert_eq!(reencode_transaction(key[..].into(), value.clone().into()), Ok(Some(value.clone().into())));
    vec![[&[6][..], key, &value].concat()]
}
