//! A producer's state in the bytes that a checkpoint has for it.
//!
//! Big endian: id (i64), epoch (i16), four unused bytes, number of batches (u8), and for each
//! batch first sequence (i32), last sequence (i32), base offset (i64), last offset (i64), timestamp (i64).

use std::borrow::Cow;

use bytes::{Buf, BufMut};

use super::{KEPT_BATCHES, ProducerBatch, ProducerCodecError, ProducerState};

const HEAD_BYTES: usize = 15;
const BATCH_BYTES: usize = 32;

type PackedBatch = [u8; BATCH_BYTES];

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct PackedProducer<'a> {
    pub(super) id: i64,
    pub(super) epoch: i16,
    /// See [`ProducerState::last_active_ms`]. The bytes lack it.
    pub(super) last_active_ms: i64,
    batches: Cow<'a, [PackedBatch]>,
}

impl<'a> PackedProducer<'a> {
    pub(super) fn of(id: i64, state: &ProducerState) -> Self {
        let batches = state.batches.iter().map(pack).collect();
        Self { id, epoch: state.epoch, last_active_ms: state.last_active_ms, batches }
    }

    /// Takes the first producer from `bytes`.
    pub(super) fn read(bytes: &mut &'a [u8], last_active_ms: i64) -> Result<Self, ProducerCodecError> {
        let (id, epoch, _unused) = (bytes.try_get_i64()?, bytes.try_get_i16()?, bytes.try_get_i32()?);
        let count = usize::from(bytes.try_get_u8()?);
        if count > KEPT_BATCHES {
            return Err(ProducerCodecError::Value("number of batches"));
        }
        let batches = bytes.split_off(..count * BATCH_BYTES).ok_or(ProducerCodecError::Length)?;
        Ok(Self { id, epoch, last_active_ms, batches: Cow::Borrowed(batches.as_chunks().0) })
    }

    pub(super) fn write(&self, out: &mut Vec<u8>) {
        out.put_i64(self.id);
        out.put_i16(self.epoch);
        out.put_i32(0);
        out.put_u8(self.batches.len() as u8); // at most KEPT_BATCHES
        out.put_slice(self.batches.as_flattened());
    }

    pub(super) fn encoded_bytes(&self) -> usize {
        HEAD_BYTES + self.batches.len() * BATCH_BYTES
    }

    pub(super) fn unpack(&self) -> ProducerState {
        let batches = self.batches.iter().map(|batch| self.unpack_batch(batch)).collect();
        ProducerState { epoch: self.epoch, last_active_ms: self.last_active_ms, batches }
    }

    pub(super) fn last_batch(&self) -> Option<ProducerBatch> {
        self.batches.last().map(|batch| self.unpack_batch(batch))
    }

    pub(super) fn first_batch(&self) -> Option<ProducerBatch> {
        self.batches.first().map(|batch| self.unpack_batch(batch))
    }

    /// The producer without its batches from this offset on. `None` if nothing is left to remember: epoch 0
    /// fences no other.
    pub(super) fn before(mut self, offset: i64) -> Option<Self> {
        let kept = self.batches.iter().take_while(|it| self.unpack_batch(it).base_offset < offset).count();
        match &mut self.batches {
            Cow::Borrowed(batches) => *batches = &batches[..kept],
            Cow::Owned(batches) => batches.truncate(kept),
        }
        (kept > 0 || self.epoch > 0).then_some(self)
    }

    fn unpack_batch(&self, batch: &PackedBatch) -> ProducerBatch {
        let mut bytes = batch.as_slice();
        ProducerBatch {
            producer_id: self.id,
            epoch: self.epoch,
            first_sequence: bytes.get_i32(),
            last_sequence: bytes.get_i32(),
            base_offset: bytes.get_i64(),
            last_offset: bytes.get_i64(),
            timestamp_ms: bytes.get_i64(),
        }
    }
}

fn pack(batch: &ProducerBatch) -> PackedBatch {
    let mut packed = [0; BATCH_BYTES];
    let mut out = packed.as_mut_slice();
    out.put_i32(batch.first_sequence);
    out.put_i32(batch.last_sequence);
    out.put_i64(batch.base_offset);
    out.put_i64(batch.last_offset);
    out.put_i64(batch.timestamp_ms);
    packed
}
