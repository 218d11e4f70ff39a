//! Tests what listeners ask of their clients, on a whole node: TLS, logins, certificates and ACLs, and that
//! each client is told the addresses of its own listener.

use std::path::Path;

use bytes::Bytes;
use helix_platform::levels::Level;
use helix_platform::ops::http::admin_client::NodeAddress;
use helix_platform::ops::reports::missing_acls;
use helix_platform::security::login::scram::{MIN_ITERATIONS, ScramCredential, ScramHash};
use helix_platform::security::login::users;
use kafka_protocol::messages::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{
    AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse, ApiKey, CreateAclsRequest,
    CreateAclsResponse, CreateTopicsRequest, CreateTopicsResponse, DeleteAclsRequest, DeleteAclsResponse,
    FetchRequest, FetchResponse, InitProducerIdRequest, InitProducerIdResponse, MetadataRequest,
    MetadataResponse, ProduceRequest, ProduceResponse, SaslHandshakeRequest, SaslHandshakeResponse,
    TopicName,
};
use kafka_protocol::protocol::StrBytes;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use crate::support::authority::{Authority, write_certificate};
use crate::support::http::{self, JSON};
use crate::support::logins::{choose, salted, scram, send};
use crate::support::node::{Node, call, free_address, metric_over, response, until, within};
use crate::support::requests::{encoded, framed};

const PASSWORD: &str = "correct horse";
const METADATA_VERSION: i16 = 8;

fn write_users(path: &Path, names: &[&str]) {
    let lines = names.iter().flat_map(|name| {
        ScramHash::ALL.map(|hash| users::line(name, &ScramCredential::new(hash, PASSWORD, MIN_ITERATIONS)))
    });
    std::fs::write(path, lines.collect::<Vec<_>>().join("\n")).unwrap();
}

/// A node with one listener for each protocol, and the files that it uses.
struct Secured {
    node: Node,
    /// The addresses of the listeners PLAINTEXT, SSL, `SASL_PLAINTEXT` and `SASL_SSL`.
    addresses: [String; 4],
    authority: Authority,
    files: tempfile::TempDir,
    _data: tempfile::TempDir,
}

impl Secured {
    fn start() -> Self {
        let (files, data) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let authority = Authority::new();
        write_certificate(files.path(), &authority.sign("node"));
        std::fs::write(files.path().join("ca.crt"), authority.pem()).unwrap();
        write_users(&files.path().join("users"), &["alice"]);
        let addresses = [(); 4].map(|()| free_address());
        let [open, ssl, sasl, sasl_ssl] = &addresses;
        let folder = files.path().display();
        let settings = [
            format!("listeners=PLAINTEXT://{open},SSL://{ssl},SASL_PLAINTEXT://{sasl},SASL_SSL://{sasl_ssl}"),
            format!("ssl.keystore.location={folder}"),
            format!("ssl.truststore.location={folder}"),
            "listener.name.ssl.ssl.client.auth=required".to_owned(),
            "listener.name.ssl.ssl.principal.mapping.rules=RULE:.*CN=client.*/client/".to_owned(),
            "listener.name.sasl_plaintext.sasl.enabled.mechanisms=SCRAM-SHA-256".to_owned(),
            "listener.name.sasl_ssl.sasl.enabled.mechanisms=SCRAM-SHA-512,PLAIN".to_owned(),
            format!("helix.users.file={folder}/users"),
            format!("helix.http.ssl.keystore.location={folder}"),
        ];
        let settings: Vec<&str> = settings.iter().flat_map(|setting| ["--set", setting]).collect();
        let node = Node::start(data.path(), [open, &free_address()], &settings);
        Self { node, addresses, authority, files, _data: data }
    }

    async fn connect(&self, listener: usize) -> TcpStream {
        until("a connection", async || TcpStream::connect(&self.addresses[listener]).await.ok()).await
    }

    async fn connect_tls(
        &self,
        listener: usize,
        client: &TlsConnector,
    ) -> std::io::Result<TlsStream<TcpStream>> {
        let name = ServerName::try_from("localhost").unwrap();
        client.connect(name, self.connect(listener).await).await
    }
}

