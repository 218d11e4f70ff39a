//! A node in a process of its own, with its files and its log.

use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;

use helix_platform::security::login::scram::{MIN_ITERATIONS, ScramCredential, ScramHash};
use helix_platform::security::login::users;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{ApiKey, MetadataRequest, MetadataResponse, TopicName};
use kafka_protocol::protocol::StrBytes;
use tempfile::TempDir;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpSocket, TcpStream, UnixStream};

use crate::program::{Ran, run};
use crate::support::authority::{Authority, write_certificate};
use crate::support::logins::scram;
use crate::support::node::{call, free_address, metric_over, response, within};
use crate::support::process::{Process, program};
use crate::support::requests::{encoded, framed};

pub(crate) const HASH: ScramHash = ScramHash::Sha512;
/// A listener with logins on the first port. The users file has `root` and `alice`, with their names as
/// passwords.
pub(crate) const LOGINS: &str = "listeners=SASL_PLAINTEXT://127.0.0.1:{0}\n\
    sasl.enabled.mechanisms=SCRAM-SHA-256,SCRAM-SHA-512\nhelix.users.file=users\n";
/// ACLs, with the super users `root` and the owner of the certificate `root.pem`.
pub(crate) const RIGHTS: &str =
    "authorizer.class.name=StandardAuthorizer\nsuper.users=User:root;User:O=Example,CN=root\n";
pub(crate) const DENIED: i16 = 29;

pub(crate) struct Server {
    pub(crate) authority: Authority,
    /// Two ports for listeners, and that of HTTP.
    pub(crate) ports: [u16; 3],
    process: Option<Process>,
    files: TempDir,
}

impl Server {
    /// Writes the files of a node: `users`, the folder `tls`, and `root.pem`. Commands log in as `root`.
    pub(crate) fn new() -> Self {
        let ports = [(); 3].map(|()| free_address().parse::<SocketAddr>().unwrap().port());
        let server =
            Self { authority: Authority::new(), ports, files: tempfile::tempdir().unwrap(), process: None };
        std::fs::create_dir(server.path().join("tls")).unwrap();
        write_certificate(&server.path().join("tls"), &server.authority.sign("node"));
        server.write("tls/ca.crt", &server.authority.pem());
        let (key, certificate) = server.authority.sign("root");
        server.write("root.pem", &(key + &certificate));
        server.write_users(&[("alice", "alice"), ("root", "root")]);
        server.write("client", "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-512\nsasl.username=root\nsasl.password=root");
        server
    }

    pub(crate) async fn started(properties: &str) -> Self {
        let mut server = Self::new();
        server.start(properties).await;
        server
    }

    pub(crate) fn path(&self) -> &Path {
        self.files.path()
    }

    /// Replaces a file at once. `{0}`, `{1}` and `{2}` stand for the ports.
    pub(crate) fn write(&self, name: &str, text: &str) {
        let with_port = |text: String, number: usize| {
            text.replace(&format!("{{{number}}}"), &self.ports[number].to_string())
        };
        std::fs::write(self.path().join("new"), (0..3).fold(text.to_owned(), with_port)).unwrap();
        std::fs::rename(self.path().join("new"), self.path().join(name)).unwrap();
    }

    pub(crate) fn write_users(&self, passwords: &[(&str, &str)]) {
        let line = |(name, password): &(&str, &str)| {
            users::line(name, &ScramCredential::new(HASH, password, MIN_ITERATIONS)) + "\n"
        };
        self.write("users", &passwords.iter().map(line).collect::<String>());
    }

    pub(crate) fn program(&self, line: &str) -> Command {
        let mut command = program(&line.split(' ').collect::<Vec<_>>());
        command.current_dir(self.path()).env("HELIX_COMMAND_CONFIG", "client");
        command.env("HELIX_BOOTSTRAP", format!("127.0.0.1:{}", self.ports[0]));
        command
    }

    fn configure(&self, properties: &str) {
        self.write("node.properties", &format!("http-listen=127.0.0.1:{{2}}\n{properties}"));
    }

    pub(crate) fn check(&self, properties: &str) -> Ran {
        self.configure(properties);
        self.run("check --config node.properties")
    }

    /// Starts the process, after ending an earlier one.
    pub(crate) fn launch(&mut self, properties: &str) {
        self.kill();
        self.configure(properties);
        self.process = Some(Process::start(&mut self.program("--config node.properties")));
    }

    /// The same, until the node serves clients.
    pub(crate) async fn start(&mut self, properties: &str) {
        self.launch(properties);
        self.logs("ready: Kafka").await;
    }

    pub(crate) async fn metric(&self, name: &str) -> Option<f64> {
        metric_over(UnixStream::connect(self.path().join("helix-data/admin.sock")).await.ok()?, name).await
    }

    /// Waits for a line of the log with this text.
    pub(crate) async fn logs(&mut self, text: &str) -> String {
        self.process.as_mut().unwrap().first_line(&[text]).await
    }

    pub(crate) fn run(&self, line: &str) -> Ran {
        self.run_with(line, "")
    }

    pub(crate) fn run_with(&self, line: &str, input: &str) -> Ran {
        run(&mut self.program(line), input)
    }

    /// Connects to the first listener from this address.
    pub(crate) async fn connect_from(&self, source: &str) -> TcpStream {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind(format!("{source}:0").parse().unwrap()).unwrap();
        socket.connect(SocketAddr::from(([127, 0, 0, 1], self.ports[0]))).await.unwrap()
    }

    pub(crate) async fn connect(&self) -> TcpStream {
        self.connect_from("127.0.0.1").await
    }

    pub(crate) async fn log_in(&self, user: &str, password: &str) -> Result<TcpStream, i16> {
        let mut connection = self.connect().await;
        scram(&mut connection, HASH, user, password).await.map(|()| connection)
    }

    pub(crate) fn kill(&mut self) {
        self.process = None;
    }
}

pub(crate) fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

/// The code for a topic that the client asks for, as a producer does.
pub(crate) async fn describe(connection: &mut (impl AsyncRead + AsyncWrite + Unpin), topic: &str) -> i16 {
    let topic = MetadataRequestTopic::default().with_name(Some(TopicName(text(topic))));
    let request =
        MetadataRequest::default().with_allow_auto_topic_creation(true).with_topics(Some(vec![topic]));
    call::<MetadataResponse>(connection, ApiKey::Metadata, 8, &request).await.topics[0].error_code
}

/// Whether the node answers a request that needs a login.
pub(crate) async fn is_served(connection: &mut (impl AsyncRead + AsyncWrite + Unpin)) -> bool {
    let request = encoded(&MetadataRequest::default().with_topics(Some(Vec::new())), 8);
    connection.write_all(&framed(ApiKey::Metadata, 8, &request)).await.is_ok()
        && within("an answer or the end", response(connection)).await.is_some()
}
