//! The bytes of a simulated file, in pages. Preallocated files are mostly zeros, and a synced page equals its
//! cached copy. So pages of zeros take no memory, and copies share their pages.

use std::ops::Range;
use std::sync::Arc;

pub(super) const PAGE_BYTES: usize = 4096;

type Page = [u8; PAGE_BYTES];

static ZEROS: Page = [0; PAGE_BYTES];

#[derive(Clone, Default)]
pub(super) struct SparseFile {
    /// `None` stands for zeros. The last page has only zeros after `len`.
    pages: Vec<Option<Arc<Page>>>,
    len: usize,
}

/// Splits a range of bytes into the numbers of its pages, each with the range within that page.
fn by_page(bytes: Range<usize>) -> impl Iterator<Item = (usize, Range<usize>)> {
    let numbers = bytes.start / PAGE_BYTES..bytes.end.div_ceil(PAGE_BYTES);
    numbers.map(move |number| {
        let first = number * PAGE_BYTES;
        (number, bytes.start.saturating_sub(first)..PAGE_BYTES.min(bytes.end - first))
    })
}

impl SparseFile {
    pub(super) const fn len(&self) -> usize {
        self.len
    }

    /// New bytes are zeros.
    pub(super) fn resize(&mut self, len: usize) {
        self.pages.resize(len.div_ceil(PAGE_BYTES), None);
        if len < self.len
            && let Some(Some(last)) = self.pages.get_mut(len / PAGE_BYTES)
        {
            Arc::make_mut(last)[len % PAGE_BYTES..].fill(0);
        }
        self.len = len;
    }

    /// Grows the file as far as the bytes reach.
    pub(super) fn write(&mut self, position: usize, mut bytes: &[u8]) {
        let end = position + bytes.len();
        if end > self.len {
            self.resize(end);
        }
        for (number, within) in by_page(position..end) {
            let (part, rest) = bytes.split_at(within.len());
            self.page_mut(number)[within].copy_from_slice(part);
            bytes = rest;
        }
    }

    /// Returns the number of bytes read, which is smaller than the buffer only at the end of the file.
    pub(super) fn read(&self, position: usize, buffer: &mut [u8]) -> usize {
        let position = position.min(self.len);
        let count = buffer.len().min(self.len - position);
        let mut filled = 0;
        for (number, within) in by_page(position..position + count) {
            let part = &self.page(number)[within];
            buffer[filled..filled + part.len()].copy_from_slice(part);
            filled += part.len();
        }
        count
    }

    pub(super) fn to_vec(&self) -> Vec<u8> {
        let mut bytes = vec![0; self.len];
        self.read(0, &mut bytes);
        bytes
    }

    /// Flips the bits of the mask. Returns false if the file is shorter.
    pub(super) fn flip(&mut self, position: usize, mask: u8) -> bool {
        if position >= self.len {
            return false;
        }
        self.page_mut(position / PAGE_BYTES)[position % PAGE_BYTES] ^= mask;
        true
    }

    /// Takes over a range that both files have.
    pub(super) fn copy_from(&mut self, other: &Self, bytes: Range<usize>) {
        assert!(bytes.end <= self.len.min(other.len), "both files have the range");
        for (number, within) in by_page(bytes) {
            if within.len() == PAGE_BYTES {
                self.pages[number].clone_from(&other.pages[number]);
            } else {
                self.page_mut(number)[within.clone()].copy_from_slice(&other.page(number)[within]);
            }
        }
    }

    fn page(&self, number: usize) -> &Page {
        self.pages[number].as_deref().unwrap_or(&ZEROS)
    }

    fn page_mut(&mut self, number: usize) -> &mut Page {
        Arc::make_mut(self.pages[number].get_or_insert_with(|| Arc::new(ZEROS)))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Near the boundaries of four pages.
    fn position() -> impl Strategy<Value = usize> {
        (0..=4_usize, 0..5_usize).prop_map(|(page, near)| (page * PAGE_BYTES + near).saturating_sub(2))
    }

    proptest! {
        #[test]
        fn two_files_behave_like_two_vectors(
            steps in prop::collection::vec((0..5, 0..2_usize, position(), position(), 1..=u8::MAX), 1..30),
        ) {
            let mut files: [SparseFile; 2] = Default::default();
            let mut vectors: [Vec<u8>; 2] = Default::default();
            for (kind, which, position, count, byte) in steps {
                let (other_file, other_vector) = (files[1 - which].clone(), vectors[1 - which].clone());
                let (file, vector) = (&mut files[which], &mut vectors[which]);
                let end = position + count;
                match kind {
                    0 => {
                        file.resize(position);
                        vector.resize(position, 0);
                    }
                    1 => {
                        file.write(position, &vec![byte; count]);
                        vector.resize(vector.len().max(end), 0);
                        vector[position..end].fill(byte);
                    }
                    2 => {
                        let is_flipped = vector.get_mut(position).map(|old| *old ^= byte).is_some();
                        prop_assert_eq!(file.flip(position, byte), is_flipped);
                    }
                    3 => {
                        let end = end.min(vector.len()).min(other_vector.len());
                        let range = position.min(end)..end;
                        file.copy_from(&other_file, range.clone());
                        vector[range.clone()].copy_from_slice(&other_vector[range]);
                    }
                    _ => {
                        let mut buffer = vec![byte; count];
                        let read = file.read(position, &mut buffer);
                        let expected = &vector[position.min(vector.len())..end.min(vector.len())];
                        prop_assert!(&buffer[..read] == expected);
                    }
                }
                prop_assert!(files.each_ref().map(SparseFile::to_vec) == vectors);
            }
        }
    }
}