/// The addresses of all brokers.
async fn told_addresses(connection: &mut (impl AsyncRead + AsyncWrite + Unpin)) -> Vec<String> {
    let request = MetadataRequest::default().with_topics(Some(Vec::new()));
    let metadata: MetadataResponse = call(connection, ApiKey::Metadata, METADATA_VERSION, &request).await;
    metadata.brokers.iter().map(|broker| format!("{}:{}", broker.host, broker.port)).collect()
}

/// The address of the only broker, as soon as the new cluster knows all its listeners.
async fn told_address(connection: &mut (impl AsyncRead + AsyncWrite + Unpin)) -> String {
    until("a broker", async || told_addresses(connection).await.pop()).await
}

#[tokio::test]
async fn each_client_logs_in_and_is_told_the_address_of_its_listener() {
    let secured = Secured::start();
    let [open, ssl, sasl, sasl_ssl] = &secured.addresses;
    assert_eq!(told_address(&mut secured.connect(0).await).await, *open);

    let shown = secured.authority.sign("client");
    let mut connection = secured.connect_tls(1, &secured.authority.client(Some(shown))).await.unwrap();
    assert_eq!(told_address(&mut connection).await, *ssl);

    let mut connection = secured.connect(2).await;
    scram(&mut connection, ScramHash::Sha256, "alice", PASSWORD).await.unwrap();
    assert_eq!(told_address(&mut connection).await, *sasl);

    let client = secured.authority.client(None);
    let mut connection = secured.connect_tls(3, &client).await.unwrap();
    scram(&mut connection, ScramHash::Sha512, "alice", PASSWORD).await.unwrap();
    assert_eq!(told_address(&mut connection).await, *sasl_ssl);
    assert_eq!(choose(&mut connection, "PLAIN").await.0, 34, "without a limit, a client logs in once");

    let mut connection = secured.connect_tls(3, &client).await.unwrap();
    assert_eq!(choose(&mut connection, "PLAIN").await.0, 0);
    send(&mut connection, format!("\0alice\0{PASSWORD}")).await.unwrap();
    assert_eq!(told_address(&mut connection).await, *sasl_ssl);
    secured.node.end().await;
}

/// So that clients can be changed over one by one, without another address.
#[tokio::test]
async fn one_port_can_serve_clients_with_and_without_tls() {
    let (files, data) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let authority = Authority::new();
    write_certificate(files.path(), &authority.sign("node"));
    let address = free_address();
    let settings = [
        format!("listeners=SASL_SSL://{address}"),
        format!("ssl.keystore.location={}", files.path().display()),
        "sasl.enabled.mechanisms=SCRAM-SHA-512".to_owned(),
        "listener.name.sasl_ssl.helix.also.accept=PLAINTEXT".to_owned(),
    ];
    let settings: Vec<&str> = settings.iter().flat_map(|setting| ["--set", setting]).collect();
    let node = Node::start(data.path(), [&address, &free_address()], &settings);
    assert_eq!(told_address(&mut node.connect().await).await, address);
    let name = ServerName::try_from("localhost").unwrap();
    let mut encrypted = authority.client(None).connect(name, node.connect().await).await.unwrap();
    assert_eq!(choose(&mut encrypted, "SCRAM-SHA-512").await.0, 0, "with TLS, a login is needed");
    assert_eq!(node.metric("helix_open{what=\"listeners\"}").await, Some(1.0));
    node.end().await;
}

/// The first release stores a single address for each node, so a cluster at its level does too.
#[tokio::test]
async fn no_client_is_sent_to_another_listener() {
    let directory = tempfile::tempdir().unwrap();
    let [first, second] = [(); 2].map(|()| free_address());
    let listeners = format!("listeners=PLAINTEXT://{first},LOCAL://{second}");
    let protocols = "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,LOCAL:PLAINTEXT";
    let addresses = [first.as_str(), &free_address()];
    let settings = ["--set", &listeners, "--set", protocols];
    let node = Node::of_release(Level::FIRST, directory.path(), addresses, &settings);
    assert_eq!(told_address(&mut node.connect().await).await, first);
    let mut connection = until("a connection", async || TcpStream::connect(&second).await.ok()).await;
    assert_eq!(told_addresses(&mut connection).await, Vec::<String>::new());
    node.end().await;
}

