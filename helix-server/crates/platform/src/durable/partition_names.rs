//! The topics and numbers of the logs in a directory, so that it can be exported without the metadata.
//!
//! The file has a line of JSON for each topic. Earlier releases ignore it, so it needs no feature level.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use helix_raft::GroupId;
use helix_wal::disk::Disk;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::whole_file;

const FILE: &str = "partitions";
const TEMPORARY_FILE: &str = "partitions.tmp";

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionName {
    pub topic: Arc<str>,
    pub topic_id: Uuid,
    pub partition: i32,
}

pub type PartitionNames = BTreeMap<GroupId, PartitionName>;

#[derive(Serialize, Deserialize)]
struct Line {
    topic: String,
    topic_id: Uuid,
    /// The Raft group of each partition.
    groups: BTreeMap<i32, u64>,
}

pub fn load(directory: &dyn Disk) -> io::Result<PartitionNames> {
    Ok(decode(&whole_file::read(directory, FILE)?.unwrap_or_default()))
}

pub fn store(directory: &dyn Disk, names: &PartitionNames) -> io::Result<()> {
    whole_file::replace(directory, FILE, TEMPORARY_FILE, &encode(names))
}

/// Decodes a file and encodes it again, for the fuzzer.
#[doc(hidden)]
#[must_use]
pub fn rewrite(bytes: &[u8]) -> Vec<u8> {
    encode(&decode(bytes))
}

/// A corrupt line costs only the names of its topic.
fn decode(bytes: &[u8]) -> PartitionNames {
    let lines = bytes.split(|byte| *byte == b'\n').filter_map(|line| serde_json::from_slice(line).ok());
    let mut names = PartitionNames::new();
    for Line { topic, topic_id, groups } in lines {
        let topic = Arc::<str>::from(topic);
        for (partition, group) in groups {
            names.insert(GroupId(group), PartitionName { topic: Arc::clone(&topic), topic_id, partition });
        }
    }
    names
}

fn encode(names: &PartitionNames) -> Vec<u8> {
    let mut lines = BTreeMap::new();
    for (group, PartitionName { topic, topic_id, partition }) in names {
        let new = || Line { topic: topic.to_string(), topic_id: *topic_id, groups: BTreeMap::new() };
        lines.entry((topic, topic_id)).or_insert_with(new).groups.insert(*partition, group.0);
    }
    let text = |line| serde_json::to_string(line).expect("names and numbers can be written as JSON") + "\n";
    lines.values().map(text).collect::<String>().into_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_corrupt_line_leaves_the_other_topics_their_names() {
        let name =
            |topic: &str, partition| PartitionName { topic: topic.into(), topic_id: Uuid::nil(), partition };
        let mut names = PartitionNames::from([
            (GroupId(1), name("a", 0)),
            (GroupId(2), name("b", 0)),
            (GroupId(7), name("b", 3)),
        ]);
        let mut bytes = encode(&names);
        assert_eq!(decode(&bytes), names);
        bytes[0] = 0;
        names.remove(&GroupId(1));
        assert_eq!(decode(&bytes), names);
    }
}
