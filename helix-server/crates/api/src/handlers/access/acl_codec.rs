//! ACLs and filters of ACLs as requests and responses hold them, with Kafka's checks.

use helix_platform::ops::reports::mirror_fields::is_tagged;
use helix_platform::security::acl::{Acl, CLUSTER, Operation, PatternKind, Permission, ResourceKind, host};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::DescribeAclsRequest;
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::protocol::StrBytes;

use crate::handlers::configs::long_texts::{self, is_meant};
use crate::handlers::response::errors::ApiError;

/// In a filter: any value.
const ANY: i8 = 1;
/// In a filter: every pattern that covers the resource.
const MATCH: i8 = 2;

fn invalid(message: impl Into<String>) -> ApiError {
    ApiError::new(ResponseError::InvalidRequest, message)
}

/// Reads an ACL that a client wants to create.
pub(super) fn new_acl(creation: &AclCreation) -> Result<Acl, ApiError> {
    let kind =
        ResourceKind::of_code(creation.resource_type).ok_or_else(|| invalid("Invalid resourceType"))?;
    let pattern =
        PatternKind::of_code(creation.resource_pattern_type).ok_or_else(|| invalid("Invalid patternType"))?;
    let operation = Operation::of_code(creation.operation).ok_or_else(|| invalid("Invalid operation"))?;
    let permission =
        Permission::of_code(creation.permission_type).ok_or_else(|| invalid("Invalid permissionType"))?;
    let (name, principal) = (creation.resource_name.to_string(), creation.principal.to_string());
    long_texts::check("resource name", &name)?;
    long_texts::check("principal", &principal)?;
    long_texts::check("host", &creation.host)?;
    if name.is_empty() {
        return Err(invalid("Resource name should not be empty"));
    }
    if kind == ResourceKind::Cluster && name != CLUSTER {
        return Err(invalid(format!("The only valid name for the CLUSTER resource is {CLUSTER}")));
    }
    if !principal.contains(':') {
        return Err(invalid(format!("Could not parse principal from `{principal}`: write User:NAME")));
    }
    if creation.host.is_empty() {
        return Err(invalid("Host should not be empty"));
    }
    let host = creation.host.to_string();
    Ok(Acl { kind, pattern, name, principal, host, operation, permission })
}

/// Selects ACLs.
#[derive(Debug)]
pub(super) struct AclFilter {
    kind: i8,
    name: Option<String>,
    pattern: i8,
    principal: Option<String>,
    host: Option<String>,
    operation: i8,
    permission: i8,
    /// It has the host in its stored spelling.
    is_of_copier: bool,
}

fn text(text: Option<&StrBytes>) -> Option<String> {
    text.map(ToString::to_string)
}

macro_rules! filter_of {
    ($request:expr) => {
        AclFilter {
            kind: $request.resource_type_filter,
            name: text($request.resource_name_filter.as_ref()),
            pattern: $request.pattern_type_filter,
            principal: text($request.principal_filter.as_ref()),
            host: text($request.host_filter.as_ref()),
            operation: $request.operation,
            permission: $request.permission_type,
            is_of_copier: is_tagged(&$request.unknown_tagged_fields),
        }
        .checked()
    };
}

impl AclFilter {
    pub(super) fn of_describe(request: &DescribeAclsRequest) -> Result<Self, ApiError> {
        filter_of!(request)
    }

    pub(super) fn of_delete(filter: &DeleteAclsFilter) -> Result<Self, ApiError> {
        filter_of!(filter)
    }

    fn checked(self) -> Result<Self, ApiError> {
        let is_known = (self.kind == ANY || ResourceKind::of_code(self.kind).is_some())
            && ([ANY, MATCH].contains(&self.pattern) || PatternKind::of_code(self.pattern).is_some())
            && (self.operation == ANY || Operation::of_code(self.operation).is_some())
            && (self.permission == ANY || Permission::of_code(self.permission).is_some());
        if is_known {
            Ok(self)
        } else {
            Err(invalid("The AclBindingFilter must not contain UNKNOWN elements."))
        }
    }

