//! The parsers of messages with references, for the fuzzer.

use bytes::Bytes;
use helix_kafka::batch::ValidBatch;
use helix_replication::peers::codec;
use helix_replication::peers::codec::packing;
use helix_replication::peers::codec::references::Incomplete;

use super::call;

const MAX_APPEND_BYTES: usize = 1 << 20;

/// Reads a frame as a packed one and as an append with references, and its payloads as a forwarded call and
/// as its response.
pub fn read_references(meta: &[u8], payloads: &Bytes) {
    assert!(packing::unpack(meta).is_none_or(|it| it.len() <= packing::MAX_META_BYTES));
    if let Ok(append) = Incomplete::decode(meta, payloads.clone(), MAX_APPEND_BYTES) {
        let records = Vec::from_iter(append.gaps.iter().map(|gap| vec![0; gap.length()].into()));
        let whole = append.fill(&records);
        assert_eq!(whole.len(), append.whole_bytes);
        drop(codec::decode(&append.meta, whole));
    }
    drop(call::decode_results(payloads));
    let (_, batches, tails) = call::decode(payloads).unwrap_or_default();
    for (forwarded, tail) in batches.list.iter().zip(tails) {
        assert!(batches.downloaded(forwarded).is_none_or(|(it, _)| it.length == forwarded.tail_bytes));
        let tail = Bytes::copy_from_slice(tail.unwrap_or_default());
        if let Some(batch) = ValidBatch::from_chunks(&forwarded.head, tail) {
            assert_eq!(batch.chunks(0, 0).concat().len(), batch.total_bytes());
        }
    }
}
