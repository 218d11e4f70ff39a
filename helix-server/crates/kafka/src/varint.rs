//! Variable-length integers, as in Kafka and Avro: seven bits in each byte, lowest first. All bytes but the
//! last have their highest bit set. Signed numbers are in zigzag order: 0, -1, 1, -2 and so on.

use bytes::{Buf, BufMut};

pub const MAX_BYTES_32: usize = 5;
const MAX_BYTES_64: usize = 10;

pub fn put_u64(out: &mut impl BufMut, mut value: u64) {
    while value >= 0x80 {
        out.put_u8(value as u8 | 0x80);
        value >>= 7;
    }
    out.put_u8(value as u8);
}

pub fn put_u32(out: &mut impl BufMut, value: u32) {
    put_u64(out, value.into());
}

/// Shorter signed numbers have the same encoding.
pub fn put_i64(out: &mut impl BufMut, value: i64) {
    put_u64(out, ((value << 1) ^ (value >> 63)) as u64);
}

#[inline(always)]
pub fn is_last(byte: u8) -> bool {
    byte < 0x80
}

/// `None` if the number does not end within `max_bytes`.
#[inline(always)]
fn read<E>(max_bytes: usize, mut next: impl FnMut() -> Result<u8, E>) -> Result<Option<u64>, E> {
    let mut value = 0;
    for at in 0..max_bytes {
        let byte = next()?;
        value |= u64::from(byte & 0x7f) << (7 * at);
        if is_last(byte) {
            return Ok(Some(value));
        }
    }
    Ok(None)
}

#[inline(always)]
fn signed(zigzag: u64) -> i64 {
    (zigzag >> 1) as i64 ^ -((zigzag & 1) as i64)
}

/// `None` if the number has more than 32 bits.
#[inline]
pub(crate) fn read_u32<E>(next: impl FnMut() -> Result<u8, E>) -> Result<Option<u32>, E> {
    Ok(read(MAX_BYTES_32, next)?.and_then(|value| u32::try_from(value).ok()))
}

/// `None` if it is longer than 5 bytes. Like Kafka, this ignores surplus bits of the last byte.
#[inline(always)]
pub(crate) fn read_i32<E>(next: impl FnMut() -> Result<u8, E>) -> Result<Option<i32>, E> {
    Ok(read(MAX_BYTES_32, next)?.map(|value| signed((value as u32).into()) as i32))
}

/// The same with 10 bytes.
#[inline(always)]
pub(crate) fn read_i64<E>(next: impl FnMut() -> Result<u8, E>) -> Result<Option<i64>, E> {
    Ok(read(MAX_BYTES_64, next)?.map(signed))
}

/// Takes a number from the front. `None` if it is truncated or too long.
pub fn take_u32(bytes: &mut impl Buf) -> Option<u32> {
    read_u32(|| bytes.try_get_u8()).ok()?
}

/// Like [`take_u32`].
#[inline]
pub fn take_u64(bytes: &mut impl Buf) -> Option<u64> {
    read(MAX_BYTES_64, || bytes.try_get_u8()).ok()?
}

/// Like [`take_u32`].
#[inline]
pub fn take_i64(bytes: &mut impl Buf) -> Option<i64> {
    take_u64(bytes).map(signed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_have_the_bytes_of_the_protocol() {
        let lowest = [0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 1];
        for (value, mut bytes) in
            [(0, &[0][..]), (-1, &[1]), (1, &[2]), (-64, &[0x7f]), (150, &[0xac, 2]), (i64::MIN, &lowest)]
        {
            let mut out = Vec::new();
            put_i64(&mut out, value);
            assert_eq!(out, bytes);
            assert_eq!((take_i64(&mut bytes), bytes.len()), (Some(value), 0));
        }
    }

    #[test]
    fn truncated_and_oversized_numbers_are_refused() {
        assert_eq!(take_u32(&mut &[0xff, 0xff, 0xff, 0xff, 0x0f][..]), Some(u32::MAX));
        for mut bytes in
            [&[][..], &[0x80], &[0xff, 0xff, 0xff, 0xff, 0x1f], &[0x80, 0x80, 0x80, 0x80, 0x80, 0]]
        {
            assert_eq!(take_u32(&mut bytes), None);
        }
        assert_eq!(take_u64(&mut [0x80; 10].chain(&[0][..])), None);
    }

    #[test]
    fn a_number_in_a_record_may_have_surplus_bits() {
        let mut bytes = &[0x82, 0x80, 0x80, 0x80, 0x70][..];
        assert_eq!(read_i32(|| bytes.try_get_u8()), Ok(Some(1)));
    }
}
