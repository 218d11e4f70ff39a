//! The subscriptions and assignments that consumers exchange through their coordinator.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use bytes::{BufMut, Bytes};
use helix_kafka::wire::consumer::Decoder;

use crate::client::error::ClientError;
use crate::client::topics::TopicPartition;

/// Each partition has a copy of its topic's name, and no valid one is longer.
const MAX_NAME_BYTES: usize = 249;
const NO_USER_DATA: i32 = -1;
/// The memory for the subscriptions or assignments of one group.
const MAX_GROUP_BYTES: usize = 256 << 20;
/// What a topic or partition takes besides its name.
const ENTRY_BYTES: usize = 96;

/// Reads the members of one group. Other kinds of groups, such as Kafka Connect's, have their own formats,
/// which count as empty.
#[derive(Default)]
pub(crate) struct MemberReader {
    bytes: usize,
}

impl MemberReader {
    pub(crate) fn subscription(&mut self, bytes: &[u8]) -> Result<BTreeSet<String>, ClientError> {
        let topics = self.topics(bytes);
        self.check().map(|()| topics.unwrap_or_default()).map_err(ClientError::Usage)
    }

    pub(crate) fn assignment(&mut self, bytes: &[u8]) -> Result<Vec<TopicPartition>, ClientError> {
        let partitions = self.partitions(bytes);
        self.check().map(|()| partitions.unwrap_or_default()).map_err(ClientError::Usage)
    }

    fn topics(&mut self, bytes: &[u8]) -> Option<BTreeSet<String>> {
        let mut decoder = Decoder::new(bytes).ok()?;
        decoder.topics().ok()?.map(|name| self.counted(valid(name?)?)).collect::<Result<_, _>>().ok()
    }

    fn partitions(&mut self, bytes: &[u8]) -> Option<Vec<TopicPartition>> {
        let mut partitions = Vec::new();
        let read = Decoder::new(bytes).ok()?.partitions(|topic, numbers| {
            let topic = valid(topic)?;
            for number in numbers.each() {
                partitions.push((self.counted(topic)?, number?));
            }
            Ok(())
        });
        read.is_ok().then_some(partitions)
    }

    fn counted(&mut self, name: &str) -> Result<String, String> {
        self.bytes += ENTRY_BYTES + name.len();
        self.check().map(|()| name.to_owned())
    }

    fn check(&self) -> Result<(), String> {
        if self.bytes > MAX_GROUP_BYTES {
            return Err(format!(
                "the group's members name more than {} MiB of topics and partitions; check its consumers",
                MAX_GROUP_BYTES >> 20
            ));
        }
        Ok(())
    }
}

fn valid(name: &str) -> Result<&str, String> {
    if name.len() <= MAX_NAME_BYTES { Ok(name) } else { Err("a topic's name is too long".to_owned()) }
}

pub(super) fn write_subscription(topics: &[String]) -> Bytes {
    write(topics, |out, topic| put_name(out, topic))
}

/// The partitions must be in order.
pub(super) fn write_assignment(partitions: &[TopicPartition]) -> Bytes {
    let topics: Vec<&[TopicPartition]> = partitions.chunk_by(|one, next| one.0 == next.0).collect();
    write(&topics, |out, of_topic| {
        put_name(out, &of_topic[0].0);
        out.put_i32(of_topic.len() as i32);
        of_topic.iter().for_each(|(_, index)| out.put_i32(*index));
    })
}

/// Version 0 of both is a list, and user data.
fn write<T>(items: &[T], put: impl Fn(&mut Vec<u8>, &T)) -> Bytes {
    let mut out = vec![0, 0];
    out.put_i32(items.len() as i32);
    for item in items {
        put(&mut out, item);
    }
    out.put_i32(NO_USER_DATA);
    out.into()
}

fn put_name(out: &mut Vec<u8>, name: &str) {
    out.put_u16(name.len() as u16);
    out.put_slice(name.as_bytes());
}

/// Kafka's assignor `range`: the subscribers of each topic get consecutive partitions, the first ones one
/// more.
pub(super) fn assign_ranges(
    subscriptions: &[BTreeSet<String>],
    partition_counts: &BTreeMap<String, usize>,
) -> Vec<Vec<TopicPartition>> {
    let mut assigned = vec![Vec::new(); subscriptions.len()];
    let mut subscribers: HashMap<&String, Vec<usize>> = HashMap::new();
    for (at, topics) in subscriptions.iter().enumerate() {
        topics.iter().for_each(|topic| subscribers.entry(topic).or_default().push(at));
    }
    for (topic, count) in partition_counts {
        let readers = subscribers.remove(topic).unwrap_or_default();
        let mut partitions = (0..).map(|index| (topic.clone(), index));
        for (place, reader) in readers.iter().enumerate() {
            let share = count / readers.len() + usize::from(place < count % readers.len());
            assigned[*reader].extend(partitions.by_ref().take(share));
        }
    }
    assigned
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn assignments_of_consumers_are_read_and_others_ignored() {
        let bytes = b"\0\0\0\0\0\x01\0\x01t\0\0\0\x02\0\0\0\0\0\0\0\x05\xFF\xFF\xFF\xFF";
        let partitions = [("t".to_owned(), 0), ("t".to_owned(), 5)];
        let mut reader = MemberReader::default();
        assert_eq!(reader.assignment(bytes).unwrap(), partitions);
        assert_eq!(write_assignment(&partitions), bytes[..]);
        for other in [&b""[..], b"\0\0\xFF", b"\0\0\x7F\xFF\xFF\xFF"] {
            assert_eq!((reader.partitions(other), reader.topics(other)), (None, None));
        }
    }

    #[test]
    fn the_members_of_a_group_share_one_limit() {
        let assignment = write_assignment(&vec![("t".repeat(249), 0); 2]);
        let mut reader = MemberReader { bytes: MAX_GROUP_BYTES - 1000 };
        reader.assignment(&assignment).unwrap();
        assert!(reader.assignment(&assignment).unwrap_err().to_string().contains("256 MiB"));
    }

    #[test]
    fn each_partition_goes_to_one_subscriber() {
        let names = ["a".to_owned(), "b".to_owned()];
        let subscriptions = [2, 1]
            .map(|count| MemberReader::default().subscription(&write_subscription(&names[..count])).unwrap());
        let counts = [("a", 3), ("b", 1), ("c", 1)].map(|(name, count)| (name.to_owned(), count));
        let of = |topic: &str, index| (topic.to_owned(), index);
        let expected = [vec![of("a", 0), of("a", 1), of("b", 0)], vec![of("a", 2)]];
        assert_eq!(assign_ranges(&subscriptions, &counts.into()), expected);
    }
}
