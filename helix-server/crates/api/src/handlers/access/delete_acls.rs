//! DeleteAcls (key 31): removes the ACLs that filters select.

use std::collections::BTreeSet;

use helix_platform::security::acl::{Acl, AclTable};
use helix_replication::controller::access::AclChange;
use helix_replication::controller::commands::BaseCommand;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::delete_acls_response::{DeleteAclsFilterResult, DeleteAclsMatchingAcl};
use kafka_protocol::messages::{ApiKey, DeleteAclsRequest, DeleteAclsResponse};

use super::acl_codec::AclFilter;
use super::create_acls::CHANGE_TIMEOUT;
use crate::handlers::configs::long_texts::Listing;
use crate::handlers::context::Context;
use crate::handlers::response::budget::RESPONSE_TOO_LARGE;
use crate::handlers::response::errors::{self, ApiError};

/// The most memory for ACLs that a response repeats, because several filters select them. It is no part of a
/// shared budget, so that no client can keep an administrator from taking its rights away.
const MAX_REPEATED_BYTES: usize = 8 << 20;

/// What the filters of a request have selected so far.
#[derive(Default)]
struct Selection<'a> {
    acls: BTreeSet<&'a Acl>,
    repeated_bytes: usize,
}

impl<'a> Selection<'a> {
    fn add(&mut self, filter: &AclFilter, all: &'a AclTable) -> Result<Vec<Acl>, ApiError> {
        if self.repeated_bytes > MAX_REPEATED_BYTES {
            return Err(ApiError::new(ResponseError::InvalidRequest, RESPONSE_TOO_LARGE));
        }
        let mut selected = Vec::new();
        for acl in all.iter().filter(|acl| filter.selects(acl)) {
            if !self.acls.insert(acl) {
                self.repeated_bytes += size_of::<DeleteAclsMatchingAcl>()
                    + acl.name.len()
                    + acl.principal.len()
                    + acl.host.len();
            }
            selected.push(Acl { host: filter.host_of(acl).to_owned(), ..acl.clone() });
        }
        Ok(selected)
    }
}

pub(crate) async fn handle(context: &mut Context, request: DeleteAclsRequest) -> DeleteAclsResponse {
    let broker = context.broker();
    let (image, listing) = (broker.image(), Listing::of(context, ApiKey::DeleteAcls));
    let (mut selection, mut results) = (Selection::default(), Vec::new());
    for filter in &request.filters {
        results.push(match broker.config().authorizer.is_on() {
            true => {
                AclFilter::of_delete(filter).and_then(|filter| selection.add(&filter, &image.access().acls))
            }
            false => Err(errors::no_authorizer()),
        });
        // Each filter is compared with all ACLs.
        tokio::task::yield_now().await;
    }
    let removed: Vec<Acl> = selection.acls.into_iter().cloned().collect();
    if !removed.is_empty() {
        let command = BaseCommand::AlterAcls(AclChange { removed, added: Vec::new() });
        if let Err(error) = broker.controller().submit(command, CHANGE_TIMEOUT).await {
            let refused = ApiError::from(&error);
            results.iter_mut().filter(|one| one.is_ok()).for_each(|one| *one = Err(refused.clone()));
        }
    }
    let results = results.into_iter().map(|outcome| match outcome {
        Ok(removed) => {
            let removed = removed.iter().map(|acl| shape(acl, listing)).collect();
            DeleteAclsFilterResult::default().with_error_message(None).with_matching_acls(removed)
        }
        Err(error) => {
            DeleteAclsFilterResult::default().with_error_code(error.code).with_error_message(error.text())
        }
    });
    DeleteAclsResponse::default().with_filter_results(results.collect())
}

fn shape(acl: &Acl, listing: Listing) -> DeleteAclsMatchingAcl {
    DeleteAclsMatchingAcl::default()
        .with_error_message(None)
        .with_resource_type(acl.kind.code())
        .with_resource_name(listing.text(&acl.name))
        .with_pattern_type(acl.pattern.code())
        .with_principal(listing.text(&acl.principal))
        .with_host(listing.text(&acl.host))
        .with_operation(acl.operation.code())
        .with_permission_type(acl.permission.code())
}
