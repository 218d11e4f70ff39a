//! What the source of a mirror sends: a log start, an aborted producer, and batches. Also what a copier sends.

use helix_tools::mirror::fuzzed::copy_fetched;

use super::batches::{correct, examples};
use super::cost::at_most;
use crate::support::copies::at;
use crate::target::Target;

pub(crate) const TARGET: Target = Target { name: "copies", run, seeds };

fn run(input: &[u8]) {
    let Some((log_start, [aborted, batches @ ..])) = input.split_first_chunk() else { return };
    let mut corrected = batches.to_vec();
    correct(&mut corrected);
    for batches in [batches, &corrected] {
        let copy = || copy_fetched(batches, i64::from_be_bytes(*log_start), (*aborted).into());
        assert!((0..1 << 32).contains(&at_most((1 << 20) + 16 * input.len(), 500, copy)));
    }
}

fn seeds() -> Vec<Vec<u8>> {
    let header = postcard::to_vec(&(0_i64, None::<()>, 0_i64, vec![7_u8], 1_i64)).unwrap();
    let forms = |batch: bytes::Bytes| {
        [
            [at(0, &batch), at(9, &batch)].concat(),
            at(1 << 40, &batch).to_vec(),
            [&header, &batch[..]].concat(),
        ]
    };
    examples().into_iter().flat_map(forms).map(|form| [&[0; 9], &form[..]].concat()).collect()
}
