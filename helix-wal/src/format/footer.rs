//! The index of one segment as stored after its frames.
//!
//! Layout: the index entries of each run; the directory (runs, states, damage); the trailer, which ends the
//! file. Recovery reads only the trailer and the directory. Index entries are loaded on demand.

use std::io;

use crate::disk::DiskFile;
use crate::format::frame::{read_u32, read_u64};
use crate::format::meta::{
    DAMAGE_BYTES, DamageMeta, ENTRY_BYTES, EntryMeta, RUN_BYTES, RunSummary, STATE_BYTES, StateMeta,
};
use crate::format::segment_index::SegmentIndex;
use crate::types::{GroupId, Lsn, POSITION_END, SegmentId, are_quantities};

pub(crate) const TRAILER_BYTES: usize = 72;

const TRAILER_MAGIC: &[u8; 8] = b"HELIXEND";
/// Larger directories are rejected.
const MAX_DIRECTORY_BYTES: u64 = 1 << 30;

/// An encoded footer.
pub(crate) struct Footer {
    pub(crate) position: u64,
    pub(crate) bytes: Vec<u8>,
    /// Where the index entries end and the directory begins, within `bytes`.
    directory_from: usize,
    pub(crate) directory: Directory,
}

impl Footer {
    /// Encodes the footer of a segment whose frames end at `position`.
    pub(crate) fn of(index: &SegmentIndex, segment: SegmentId, position: u64) -> Self {
        let mut bytes = Vec::new();
        let mut directory = Directory {
            data_end: position,
            min_lsn: index.min_lsn,
            max_lsn: index.max_lsn,
            runs: Vec::new(),
            states: Vec::new(),
            damage: index.damage.clone(),
        };
        for (group, contents) in &index.groups {
            for run in &contents.runs {
                let from = bytes.len();
                run.entries.iter().for_each(|entry| entry.encode(&mut bytes));
                directory.runs.push(RunSummary {
                    entries_position: position + from as u64,
                    entries_crc: crc32fast::hash(&bytes[from..]),
                    ..run.summary(*group)
                });
            }
            directory.states.extend(&contents.states);
        }
        let directory_from = bytes.len();
        directory.encode(segment, position + directory_from as u64, &mut bytes);
        Self { position, bytes, directory_from, directory }
    }

    /// The end of the file.
    pub(crate) fn end(&self) -> u64 {
        self.position + self.bytes.len() as u64
    }

    /// Writes the footer durably and truncates the file after it. The frames are durable already.
    ///
    /// Recovery trusts a valid directory without reading the index entries, so these must be durable first.
    pub(crate) fn write(&self, file: &dyn DiskFile) -> io::Result<()> {
        let (entries, directory) = self.bytes.split_at(self.directory_from);
        if !entries.is_empty() {
            file.write_at(entries, self.position)?;
            file.sync_data()?;
        }
        file.write_at(directory, self.position + self.directory_from as u64)?;
        file.set_len(self.end())?;
        file.sync_data()
    }
}

/// The directory of a sealed segment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Directory {
    /// Where the frames end.
    pub(crate) data_end: u64,
    pub(crate) min_lsn: Lsn,
    pub(crate) max_lsn: Lsn,
    /// Ordered by group and index.
    pub(crate) runs: Vec<RunSummary>,
    /// Ordered by group.
    pub(crate) states: Vec<StateMeta>,
    pub(crate) damage: Vec<DamageMeta>,
}

/// Where the frames of a sealed segment end, and the bounds of their LSNs.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Extent {
    pub(crate) data_end: u64,
    pub(crate) min_lsn: Lsn,
    pub(crate) max_lsn: Lsn,
}

impl Directory {
    pub(crate) fn extent(&self) -> Extent {
        Extent { data_end: self.data_end, min_lsn: self.min_lsn, max_lsn: self.max_lsn }
    }

    /// All groups with records in the segment, in order.
    pub(crate) fn groups(&self) -> Vec<GroupId> {
        let of_runs = self.runs.iter().map(|run| run.group);
        let mut groups: Vec<_> = of_runs.chain(self.states.iter().map(|state| state.group)).collect();
        groups.sort_unstable();
        groups.dedup();
        groups
    }

