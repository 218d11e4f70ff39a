//! `acls list`.

use clap::Args;
use helix_platform::ops::reports::mirror_fields::{is_tagged, tagged};
use helix_platform::security::acl::{Operation, PatternKind, Permission, ResourceKind, host};
use kafka_protocol::messages::DescribeAclsRequest;

use super::rules::principal;
use crate::client::cluster::{Cluster, text};
use crate::client::error::check;
use crate::commands::failure::Failure;
use crate::commands::output::Output;
use crate::commands::output::table::Table;

/// Matches every value of a filter.
const ANY: i8 = 1;
/// Matches the ACLs that apply to a name: its own, those for prefixes of it, and those for all names.
const MATCH: i8 = 2;

/// The arguments of `acls list`.
#[derive(Debug, PartialEq, Eq, Args)]
pub struct ListArgs {
    /// Only ACLs that apply to this topic
    #[arg(long, value_name = "TOPIC", conflicts_with = "group")]
    topic: Option<String>,
    /// Only ACLs that apply to this consumer group
    #[arg(long, value_name = "GROUP")]
    group: Option<String>,
    /// Only ACLs for this principal
    #[arg(long, value_name = "USER")]
    principal: Option<String>,
}

impl ListArgs {
    pub(super) async fn run(&self, cluster: &mut Cluster, output: &mut Output) -> Result<(), Failure> {
        let response = cluster.any(&self.request().with_unknown_tagged_fields(tagged(&())), 1..=3).await?;
        check("the ACLs", response.error_code, response.error_message.as_ref())?;
        let mut table = Table::new(&[
            "resource",
            "name",
            "pattern",
            "user",
            "host",
            "operation",
            "permission",
            "warning",
        ]);
        let is_helix = is_tagged(&response.unknown_tagged_fields);
        for resource in &response.resources {
            for acl in &resource.acls {
                table.row([
                    kind_word(resource.resource_type).into(),
                    resource.resource_name.as_str().into(),
                    PatternKind::of_code(resource.pattern_type).map(PatternKind::word).into(),
                    acl.principal.as_str().into(),
                    host::as_given(&acl.host).into(),
                    Operation::of_code(acl.operation).map(Operation::word).into(),
                    Permission::of_code(acl.permission_type).map(permission_word).into(),
                    host::never_matches(&acl.host)
                        .filter(|_| is_helix || host::range(&acl.host).is_none())
                        .map(|reason| format!("the host never matches: {reason}"))
                        .into(),
                ]);
            }
        }
        table.drop_last_column_if_empty();
        Ok(output.table(&table)?)
    }

    fn request(&self) -> DescribeAclsRequest {
        let (kind, name) = match (&self.topic, &self.group) {
            (Some(topic), _) => (ResourceKind::Topic.code(), Some(topic)),
            (None, Some(group)) => (ResourceKind::Group.code(), Some(group)),
            (None, None) => (ANY, None),
        };
        DescribeAclsRequest::default()
            .with_resource_type_filter(kind)
            .with_resource_name_filter(name.map(|name| text(name)))
            .with_pattern_type_filter(if name.is_some() { MATCH } else { ANY })
            .with_principal_filter(self.principal.as_deref().map(|user| text(&principal(user))))
            .with_host_filter(None)
            .with_operation(ANY)
            .with_permission_type(ANY)
    }
}

/// The word for a kind of resource: that of the flag without its dashes.
pub(super) fn kind_word(code: i8) -> &'static str {
    ResourceKind::of_code(code).map_or("unknown", |kind| kind.word().trim_start_matches('-'))
}

pub(super) fn permission_word(permission: Permission) -> &'static str {
    match permission {
        Permission::Allow => "allow",
        Permission::Deny => "deny",
    }
}
