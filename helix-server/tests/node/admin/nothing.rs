//! Tests requests about features that Helix lacks. Tools send them to every cluster, and treat "unsupported"
//! as a fault.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::messages::{
    ApiVersionsRequest, ApiVersionsResponse, CreateAclsRequest, CreateAclsResponse, DeleteAclsRequest,
    DeleteAclsResponse, DescribeAclsRequest, DescribeAclsResponse, DescribeClientQuotasRequest,
    DescribeClientQuotasResponse, DescribeTransactionsRequest, DescribeTransactionsResponse,
    DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse, ListTransactionsRequest,
    ListTransactionsResponse, TransactionalId,
};
use kafka_protocol::protocol::StrBytes;

use super::*;

const SECURITY_DISABLED: i16 = 54;

#[tokio::test]
async fn acls_are_refused_because_there_is_no_authorizer() {
    let node = Node::alone(&[]);
    let connection = &mut node.connect().await;
    for version in 1..=3 {
        let request = DescribeAclsRequest::default().with_pattern_type_filter(1);
        let response: DescribeAclsResponse = call(connection, ApiKey::DescribeAcls, version, &request).await;
        assert_eq!((response.error_code, response.resources.len()), (SECURITY_DISABLED, 0));
        let request = CreateAclsRequest::default().with_creations(vec![AclCreation::default(); 2]);
        let response: CreateAclsResponse = call(connection, ApiKey::CreateAcls, version, &request).await;
        let codes: Vec<i16> = response.results.iter().map(|result| result.error_code).collect();
        assert_eq!(codes, [SECURITY_DISABLED; 2]);
        let request = DeleteAclsRequest::default().with_filters(vec![DeleteAclsFilter::default(); 2]);
        let response: DeleteAclsResponse = call(connection, ApiKey::DeleteAcls, version, &request).await;
        let codes: Vec<i16> = response.filter_results.iter().map(|result| result.error_code).collect();
        assert_eq!(codes, [SECURITY_DISABLED; 2]);
    }
    node.end().await;
}

#[tokio::test]
async fn lists_for_missing_features_are_empty() {
    let node = Node::alone(&[]);
    let connection = &mut node.connect().await;
    let request = DescribeClientQuotasRequest::default();
    let quotas: DescribeClientQuotasResponse =
        call(connection, ApiKey::DescribeClientQuotas, 1, &request).await;
    assert_eq!((quotas.error_code, quotas.entries.map(|entries| entries.len())), (NONE, Some(0)));
    let request = DescribeUserScramCredentialsRequest::default().with_users(None);
    let users: DescribeUserScramCredentialsResponse =
        call(connection, ApiKey::DescribeUserScramCredentials, 0, &request).await;
    assert_eq!((users.error_code, users.results.len()), (NONE, 0));
    let request = ListTransactionsRequest::default();
    let transactions: ListTransactionsResponse =
        call(connection, ApiKey::ListTransactions, 1, &request).await;
    assert_eq!((transactions.error_code, transactions.transaction_states.len()), (NONE, 0));
    let ids = ["payments", ""].map(|id| TransactionalId(StrBytes::from_static_str(id))).to_vec();
    let request = DescribeTransactionsRequest::default().with_transactional_ids(ids);
    let transactions: DescribeTransactionsResponse =
        call(connection, ApiKey::DescribeTransactions, 0, &request).await;
    let codes: Vec<i16> = transactions.transaction_states.iter().map(|state| state.error_code).collect();
    let expected = [ResponseError::TransactionalIdNotFound, ResponseError::InvalidRequest];
    assert_eq!(codes, expected.map(|error| error.code()));
    node.end().await;
}

/// Clients learn from this list which features are missing, and then do without them or report it.
#[tokio::test]
async fn unsupported_apis_are_not_listed() {
    let node = Node::alone(&[]);
    let connection = &mut node.connect().await;
    let served: ApiVersionsResponse =
        call(connection, ApiKey::ApiVersions, 0, &ApiVersionsRequest::default()).await;
    let served = |api: ApiKey| served.api_keys.iter().any(|one| one.api_key == api as i16);
    for api in [ApiKey::AddRaftVoter, ApiKey::ReadShareGroupState, ApiKey::WriteShareGroupState] {
        assert!(!served(api), "{api:?}");
    }
    node.end().await;
}
