//! Leaves the zero bytes out of a frame's meta. Pure.
//!
//! Once references replace the records, most bytes between nodes are the high bytes of small numbers. A packed
//! meta begins with its original length. Then each group of eight bytes has a mask, and its bytes other than
//! zero.

use bytes::{BufMut, Bytes, BytesMut};

/// A longer meta is not packed, so a packed one needs little more memory than its frame.
pub const MAX_META_BYTES: usize = 2048;
const GROUP_BYTES: usize = 8;

/// Packs the meta that fills `frame` from `start` on, and returns whether it has done so.
pub(super) fn pack(frame: &mut BytesMut, start: usize) -> bool {
    let (length, mut copy) = (frame.len() - start, [0; MAX_META_BYTES]);
    let Some(meta) = copy.get_mut(..length) else { return false };
    meta.copy_from_slice(&frame[start..]);
    frame.truncate(start);
    frame.put_u16_le(length as u16);
    for group in meta.chunks(GROUP_BYTES) {
        frame.put_u8(group.iter().rev().fold(0, |mask, byte| mask << 1 | u8::from(*byte != 0)));
        frame.extend(group.iter().filter(|byte| **byte != 0));
    }
    true
}

/// The original meta; `None` if `packed` is malformed.
pub fn unpack(packed: &[u8]) -> Option<Bytes> {
    let (length, rest) = packed.split_first_chunk()?;
    let length = Some(usize::from(u16::from_le_bytes(*length))).filter(|it| *it <= MAX_META_BYTES)?;
    let (mut meta, mut rest) = (vec![0; length], rest.iter());
    for group in meta.chunks_mut(GROUP_BYTES) {
        let mask = *rest.next()?;
        for (_, byte) in group.iter_mut().enumerate().filter(|(place, _)| mask >> place & 1 == 1) {
            *byte = *rest.next()?;
        }
    }
    rest.next().is_none().then(|| meta.into())
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::{Just, any, prop_oneof, proptest};

    use super::*;

    #[test]
    fn zeros_take_a_bit_each() {
        let mut frame = BytesMut::from(&[9, 7, 0, 0, 0, 0, 0, 0, 5, 0, 3][..]);
        assert!(pack(&mut frame, 1));
        assert_eq!(frame[..], [9, 10, 0, 0b1000_0001, 7, 5, 0b10, 3]);
    }

    #[test]
    fn a_long_meta_is_neither_packed_nor_unpacked() {
        let mut frame = BytesMut::zeroed(MAX_META_BYTES + 1);
        assert!(!pack(&mut frame, 0) && frame.len() == MAX_META_BYTES + 1);
        let length = MAX_META_BYTES + GROUP_BYTES;
        let packed = [&(length as u16).to_le_bytes()[..], &vec![0; length / GROUP_BYTES]].concat();
        assert_eq!(unpack(&packed), None);
    }

    proptest! {
        #[test]
        fn only_the_whole_packed_meta_is_unpacked(meta in vec(prop_oneof![Just(0), any::<u8>()], 0..100)) {
            let mut packed = BytesMut::from(&meta[..]);
            assert!(pack(&mut packed, 0));
            assert_eq!(unpack(&packed), Some(meta.into()));
            assert!((0..packed.len()).all(|length| unpack(&packed[..length]).is_none()));
            packed.put_u8(0);
            assert_eq!(unpack(&packed), None);
        }
    }
}
