//! The ACLs of both clusters, and a safe order in which to make them equal.

use std::collections::BTreeSet;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::{DescribeAclsRequest, DescribeAclsResponse};

use crate::mirror::Side;
use crate::mirror::site::{Site, Sites};
use crate::ops::mirror_fields::{tag_value, tagged};
use crate::security::acl::{Acl, Operation, PatternKind, Permission, ResourceKind};

/// Matches every value of a filter.
const ANY: i8 = 1;
pub(crate) const PER_REQUEST: usize = 1000;

/// `None` if the cluster has no authorizer.
async fn describe(site: &mut Site) -> Result<Option<DescribeAclsResponse>, String> {
    let request = DescribeAclsRequest::default()
        .with_resource_type_filter(ANY)
        .with_resource_name_filter(None)
        .with_pattern_type_filter(ANY)
        .with_principal_filter(None)
        .with_host_filter(None)
        .with_operation(ANY)
        .with_permission_type(ANY);
    let request =
        if site.side == Side::Helix { request.with_unknown_tagged_fields(tagged(&())) } else { request };
    let response = site.any(&request, 2..=3).await?;
    if response.error_code == ResponseError::SecurityDisabled.code() {
        return Ok(None);
    }
    site.side.check(response.error_code, None).map_err(|error| format!("can't list the ACLs of {error}"))?;
    Ok(Some(response))
}

/// `None` if the cluster has no authorizer. Fails at an unknown kind of ACL, which may be a denial.
pub(crate) async fn list(site: &mut Site) -> Result<Option<BTreeSet<Acl>>, String> {
    let Some(response) = describe(site).await? else { return Ok(None) };
    let all =
        response.resources.iter().flat_map(|resource| resource.acls.iter().map(move |acl| (resource, acl)));
    let read = all.map(|(resource, acl)| {
        Some(Acl {
            kind: ResourceKind::of_code(resource.resource_type)?,
            pattern: PatternKind::of_code(resource.pattern_type)?,
            name: resource.resource_name.to_string(),
            principal: acl.principal.to_string(),
            host: acl.host.to_string(),
            operation: Operation::of_code(acl.operation)?,
            permission: Permission::of_code(acl.permission_type)?,
        })
    });
    read.collect::<Option<_>>()
        .map(Some)
        .ok_or_else(|| site.side.says("it has a kind of ACL that Helix doesn't know: use `acls add`"))
}

/// Whether Helix denies access without an ACL.
pub(crate) async fn is_closed(helix: &mut Site) -> Result<bool, String> {
    Ok(describe(helix).await?.is_some_and(|it| tag_value(&it.unknown_tagged_fields) == Some(true)))
}

/// Fails if copying may show everyone the records that the source guards.
pub(crate) async fn check_guarded(sites: &mut Sites) -> Result<(), String> {
    if is_closed(&mut sites.helix).await? {
        return Ok(());
    }
    let reason = match describe(&mut sites.source).await {
        Ok(None) => return Ok(()),
        Ok(Some(_)) => "the source has an authorizer".to_owned(),
        Err(error) => error,
    };
    Err(format!(
        "{reason}, and the destination lets everyone read a topic without ACLs: change that, or add --allow-open"
    ))
}

/// ACLs to add (`true`) or to remove. In this order, an interruption widens no right.
pub(crate) fn steps(source: &BTreeSet<Acl>, helix: &BTreeSet<Acl>, prunes: bool) -> Vec<(bool, Vec<Acl>)> {
    let order = [
        (true, Permission::Deny),
        (true, Permission::Allow),
        (false, Permission::Allow),
        (false, Permission::Deny),
    ];
    let step = |(adds, permission)| {
        let acls = if adds { source.difference(helix) } else { helix.difference(source) };
        (adds, acls.filter(|acl| acl.permission == permission).cloned().collect())
    };
    order.into_iter().filter(|(adds, _)| *adds || prunes).map(step).collect()
}
