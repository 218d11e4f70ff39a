//! `acls add` and `acls remove`.

use helix_platform::ops::reports::mirror_fields::{Tags, tagged};
use helix_platform::security::acl::{Acl, PatternKind, host};
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::messages::{
    CreateAclsRequest, CreateAclsResponse, DeleteAclsRequest, DeleteAclsResponse,
};

use super::list::{kind_word, permission_word};
use crate::client::cluster::{Cluster, text};
use crate::client::error::{ClientError, check};
use crate::commands::output::Change;

/// What has changed, and why the rest has not.
pub(in crate::commands) type Outcome = (Vec<Change>, Vec<ClientError>);

/// How ranges of hosts are written.
#[derive(Clone, Copy)]
pub(in crate::commands) enum Spelling {
    Given,
    /// As copiers read them.
    Stored,
}

impl Spelling {
    fn tags(self) -> Tags {
        match self {
            Self::Given => Tags::new(),
            Self::Stored => tagged(&()),
        }
    }
}

/// Names an ACL in messages.
pub(in crate::commands) fn shown(acl: &Acl) -> String {
    let Acl { principal, operation, name, permission, .. } = acl;
    let (kind, permission) = (kind_word(acl.kind.code()), permission_word(*permission));
    let from = if acl.host == "*" { String::new() } else { format!(" from {}", host::as_given(&acl.host)) };
    let pattern = if acl.pattern == PatternKind::Prefixed { " (prefixed)" } else { "" };
    format!("{permission} {principal} {} {kind} {name}{pattern}{from}", operation.word())
}

pub(in crate::commands) async fn add(
    rules: &[Acl],
    spelling: Spelling,
    cluster: &mut Cluster,
) -> Result<Outcome, ClientError> {
    let creation = |acl: &Acl| {
        AclCreation::default()
            .with_resource_type(acl.kind.code())
            .with_resource_name(text(&acl.name))
            .with_resource_pattern_type(acl.pattern.code())
            .with_principal(text(&acl.principal))
            .with_host(text(&acl.host))
            .with_operation(acl.operation.code())
            .with_permission_type(acl.permission.code())
    };
    let request = CreateAclsRequest::default()
        .with_creations(rules.iter().map(creation).collect())
        .with_unknown_tagged_fields(spelling.tags());
    let code = |response: &CreateAclsResponse| response.results.first().map_or(0, |first| first.error_code);
    let response = cluster.controller(&request, 1..=3, code).await?;
    let (mut changes, mut errors) = (Vec::new(), Vec::new());
    for (acl, result) in rules.iter().zip(&response.results) {
        match check(&shown(acl), result.error_code, result.error_message.as_ref()) {
            Ok(()) => changes.push(Change { name: shown(acl), text: "added".to_owned() }),
            Err(error) => errors.push(error),
        }
    }
    Ok((changes, errors))
}

pub(in crate::commands) async fn remove(
    rules: &[Acl],
    spelling: Spelling,
    cluster: &mut Cluster,
) -> Result<Outcome, ClientError> {
    let filter = |acl: &Acl| {
        DeleteAclsFilter::default()
            .with_unknown_tagged_fields(spelling.tags())
            .with_resource_type_filter(acl.kind.code())
            .with_resource_name_filter(Some(text(&acl.name)))
            .with_pattern_type_filter(acl.pattern.code())
            .with_principal_filter(Some(text(&acl.principal)))
            .with_host_filter(Some(text(&acl.host)))
            .with_operation(acl.operation.code())
            .with_permission_type(acl.permission.code())
    };
    let request = DeleteAclsRequest::default().with_filters(rules.iter().map(filter).collect());
    let code =
        |response: &DeleteAclsResponse| response.filter_results.first().map_or(0, |first| first.error_code);
    let response = cluster.controller(&request, 1..=3, code).await?;
    let (mut changes, mut errors) = (Vec::new(), Vec::new());
    for (acl, result) in rules.iter().zip(&response.filter_results) {
        match check(&shown(acl), result.error_code, result.error_message.as_ref()) {
            Ok(()) if result.matching_acls.is_empty() => {
                let hint = "`helix-server acls list` shows all";
                errors.push(ClientError::Usage(format!("no ACL `{}`; {hint}", shown(acl))));
            }
            Ok(()) => changes.push(Change { name: shown(acl), text: "removed".to_owned() }),
            Err(error) => errors.push(error),
        }
    }
    Ok((changes, errors))
}
