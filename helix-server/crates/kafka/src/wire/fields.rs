//! The fields of Kafka's records in internal topics, and of what consumers embed in requests.

use bytes::{Buf, BufMut, Bytes, BytesMut};

use crate::varint;

/// Whether a record can hold a text: lengths have 16 bits.
pub fn fits(text: &str) -> bool {
    i16::try_from(text.len()).is_ok()
}

pub fn put_text(out: &mut BytesMut, text: &str) {
    out.put_i16(i16::try_from(text.len()).expect("texts that are stored were checked with `fits`"));
    out.put_slice(text.as_bytes());
}

pub fn put_optional(out: &mut BytesMut, text: Option<&str>) {
    match text {
        Some(text) => put_text(out, text),
        None => out.put_i16(-1),
    }
}

/// A compact string of a flexible version: a varint with the length plus one, then the text.
pub fn put_compact_text(out: &mut BytesMut, text: &str) {
    varint::put_u32(
        out,
        u32::try_from(text.len() + 1).expect("texts that are stored were checked with `fits`"),
    );
    out.put_slice(text.as_bytes());
}

pub fn put_blob(out: &mut BytesMut, bytes: &[u8]) {
    out.put_i32(i32::try_from(bytes.len()).expect("a request is smaller"));
    out.put_slice(bytes);
}

pub fn short(_: bytes::TryGetError) -> String {
    "it is truncated".to_owned()
}

pub fn ended(bytes: &[u8]) -> Result<(), String> {
    if bytes.is_empty() { Ok(()) } else { Err(format!("{} bytes are left over", bytes.len())) }
}

fn optional_str<'a>(bytes: &mut &'a [u8]) -> Result<Option<&'a str>, String> {
    let len = bytes.try_get_i16().map_err(short)?;
    if len == -1 {
        return Ok(None);
    }
    let len = usize::try_from(len).map_err(|error| error.to_string())?;
    std::str::from_utf8(take(bytes, len)?).map(Some).map_err(|error| error.to_string())
}

pub(super) fn borrowed_text<'a>(bytes: &mut &'a [u8]) -> Result<&'a str, String> {
    optional_str(bytes)?.ok_or_else(|| "a string is missing".to_owned())
}

pub fn optional(bytes: &mut &[u8]) -> Result<Option<String>, String> {
    Ok(optional_str(bytes)?.map(str::to_owned))
}

pub fn text(bytes: &mut &[u8]) -> Result<String, String> {
    borrowed_text(bytes).map(str::to_owned)
}

pub fn compact_text(bytes: &mut &[u8]) -> Result<String, String> {
    let len = varint(bytes)?.checked_sub(1).ok_or_else(|| "a string is missing".to_owned())?;
    let taken = take(bytes, len as usize)?;
    String::from_utf8(taken.to_vec()).map_err(|error| error.to_string())
}

pub fn varint(bytes: &mut impl Buf) -> Result<u32, String> {
    varint::read_u32(|| bytes.try_get_u8().map_err(short))?.ok_or_else(|| "a varint is too long".to_owned())
}

pub fn take<'a>(bytes: &mut &'a [u8], len: usize) -> Result<&'a [u8], String> {
    let (taken, rest) = bytes.split_at_checked(len).ok_or_else(|| "it is truncated".to_owned())?;
    *bytes = rest;
    Ok(taken)
}

pub fn blob(bytes: &mut &[u8]) -> Result<Bytes, String> {
    let len = usize::try_from(bytes.try_get_i32().map_err(short)?).map_err(|error| error.to_string())?;
    Ok(Bytes::copy_from_slice(take(bytes, len)?))
}
