//! Users and ACLs. Each change is a Kafka request, with Kafka's rights and a line in the log.

use helix_platform::ordered::OrderBy;
use helix_platform::security::acl::{Acl, CLUSTER, Operation, ResourceKind, host};
use helix_platform::security::login::scram::{DEFAULT_ITERATIONS, SALT_BYTES, ScramHash};
use helix_platform::security::login::users::is_overridden;
use kafka_protocol::messages::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::messages::describe_user_scram_credentials_request::UserName;
use kafka_protocol::messages::{
    AlterUserScramCredentialsRequest, CreateAclsRequest, DeleteAclsRequest,
    DescribeUserScramCredentialsRequest,
};
use serde::{Deserialize, Serialize};

use super::http::pages::{Page, Wanted};
use super::http::refusal::Refusal;
use super::login::viewer::Viewer;

const USERS_VERSION: i16 = 0;
const ACLS_VERSION: i16 = 3;

#[derive(Debug, Serialize)]
pub(super) struct Users {
    #[serde(flatten)]
    list: Page<UserRow>,
    /// How many more users this node has in its users file.
    in_file: usize,
}

#[derive(Debug, Serialize)]
struct UserRow {
    user: String,
    mechanisms: Vec<&'static str>,
}

#[derive(Debug, Serialize)]
pub(super) struct Acls {
    #[serde(flatten)]
    list: Page<Acl>,
    /// Without an authorizer, ACLs have no effect.
    is_enforced: bool,
}

/// The right to describe the cluster is that of DescribeUserScramCredentials.
pub(super) fn users(viewer: &Viewer, wanted: &Wanted) -> Result<Users, Refusal> {
    viewer.check_cluster()?;
    let named = viewer.image.access().users.iter().filter(|(name, _)| wanted.names(name));
    let list = Page::of(named.collect(), wanted.page).map(|(name, credentials)| UserRow {
        user: name.clone(),
        mechanisms: credentials.iter().map(|credential| credential.hash.mechanism()).collect(),
    });
    Ok(Users { list, in_file: viewer.services.users.users().in_file() })
}

/// The right to describe the cluster is that of DescribeAcls.
pub(super) fn acls(viewer: &Viewer, wanted: &Wanted) -> Result<Acls, Refusal> {
    viewer.check_cluster()?;
    let all = viewer.image.access().acls.iter();
    let mut named: Vec<&Acl> =
        all.filter(|acl| wanted.names(&acl.principal) || wanted.names(&acl.name)).collect();
    named.order_by_key(|acl| &acl.principal);
    let list = Page::of(named, wanted.page)
        .map(|it| Acl { host: host::as_given(&it.host).to_owned(), ..it.clone() });
    Ok(Acls { list, is_enforced: viewer.broker().config().authorizer.is_on() })
}

/// A user who gets a password.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct NewUser {
    user: String,
    password: String,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct OldUser {
    user: String,
}

/// Sets the password for both mechanisms. Returns warnings.
pub(super) async fn set_user(viewer: &Viewer, new: NewUser) -> Result<Vec<String>, Refusal> {
    let warnings = check_user(viewer, &new.user).await?;
    if new.password.is_empty() {
        return Err(Refusal::invalid("the password is empty"));
    }
    // Kafka changes only one credential of a user at a time.
    for hash in ScramHash::ALL {
        let mut salt = vec![0; SALT_BYTES];
        aws_lc_rs::rand::fill(&mut salt).map_err(|_| Refusal::unavailable("there are no random numbers"))?;
        let (password, used) = (new.password.clone(), salt.clone());
        let salted = viewer.blocking(move |_| hash.salted(&password, &used, DEFAULT_ITERATIONS)).await?;
        let credential = ScramCredentialUpsertion::default()
            .with_name(new.user.clone().into())
            .with_mechanism(hash.code())
            .with_iterations(DEFAULT_ITERATIONS as i32)
            .with_salt(salt.into())
            .with_salted_password(salted.into());
        alter(viewer, &AlterUserScramCredentialsRequest::default().with_upsertions(vec![credential])).await?;
    }
    Ok(warnings)
}

