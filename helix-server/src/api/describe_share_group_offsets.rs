//! DescribeShareGroupOffsets (key 90, KIP-932): the start offsets of share groups, and their lag.

use std::collections::HashMap;
use std::sync::Arc;

use bytes::BufMut;
use helix_raft::GroupId;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::DescribeShareGroupOffsetsRequest;
use kafka_protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup as Asked;
use kafka_protocol::protocol::Decodable;

use super::context::Services;
use super::errors::ApiError;
use super::permissions::DENIED;
use super::request::{Outcome, PendingOutcome, Reply, Request, Started, decode_with};
use super::response_budget::{ResponseBudget, charging};
use super::response_writer::Writer;
use super::rights::Rights;
use super::share_group_describe::too_large;
use crate::controller::image::ClusterImage;
use crate::coordinator::groups::GroupCall;
use crate::coordinator::groups::share::call::{ShareCall, Start, Starts};
use crate::coordinator::lag;
use crate::ops::share_offsets::Backlog;
use crate::security::acl::{Operation, ResourceKind};

/// First version with the lag (KIP-1226). Its request is that of version 0.
const LAG_FROM: i16 = 1;
/// The memory of a partition in a response.
const PARTITION_BYTES: usize = 128;

struct Topic {
    name: Arc<str>,
    is_denied: bool,
    starts: Vec<(i32, Option<Start>)>,
}

pub(super) fn start(services: Arc<Services>, from: Request) -> Started {
    let request = decode_with(&from, |body| DescribeShareGroupOffsetsRequest::decode(body, 0));
    Box::pin(std::future::ready(
        request.map(|it| -> PendingOutcome { Box::pin(answer(services, from, it.groups)) }),
    ))
}

async fn answer(services: Arc<Services>, from: Request, groups: Vec<Asked>) -> Outcome {
    let (broker, rights, mut found) =
        (&services.broker, Rights::of(&services.broker, &from.session), Vec::new());
    let mut budget = ResponseBudget::of(&broker.budgets().answers);
    for asked in &groups {
        let bytes = |all: &Result<Vec<Topic>, _>| {
            all.iter().flatten().map(|it| it.name.len() + it.starts.len() * PARTITION_BYTES).sum()
        };
        found.push(
            budget
                .hold(find(&services, rights.as_ref(), asked), bytes)
                .await
                .unwrap_or_else(|| Err(too_large())),
        );
        tokio::task::consume_budget().await;
    }
    let (image, mut out) = (broker.image(), Writer::new(true));
    let read = found
        .iter()
        .flatten()
        .flatten()
        .flat_map(|topic| {
            topic.starts.iter().filter_map(|(number, start)| start.and(topic.group(&image, *number)))
        })
        .collect();
    let ends = if from.version >= LAG_FROM { Some(lag::records_ends(broker, read).await) } else { None };
    out.buffer.put_i32(0); // throttle_time_ms
    out.each(groups.iter().zip(&found), |out, (asked, found)| {
        out.string(&asked.group_id);
        out.each(found.as_deref().unwrap_or_default(), |out, topic| topic.write(out, &image, ends.as_ref()));
        out.error(found.as_ref().err());
    });
    out.no_tags();
    Reply::to(&from).chunks(out.finish(), budget.into_permit()).charged(from.permits)
}

async fn find(services: &Services, rights: Option<&Rights>, asked: &Asked) -> Result<Vec<Topic>, ApiError> {
    let id = asked.group_id.as_str();
    if rights.is_some_and(|it| !it.group(Operation::Describe, id)) {
        return Err(ApiError::new(ResponseError::GroupAuthorizationFailed, DENIED));
    }
    let bytes = |all: &Starts| all.len() * PARTITION_BYTES;
    let call =
        |reply| GroupCall::Share(id.to_owned(), ShareCall::Starts(charging(&services.broker, reply, bytes)));
    let all = services.groups.call_confirmed(id, call).await?.ok_or_else(too_large)?.into_inner();
    let Some(topics) = &asked.topics else {
        let topics = all.chunk_by(|(one, _), (other, _)| one.topic == other.topic).map(|same| Topic {
            name: Arc::clone(&same[0].0.topic),
            is_denied: false,
            starts: same.iter().map(|(key, start)| (key.partition, Some(*start))).collect(),
        });
        return Ok(topics
            .filter(|topic| {
                rights.is_none_or(|it| it.sees(Operation::Describe, ResourceKind::Topic, &topic.name))
            })
            .collect());
    };
    let all =
        all.iter().map(|(key, start)| ((&*key.topic, key.partition), *start)).collect::<HashMap<_, _>>();
    Ok(Vec::from_iter(topics.iter().map(|topic| {
        let name = topic.topic_name.as_str();
        let is_denied = rights.is_some_and(|it| !it.topic(Operation::Describe, name));
        let starts = topic
            .partitions
            .iter()
            .map(|number| (*number, all.get(&(name, *number)).copied().filter(|_| !is_denied)));
        Topic { name: name.into(), is_denied, starts: starts.collect() }
    })))
}

impl Topic {
    fn group(&self, image: &ClusterImage, number: i32) -> Option<GroupId> {
        Some(image.topic_named(&self.name)?.partitions.get(number as usize)?.group)
    }

    fn write(&self, out: &mut Writer, image: &ClusterImage, ends: Option<&HashMap<GroupId, i64>>) {
        let error = self.is_denied.then(|| ApiError::new(ResponseError::TopicAuthorizationFailed, DENIED));
        let id = image.topic_named(&self.name).filter(|_| !self.is_denied).map(|it| it.topic_id);
        out.string(&self.name);
        out.buffer.put_slice(id.unwrap_or_default().as_bytes());
        out.each(&self.starts, |out, (number, start)| {
            out.buffer.put_i32(*number);
            out.buffer.put_i64(start.map_or(-1, |it| it.offset));
            out.buffer.put_i32(start.map_or(0, |it| it.leader_epoch.max(0)));
            if let Some(ends) = ends {
                let lag = start.zip(self.group(image, *number)).and_then(|(it, group)| {
                    Some(Backlog::lag(
                        it.backlog,
                        it.offset,
                        *ends.get(&group)?,
                        image.recoveries().losses_of(group),
                    ))
                });
                out.buffer.put_i64(lag.unwrap_or(-1));
            }
            out.error(error.as_ref());
        });
    }
}
