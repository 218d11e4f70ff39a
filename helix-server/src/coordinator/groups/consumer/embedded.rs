//! The subscriptions and assignments that consumers embed in the requests of the classic protocol. Pure.

use std::collections::BTreeSet;

use bytes::{Buf, BufMut, Bytes, BytesMut};

use super::member::{MAX_LISTED, Partition, Partitions, by_topic};
use crate::controller::image::ClusterImage;
use crate::wire::fields::{optional, put_text, short, take, text};

/// The protocol type of consumers.
pub(super) const PROTOCOL_TYPE: &str = "consumer";
/// First version of a subscription with the owned partitions, and with the rack.
const OWNED_FROM: i16 = 1;
const RACK_FROM: i16 = 3;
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
pub(in super::super) fn subscription(mut bytes: &[u8], image: &ClusterImage) -> Result<Subscribed, String> {
    let version = bytes.try_get_i16().map_err(short)?;
    let topics = (0..listed(&mut bytes, &mut 0)?).map(|_| text(&mut bytes)).collect::<Result<_, _>>()?;
    let _user_data = user_data(&mut bytes)?;
    let owned = if version >= OWNED_FROM { partitions(&mut bytes, image)? } else { Partitions::new() };
    let rack = if version >= RACK_FROM {
        let _generation = bytes.try_get_i32().map_err(short)?;
        optional(&mut bytes)?.filter(|rack| !rack.is_empty())
    } else {
        None
    };
    Ok(Subscribed { topics, owned, rack })
}

/// The partitions of a ConsumerProtocolAssignment that this assignor has made.
///
/// # Errors
/// If it is malformed, or has data of an assignor that the broker can't replace.
pub(in super::super) fn assignment(
    mut bytes: &[u8],
    assignor: &str,
    image: &ClusterImage,
) -> Result<Partitions, String> {
    if bytes.is_empty() {
        return Ok(Partitions::new());
    }
    let _version = bytes.try_get_i16().map_err(short)?;
    let partitions = partitions(&mut bytes, image)?;
    if user_data(&mut bytes)?.is_empty() || STICKY_ASSIGNORS.contains(&assignor) {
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

/// The length of an array or of bytes; 0 for null.
fn count(bytes: &mut &[u8]) -> Result<usize, String> {
    Ok(usize::try_from(bytes.try_get_i32().map_err(short)?).unwrap_or(0))
}

/// The length of an array, which adds to a `total` of its kind.
fn listed(bytes: &mut &[u8], total: &mut usize) -> Result<usize, String> {
    let len = count(bytes)?;
    *total += len;
    if *total <= MAX_LISTED {
        Ok(len)
    } else {
        Err(format!("it lists more than {MAX_LISTED} topics or partitions"))
    }
}

fn user_data<'a>(bytes: &mut &'a [u8]) -> Result<&'a [u8], String> {
    let len = count(bytes)?;
    take(bytes, len)
}

/// Leaves out topics that don't exist.
fn partitions(bytes: &mut &[u8], image: &ClusterImage) -> Result<Partitions, String> {
    let (mut partitions, mut topics, mut numbers) = (Partitions::new(), 0, 0);
    for _ in 0..listed(bytes, &mut topics)? {
        let topic = image.topic_named(&text(bytes)?);
        for _ in 0..listed(bytes, &mut numbers)? {
            let number = bytes.try_get_i32().map_err(short)?;
            partitions.extend(topic.map(|topic| (topic.topic_id, number)));
        }
    }
    Ok(partitions)
}
