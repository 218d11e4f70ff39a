//! The records in the coordinators' logs, and what consumers embed in the classic protocol. A decoded
//! transaction encodes to the same record again.

use bytes::Bytes;
use helix_broker::coordinator::groups::fuzzed::read_group_bytes;
use helix_broker::coordinator::transactions::records::reencode_transaction;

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
    within((4 << 20) + 128 * input.len(), || read_group_bytes(&key, &value));
    if let Ok(Some(again)) = within(most_bytes, || reencode_transaction(key.clone(), value.clone())) {
        assert_eq!(reencode_transaction(key, again.clone()), Ok(Some(again)));
    }
}

fn seeds() -> Vec<Vec<u8>> {
    let part = |part: &[u8]| [b"\x27\x11\0\x01g\x01", part].concat();
    let partition = [&[16][..], &[7; 16], &[2]].concat();
    let topics = b"\0\0\0\x01\0\x01t";
    let owned = [&topics[..], &[0, 0, 0, 1, 0, 0, 0, 5]].concat();
    let groups = [
        (part(b"\0"), b"\0\0\x01\x04\x04\x09\x01\x02".to_vec(), 0),
        (part(b"\x01"), b"\0\0\x01\x01\x02t*\x01u\x01\x01t".to_vec(), 0),
        (part(b"\x02\x01m"), b"\0\0\x01\0\0\x01c\x01h\x02\x01\x01t\0\0\0".to_vec(), 0),
        (part(b"\x03\x01m"), [&[0, 0, 1, 4, 2, 1][..], &partition, &[4, 0, 1], &partition].concat(), 0),
        (Vec::new(), [&[0, 3][..], topics, &[0; 4], &owned, &[0; 4], b"\0\x01r"].concat(), 1),
        (Vec::new(), [&[0, 0][..], &owned, &[0; 4]].concat(), 2),
    ];
    let inputs = groups.into_iter().map(|(key, value, kind)| {
        assert!(read_group_bytes(&key, &value)[kind], "{key:?}: {value:?}");
        [vec![key.len() as u8], key, value].concat()
    });
    inputs.chain([transaction()]).collect()
}

fn transaction() -> Vec<u8> {
    let key = b"\0\0\0\x02id";
    let (producer, timeout_ms, is_ongoing) = ([0, 0, 0, 0, 0, 0, 0, 7, 0, 3], 60_000_i32.to_be_bytes(), [1]);
    let (partitions, times_ms) = (b"\x02\x02t\x02\0\0\0\x05\0", [0; 16]);
    let own_tag = [1, 0x90, 0x4e, 6, 1, 9, 0, 0, 1, 12];
    let value = [&[0, 1][..], &producer, &timeout_ms, &is_ongoing, partitions, &times_ms, &own_tag].concat();
    assert_eq!(reencode_transaction(key[..].into(), value.clone().into()), Ok(Some(value.clone().into())));
    [&[6][..], key, &value].concat()
}