/// Deletes all passwords of a user. Returns warnings.
pub(super) async fn delete_user(viewer: &Viewer, old: &OldUser) -> Result<Vec<String>, Refusal> {
    let warnings = check_user(viewer, &old.user).await?;
    let known = viewer.image.access().users.get(&old.user);
    for credential in known.ok_or_else(|| Refusal::unknown(format!("there is no user {}", old.user)))? {
        let deletion = ScramCredentialDeletion::default()
            .with_name(old.user.clone().into())
            .with_mechanism(credential.hash.code());
        alter(viewer, &AlterUserScramCredentialsRequest::default().with_deletions(vec![deletion])).await?;
    }
    Ok(warnings)
}

/// Refuses a change that a users file would override. A node that is down only causes a warning: it must not
/// keep an administrator from withdrawing access.
async fn check_user(viewer: &Viewer, user: &str) -> Result<Vec<String>, Refusal> {
    viewer.check_administration("users", "users")?;
    viewer.check(Operation::Alter, ResourceKind::Cluster, CLUSTER)?;
    let named = vec![UserName::default().with_name(user.to_owned().into())];
    let request = DescribeUserScramCredentialsRequest::default().with_users(Some(named));
    let mut warnings = Vec::new();
    for node in viewer.image.brokers().map(|one| one.node).collect::<Vec<_>>() {
        let Ok(response) = viewer.call_on(node, USERS_VERSION, &request).await else {
            warnings
                .push(format!("Node {node} didn't answer. If its users file has this user, the file wins."));
            continue;
        };
        let mut reasons = response.results.iter().filter_map(|result| result.error_message.as_deref());
        if let Some(reason) = reasons.find(|reason| is_overridden(reason)) {
            return Err(Refusal::invalid(reason));
        }
    }
    Ok(warnings)
}

async fn alter(viewer: &Viewer, request: &AlterUserScramCredentialsRequest) -> Result<(), Refusal> {
    let response = viewer.call(USERS_VERSION, request).await?;
    let result = response.results.first().ok_or_else(Refusal::no_response)?;
    Refusal::check(result.error_code, result.error_message.as_deref())
}

pub(super) async fn create_acl(viewer: &Viewer, acl: Acl) -> Result<(), Refusal> {
    viewer.check_changes()?;
    let is_range = host::range(&acl.host).is_some();
    if let Some(reason) = host::never_matches(&acl.host).filter(|_| !is_range) {
        return Err(Refusal::invalid(format!("the host {:?} never matches a client: {reason}", acl.host)));
    }
    let creation = AclCreation::default()
        .with_resource_type(acl.kind.code())
        .with_resource_pattern_type(acl.pattern.code())
        .with_resource_name(acl.name.into())
        .with_principal(acl.principal.into())
        .with_host(acl.host.into())
        .with_operation(acl.operation.code())
        .with_permission_type(acl.permission.code());
    let response =
        viewer.call(ACLS_VERSION, &CreateAclsRequest::default().with_creations(vec![creation])).await?;
    let result = response.results.first().ok_or_else(Refusal::no_response)?;
    Refusal::check(result.error_code, result.error_message.as_deref())
}

/// Deletes exactly this ACL.
pub(super) async fn delete_acl(viewer: &Viewer, acl: Acl) -> Result<(), Refusal> {
    viewer.check_changes()?;
    let filter = DeleteAclsFilter::default()
        .with_resource_type_filter(acl.kind.code())
        .with_pattern_type_filter(acl.pattern.code())
        .with_resource_name_filter(Some(acl.name.into()))
        .with_principal_filter(Some(acl.principal.into()))
        .with_host_filter(Some(acl.host.into()))
        .with_operation(acl.operation.code())
        .with_permission_type(acl.permission.code());
    let response =
        viewer.call(ACLS_VERSION, &DeleteAclsRequest::default().with_filters(vec![filter])).await?;
    let result = response.filter_results.first().ok_or_else(Refusal::no_response)?;
    Refusal::check(result.error_code, result.error_message.as_deref())?;
    let deleted = result.matching_acls.first().ok_or_else(|| Refusal::unknown("there is no such ACL"))?;
    Refusal::check(deleted.error_code, deleted.error_message.as_deref())
}
