//! Decodes which partitions the members of a group have. Members may send any bytes.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};

use helix_kafka::wire::consumer::{Decoder, Numbers};

/// The memory for the members of one group, and for all members in one answer.
const MAX_GROUP_BYTES: usize = 4 << 20;
const MAX_ANSWER_BYTES: usize = 16 << 20;
/// What a topic of an assignment takes besides its name and partitions.
const TOPIC_BYTES: usize = 128;

/// Partitions by topic.
pub(super) type Assignment = BTreeMap<String, Vec<i32>>;

/// The memory that members take in one answer.
#[derive(Debug, Default)]
pub(crate) struct Allowance(AtomicUsize);

impl Allowance {
    /// Counts the members of a group, if they fit.
    pub(super) fn admits(&self, bytes: usize) -> bool {
        let add = |used: usize| Some(used + bytes).filter(|sum| *sum <= MAX_ANSWER_BYTES);
        bytes <= MAX_GROUP_BYTES && self.0.try_update(Ordering::Relaxed, Ordering::Relaxed, add).is_ok()
    }
}

/// The memory for one topic of an assignment.
pub(super) const fn topic_bytes(name: &str, partitions: usize) -> usize {
    TOPIC_BYTES + name.len() + partitions * size_of::<i32>()
}

/// The memory that [`assignment`] would take.
pub(super) fn assignment_bytes(bytes: &[u8]) -> usize {
    let mut sum = 0;
    for_each_topic(bytes, |name, numbers| {
        sum += topic_bytes(name, numbers.whole()?.len());
        Ok(())
    });
    sum
}

/// `None` if the bytes are not the assignment of a consumer.
pub(super) fn assignment(bytes: &[u8]) -> Option<Assignment> {
    let mut assigned = Assignment::new();
    for_each_topic(bytes, |name, numbers| {
        assigned.entry(name.to_owned()).or_default().extend(numbers.whole()?);
        Ok(())
    })?;
    Some(assigned)
}

/// A member has no bytes until it gets its first assignment.
fn for_each_topic(bytes: &[u8], visit: impl FnMut(&str, Numbers<'_>) -> Result<(), String>) -> Option<()> {
    if bytes.is_empty() { Some(()) } else { Decoder::new(bytes).ok()?.partitions(visit).ok() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn assignments_count_with_what_they_expand_to() {
        let many = [&[0, 1, 0, 1, 0, 0][..], &[0, 1, b't', 0, 0, 0, 0].repeat(1 << 16)].concat();
        let allowance = Allowance::default();
        assert!(!allowance.admits(assignment_bytes(&many)));
        assert_eq!((0..9).filter(|_| allowance.admits(MAX_GROUP_BYTES - 1)).count(), 4);
        assert!(allowance.admits(4), "refused groups take nothing");
    }

    #[test]
    fn malformed_assignments_are_recognised() {
        let whole = [&[0, 1, 0, 0, 0, 1, 0, 1][..], b"t", &[0, 0, 0, 2, 0, 0, 0, 0, 0, 0, 0, 7]].concat();
        assert_eq!(assignment(&whole), Some(BTreeMap::from([("t".to_owned(), vec![0, 7])])));
        assert_eq!(assignment(&[]), Some(BTreeMap::new()));
        for cut in 1..whole.len() {
            assert_eq!(assignment(&whole[..cut]), None, "{cut}");
        }
        assert_eq!(assignment(&[0, 1, 127, 255, 255, 255]), None, "a huge number of topics");
    }
}