#[tokio::test]
async fn clients_that_do_not_prove_who_they_are_are_disconnected() {
    let secured = Secured::start();
    // A wrong password and an unknown user take the same steps and get the same code.
    for (user, password) in [("alice", "wrong"), ("bob", PASSWORD)] {
        let mut connection = secured.connect(2).await;
        assert_eq!(scram(&mut connection, ScramHash::Sha256, user, password).await, Err(58));
        assert_eq!(within("the end", response(&mut connection)).await, None);
    }
    let mut connection = secured.connect(2).await;
    assert_eq!(choose(&mut connection, "PLAIN").await, (33, 1), "not enabled without TLS");
    assert_eq!(within("the end", response(&mut connection)).await, None);

    let mut connection = secured.connect(2).await;
    let request = MetadataRequest::default().with_topics(Some(Vec::new()));
    let request = framed(ApiKey::Metadata, METADATA_VERSION, &encoded(&request, METADATA_VERSION));
    connection.write_all(&request).await.unwrap();
    assert_eq!(within("the end", response(&mut connection)).await, None);

    let foreign = Authority::new().sign("client");
    let without_rule = secured.authority.sign("other");
    for shown in [None, Some(foreign), Some(without_rule)] {
        let connected = secured.connect_tls(1, &secured.authority.client(shown)).await;
        // With TLS 1.3 the client learns of the refusal only when it reads.
        if let Ok(mut connection) = connected {
            let _broken_already = connection.write_all(&request).await;
            assert_eq!(within("the end", response(&mut connection)).await, None);
        }
    }
    let http = TcpStream::connect(&secured.node.http).await.unwrap();
    let name = ServerName::try_from("localhost").unwrap();
    let http = secured.authority.client(None).connect(name, http).await.unwrap();
    assert_eq!(metric_over(http, "helix_logins_failed_total").await, Some(2.0));
    secured.node.end().await;
}

/// Before version 1 of the handshake, the messages of a login have no request header.
#[tokio::test]
async fn old_clients_can_log_in() {
    let secured = Secured::start();
    let mut connection = secured.connect_tls(3, &secured.authority.client(None)).await.unwrap();
    let request = SaslHandshakeRequest::default().with_mechanism(StrBytes::from_static_str("PLAIN"));
    let answer: SaslHandshakeResponse = call(&mut connection, ApiKey::SaslHandshake, 0, &request).await;
    assert_eq!(answer.error_code, 0);
    let message = format!("\0alice\0{PASSWORD}");
    let length = u32::try_from(message.len()).unwrap();
    connection.write_all(&[&length.to_be_bytes(), message.as_bytes()].concat()).await.unwrap();
    let mut empty = [1; 4];
    within("the answer", tokio::io::AsyncReadExt::read_exact(&mut connection, &mut empty)).await.unwrap();
    assert_eq!(empty, [0; 4]);
    assert_eq!(told_address(&mut connection).await, secured.addresses[3]);
    secured.node.end().await;
}

#[tokio::test]
async fn changed_files_are_in_force_without_a_restart() {
    let secured = Secured::start();
    let old = secured.authority.client(None);
    let mut open = secured.connect_tls(3, &old).await.unwrap();
    scram(&mut open, ScramHash::Sha512, "alice", PASSWORD).await.unwrap();
    let next = Authority::new();
    // A key that doesn't fit leaves the earlier pair in force.
    std::fs::write(secured.files.path().join("tls.key"), next.sign("node").0).unwrap();
    write_users(&secured.files.path().join("users"), &["alice", "bob"]);
    until("the new user", async || {
        let mut connection = secured.connect_tls(3, &old).await.unwrap();
        scram(&mut connection, ScramHash::Sha512, "bob", PASSWORD).await.ok()
    })
    .await;
    write_certificate(secured.files.path(), &next.sign("node"));
    let new = next.client(None);
    let mut connection = until("the new certificate", async || secured.connect_tls(3, &new).await.ok()).await;
    scram(&mut connection, ScramHash::Sha512, "bob", PASSWORD).await.unwrap();
    assert_eq!(told_address(&mut open).await, secured.addresses[3], "open connections stay");
    secured.node.end().await;
}

