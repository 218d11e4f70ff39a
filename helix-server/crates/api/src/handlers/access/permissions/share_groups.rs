//! Rights for share groups.

use std::collections::BTreeSet;

use helix_platform::security::acl::{Operation, ResourceKind};
use kafka_protocol::ResponseError::{self, GroupAuthorizationFailed, TopicAuthorizationFailed};
use kafka_protocol::messages::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse, DeleteShareGroupOffsetsRequest,
    DeleteShareGroupOffsetsResponse, ShareGroupDescribeRequest, ShareGroupDescribeResponse,
    ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse,
};

use super::{Checked, DENIED, Restricted, take};
use crate::handlers::access::rights::Rights;
use crate::handlers::response::errors::ApiError;
use crate::handlers::share::{
    alter_share_group_offsets as alter, delete_share_group_offsets as delete,
    share_group_describe as describe, share_group_heartbeat as heartbeat,
};

fn denial(error: ResponseError) -> ApiError {
    ApiError::new(error, DENIED)
}

impl Restricted for ShareGroupHeartbeatRequest {
    type Response = ShareGroupHeartbeatResponse;

    fn check(&mut self, rights: &Rights, _: i16) -> Checked<Self::Response> {
        if !rights.group(Operation::Read, &self.group_id) {
            return Checked::Refused(heartbeat::refused(&denial(GroupAuthorizationFailed)));
        }
        let sees_all =
            self.subscribed_topic_names.iter().flatten().all(|name| rights.topic(Operation::Describe, name));
        Checked::refused_unless(sees_all, || heartbeat::refused(&denial(TopicAuthorizationFailed)))
    }
}

impl Restricted for ShareGroupDescribeRequest {
    type Response = ShareGroupDescribeResponse;

    fn check(&mut self, rights: &Rights, _: i16) -> Checked<Self::Response> {
        let (denied, rights) =
            (take(&mut self.group_ids, |id| rights.group(Operation::Describe, id)), rights.clone());
        Checked::amended(move |response: &mut Self::Response| {
            for group in &mut response.groups {
                rights.only_allowed(&mut group.authorized_operations, ResourceKind::Group, &group.group_id);
                let assigned = group
                    .members
                    .iter()
                    .flat_map(|it| &it.assignment.topic_partitions)
                    .map(|it| it.topic_name.as_str());
                if !BTreeSet::from_iter(assigned)
                    .into_iter()
                    .all(|name| rights.topic(Operation::Describe, name))
                {
                    *group = describe::refused(group.group_id.clone(), &denial(TopicAuthorizationFailed));
                }
            }
            response.groups.extend(
                denied.into_iter().map(|id| describe::refused(id, &denial(GroupAuthorizationFailed))),
            );
        })
    }
}

impl Restricted for AlterShareGroupOffsetsRequest {
    type Response = AlterShareGroupOffsetsResponse;

    fn check(&mut self, rights: &Rights, _: i16) -> Checked<Self::Response> {
        if !rights.group(Operation::Read, &self.group_id) {
            return Checked::Refused(alter::refused(&denial(GroupAuthorizationFailed)));
        }
        let denied = take(&mut self.topics, |it| rights.topic(Operation::Read, &it.topic_name));
        Checked::with(denied, |response: &mut Self::Response, denied| {
            response.responses.extend(
                denied.iter().map(|it| alter::result(it, |_| Some(denial(TopicAuthorizationFailed)))),
            );
        })
    }
}

impl Restricted for DeleteShareGroupOffsetsRequest {
    type Response = DeleteShareGroupOffsetsResponse;

    fn check(&mut self, rights: &Rights, _: i16) -> Checked<Self::Response> {
        if !rights.group(Operation::Delete, &self.group_id) {
            return Checked::Refused(delete::refused(&denial(GroupAuthorizationFailed)));
        }
        let denied = take(&mut self.topics, |it| rights.topic(Operation::Read, &it.topic_name));
        Checked::with(denied, |response: &mut Self::Response, denied| {
            response.responses.extend(
                denied.into_iter().map(|it| delete::kept(it.topic_name, &denial(TopicAuthorizationFailed))),
            );
        })
    }
}
