//! CreateAcls (key 30): adds ACLs. All valid ones of a request take effect together.

use std::time::Duration;

use helix_platform::ops::reports::mirror_fields::is_tagged;
use helix_platform::security::acl::{Acl, host};
use helix_replication::controller::access::AclChange;
use helix_replication::controller::commands::BaseCommand;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::create_acls_response::AclCreationResult;
use kafka_protocol::messages::{CreateAclsRequest, CreateAclsResponse};

use super::acl_codec;
use crate::handlers::context::Context;
use crate::handlers::response::errors::{self, ApiError};

/// How long a change may take; the request has no timeout.
pub(super) const CHANGE_TIMEOUT: Duration = Duration::from_secs(30);

pub(crate) async fn handle(context: &mut Context, request: CreateAclsRequest) -> CreateAclsResponse {
    let broker = context.broker();
    let read = |creation| {
        if broker.config().authorizer.is_on() {
            stored(acl_codec::new_acl(creation)?, is_tagged(&request.unknown_tagged_fields))
        } else {
            Err(errors::no_authorizer())
        }
    };
    let mut results: Vec<Result<_, ApiError>> = request.creations.iter().map(read).collect();
    let added: Vec<_> = results.iter().flatten().cloned().collect();
    if !added.is_empty() {
        let command = BaseCommand::AlterAcls(AclChange { removed: Vec::new(), added });
        if let Err(error) = broker.controller().submit(command, CHANGE_TIMEOUT).await {
            let refused = ApiError::from(&error);
            results.iter_mut().filter(|one| one.is_ok()).for_each(|one| *one = Err(refused.clone()));
        }
    }
    warn_of_hosts(results.iter().flatten());
    let results = results.into_iter().map(|outcome| match outcome {
        Ok(_) => AclCreationResult::default(),
        Err(error) => {
            AclCreationResult::default().with_error_code(error.code).with_error_message(error.text())
        }
    });
    CreateAclsResponse::default().with_results(results.collect())
}

/// A copier sends hosts in their stored spelling.
fn stored(acl: Acl, is_copy: bool) -> Result<Acl, ApiError> {
    let given = host::as_given(&acl.host);
    if is_copy {
        Ok(acl)
    } else if given.contains('/') && host::range(given).is_none() {
        Err(ApiError::new(
            ResponseError::InvalidRequest,
            "the host is not in CIDR notation: write a range such as 192.0.2.0/24",
        ))
    } else {
        Ok(acl.in_force())
    }
}

/// Kafka accepts any text as a host, so tools that copy ACLs expect no error.
fn warn_of_hosts<'a>(created: impl Iterator<Item = &'a Acl>) {
    let mut useless = created.filter_map(|acl| Some((acl, host::never_matches(&acl.host)?)));
    if let Some((acl, reason)) = useless.next() {
        let (host, others) = (crate::handlers::audit::shortened(&acl.host), useless.count());
        tracing::warn!(host, others, "the host of a new ACL never matches a client: {reason}");
    }
}