    fn encode(&self, segment: SegmentId, position: u64, out: &mut Vec<u8>) {
        let from = out.len();
        self.runs.iter().for_each(|run| run.encode(out));
        self.states.iter().for_each(|state| state.encode(out));
        self.damage.iter().for_each(|damage| damage.encode(out));
        let directory_crc = crc32fast::hash(&out[from..]);
        let trailer = out.len();
        out.extend(TRAILER_MAGIC);
        for number in [segment.0, self.data_end, position, self.min_lsn.0, self.max_lsn.0] {
            out.extend(number.to_le_bytes());
        }
        for count in [self.runs.len(), self.states.len(), self.damage.len()] {
            out.extend(u32::try_from(count).unwrap_or(u32::MAX).to_le_bytes());
        }
        out.extend(directory_crc.to_le_bytes());
        // The checksum of the trailer ends the file.
        out.extend([0; 4]);
        let trailer_crc = crc32fast::hash(&out[trailer..]);
        out.extend(trailer_crc.to_le_bytes());
    }

    /// Reads the directory of a segment file of length `len`. `None` if the file does not end with a valid
    /// footer.
    pub(crate) fn load(file: &dyn DiskFile, segment: SegmentId, len: u64) -> io::Result<Option<Self>> {
        let Some(trailer_position) = len.checked_sub(TRAILER_BYTES as u64) else { return Ok(None) };
        let mut trailer = [0; TRAILER_BYTES];
        if file.read_at(&mut trailer, trailer_position)? != TRAILER_BYTES {
            return Ok(None);
        }
        let checksum_at = TRAILER_BYTES - 4;
        let valid = &trailer[..8] == TRAILER_MAGIC
            && read_u64(&trailer, 8) == segment.0
            && read_u32(&trailer, checksum_at) == crc32fast::hash(&trailer[..checksum_at]);
        if !valid {
            return Ok(None);
        }
        let position = read_u64(&trailer, 24);
        let size = trailer_position.checked_sub(position).filter(|size| *size <= MAX_DIRECTORY_BYTES);
        let Some(size) = size.and_then(|size| usize::try_from(size).ok()) else { return Ok(None) };
        let mut bytes = vec![0; size];
        if file.read_at(&mut bytes, position)? != size
            || crc32fast::hash(&bytes) != read_u32(&trailer, checksum_at - 8)
        {
            return Ok(None);
        }
        Ok(Self::decode(&trailer, &bytes))
    }

    fn decode(trailer: &[u8; TRAILER_BYTES], bytes: &[u8]) -> Option<Self> {
        let count = |at| read_u32(trailer, at) as usize;
        let (runs, states, damage) = (count(48), count(52), count(56));
        let (run_bytes, rest) = bytes.split_at_checked(runs.checked_mul(RUN_BYTES)?)?;
        let (state_bytes, damage_bytes) = rest.split_at_checked(states.checked_mul(STATE_BYTES)?)?;
        if damage_bytes.len() != damage.checked_mul(DAMAGE_BYTES)? {
            return None;
        }
        let (data_end, min_lsn, max_lsn) =
            (read_u64(trailer, 16), read_u64(trailer, 32), read_u64(trailer, 40));
        if data_end >= POSITION_END || !are_quantities(&[min_lsn, max_lsn]) {
            return None;
        }
        Some(Self {
            data_end,
            min_lsn: Lsn(min_lsn),
            max_lsn: Lsn(max_lsn),
            runs: decode_all::<_, RUN_BYTES>(run_bytes, RunSummary::decode)?,
            states: decode_all::<_, STATE_BYTES>(state_bytes, StateMeta::decode)?,
            damage: decode_all::<_, DAMAGE_BYTES>(damage_bytes, DamageMeta::decode)?,
        })
    }
}

/// Reads the index entries of a stored run. `None` if they do not match their checksum.
pub(crate) fn load_entries(
    file: &dyn DiskFile,
    position: u64,
    count: u64,
    checksum: u32,
) -> io::Result<Option<Vec<EntryMeta>>> {
    let Some(size) = usize::try_from(count).ok().and_then(|count| count.checked_mul(ENTRY_BYTES)) else {
        return Ok(None);
    };
    if file.len_bytes()?.saturating_sub(position) < size as u64 {
        return Ok(None);
    }
    let mut bytes = vec![0; size];
    if file.read_at(&mut bytes, position)? != size || crc32fast::hash(&bytes) != checksum {
        return Ok(None);
    }
    Ok(decode_all::<_, ENTRY_BYTES>(&bytes, EntryMeta::decode))
}

/// Decodes a table whose rows have `ROW_BYTES` each, unless one of them is invalid.
fn decode_all<T, const ROW_BYTES: usize>(
    table: &[u8],
    decode: impl Fn(&[u8]) -> Option<T>,
) -> Option<Vec<T>> {
    table.as_chunks::<ROW_BYTES>().0.iter().map(|row| decode(row)).collect()
}

#[cfg(test)]
#[path = "footer_tests.rs"]
mod tests;
