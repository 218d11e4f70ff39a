//! Groups of the consumer protocol (KIP-848). The cases come in scenes, each with its own group.

mod classic;
mod configs;
mod heartbeats;
mod inspection;
pub(super) mod member;
mod offsets;
pub(super) mod rights;
mod scenes;

use kafka_protocol::messages::ApiKey;

use super::api::{Api, api};

/// The APIs that concern these groups, in the order in which they are tested.
pub(in super::super) const APIS: &[Api] = &[
    // These come first, while there is little to list, and no session can have timed out.
    api(ApiKey::ListGroups, inspection::list_groups),
    Api { key: ApiKey::ListConfigResources, first: 1, cases: configs::list_config_resources },
    api(ApiKey::ConsumerGroupHeartbeat, heartbeats::consumer_group_heartbeat),
    api(ApiKey::ConsumerGroupDescribe, inspection::consumer_group_describe),
    api(ApiKey::DescribeGroups, inspection::describe_groups),
    api(ApiKey::DeleteGroups, inspection::delete_groups),
    api(ApiKey::OffsetCommit, offsets::offset_commit),
    api(ApiKey::OffsetFetch, offsets::offset_fetch),
    api(ApiKey::OffsetDelete, offsets::offset_delete),
    api(ApiKey::JoinGroup, classic::join_group),
    api(ApiKey::SyncGroup, classic::sync_group),
    api(ApiKey::Heartbeat, classic::heartbeat),
    api(ApiKey::LeaveGroup, classic::leave_group),
    api(ApiKey::DescribeConfigs, configs::describe_configs),
    api(ApiKey::AlterConfigs, configs::alter_configs),
    api(ApiKey::IncrementalAlterConfigs, configs::incremental_alter_configs),
];
