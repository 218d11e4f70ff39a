//! The subscriptions and assignments that consumers embed in the requests of the classic protocol. Pure.

use std::collections::BTreeSet;

use bytes::{BufMut, Bytes, BytesMut};
use helix_kafka::wire::consumer::{Decoder, Numbers};
use helix_kafka::wire::fields::put_text;
use helix_replication::controller::image::ClusterImage;

use super::member::{MAX_LISTED, Partition, Partitions, by_topic};

/// The protocol type of consumers.
pub(super) const PROTOCOL_TYPE: &str = "consumer";
/// Their data is only a member's previous assignment. librdkafka repeats it in the next one.
const STICKY_ASSIGNORS: [&str; 2] = ["sticky", "cooperative-sticky"];

/// A ConsumerProtocolSubscription.
pub(in super::super) struct Subscribed {
    pub(super) topics: BTreeSet<String>,
    pub(super) owned: Partitions,
    pub(super) rack: Option<String>,
}

/// # Errors
/// If it is malformed.
pub(in super::super) fn subscription(bytes: &[u8], image: &ClusterImage) -> Result<Subscribed, String> {
    let mut decoder = Decoder::new(bytes)?.with_max_listed(MAX_LISTED);
    let topics = decoder.topics()?.map(|name| name.map(str::to_owned)).collect::<Result<_, _>>()?;
    decoder.user_data()?;
    let mut owned = Partitions::new();
    decoder.owned(|topic, numbers| add(&mut owned, image, topic, numbers))?;
    Ok(Subscribed { topics, owned, rack: decoder.rack()? })
}

/// The partitions of a ConsumerProtocolAssignment that this assignor has made.
///
/// # Errors
/// If it is malformed, or has data of an assignor that the broker can't replace.
pub(in super::super) fn assignment(
    bytes: &[u8],
    assignor: &str,
    image: &ClusterImage,
) -> Result<Partitions, String> {
    if bytes.is_empty() {
        return Ok(Partitions::new());
    }
    let mut decoder = Decoder::new(bytes)?.with_max_listed(MAX_LISTED);
    let mut partitions = Partitions::new();
    decoder.partitions(|topic, numbers| add(&mut partitions, image, topic, numbers))?;
    if decoder.user_data()?.is_empty() || STICKY_ASSIGNORS.contains(&assignor) {
        Ok(partitions)
    } else {
        Err("it has data of the client's own assignor".to_owned())
    }
}

/// Encodes it in version 0, which has all fields.
pub(super) fn encode_assignment<'a>(
    partitions: impl Iterator<Item = &'a Partition>,
    image: &ClusterImage,
) -> Bytes {
    let topics = by_topic(partitions).into_iter();
    let topics: Vec<_> = topics.filter_map(|(id, numbers)| Some((image.topic(id)?, numbers))).collect();
    let mut out = BytesMut::new();
    out.put_i16(0);
    out.put_i32(topics.len() as i32);
    for (topic, partitions) in topics {
        put_text(&mut out, &topic.name);
        out.put_i32(partitions.len() as i32);
        partitions.iter().for_each(|number| out.put_i32(*number));
    }
    out.put_i32(0); // no user data
    out.freeze()
}

/// Leaves out topics that don't exist.
fn add(to: &mut Partitions, image: &ClusterImage, topic: &str, numbers: Numbers<'_>) -> Result<(), String> {
    if let Some(topic) = image.topic_named(topic) {
        to.extend(numbers.whole()?.map(|number| (topic.topic_id, number)));
    }
    Ok(())
}