/// A node that enforces ACLs. Its users are `admin`, who may do anything, and `alice`.
struct Authorized {
    node: Node,
    address: String,
    data: tempfile::TempDir,
    _files: tempfile::TempDir,
}

type Connection = TcpStream;

impl Authorized {
    fn start(more: &[&str]) -> Self {
        let (files, data) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let users = files.path().join("users");
        write_users(&users, &["admin", "alice"]);
        let address = free_address();
        let settings = [
            format!("listeners=SASL_PLAINTEXT://{address}"),
            "sasl.enabled.mechanisms=SCRAM-SHA-256".to_owned(),
            format!("helix.users.file={}", users.display()),
            "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer".to_owned(),
            "super.users=User:admin".to_owned(),
        ];
        let settings = settings.iter().map(String::as_str).chain(more.iter().copied());
        let settings: Vec<&str> = settings.flat_map(|setting| ["--set", setting]).collect();
        let node = Node::start(data.path(), [&address, &free_address()], &settings);
        Self { node, address, data, _files: files }
    }

    async fn log_in(&self, user: &str) -> Connection {
        let mut connection =
            until("a connection", async || TcpStream::connect(&self.address).await.ok()).await;
        scram(&mut connection, ScramHash::Sha256, user, PASSWORD).await.unwrap();
        connection
    }
}

fn topic(name: &'static str) -> TopicName {
    TopicName(StrBytes::from_static_str(name))
}

async fn create_topic(connection: &mut Connection, name: &'static str) -> i16 {
    let new =
        CreatableTopic::default().with_name(topic(name)).with_num_partitions(1).with_replication_factor(1);
    let request = CreateTopicsRequest::default().with_topics(vec![new]).with_timeout_ms(10_000);
    let answer: CreateTopicsResponse = call(connection, ApiKey::CreateTopics, 5, &request).await;
    answer.topics[0].error_code
}

