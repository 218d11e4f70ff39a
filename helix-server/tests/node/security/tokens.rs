//! Tests logins with the tokens of an identity provider, on a whole node.

use std::cell::Cell;
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{
    ApiKey, MetadataRequest, MetadataResponse, ProduceRequest, ProduceResponse, TopicName,
};
use kafka_protocol::protocol::StrBytes;
use rustls::pki_types::ServerName;
use serde_json::json;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use crate::support::authority::{Authority, write_certificate};
use crate::support::logins::{choose, send};
use crate::support::node::{Node, call, free_address, until};
use crate::support::provider::Provider;
use crate::support::records::{batch, record};

const TOPIC: TopicName = TopicName(StrBytes::from_static_str("orders"));
/// What the clients write before and after each change of the keys.
const MESSAGES_BETWEEN: u32 = 50;

/// Publishes the keys of these providers as those of one.
fn publish(providers: &[&Provider], file: &Path) {
    let keys: Vec<_> = providers.iter().map(|provider| provider.keys()["keys"][0].clone()).collect();
    let written = file.with_extension("new");
    std::fs::write(&written, json!({ "keys": keys }).to_string()).unwrap();
    std::fs::rename(written, file).unwrap();
}

/// A token of this user that is valid for an hour.
fn token(provider: &Provider, user: &str) -> String {
    let now_s = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs();
    provider.sign(&json!({ "preferred_username": user, "aud": "kafka", "exp": now_s + 3600 }))
}

async fn log_in(connection: &mut TlsStream<TcpStream>, token: &str) -> Result<String, i16> {
    assert_eq!(choose(connection, "OAUTHBEARER").await.0, 0);
    send(connection, format!("n,,\x01auth=Bearer {token}\x01\x01")).await
}

/// A node that accepts tokens, and the files that it uses.
struct Relying {
    node: Node,
    address: String,
    client: TlsConnector,
    /// Where the provider publishes its keys.
    keys: PathBuf,
    _files: tempfile::TempDir,
    _data: tempfile::TempDir,
}

impl Relying {
    /// On this provider.
    fn on(provider: &Provider) -> Self {
        let (files, data) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let authority = Authority::new();
        write_certificate(files.path(), &authority.sign("node"));
        let keys = files.path().join("keys.json");
        publish(&[provider], &keys);
        let address = free_address();
        let settings = [
            format!("listeners=SASL_SSL://{address}"),
            format!("ssl.keystore.location={}", files.path().display()),
            "sasl.enabled.mechanisms=OAUTHBEARER".to_owned(),
            format!("sasl.oauthbearer.jwks.endpoint.url=file://{}", keys.display()),
            "sasl.oauthbearer.expected.audience=kafka".to_owned(),
            "sasl.oauthbearer.allow.unverified.issuer=true".to_owned(),
            "sasl.oauthbearer.sub.claim.name=preferred_username".to_owned(),
        ];
        let settings: Vec<&str> = settings.iter().flat_map(|setting| ["--set", setting]).collect();
        let node = Node::start(data.path(), [&address, &free_address()], &settings);
        Self { node, address, client: authority.client(None), keys, _files: files, _data: data }
    }

    async fn connect(&self) -> TlsStream<TcpStream> {
        let socket = until("a connection", async || TcpStream::connect(&self.address).await.ok()).await;
        self.client.connect(ServerName::try_from("localhost").unwrap(), socket).await.unwrap()
    }

    /// Logs in as alice on a connection of its own.
    async fn log_in(&self, provider: &Provider) -> Result<TlsStream<TcpStream>, i16> {
        let mut connection = self.connect().await;
        log_in(&mut connection, &token(provider, "alice")).await.map(|_| connection)
    }
}

#[tokio::test]
async fn clients_log_in_with_tokens() {
    let provider = Provider::new("first");
    let relying = Relying::on(&provider);
    let mut connection = relying.log_in(&provider).await.unwrap();
    let request = MetadataRequest::default().with_topics(Some(Vec::new()));
    let _served: MetadataResponse = call(&mut connection, ApiKey::Metadata, 8, &request).await;
    // Whoever holds a token of another user must not take over the connection.
    assert_eq!(log_in(&mut connection, &token(&provider, "bob")).await, Err(58));
    assert_eq!(relying.log_in(&Provider::new("first")).await.err(), Some(58), "signed by somebody else");
    relying.node.end().await;
}

/// Creates the topic.
async fn await_topic(connection: &mut TlsStream<TcpStream>) {
    let topic = MetadataRequestTopic::default().with_name(Some(TOPIC));
    let request =
        MetadataRequest::default().with_topics(Some(vec![topic])).with_allow_auto_topic_creation(true);
    until("a leader of the topic", async || {
        let metadata: MetadataResponse = call(connection, ApiKey::Metadata, 8, &request).await;
        let mut partitions = metadata.topics.iter().flat_map(|topic| &topic.partitions);
        partitions.any(|partition| partition.error_code == 0).then_some(())
    })
    .await;
}

/// Writes a message. Returns the code.
async fn write(connection: &mut TlsStream<TcpStream>) -> i16 {
    let data = PartitionProduceData::default().with_records(Some(batch(&[record(0, 0, None)])));
    let topic = TopicProduceData::default().with_name(TOPIC).with_partition_data(vec![data]);
    let request =
        ProduceRequest::default().with_acks(-1).with_timeout_ms(30_000).with_topic_data(vec![topic]);
    let answer: ProduceResponse = call(connection, ApiKey::Produce, 9, &request).await;
    answer.responses[0].partition_responses[0].error_code
}

/// As providers do it: they publish a new key before they sign with it, and withdraw the old one afterwards.
#[tokio::test]
async fn no_message_fails_while_the_provider_replaces_its_keys() {
    let (first, second) = (Provider::new("first"), Provider::new("second"));
    let relying = Relying::on(&first);
    await_topic(&mut relying.log_in(&first).await.unwrap()).await;
    let (signs, written, is_done) = (Cell::new(&first), Cell::new(0), Cell::new(false));
    // Each message comes with a new login.
    let client = async || {
        while !is_done.get() {
            let mut connection = relying.log_in(signs.get()).await.expect("a login");
            assert_eq!(write(&mut connection).await, 0);
            written.set(written.get() + 1);
        }
    };
    let await_messages = async || {
        let expected = written.get() + MESSAGES_BETWEEN;
        until("messages", async || (written.get() >= expected).then_some(())).await;
    };
    let provider = async {
        await_messages().await;
        publish(&[&first, &second], &relying.keys);
        until("the new key", async || relying.log_in(&second).await.ok()).await;
        signs.set(&second);
        await_messages().await;
        publish(&[&second], &relying.keys);
        await_messages().await;
        is_done.set(true);
    };
    tokio::join!(client(), client(), client(), provider);
    relying.node.end().await;
}
