//! The encoding of requests for damaged entries and for the records of a clean section, and of the responses.
//! Pure.

use bytes::{BufMut, Bytes, BytesMut};
use helix_platform::entry::Command;
use helix_raft::{Entry, GroupId, Index};
use helix_wal::Offset;

use super::{DecodeError, MIN_ENTRY_BYTES, Reader, put_entry};
use crate::peers::codec::frame::{self, FRAME_HEADER_BYTES, FrameError, FrameKind};

/// A request for damaged entries, or a response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RepairMessage {
    /// Requests these entries. The response may hold fewer, but starts with the first.
    Ask {
        /// Identifies the request; chosen by the sender.
        id: u64,
        /// The group.
        group: GroupId,
        /// The first entry.
        first: Index,
        /// The last entry.
        last: Index,
    },
    /// Returns all entries, the first ones, or none.
    Answer {
        /// Number of the request.
        id: u64,
        /// Consecutive entries with their base offsets, which not every entry contains.
        entries: Vec<(Offset, Entry<Command>)>,
    },
    /// Requests the next records for a clean section.
    AskRecords {
        /// Identifies the request; chosen by the sender.
        id: u64,
        /// Which ones.
        wanted: WantedRecords,
    },
    /// Returns them, or `None` if this replica cannot.
    Records {
        /// Number of the request.
        id: u64,
        /// The records.
        part: Option<HeadPart>,
    },
}

/// The records of a partition from one offset up to another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WantedRecords {
    /// The partition's group.
    pub group: GroupId,
    /// The first offset.
    pub from: i64,
    /// The offset after the last one.
    pub end: i64,
    /// The leader epoch of the last offset. A replica with another one has another history.
    pub last_epoch: i32,
}

/// The first of the wanted records that a replica has, and what its passes have done to them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HeadPart {
    /// Tombstones below this offset may have been removed.
    pub gone: i64,
    /// Records up to this offset may have superseded the missing ones.
    pub through: i64,
    /// Changes whenever tombstones may go.
    pub stamp: u64,
    /// Whole batches; none if no wanted record has survived.
    pub batches: Bytes,
}

const REQUEST: u8 = 1;
const RESPONSE: u8 = 2;
const RECORDS_REQUEST: u8 = 3;
const RECORDS_RESPONSE: u8 = 4;

/// Encodes a message as a frame.
///
/// # Errors
/// If the frame would exceed 4 GiB.
pub fn encode(message: &RepairMessage) -> Result<Bytes, FrameError> {
    let mut frame = BytesMut::new();
    frame.put_bytes(0, FRAME_HEADER_BYTES);
    let mut payloads = Vec::new();
    match message {
        RepairMessage::Ask { id, group, first, last } => {
            frame.put_u8(REQUEST);
            for number in [*id, group.get(), first.get(), last.get()] {
                frame.put_u64_le(number);
            }
        }
        RepairMessage::Answer { id, entries } => {
            frame.put_u8(RESPONSE);
            frame.put_u64_le(*id);
            frame.put_u32_le(u32::try_from(entries.len()).expect("a response has fewer than 2^32 entries"));
            for (base_offset, entry) in entries {
                frame.put_u64_le(base_offset.get());
                put_entry(&mut frame, entry, &mut payloads);
            }
        }
        RepairMessage::AskRecords { id, wanted } => {
            frame.put_u8(RECORDS_REQUEST);
            for number in [*id, wanted.group.get(), wanted.from as u64, wanted.end as u64] {
                frame.put_u64_le(number);
            }
            frame.put_i32_le(wanted.last_epoch);
        }
        RepairMessage::Records { id, part } => {
            frame.put_u8(RECORDS_RESPONSE);
            frame.put_u64_le(*id);
            frame.put_u8(u8::from(part.is_some()));
            if let Some(HeadPart { gone, through, stamp, batches }) = part {
                for number in [*gone as u64, *through as u64, *stamp] {
                    frame.put_u64_le(number);
                }
                frame.put_u32_le(crc32fast::hash(batches));
                payloads.push(batches.clone());
            }
        }
    }
    frame::finish(&mut frame, 0, FrameKind::Repair, payloads.iter().map(Bytes::len).sum())?;
    payloads.iter().for_each(|payload| frame.extend_from_slice(payload));
    Ok(frame.freeze())
}

/// Decodes the meta and payloads of a frame.
///
/// # Errors
/// If the message is malformed or a payload was corrupted.
pub fn decode(meta: &[u8], payloads: Bytes) -> Result<RepairMessage, DecodeError> {
    let mut reader = Reader { meta, payloads };
    let message = match reader.u8()? {
        REQUEST => RepairMessage::Ask {
            id: reader.u64()?,
            group: GroupId(reader.u64()?),
            first: reader.index()?,
            last: reader.index()?,
        },
        RESPONSE => {
            let (id, count) = (reader.u64()?, reader.u32()? as usize);
            if count > reader.meta.len() / (8 + MIN_ENTRY_BYTES) {
                return Err(DecodeError::Short);
            }
            let mut entry = || Ok((Offset(reader.u64()?), reader.entry()?));
            RepairMessage::Answer { id, entries: (0..count).map(|_| entry()).collect::<Result<_, _>>()? }
        }
        RECORDS_REQUEST => RepairMessage::AskRecords {
            id: reader.u64()?,
            wanted: WantedRecords {
                group: GroupId(reader.u64()?),
                from: reader.u64()? as i64,
                end: reader.u64()? as i64,
                last_epoch: reader.u32()? as i32,
            },
        },
        RECORDS_RESPONSE => {
            let (id, has_part) = (reader.u64()?, reader.boolean("flag")?);
            RepairMessage::Records { id, part: has_part.then(|| section_part(&mut reader)).transpose()? }
        }
        number => return Err(DecodeError::UnknownMessage(number)),
    };
    if reader.meta.is_empty() && reader.payloads.is_empty() { Ok(message) } else { Err(DecodeError::Long) }
}

fn section_part(reader: &mut Reader<'_>) -> Result<HeadPart, DecodeError> {
    let (gone, through, stamp) = (reader.u64()? as i64, reader.u64()? as i64, reader.u64()?);
    let batches = std::mem::take(&mut reader.payloads);
    if reader.u32()? != crc32fast::hash(&batches) {
        return Err(DecodeError::Payload);
    }
    Ok(HeadPart { gone, through, stamp, batches })
}
