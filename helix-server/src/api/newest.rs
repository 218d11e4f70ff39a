//! Serves versions that the `kafka-protocol` crate lacks with the handlers of the version before. Topic ids
//! become names before the rights are checked, and ids again in the response.

use std::collections::{BTreeMap, HashMap};
use std::path::Path;

use bytes::{BufMut, Bytes};
use kafka_protocol::ResponseError::{UnknownTopicId, UnknownTopicOrPartition};
use kafka_protocol::messages::{
    ApiVersionsResponse, DeleteGroupsRequest, DeleteGroupsResponse, DescribeLogDirsRequest,
    DescribeLogDirsResponse, ListOffsetsRequest, ListOffsetsResponse, OffsetCommitRequest,
    OffsetCommitResponse, OffsetFetchRequest, OffsetFetchResponse, TopicName, TxnOffsetCommitRequest,
    TxnOffsetCommitResponse,
};
use kafka_protocol::protocol::{Decodable, Encodable, Message, StrBytes};
use uuid::Uuid;

use super::context::Context;
use super::errors;
use super::request::{Outcome, Reply, Request, RequestError, decode_with};
use super::response_writer::Writer;
use crate::controller::image::ClusterImage;
use crate::wire::newest::{self, EXPECTED_NODE_FROM, Greeting, id_in};

/// A request that is served in one more version than the crate has.
pub(super) trait NewestRequest: Sized {
    fn decode_served(body: &mut Bytes, version: i16) -> Result<Self, String>;

    /// The names that stand for ids in this version.
    fn id_names(&mut self, _version: i16) -> Vec<&mut TopicName> {
        Vec::new()
    }
}

/// The response to a [`NewestRequest`].
pub(super) trait NewestResponse: Encodable + Message {
    /// The last version that the crate encodes.
    const LAST_BY_CRATE: i16 = Self::VERSIONS.max - 1;

    /// Writes the newest version. By default, it is the same as the one before.
    fn write(self, out: &mut Writer, _: &Context) -> Result<(), String> {
        unchanged(out, &self, Self::LAST_BY_CRATE)
    }
}

pub(super) fn decode<Q: NewestRequest>(request: &Request) -> Result<Q, RequestError> {
    decode_with(request, |body| Q::decode_served(body, request.version))
}

/// Gives the topics of known ids their names. The handler gets the same image, so that a name can't come to
/// mean a newer topic.
pub(super) fn prepare(context: &mut Context, request: &mut impl NewestRequest) {
    let names = request.id_names(context.version);
    if names.is_empty() {
        return;
    }
    let image = context.pin_image();
    // A request may repeat an id, and names are much longer.
    let mut known: HashMap<Uuid, TopicName> = HashMap::new();
    for name in names {
        if let Some(topic) = id_in(name).and_then(|id| image.topic(id)) {
            let copy = || TopicName(StrBytes::from_string(topic.name.clone()));
            *name = known.entry(topic.topic_id).or_insert_with(copy).clone();
        }
    }
}

pub(super) fn encode<R: NewestResponse>(reply: Reply, response: R, context: &Context) -> Outcome {
    if context.version <= R::LAST_BY_CRATE {
        return reply.whole(&response);
    }
    let mut out = Writer::new(true);
    match response.write(&mut out, context) {
        Ok(()) => reply.chunks(out.finish(), None),
        Err(error) => {
            tracing::error!(?reply, %error, "cannot encode a response");
            Outcome::Close
        }
    }
}

fn is_newest<Q: Message>(version: i16) -> bool {
    version == Q::VERSIONS.max
}

fn by_crate<Q: Decodable + Message>(body: &mut Bytes, version: i16) -> Result<Q, String> {
    Q::decode(body, version.min(Q::VERSIONS.max)).map_err(|error| error.to_string())
}

impl NewestRequest for OffsetCommitRequest {
    fn decode_served(body: &mut Bytes, version: i16) -> Result<Self, String> {
        if is_newest::<Self>(version) { newest::offset_commit(body) } else { by_crate(body, version) }
    }

    fn id_names(&mut self, version: i16) -> Vec<&mut TopicName> {
        self.topics.iter_mut().filter(|_| is_newest::<Self>(version)).map(|it| &mut it.name).collect()
    }
}

impl NewestRequest for TxnOffsetCommitRequest {
    fn decode_served(body: &mut Bytes, version: i16) -> Result<Self, String> {
        if is_newest::<Self>(version) { newest::txn_offset_commit(body) } else { by_crate(body, version) }
    }

    fn id_names(&mut self, version: i16) -> Vec<&mut TopicName> {
        self.topics.iter_mut().filter(|_| is_newest::<Self>(version)).map(|it| &mut it.name).collect()
    }
}

impl NewestRequest for OffsetFetchRequest {
    fn decode_served(body: &mut Bytes, version: i16) -> Result<Self, String> {
        if is_newest::<Self>(version) { newest::offset_fetch(body) } else { by_crate(body, version) }
    }

    fn id_names(&mut self, version: i16) -> Vec<&mut TopicName> {
        let groups = self.groups.iter_mut().filter(|_| is_newest::<Self>(version));
        groups.flat_map(|it| it.topics.iter_mut().flatten()).map(|it| &mut it.name).collect()
    }
}

