//! Lets handlers that work with names serve the versions that name topics by id. Ids become names before the
//! rights are checked, and ids again in the response.

use std::collections::HashMap;

use helix_replication::controller::image::ClusterImage;
use kafka_protocol::ResponseError::{UnknownTopicId, UnknownTopicOrPartition};
use kafka_protocol::messages::{
    OffsetCommitRequest, OffsetCommitResponse, OffsetFetchRequest, OffsetFetchResponse, TopicName,
    TxnOffsetCommitRequest, TxnOffsetCommitResponse,
};
use kafka_protocol::protocol::{Encodable, StrBytes};
use uuid::Uuid;

use super::{Outcome, Reply};
use crate::handlers::context::Context;
use crate::handlers::response::errors;

/// First version of OffsetCommit and OffsetFetch that names topics by id (KIP-848).
pub(crate) const OFFSETS_BY_ID_FROM: i16 = 10;
/// First version of TxnOffsetCommit that does so (KIP-1319).
pub(crate) const TXN_OFFSETS_BY_ID_FROM: i16 = 6;

/// No name of a topic has this character.
const ID_PREFIX: char = '#';

/// A request that names topics by id in its later versions.
pub(crate) trait RequestWithIds {
    const IDS_FROM: i16;

    /// The id and the name of each topic.
    fn topics(&mut self) -> impl Iterator<Item = (Uuid, &mut TopicName)>;
}

/// The response to a [`RequestWithIds`].
pub(crate) trait ResponseWithIds: Encodable {
    const IDS_FROM: i16;

    /// Gives each topic the id for its name.
    fn set_ids(&mut self, image: &ClusterImage);
}

/// Gives the topics of a request their names. The handler gets the same image, so that a name can't come to
/// mean a newer topic.
pub(crate) fn prepare<Q: RequestWithIds>(context: &mut Context, request: &mut Q) {
    if context.version < Q::IDS_FROM || request.topics().next().is_none() {
        return;
    }
    let image = context.pin_image();
    // A request may repeat an id, and names are much longer.
    let mut known: HashMap<Uuid, TopicName> = HashMap::new();
    for (id, name) in request.topics() {
        *name = match image.topic(id) {
            Some(topic) => known.entry(id).or_insert_with(|| TopicName(topic.name.clone().into())).clone(),
            None => unknown_name(id),
        };
    }
}

pub(crate) fn encode<R: ResponseWithIds>(reply: Reply, mut response: R, context: &Context) -> Outcome {
    if context.version >= R::IDS_FROM {
        response.set_ids(&context.image());
    }
    reply.whole(&response)
}

/// Stands for an id that no topic has.
fn unknown_name(id: Uuid) -> TopicName {
    let mut name = String::with_capacity(1 + uuid::fmt::Simple::LENGTH);
    name.push(ID_PREFIX);
    name.push_str(id.simple().encode_lower(&mut Uuid::encode_buffer()));
    TopicName(StrBytes::from_string(name))
}

/// The reverse of [`unknown_name`].
pub(crate) fn unknown_id_in(name: &str) -> Option<Uuid> {
    Uuid::try_parse(name.strip_prefix(ID_PREFIX)?).ok()
}

fn id_of(image: &ClusterImage, name: &str) -> Option<Uuid> {
    unknown_id_in(name).or_else(|| image.topic_named(name).map(|topic| topic.topic_id))
}

/// Handlers take an unknown id for an unknown name. Corrects the error codes of that topic's partitions.
fn correct_codes<'a>(name: &str, codes: impl Iterator<Item = &'a mut i16>) {
    if unknown_id_in(name).is_some() {
        let about_topic = codes.filter(|code| [errors::NONE, UnknownTopicOrPartition.code()].contains(code));
        about_topic.for_each(|code| *code = UnknownTopicId.code());
    }
}

/// Both kinds of commits have the same fields for their topics.
macro_rules! commit_with_ids {
    ($request:ident, $response:ident, $from:ident) => {
        impl RequestWithIds for $request {
            const IDS_FROM: i16 = $from;

            fn topics(&mut self) -> impl Iterator<Item = (Uuid, &mut TopicName)> {
                self.topics.iter_mut().map(|it| (it.topic_id, &mut it.name))
            }
        }

        impl ResponseWithIds for $response {
            const IDS_FROM: i16 = $from;

            fn set_ids(&mut self, image: &ClusterImage) {
                for topic in &mut self.topics {
                    topic.topic_id = id_of(image, &topic.name).unwrap_or_default();
                    correct_codes(&topic.name, topic.partitions.iter_mut().map(|it| &mut it.error_code));
                }
            }
        }
    };
}

commit_with_ids!(OffsetCommitRequest, OffsetCommitResponse, OFFSETS_BY_ID_FROM);
commit_with_ids!(TxnOffsetCommitRequest, TxnOffsetCommitResponse, TXN_OFFSETS_BY_ID_FROM);

impl RequestWithIds for OffsetFetchRequest {
    const IDS_FROM: i16 = OFFSETS_BY_ID_FROM;

    fn topics(&mut self) -> impl Iterator<Item = (Uuid, &mut TopicName)> {
        let topics = self.groups.iter_mut().flat_map(|group| group.topics.iter_mut().flatten());
        topics.map(|it| (it.topic_id, &mut it.name))
    }
}

impl ResponseWithIds for OffsetFetchResponse {
    const IDS_FROM: i16 = OFFSETS_BY_ID_FROM;

    fn set_ids(&mut self, image: &ClusterImage) {
        for group in &mut self.groups {
            group.topics.retain_mut(|topic| {
                // A list of all offsets may still have those of a deleted topic, whose id is forgotten.
                let Some(id) = id_of(image, &topic.name) else { return false };
                topic.topic_id = id;
                correct_codes(&topic.name, topic.partitions.iter_mut().map(|it| &mut it.error_code));
                true
            });
        }
    }
}
