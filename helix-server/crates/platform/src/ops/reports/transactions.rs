//! What operators are told about a transaction that holds up consumers, and the commands that end it.

use std::fmt::Write;

use serde::{Deserialize, Serialize};

/// A transaction that has been open in a partition for long.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BlockingTransaction {
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: i32,
    /// The offset of its first record.
    pub start_offset: i64,
    /// Its producer.
    pub producer_id: i64,
    /// The id of that producer, if a coordinator has named it.
    pub transactional_id: Option<String>,
    /// For how long it has been open, counted at most from the start of the leader's node.
    pub age_ms: i64,
    /// It is older than any timeout, so no coordinator ends it.
    pub is_hanging: bool,
}

/// The command that aborts the open transaction of an id.
pub fn abort_by_id(id: &str) -> String {
    let separator = if id.starts_with('-') { "-- " } else { "" };
    format!("helix-server transactions abort {separator}{}", shell_word(id))
}

/// The command that aborts a hanging transaction.
pub fn abort_in_partition(topic: &str, partition: i32, start_offset: i64) -> String {
    end_in_partition("abort", topic, partition, start_offset)
}

/// The command that commits a hanging transaction.
pub fn commit_in_partition(topic: &str, partition: i32, start_offset: i64) -> String {
    end_in_partition("commit", topic, partition, start_offset)
}

fn end_in_partition(action: &str, topic: &str, partition: i32, start_offset: i64) -> String {
    let separator = if topic.starts_with('-') { '=' } else { ' ' };
    format!(
        "helix-server transactions {action} --topic{separator}{} --partition {partition} --start-offset \
         {start_offset}",
        shell_word(topic)
    )
}

/// A client's text as one word for a shell. It can't control a terminal, and runs nothing if it is pasted.
pub fn shell_word(text: &str) -> String {
    if !text.is_empty() && text.chars().all(|one| one.is_alphanumeric() || "-_.:/@+".contains(one)) {
        return text.to_owned();
    }
    // Rust escapes what is not printable, such as the marks that turn text around.
    let is_printable = |one: char| "'\"\\".contains(one) || one.escape_debug().len() == 1;
    if text.chars().all(is_printable) {
        return format!("'{}'", text.replace('\'', r"'\''"));
    }
    let mut word = "$'".to_owned();
    for one in text.chars() {
        if is_printable(one) && !r"'\".contains(one) {
            word.push(one);
            continue;
        }
        for byte in one.encode_utf8(&mut [0; 4]).bytes() {
            write!(word, "\\x{byte:02x}").expect("writing to a string does not fail");
        }
    }
    word + "'"
}

/// In OffsetFetch, asks for the producer id that holds each unstable offset. A partition of the response has
/// it.
pub const HOLDER_TAG: i32 = 0x4858;
/// In DescribeProducers, asks what the coordinators know of each open transaction. A producer of the response
/// has its `Fate`, unless a coordinator is missing.
pub const FATE_TAG: i32 = 0x4858;
/// In DescribeProducers, asks only for the producers with an open transaction. Other servers send all.
pub const ONLY_OPEN_TAG: i32 = 0x4859;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_id_becomes_one_harmless_word() {
        for (id, word) in [
            ("shop-1_ä", "shop-1_ä"),
            ("", "''"),
            ("a b; $(c)", "'a b; $(c)'"),
            ("it's", r"'it'\''s'"),
            ("a\x1b[2J'\n", r"$'a\x1b[2J\x27\x0a'"),
            ("\u{202e}", r"$'\xe2\x80\xae'"),
        ] {
            assert_eq!(shell_word(id), word);
        }
        assert_eq!(abort_by_id("--help"), "helix-server transactions abort -- --help");
    }
}
