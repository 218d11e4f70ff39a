//! The topics of the transactional load, and their records.

use crate::client::{ClientError, ClusterClient, TopicSpec};
use crate::cluster::DEADLINE;

/// The members of a group share the first topic. Each partition of the second belongs to one worker.
pub(super) const INPUTS: [&str; 2] = ["shared-inputs", "own-inputs"];
/// Every input is copied to both. The second is compacted, with the input as key: an aborted copy must not
/// supersede the committed one.
pub(super) const OUTPUTS: [&str; 2] = ["copies", "compacted-copies"];
pub(super) const INPUT_PARTITIONS: u32 = 2;
/// It has no factor in common with the number of all input partitions, so each worker writes to all.
pub(super) const OUTPUT_PARTITIONS: u32 = 3;
/// The key and value of the last record of each output partition, which is in no transaction.
pub(super) const END: &[u8] = b"end";

const COMPACTED: [(&str, &str); 4] = [
    ("cleanup.policy", "compact"),
    ("min.cleanable.dirty.ratio", "0.02"),
    ("segment.ms", "1000"),
    ("delete.retention.ms", "3000"),
];

pub(super) fn create(client: &ClusterClient) -> Result<(), ClientError> {
    let inputs = INPUTS.map(|name| TopicSpec::new(name, INPUT_PARTITIONS, None));
    let mut outputs = OUTPUTS.map(|name| TopicSpec::new(name, OUTPUT_PARTITIONS, None));
    outputs[1].settings = COMPACTED.map(|(name, value)| (name.to_owned(), value.to_owned())).to_vec();
    inputs.iter().chain(&outputs).try_for_each(|topic| client.ensure_topic(topic, DEADLINE).map(drop))
}

/// The topic and partition of an input, whose value is its number.
pub(super) fn place_of_input(input: u32) -> (&'static str, i32) {
    (INPUTS[(input / INPUT_PARTITIONS) as usize % INPUTS.len()], (input % INPUT_PARTITIONS) as i32)
}

/// A record of an output.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct InputCopy {
    pub(super) input: u32,
    pub(super) transaction: u32,
}

impl InputCopy {
    pub(super) fn partition(self) -> i32 {
        (self.input % OUTPUT_PARTITIONS) as i32
    }

    pub(super) fn key(self) -> [u8; 4] {
        self.input.to_be_bytes()
    }

    pub(super) fn value(self) -> [u8; 4] {
        self.transaction.to_be_bytes()
    }

    pub(super) fn parse(key: Option<&[u8]>, value: Option<&[u8]>) -> Option<Self> {
        Some(Self { input: number(key)?, transaction: number(value)? })
    }
}

pub(super) fn number(bytes: Option<&[u8]>) -> Option<u32> {
    Some(u32::from_be_bytes(bytes?.try_into().ok()?))
}