    pub(super) fn selects(&self, acl: &Acl) -> bool {
        let is = |filter: i8, code: i8| filter == ANY || filter == code;
        let is_text =
            |filter: &Option<String>, text: &str| filter.as_ref().is_none_or(|filter| is_meant(text, filter));
        is(self.kind, acl.kind.code())
            && self.selects_name(acl)
            && is_text(&self.principal, &acl.principal)
            && self.host.as_ref().is_none_or(|wanted| {
                host::is_same(wanted, self.host_of(acl)) || is_meant(self.host_of(acl), wanted)
            })
            && is(self.operation, acl.operation.code())
            && is(self.permission, acl.permission.code())
    }

    pub(super) fn host_of<'a>(&self, acl: &'a Acl) -> &'a str {
        if self.is_of_copier { &acl.host } else { host::as_given(&acl.host) }
    }

    fn selects_name(&self, acl: &Acl) -> bool {
        let Some(name) = &self.name else { return [ANY, MATCH, acl.pattern.code()].contains(&self.pattern) };
        match (self.pattern, acl.pattern) {
            (MATCH, PatternKind::Literal) => is_meant(&acl.name, name) || acl.name == "*",
            (MATCH, PatternKind::Prefixed) => name.starts_with(&acl.name),
            (ANY, _) => is_meant(&acl.name, name),
            (code, pattern) => code == pattern.code() && is_meant(&acl.name, name),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_names_of_an_earlier_release_are_found_whole_or_as_listed() {
        let long = "x".repeat(40_000);
        let acl = Acl {
            kind: ResourceKind::Group,
            pattern: PatternKind::Literal,
            name: long.clone(),
            principal: long.clone(),
            host: long.clone(),
            operation: Operation::Read,
            permission: Permission::Allow,
        };
        let selects = |text: &str| {
            let text = Some(StrBytes::from_string(text.to_owned()));
            let filter = DeleteAclsFilter::default().with_resource_type_filter(ANY).with_operation(ANY);
            let filter = filter.with_permission_type(ANY).with_resource_name_filter(text.clone());
            let filter = filter.with_principal_filter(text.clone()).with_host_filter(text);
            AclFilter::of_delete(&filter).unwrap().selects(&acl)
        };
        assert_eq!([&long, &*long_texts::cut(&long), "x..."].map(selects), [true, true, false]);
    }

    #[test]
    fn a_match_finds_every_acl_of_a_resource() {
        let acl = |pattern, name: &str| Acl {
            kind: ResourceKind::Topic,
            pattern,
            name: name.into(),
            principal: "User:alice".into(),
            host: "*".into(),
            operation: Operation::Read,
            permission: Permission::Allow,
        };
        let (literal, prefixed) = (PatternKind::Literal, PatternKind::Prefixed);
        let all = [
            acl(literal, "ab"),
            acl(literal, "*"),
            acl(prefixed, "a"),
            acl(literal, "a"),
            acl(prefixed, "b"),
        ];
        let found = |pattern, name: Option<&'static str>| {
            let request = DescribeAclsRequest::default()
                .with_resource_type_filter(ANY)
                .with_resource_name_filter(name.map(StrBytes::from_static_str))
                .with_pattern_type_filter(pattern)
                .with_principal_filter(None)
                .with_host_filter(None)
                .with_operation(ANY)
                .with_permission_type(ANY);
            let filter = AclFilter::of_describe(&request).unwrap();
            all.iter().map(|acl| usize::from(filter.selects(acl))).collect::<Vec<_>>()
        };
        assert_eq!(found(MATCH, Some("ab")), [1, 1, 1, 0, 0]);
        assert_eq!(found(ANY, Some("a")), [0, 0, 1, 1, 0]);
        assert_eq!(found(prefixed.code(), Some("a")), [0, 0, 1, 0, 0]);
        assert_eq!(found(prefixed.code(), None), [0, 0, 1, 0, 1]);
        assert_eq!(found(ANY, None), [1; 5]);
    }
}
