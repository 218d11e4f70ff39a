//! The segments of tiered topics: their names, footers and lists.

use helix_replication::tier::fuzzed::read_segment;

use crate::target::Target;

pub(crate) const TARGET: Target = Target { name: "segments", run: read_segment, seeds };

fn seeds() -> Vec<Vec<u8>> {
    let pages = vec![(5_i64, 0_i64, 0..1_u64, crc32fast::hash(b"a")), (9, 0, 1..3, 0)];
    vec![postcard::to_vec(&(9_i64, 3_u64, pages, b'a')).unwrap(), vec![1; 40]]
}
