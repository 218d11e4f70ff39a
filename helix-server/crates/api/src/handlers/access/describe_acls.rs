//! DescribeAcls (key 29): the ACLs that a filter selects, by resource.

use std::collections::BTreeMap;

use helix_platform::config::access::authorizer::AuthorizerMode;
use helix_platform::ops::reports::mirror_fields::{is_tagged, tagged};
use helix_platform::security::acl::Acl;
use kafka_protocol::messages::describe_acls_response::{AclDescription, DescribeAclsResource};
use kafka_protocol::messages::{ApiKey, DescribeAclsRequest, DescribeAclsResponse};

use super::acl_codec::AclFilter;
use crate::handlers::configs::long_texts::Listing;
use crate::handlers::context::Context;
use crate::handlers::response::errors::{self, ApiError};

pub(crate) async fn handle(context: &mut Context, request: DescribeAclsRequest) -> DescribeAclsResponse {
    let refused = |error: ApiError| {
        DescribeAclsResponse::default().with_error_code(error.code).with_error_message(error.text())
    };
    if !context.broker().config().authorizer.is_on() {
        return refused(errors::no_authorizer());
    }
    let filter = match AclFilter::of_describe(&request) {
        Ok(filter) => filter,
        Err(error) => return refused(error),
    };
    let (image, listing) = (context.broker().image(), Listing::of(context, ApiKey::DescribeAcls));
    context.reserve_for(image.access().acls.len()).await;
    let mut resources: BTreeMap<_, Vec<AclDescription>> = BTreeMap::new();
    for acl in image.access().acls.iter() {
        tokio::task::consume_budget().await;
        if !filter.selects(acl) {
            continue;
        }
        resources
            .entry((acl.kind, acl.pattern, &acl.name))
            .or_default()
            .push(description(acl, &filter, listing));
    }
    let resources = resources.into_iter().map(|((kind, pattern, name), acls)| {
        DescribeAclsResource::default()
            .with_resource_type(kind.code())
            .with_resource_name(listing.text(name))
            .with_pattern_type(pattern.code())
            .with_acls(acls)
    });
    let mut response = DescribeAclsResponse::default().with_resources(resources.collect());
    if is_tagged(&request.unknown_tagged_fields) {
        let config = context.broker().config();

        response.unknown_tagged_fields = tagged(
            &(config.authorizer_mode == AuthorizerMode::Enforce && !config.allow_everyone_if_no_acl_found),
        );
    }
    response
}

fn description(acl: &Acl, filter: &AclFilter, listing: Listing) -> AclDescription {
    AclDescription::default()
        .with_principal(listing.text(&acl.principal))
        .with_host(listing.text(filter.host_of(acl)))
        .with_operation(acl.operation.code())
        .with_permission_type(acl.permission.code())
}
