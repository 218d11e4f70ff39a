//! Rights in requests with very many items or very long names, on a node with many ACLs.

use kafka_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use kafka_protocol::messages::{
    AddPartitionsToTxnRequest, AddPartitionsToTxnResponse, ApiKey, CreateAclsRequest, CreateAclsResponse,
    DeleteAclsRequest, DeleteAclsResponse, FetchRequest, FetchResponse, MetadataRequest, MetadataResponse,
    OffsetFetchRequest, OffsetFetchResponse,
};
use tokio::net::TcpStream;

use super::server::{DENIED, LOGINS, RIGHTS, Server, text};
use crate::support::node::call;

const ITEMS: i32 = 100_000;
const OTHER_USERS: usize = 10_000;

/// Alice may use the topics, groups and transactional ids that begin with `a`. Many others may use all topics.
async fn logged_in(user: &str) -> (Server, TcpStream) {
    let server = Server::started(&format!("{LOGINS}{RIGHTS}")).await;
    let allow = |user: &str, kind, name| {
        AclCreation::default()
            .with_resource_type(kind)
            .with_resource_name(text(name))
            .with_resource_pattern_type(if name == "*" { 3 } else { 4 })
            .with_principal(text(&format!("User:{user}")))
            .with_host(text("*"))
            .with_operation(2)
            .with_permission_type(3)
    };
    let others = (0..OTHER_USERS).map(|user| allow(&user.to_string(), 2, "*"));
    let request = CreateAclsRequest::default()
        .with_creations(others.chain([2, 3, 5].map(|kind| allow("alice", kind, "a"))).collect());
    let mut root = server.log_in("root", "root").await.unwrap();
    let response: CreateAclsResponse = call(&mut root, ApiKey::CreateAcls, 1, &request).await;
    assert_eq!(response.results[0].error_code, 0);
    let connection = server.log_in(user, user).await.unwrap();
    (server, connection)
}

#[tokio::test]
async fn many_allowed_and_denied_names_are_answered() {
    let (_server, mut alice) = logged_in("alice").await;
    let names = (0..ITEMS / 2).flat_map(|number| [format!("a{number}"), format!("b{number}")]);
    let topics = names.map(|name| MetadataRequestTopic::default().with_name(Some(text(&name).into())));
    let request =
        MetadataRequest::default().with_allow_auto_topic_creation(false).with_topics(Some(topics.collect()));
    let response: MetadataResponse = call(&mut alice, ApiKey::Metadata, 8, &request).await;
    assert_eq!(response.topics.iter().filter(|topic| topic.error_code == DENIED).count(), ITEMS as usize / 2);

    let groups = [("b", "w"), ("a", "x"), ("aa", "y"), ("a", "z")].map(|(group, topic)| {
        let topic = OffsetFetchRequestTopics::default().with_name(text(topic).into());
        OffsetFetchRequestGroup::default().with_group_id(text(group).into()).with_topics(Some(vec![topic]))
    });
    let request = OffsetFetchRequest::default().with_groups(groups.into());
    let response: OffsetFetchResponse = call(&mut alice, ApiKey::OffsetFetch, 8, &request).await;
    let denied =
        response.groups[..3].iter().map(|group| (group.group_id.as_str(), group.topics[0].name.as_str()));
    assert_eq!(Vec::from_iter(denied), [("a", "x"), ("aa", "y"), ("a", "z")]);
}

#[tokio::test]
async fn a_long_name_with_many_partitions_is_answered() {
    let (_server, mut alice) = logged_in("alice").await;
    let name = text(&"b".repeat(4 << 20));
    let topic = AddPartitionsToTxnTopic::default()
        .with_name(name.clone().into())
        .with_partitions((0..ITEMS).collect());
    let request = AddPartitionsToTxnRequest::default()
        .with_v3_and_below_transactional_id(text("a").into())
        .with_v3_and_below_topics(vec![topic]);
    let response: AddPartitionsToTxnResponse =
        call(&mut alice, ApiKey::AddPartitionsToTxn, 3, &request).await;
    assert_eq!(
        response.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code,
        DENIED
    );

    let partitions = (0..ITEMS).map(|number| FetchPartition::default().with_partition(number));
    let topic = FetchTopic::default().with_topic(name.into()).with_partitions(partitions.collect());
    let response: FetchResponse =
        call(&mut alice, ApiKey::Fetch, 12, &FetchRequest::default().with_topics(vec![topic])).await;
    assert_eq!((response.responses.len(), response.responses[0].partitions[0].error_code), (1, DENIED));
}

#[tokio::test]
async fn filters_repeat_a_limited_number_of_acls() {
    const INVALID_REQUEST: i16 = 42;
    let (_server, mut root) = logged_in("root").await;
    let filter = DeleteAclsFilter::default()
        .with_resource_type_filter(2)
        .with_resource_name_filter(Some(text("*")))
        .with_principal_filter(None)
        .with_host_filter(None)
        .with_operation(1)
        .with_permission_type(1);
    let request = DeleteAclsRequest::default().with_filters(vec![filter; 20]);
    let results = call::<DeleteAclsResponse>(&mut root, ApiKey::DeleteAcls, 1, &request).await.filter_results;
    assert_eq!((results[1].matching_acls.len(), results[19].error_code), (OTHER_USERS, INVALID_REQUEST));
}