impl NewestRequest for Greeting {
    fn decode_served(body: &mut Bytes, version: i16) -> Result<Self, String> {
        if version >= EXPECTED_NODE_FROM {
            return newest::api_versions(body);
        }
        Ok(Self { request: by_crate(body, version)?, ..Self::default() })
    }
}

/// Requests whose newest version has no new field.
macro_rules! same_fields {
    ($($request:ident),+) => {$(
        impl NewestRequest for $request {
            fn decode_served(body: &mut Bytes, version: i16) -> Result<Self, String> {
                by_crate(body, version)
            }
        }
    )+};
}

same_fields!(DeleteGroupsRequest, DescribeLogDirsRequest, ListOffsetsRequest);

impl NewestResponse for ApiVersionsResponse {}

impl NewestResponse for ListOffsetsResponse {}

impl NewestResponse for OffsetCommitResponse {
    const LAST_BY_CRATE: i16 = OffsetCommitRequest::VERSIONS.max - 1;

    fn write(self, out: &mut Writer, context: &Context) -> Result<(), String> {
        let topics = self.topics.iter().map(|topic| {
            (&topic.name, topic.partitions.iter().map(|it| (it.partition_index, it.error_code)))
        });
        write_commits(out, &context.image(), topics);
        Ok(())
    }
}

impl NewestResponse for TxnOffsetCommitResponse {
    fn write(self, out: &mut Writer, context: &Context) -> Result<(), String> {
        let topics = self.topics.iter().map(|topic| {
            (&topic.name, topic.partitions.iter().map(|it| (it.partition_index, it.error_code)))
        });
        write_commits(out, &context.image(), topics);
        Ok(())
    }
}

impl NewestResponse for OffsetFetchResponse {
    const LAST_BY_CRATE: i16 = OffsetFetchRequest::VERSIONS.max - 1;

    fn write(self, out: &mut Writer, context: &Context) -> Result<(), String> {
        let image = context.image();
        out.buffer.put_i32(self.throttle_time_ms);
        out.array_len(self.groups.len());
        for group in self.groups {
            out.string(&group.group_id);
            // A list of all offsets may still have those of a deleted topic, whose id is forgotten.
            let topics = group.topics.into_iter().filter_map(|it| Some((id_of(&image, &it.name)?, it)));
            let topics = Vec::from_iter(topics);
            out.array_len(topics.len());
            for (id, topic) in topics {
                out.buffer.put_slice(id.as_bytes());
                out.array_len(topic.partitions.len());
                for mut partition in topic.partitions {
                    partition.error_code = code_by_id(&topic.name, partition.error_code);
                    unchanged(out, &partition, Self::LAST_BY_CRATE)?;
                }
                out.no_tags();
            }
            out.buffer.put_i16(group.error_code);
            out.no_tags();
        }
        out.no_tags();
        Ok(())
    }
}

impl NewestResponse for DeleteGroupsResponse {
    fn write(self, out: &mut Writer, _: &Context) -> Result<(), String> {
        out.buffer.put_i32(self.throttle_time_ms);
        out.each(self.results, |out, result| {
            out.string(&result.group_id);
            out.buffer.put_i16(result.error_code);
            // The message is for errors of streams groups.
            out.optional(None);
        });
        out.no_tags();
        Ok(())
    }
}

impl NewestResponse for DescribeLogDirsResponse {
    fn write(self, out: &mut Writer, context: &Context) -> Result<(), String> {
        let config = context.broker().config();
        out.buffer.put_i32(self.throttle_time_ms);
        out.buffer.put_i16(self.error_code);
        out.array_len(self.results.len());
        for dir in self.results {
            let is_cordoned = config.is_cordoned(Path::new(dir.log_dir.as_str()));
            unchanged(out, &dir.with_unknown_tagged_fields(BTreeMap::new()), Self::LAST_BY_CRATE)?;
            // The new field comes before the count of tags.
            out.buffer.truncate(out.buffer.len() - 1);
            out.buffer.put_u8(is_cordoned.into());
            out.no_tags();
        }
        out.no_tags();
        Ok(())
    }
}

fn unchanged(out: &mut Writer, part: &impl Encodable, version: i16) -> Result<(), String> {
    part.encode(&mut out.buffer, version).map_err(|error| error.to_string())
}

/// Writes the response to a commit from the number and the error code of each partition.
fn write_commits<'a>(
    out: &mut Writer,
    image: &ClusterImage,
    topics: impl ExactSizeIterator<Item = (&'a TopicName, impl ExactSizeIterator<Item = (i32, i16)>)>,
) {
    out.buffer.put_i32(0); // throttle_time_ms
    out.each(topics, |out, (name, partitions)| {
        out.buffer.put_slice(id_of(image, name).unwrap_or_default().as_bytes());
        out.each(partitions, |out, (number, code)| {
            out.buffer.put_i32(number);
            out.buffer.put_i16(code_by_id(name, code));
        });
    });
    out.no_tags();
}

fn id_of(image: &ClusterImage, name: &str) -> Option<Uuid> {
    id_in(name).or_else(|| image.topic_named(name).map(|topic| topic.topic_id))
}

/// Handlers take an unknown id for an unknown name.
fn code_by_id(name: &str, code: i16) -> i16 {
    let is_about_topic = code == errors::NONE || code == UnknownTopicOrPartition.code();
    if is_about_topic && id_in(name).is_some() { UnknownTopicId.code() } else { code }
}
