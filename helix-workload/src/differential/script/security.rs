//! DescribeAcls, CreateAcls, DeleteAcls, DescribeClientQuotas, AlterClientQuotas,
//! DescribeUserScramCredentials, AlterUserScramCredentials, SaslHandshake, SaslAuthenticate,
//! ListPartitionReassignments.

use bytes::Bytes;
use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use kafka_protocol::messages::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::messages::describe_client_quotas_request::ComponentData;
use kafka_protocol::messages::describe_user_scram_credentials_request::UserName;
use kafka_protocol::messages::list_partition_reassignments_request::ListPartitionReassignmentsTopics;
use kafka_protocol::messages::{
    AlterClientQuotasRequest, AlterUserScramCredentialsRequest, CreateAclsRequest, DeleteAclsRequest,
    DescribeAclsRequest, DescribeClientQuotasRequest, DescribeUserScramCredentialsRequest,
    ListPartitionReassignmentsRequest, SaslAuthenticateRequest, SaslHandshakeRequest,
};

use super::super::case::{Case, call};
use super::common::{Timestamps, text, topic};

/// Matches any resource, pattern, operation or permission in filters.
const ANY: i8 = 1;

/// Allows every operation on every resource to clients from this address.
pub(super) fn allow_all_from(host: &str) -> Case {
    let resources = [(2, "*"), (3, "*"), (4, "kafka-cluster"), (5, "*")];
    let acls = resources.map(|(kind, name)| acl(host, kind, name));
    let request = CreateAclsRequest::default().with_creations(acls.to_vec());
    call("everything for one address", 3, request)
}

/// Allows every operation on one resource to clients from this address.
pub(super) fn acl(host: &str, kind: i8, name: &str) -> AclCreation {
    const ALL: i8 = 2;
    const ALLOW: i8 = 3;
    const LITERAL: i8 = 3;
    AclCreation::default()
        .with_resource_type(kind)
        .with_resource_name(text(name))
        .with_resource_pattern_type(LITERAL)
        .with_principal(text("User:ANONYMOUS"))
        .with_host(text(host))
        .with_operation(ALL)
        .with_permission_type(ALLOW)
}

pub(super) fn all_acls() -> DescribeAclsRequest {
    DescribeAclsRequest::default()
        .with_resource_type_filter(ANY)
        .with_pattern_type_filter(ANY)
        .with_resource_name_filter(None)
        .with_principal_filter(None)
        .with_host_filter(None)
        .with_operation(ANY)
        .with_permission_type(ANY)
}

pub(super) fn describe_acls(version: i16, _: &Timestamps) -> Vec<Case> {
    vec![call("all", version, all_acls())]
}

pub(super) fn create_acls(version: i16, _: &Timestamps) -> Vec<Case> {
    let creation = AclCreation::default()
        .with_resource_type(2)
        .with_resource_name(text("orders"))
        .with_resource_pattern_type(3)
        .with_principal(text("User:alice"))
        .with_host(text("*"))
        .with_operation(3)
        .with_permission_type(3);
    let some = |count| CreateAclsRequest::default().with_creations(vec![creation.clone(); count]);
    vec![call("two", version, some(2)), call("none", version, some(0))]
}

pub(super) fn delete_acls(version: i16, _: &Timestamps) -> Vec<Case> {
    let filter = DeleteAclsFilter::default()
        .with_resource_type_filter(ANY)
        .with_pattern_type_filter(ANY)
        .with_resource_name_filter(None)
        .with_principal_filter(None)
        .with_host_filter(None)
        .with_operation(ANY)
        .with_permission_type(ANY);
    let some = |count| DeleteAclsRequest::default().with_filters(vec![filter.clone(); count]);
    vec![call("two", version, some(2)), call("none", version, some(0))]
}

pub(super) fn describe_client_quotas(version: i16, _: &Timestamps) -> Vec<Case> {
    let component = |entity: &str, match_type: i8, name: Option<&str>| {
        ComponentData::default()
            .with_entity_type(text(entity))
            .with_match_type(match_type)
            .with_match(name.map(text))
    };
    let some = |what: &str, components: Vec<ComponentData>| {
        call(what, version, DescribeClientQuotasRequest::default().with_components(components))
    };
    vec![
        some("all", Vec::new()),
        some("a user", vec![component("user", 0, Some("alice"))]),
        some("all named users", vec![component("user", 2, None)]),
        some("no type", vec![component("", 2, None)]),
        some("unknown type", vec![component("group", 2, None)]),
        some("unknown match", vec![component("user", 9, None)]),
        some("a user twice", vec![component("user", 1, None), component("user", 2, None)]),
        some("exact match without a name", vec![component("user", 0, None)]),
        some("default with a name", vec![component("user", 1, Some("alice"))]),
        some("ip and user", vec![component("ip", 2, None), component("user", 2, None)]),
    ]
}