/// The codes of all topics that the client named, or of all that it sees.
async fn metadata(connection: &mut Connection, names: Option<&[&'static str]>) -> Vec<(String, i16)> {
    let named = |name: &&'static str| MetadataRequestTopic::default().with_name(Some(topic(name)));
    let request = MetadataRequest::default()
        .with_allow_auto_topic_creation(true)
        .with_topics(names.map(|names| names.iter().map(named).collect()));
    let answer: MetadataResponse = call(connection, ApiKey::Metadata, METADATA_VERSION, &request).await;
    answer.topics.iter().map(|one| (one.name.as_ref().unwrap().to_string(), one.error_code)).collect()
}

/// Fetches from partition 0 of a topic, in a session if it has an id. Returns the session and the error of
/// each partition in the response.
async fn fetch(
    connection: &mut Connection,
    session: (i32, i32),
    name: Option<&'static str>,
) -> (i32, Vec<i16>) {
    let partition = FetchPartition::default().with_partition(0).with_partition_max_bytes(1000);
    let named = |name| FetchTopic::default().with_topic(topic(name)).with_partitions(vec![partition]);
    let request = FetchRequest::default()
        .with_session_id(session.0)
        .with_session_epoch(session.1)
        .with_max_bytes(1000)
        .with_topics(name.map(named).into_iter().collect());
    let answer: FetchResponse = call(connection, ApiKey::Fetch, 11, &request).await;
    assert_eq!(answer.error_code, 0);
    let partitions = answer.responses.iter().flat_map(|topic| &topic.partitions);
    (answer.session_id, partitions.map(|partition| partition.error_code).collect())
}

async fn change_acl(connection: &mut Connection, create: bool, operation: i8, name: &'static str) {
    if create {
        let acl = AclCreation::default()
            .with_resource_type(2)
            .with_resource_name(StrBytes::from_static_str(name))
            .with_resource_pattern_type(4)
            .with_principal(StrBytes::from_static_str("User:alice"))
            .with_host(StrBytes::from_static_str("*"))
            .with_operation(operation)
            .with_permission_type(3);
        let request = CreateAclsRequest::default().with_creations(vec![acl]);
        let answer: CreateAclsResponse = call(connection, ApiKey::CreateAcls, 3, &request).await;
        assert_eq!(answer.results[0].error_code, 0, "{answer:?}");
    } else {
        let filter = DeleteAclsFilter::default()
            .with_resource_type_filter(2)
            .with_resource_name_filter(Some(StrBytes::from_static_str(name)))
            .with_pattern_type_filter(4)
            .with_principal_filter(None)
            .with_host_filter(None)
            .with_operation(operation)
            .with_permission_type(1);
        let request = DeleteAclsRequest::default().with_filters(vec![filter]);
        let answer: DeleteAclsResponse = call(connection, ApiKey::DeleteAcls, 3, &request).await;
        assert_eq!(answer.filter_results[0].matching_acls.len(), 1, "{answer:?}");
    }
}

const DENIED: i16 = 29;
const READ: i8 = 3;

#[tokio::test]
async fn clients_may_do_what_acls_allow() {
    let authorized = Authorized::start(&[]);
    let mut admin = authorized.log_in("admin").await;
    assert_eq!(create_topic(&mut admin, "orders").await, 0);
    let mut alice = authorized.log_in("alice").await;
    assert_eq!(create_topic(&mut alice, "mine").await, DENIED);
    let of = |name: &str, code| (name.to_owned(), code);
    let named = Some(&["orders", "missing"][..]);
    assert_eq!(metadata(&mut alice, named).await, [of("orders", DENIED), of("missing", DENIED)]);
    assert_eq!(metadata(&mut alice, None).await, []);
    assert_eq!(metadata(&mut admin, None).await, [of("orders", 0)], "the missing topic was not created");
    assert_eq!(fetch(&mut alice, (0, -1), Some("orders")).await.1, [DENIED]);

    change_acl(&mut admin, true, READ, "ord").await;
    assert_eq!(metadata(&mut alice, None).await, [of("orders", 0)]);
    let (session, codes) = fetch(&mut alice, (0, 0), Some("orders")).await;
    assert_eq!(codes, [0]);
    let produce = ProduceRequest::default().with_acks(-1).with_timeout_ms(1000).with_topic_data(vec![
        TopicProduceData::default()
            .with_name(topic("orders"))
            .with_partition_data(vec![PartitionProduceData::default()]),
    ]);
    let answer: ProduceResponse = call(&mut alice, ApiKey::Produce, 9, &produce).await;
    assert_eq!(answer.responses[0].partition_responses[0].error_code, DENIED, "it may only read");

    // An incremental fetch names no partition, and the right is gone.
    change_acl(&mut admin, false, READ, "ord").await;
    assert_eq!(fetch(&mut alice, (session, 1), None).await.1, [DENIED]);
    assert!(authorized.node.metric("helix_access_denied_total").await.unwrap() >= 6.0);
    authorized.node.end().await;
}

#[tokio::test]
async fn reported_denials_deny_nothing() {
    let authorized = Authorized::start(&["helix.authorizer.mode=report"]);
    let mut alice = authorized.log_in("alice").await;
    assert_eq!(create_topic(&mut alice, "mine").await, 0);
    let request = InitProducerIdRequest::default().with_transactional_id(None);
    let answer: InitProducerIdResponse = call(&mut alice, ApiKey::InitProducerId, 4, &request).await;
    assert_eq!(answer.error_code, 0);
    assert!(authorized.node.metric("helix_access_denied_total").await.unwrap() >= 1.0);
    let mut printed = Vec::new();
    missing_acls::run(&NodeAddress::DataDir(authorized.data.path().to_owned()), &mut printed).unwrap();
    let printed = String::from_utf8(printed).unwrap();
    assert!(printed.contains("--add --allow-principal 'User:alice' --operation Create"), "{printed}");
    assert!(printed.contains("--operation IdempotentWrite --cluster"), "{printed}");
    authorized.node.end().await;
}

#[tokio::test]
async fn users_can_be_created_through_the_api() {
    let authorized = Authorized::start(&[]);
    let mut admin = authorized.log_in("admin").await;
    let salt = b"some salt";
    let user = ScramCredentialUpsertion::default()
        .with_name(StrBytes::from_static_str("bob"))
        .with_mechanism(1)
        .with_iterations(4096)
        .with_salt(Bytes::from_static(salt))
        .with_salted_password(salted(ScramHash::Sha256, PASSWORD, salt, 4096).into());
    let request = AlterUserScramCredentialsRequest::default().with_upsertions(vec![user]);
    let alter = async |connection: &mut Connection| {
        let answer: AlterUserScramCredentialsResponse =
            call(connection, ApiKey::AlterUserScramCredentials, 0, &request).await;
        answer.results[0].error_code
    };
    let mut alice = authorized.log_in("alice").await;
    assert_eq!(alter(&mut alice).await, 31);
    // The cluster stores users from level 3 on.
    until("the new user", async || (alter(&mut admin).await == 0).then_some(())).await;
    let mut bob = authorized.log_in("bob").await;
    assert_eq!(metadata(&mut bob, None).await, []);
    let deletion =
        ScramCredentialDeletion::default().with_name(StrBytes::from_static_str("bob")).with_mechanism(1);
    let deletion = AlterUserScramCredentialsRequest::default().with_deletions(vec![deletion]);
    let _deleted: AlterUserScramCredentialsResponse =
        call(&mut admin, ApiKey::AlterUserScramCredentials, 0, &deletion).await;
    let request = MetadataRequest::default().with_topics(Some(Vec::new()));
    let request = framed(ApiKey::Metadata, METADATA_VERSION, &encoded(&request, METADATA_VERSION));
    bob.write_all(&request).await.unwrap();
    bob.flush().await.unwrap();
    assert_eq!(within("the end", response(&mut bob)).await, None, "the session ends with its user");

    // Behind a proxy, every HTTP request comes from the own machine.
    let http = TcpStream::connect(&authorized.node.http).await.unwrap();
    let answer = http::send(http, "POST /admin/recover HTTP/1.0", &[JSON], "{}").await.unwrap().headers;
    assert!(answer.starts_with("HTTP/1.0 404"), "{answer}");
    authorized.node.end().await;
}

/// The settings with which a node uses the certificates in this folder for other nodes.
fn between_nodes(folder: &Path, security: &str) -> Vec<String> {
    let folder = folder.display();
    vec![
        format!("helix.peer.security={security}"),
        format!("helix.peer.ssl.keystore.location={folder}"),
        format!("helix.peer.ssl.truststore.location={folder}"),
    ]
}

/// Sends a frame of the nodes' protocol and returns whether the port answers.
async fn is_answered(mut connection: impl AsyncRead + AsyncWrite + Unpin) -> bool {
    // Any bytes do: a node answers or ends the connection.
    let sent = async {
        connection.write_all(&[b'H'; 64]).await?;
        connection.flush().await?;
        tokio::io::AsyncReadExt::read_u8(&mut connection).await
    };
    within("an answer or the end", sent).await.is_ok()
}

#[tokio::test]
async fn nodes_accept_only_nodes_with_a_certificate() {
    let (files, authority) = (tempfile::tempdir().unwrap(), Authority::new());
    write_certificate(files.path(), &authority.sign("node"));
    std::fs::write(files.path().join("ca.crt"), authority.pem()).unwrap();
    let settings = between_nodes(files.path(), "tls");
    let settings: Vec<&str> = settings.iter().map(String::as_str).collect();
    let (nodes, peers) = Node::cluster_at(&["a", "b", "c"], &settings);
    let mut connection = nodes[0].connect().await;
    assert_eq!(
        until("a topic with three replicas", async || {
            let new = CreatableTopic::default()
                .with_name(topic("t"))
                .with_num_partitions(1)
                .with_replication_factor(3);
            let request = CreateTopicsRequest::default().with_topics(vec![new]).with_timeout_ms(10_000);
            let answer: CreateTopicsResponse = call(&mut connection, ApiKey::CreateTopics, 5, &request).await;
            (answer.topics[0].error_code == 0).then_some(3)
        })
        .await,
        3
    );
    let name = || ServerName::try_from("localhost").unwrap();
    let dial = async || TcpStream::connect(&peers[0]).await.unwrap();
    assert!(!is_answered(dial().await).await, "without TLS");
    for shown in [None, Some(Authority::new().sign("node"))] {
        if let Ok(stream) = authority.client(shown).connect(name(), dial().await).await {
            assert!(!is_answered(stream).await, "without a certificate of the nodes' authority");
        }
    }
    for node in nodes {
        node.end().await;
    }
}
