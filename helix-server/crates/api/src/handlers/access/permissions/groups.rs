//! Rights for consumer groups.

use std::collections::BTreeSet;

use helix_platform::ordered::CollectOrdered;
use helix_platform::security::acl::{CLUSTER, Operation, ResourceKind};
use kafka_protocol::ResponseError::{
    GroupAuthorizationFailed, TopicAuthorizationFailed, TransactionalIdAuthorizationFailed,
};
use kafka_protocol::messages::delete_groups_response::DeletableGroupResult;
use kafka_protocol::messages::find_coordinator_response::Coordinator;
use kafka_protocol::messages::{
    BrokerId, ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, ConsumerGroupHeartbeatRequest,
    ConsumerGroupHeartbeatResponse, DeleteGroupsRequest, DeleteGroupsResponse, DescribeGroupsRequest,
    DescribeGroupsResponse, FindCoordinatorRequest, FindCoordinatorResponse, GroupId, HeartbeatRequest,
    HeartbeatResponse, JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest, LeaveGroupResponse,
    ListGroupsRequest, ListGroupsResponse, SyncGroupRequest, SyncGroupResponse,
};

use super::super::rights::Rights;
use super::{Checked, DENIED, Restricted, message, take};
use crate::handlers::groups::{
    consumer_group_describe, consumer_group_heartbeat, describe_groups, join_group,
};
use crate::handlers::response::errors::ApiError;

/// Requests of the members of a group.
macro_rules! of_members {
    ($($request:ident => $response:ident;)+) => {$(
        impl Restricted for $request {
            type Response = $response;

            fn check(&mut self, rights: &Rights, _: i16) -> Checked<$response> {
                Checked::refused_unless(rights.group(Operation::Read, &self.group_id), || {
                    $response::default().with_error_code(GroupAuthorizationFailed.code())
                })
            }
        }
    )+};
}

of_members! {
    SyncGroupRequest => SyncGroupResponse;
    HeartbeatRequest => HeartbeatResponse;
    LeaveGroupRequest => LeaveGroupResponse;
}

impl Restricted for JoinGroupRequest {
    type Response = JoinGroupResponse;

    fn check(&mut self, rights: &Rights, version: i16) -> Checked<Self::Response> {
        Checked::refused_unless(rights.group(Operation::Read, &self.group_id), || {
            join_group::refused(GroupAuthorizationFailed, String::new(), version)
        })
    }
}

impl Restricted for FindCoordinatorRequest {
    type Response = FindCoordinatorResponse;

    fn check(&mut self, rights: &Rights, version: i16) -> Checked<Self::Response> {
        let (kind, error) = match self.key_type {
            0 => (ResourceKind::Group, GroupAuthorizationFailed),
            1 => (ResourceKind::TransactionalId, TransactionalIdAuthorizationFailed),
            _ => return Checked::ALLOWED,
        };
        if version < 4 {
            return Checked::refused_unless(rights.may(Operation::Describe, kind, &self.key), || {
                let refused = FindCoordinatorResponse::default().with_error_code(error.code());
                let refused = refused.with_node_id(BrokerId(-1)).with_port(-1);
                if version >= 1 { refused.with_error_message(message()) } else { refused }
            });
        }
        let denied = take(&mut self.coordinator_keys, |key| rights.may(Operation::Describe, kind, key));
        Checked::with(denied, move |response: &mut Self::Response, denied| {
            response.coordinators.extend(denied.into_iter().map(|key| {
                let denied = Coordinator::default().with_key(key).with_node_id(BrokerId(-1)).with_port(-1);
                denied.with_error_code(error.code()).with_error_message(message())
            }));
        })
    }
}

impl Restricted for DescribeGroupsRequest {
    type Response = DescribeGroupsResponse;

    fn check(&mut self, rights: &Rights, _: i16) -> Checked<Self::Response> {
        let denied = take(&mut self.groups, |id| rights.group(Operation::Describe, id));
        let rights = rights.clone();
        Checked::amended(move |response: &mut Self::Response| {
            for group in &mut response.groups {
                rights.only_allowed(&mut group.authorized_operations, ResourceKind::Group, &group.group_id);
            }
            let code = GroupAuthorizationFailed.code();
            response.groups.extend(denied.into_iter().map(|id| describe_groups::dead(id, code)));
        })
    }
}

impl Restricted for ConsumerGroupHeartbeatRequest {
    type Response = ConsumerGroupHeartbeatResponse;

    fn check(&mut self, rights: &Rights, _: i16) -> Checked<Self::Response> {
        let refused = |error| consumer_group_heartbeat::refused(&ApiError::new(error, DENIED));
        if !rights.group(Operation::Read, &self.group_id) {
            return Checked::Refused(refused(GroupAuthorizationFailed));
        }
        let mut topics = self.subscribed_topic_names.iter().flatten();
        Checked::refused_unless(topics.all(|name| rights.topic(Operation::Describe, name)), || {
            refused(TopicAuthorizationFailed)
        })
    }
}

impl Restricted for ConsumerGroupDescribeRequest {
    type Response = ConsumerGroupDescribeResponse;

    fn check(&mut self, rights: &Rights, _: i16) -> Checked<Self::Response> {
        let denied = take(&mut self.group_ids, |id| rights.group(Operation::Describe, id));
        let rights = rights.clone();
        let refused = |id, error| consumer_group_describe::refused(id, &ApiError::new(error, DENIED));
        Checked::amended(move |response: &mut Self::Response| {
            for group in &mut response.groups {
                rights.only_allowed(&mut group.authorized_operations, ResourceKind::Group, &group.group_id);
                let assignments = group.members.iter().flat_map(|it| [&it.assignment, &it.target_assignment]);
                let topics: BTreeSet<&str> = assignments
                    .flat_map(|it| &it.topic_partitions)
                    .map(|it| it.topic_name.as_str())
                    .collect();
                if !topics.into_iter().all(|name| rights.topic(Operation::Describe, name)) {
                    *group = refused(group.group_id.clone(), TopicAuthorizationFailed);
                }
            }
            response.groups.extend(denied.into_iter().map(|id| refused(id, GroupAuthorizationFailed)));
        })
    }
}

impl Restricted for ListGroupsRequest {
    type Response = ListGroupsResponse;

    fn check(&mut self, rights: &Rights, _: i16) -> Checked<Self::Response> {
        if rights.sees(Operation::Describe, ResourceKind::Cluster, CLUSTER) {
            return Checked::ALLOWED;
        }
        let rights = rights.clone();
        Checked::amended(move |response: &mut Self::Response| {
            response
                .groups
                .retain(|group| rights.sees(Operation::Describe, ResourceKind::Group, &group.group_id));
        })
    }
}

impl Restricted for DeleteGroupsRequest {
    type Response = DeleteGroupsResponse;

    fn check(&mut self, rights: &Rights, _: i16) -> Checked<Self::Response> {
        let denied = take(&mut self.groups_names, |id| rights.group(Operation::Delete, id));
        let denied: BTreeSet<GroupId> = denied.into_iter().collect_set();
        Checked::with(denied.into_iter().collect(), |response: &mut Self::Response, denied| {
            response.results.extend(denied.into_iter().map(|id| {
                DeletableGroupResult::default()
                    .with_group_id(id)
                    .with_error_code(GroupAuthorizationFailed.code())
            }));
        })
    }
}
