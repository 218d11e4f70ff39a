//! The ACLs of both clusters, and a safe order in which to make them equal.

use std::collections::BTreeSet;

use helix_platform::levels::{HELIX_VERSION, Level};
use helix_platform::ops::reports::mirror_fields::{is_tagged, tag_value, tagged};
use helix_platform::ordered::CollectOrdered;
use helix_platform::security::acl::{Acl, Operation, PatternKind, Permission, ResourceKind, host};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{DescribeAclsRequest, DescribeAclsResponse};

use crate::mirror::site::{Site, Sites};

/// Matches every value of a filter.
const ANY: i8 = 1;
pub(crate) const PER_REQUEST: usize = 1000;
pub(crate) const NO_RANGES: &str =
    "a range of hosts needs feature level 18: see `helix-server cluster raise-level`";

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
    let request = request.with_unknown_tagged_fields(tagged(&()));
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
    let is_kafka = !is_tagged(&response.unknown_tagged_fields);
    let has_cidr = is_kafka && has_kafkas_ranges(site).await?;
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
    // Where a cluster ignores a range, a copy must not allow more.
    let stored = |acl: Acl| {
        if (is_kafka && acl.permission == Permission::Deny) || (has_cidr && acl.host.contains('/')) {
            acl.in_force()
        } else {
            acl
        }
    };
    read.map(|it| it.map(stored))
        .collect::<Option<_>>()
        .map(Some)
        .ok_or_else(|| site.side.says("it has a kind of ACL that Helix doesn't know: use `acls add`"))
}

/// From Kafka's metadata version 4.4-IV1 on.
async fn has_kafkas_ranges(site: &mut Site) -> Result<bool, String> {
    Ok(site.feature("metadata.version").await? >= Some(32))
}

/// Whether a new ACL for this range takes effect.
pub(crate) async fn takes_range(site: &mut Site, range: &str) -> Result<bool, String> {
    match site.feature(HELIX_VERSION).await? {
        Some(level) => Ok(Level(level as u16) >= Level::RESTRICTIONS),
        None => Ok(range.contains('/') && has_kafkas_ranges(site).await?),
    }
}

/// Those ACLs for ranges that would lose their effect in this cluster.
pub(crate) async fn ineffective(
    site: &mut Site,
    acls: impl IntoIterator<Item = &Acl>,
) -> Result<Vec<Acl>, String> {
    let ranges =
        Vec::from_iter(acls.into_iter().filter(|it| host::range_in_force(&it.host).is_some()).cloned());
    Ok(if ranges.is_empty() || takes_range(site, &ranges[0].host).await? { Vec::new() } else { ranges })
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
    // From level 18 on, Helix itself puts a range in force if it denies, or is added again.
    let twin = |acl: &Acl, among: &BTreeSet<Acl>| {
        host::range(&acl.host).map(|_| acl.clone().in_force()).filter(|it| among.contains(it))
    };
    let denials = source.iter().map(|it| {
        twin(it, helix).filter(|it| it.permission == Permission::Deny).unwrap_or_else(|| it.clone())
    });
    let source = &denials.chain(helix.iter().filter(|it| twin(it, source).is_some()).cloned()).collect_set();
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
