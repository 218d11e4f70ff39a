//! The objects of a backup, and their names.

use helix_tools::backup::fuzzed::read_backup;

use super::batches::examples;
use crate::target::Target;

pub(crate) const TARGET: Target = Target { name: "backups", run: read_backup, seeds };

fn seeds() -> Vec<Vec<u8>> {
    let index = postcard::to_vec(&vec![(0_u32, 0..1_i64, 1_u32, crc32fast::hash(b"a"))]).unwrap();
    let names = ["manifests/000000000001", "chains/1-00000000000000ff"].map(Vec::from);
    examples()
        .into_iter()
        .map(Vec::from)
        .chain(names)
        .chain([vec![0; 40], [&index[..], b"a"].concat()])
        .collect()
}