pub(super) fn alter_client_quotas(version: i16, _: &Timestamps) -> Vec<Case> {
    let entity = |parts: &[(&str, Option<&str>)]| {
        let part = |(kind, name): &(&str, Option<&str>)| {
            EntityData::default().with_entity_type(text(kind)).with_entity_name(name.map(text))
        };
        parts.iter().map(part).collect::<Vec<_>>()
    };
    let set = |what: &str, parts: &[(&str, Option<&str>)], key: &str, value: f64| {
        let operation = OpData::default().with_key(text(key)).with_value(value);
        let entry = EntryData::default().with_entity(entity(parts)).with_ops(vec![operation]);
        call(what, version, AlterClientQuotasRequest::default().with_entries(vec![entry]))
    };
    let remove = |what: &str, parts: &[(&str, Option<&str>)], key: &str| {
        let operation = OpData::default().with_key(text(key)).with_remove(true);
        let entry = EntryData::default().with_entity(entity(parts)).with_ops(vec![operation]);
        call(what, version, AlterClientQuotasRequest::default().with_entries(vec![entry]))
    };
    let find = |what: &str, components: &[(&str, i8, Option<&str>)], strict: bool| {
        let component = |(kind, match_type, name): &(&str, i8, Option<&str>)| {
            ComponentData::default()
                .with_entity_type(text(kind))
                .with_match_type(*match_type)
                .with_match(name.map(text))
        };
        let components = components.iter().map(component).collect();
        let request = DescribeClientQuotasRequest::default().with_components(components);
        call(what, 1, request.with_strict(strict))
    };
    let quota = "consumer_byte_rate";
    let carol = [("user", Some("carol"))];
    let both = [("user", Some("carol")), ("client-id", Some("app"))];
    vec![
        set("a user", &carol, quota, 1e9),
        set("a user and a client id", &both, "request_percentage", 12.5),
        set("every address", &[("ip", None)], "connection_creation_rate", 1e6),
        set("no entity", &[], quota, 1e9),
        set("unknown type", &[("group", None)], quota, 1e9),
        set("empty name", &[("user", Some(""))], quota, 1e9),
        set("ip and user", &[("ip", None), ("user", None)], quota, 1e9),
        set("a quota of clients for an address", &[("ip", None)], quota, 1e9),
        set("unknown quota", &carol, "speed", 1e9),
        set("no whole number", &carol, quota, 1.5),
        find("the user is listed", &carol.map(|(kind, name)| (kind, 0, name)), true)
            .until("entries[0].values[consumer_byte_rate].value", "1000000000.0"),
        find("with a client id", &[("user", 0, Some("carol")), ("client-id", 2, None)], true),
        find("nobody's default", &[("user", 1, None)], false),
        find("addresses", &[("ip", 2, None)], false),
        remove("a quota that is not set", &carol, "producer_byte_rate"),
        remove("the user's", &carol, quota),
        remove("that of both", &both, "request_percentage"),
        remove("that of addresses", &[("ip", None)], "connection_creation_rate"),
    ]
}

pub(super) fn describe_user_scram_credentials(version: i16, _: &Timestamps) -> Vec<Case> {
    let some = |what: &str, names: Option<&[&str]>| {
        let user = |name: &&str| UserName::default().with_name(text(name));
        let users = names.map(|names| names.iter().map(user).collect());
        call(what, version, DescribeUserScramCredentialsRequest::default().with_users(users))
    };
    vec![
        some("all", None),
        some("no users", Some(&[])),
        some("unknown user", Some(&["alice"])),
        some("the same user twice", Some(&["alice", "alice"])),
    ]
}

pub(super) fn alter_user_scram_credentials(version: i16, _: &Timestamps) -> Vec<Case> {
    let deletion = |name: &str| ScramCredentialDeletion::default().with_name(text(name)).with_mechanism(2);
    let upsertion = |name: &str, mechanism: i8, iterations: i32| {
        ScramCredentialUpsertion::default()
            .with_name(text(name))
            .with_mechanism(mechanism)
            .with_iterations(iterations)
            .with_salt(Bytes::from_static(b"salt"))
            .with_salted_password(Bytes::from_static(b"salted password"))
    };
    let set = |what: &str, upsertions: Vec<ScramCredentialUpsertion>| {
        call(what, version, AlterUserScramCredentialsRequest::default().with_upsertions(upsertions))
    };
    let delete = |what: &str, names: &[&str]| {
        let deletions = names.iter().map(|name| deletion(name)).collect();
        call(what, version, AlterUserScramCredentialsRequest::default().with_deletions(deletions))
    };
    vec![
        set("too few iterations", vec![upsertion("bob", 2, 4095)]),
        set("too many iterations", vec![upsertion("bob", 2, 16_385)]),
        set("unknown mechanism", vec![upsertion("bob", 3, 4096)]),
        set("no name", vec![upsertion("", 2, 4096)]),
        set("the same credential twice", vec![upsertion("bob", 2, 4096), upsertion("bob", 2, 4096)]),
        set("two users", vec![upsertion("bob", 2, 4096), upsertion("carol", 2, 4096)]),
        call("both are listed", 0, DescribeUserScramCredentialsRequest::default().with_users(None))
            .until("results[carol].error_code", "0"),
        delete("one unknown user", &["bob", "carol", "nobody"]),
        delete("nobody is left", &["bob"]),
    ]
}

/// On a listener without logins.
pub(super) fn sasl_handshake(version: i16, _: &Timestamps) -> Vec<Case> {
    vec![call("no login is due", version, SaslHandshakeRequest::default().with_mechanism(text("PLAIN")))]
}

/// The same.
pub(super) fn sasl_authenticate(version: i16, _: &Timestamps) -> Vec<Case> {
    let message = Bytes::from_static(b"message");
    vec![call("no login is due", version, SaslAuthenticateRequest::default().with_auth_bytes(message))]
}

pub(super) fn list_partition_reassignments(version: i16, _: &Timestamps) -> Vec<Case> {
    let some = |what: &str, topics: Option<Vec<ListPartitionReassignmentsTopics>>| {
        let request = ListPartitionReassignmentsRequest::default().with_timeout_ms(30_000);
        call(what, version, request.with_topics(topics))
    };
    let of = |name: &str| {
        ListPartitionReassignmentsTopics::default().with_name(topic(name)).with_partition_indexes(vec![0, 99])
    };
    vec![
        some("all", None),
        some("a topic", Some(vec![of("orders")])),
        some("unknown topic", Some(vec![of("nowhere")])),
    ]
}
