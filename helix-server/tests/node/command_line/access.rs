//! TLS, logins, users and rights.

use std::path::{Path, PathBuf};

use helix_platform::security::login::scram::{MIN_ITERATIONS, ScramCredential, ScramHash};
use helix_platform::security::login::users;
use serde_json::json;

use crate::program::{Ran, run};
use crate::support::authority::{Authority, write_certificate};
use crate::support::node::{Node, free_address, until};
use crate::support::process::program;

const PASSWORD: &str = "correct horse";

/// A node that asks for TLS and a login, with the user `admin`.
struct Secured {
    address: String,
    authority: Authority,
    files: tempfile::TempDir,
    _data: tempfile::TempDir,
    _node: Node,
}

impl Secured {
    async fn start() -> Self {
        Self::start_with(free_address(), "SASL_SSL", &["sasl.enabled.mechanisms=SCRAM-SHA-512,PLAIN"]).await
    }

    async fn start_with(address: String, protocol: &str, more: &[&str]) -> Self {
        let (files, data) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let authority = Authority::new();
        write_certificate(files.path(), &authority.sign("node"));
        std::fs::write(files.path().join("ca.crt"), authority.pem()).unwrap();
        let credential = ScramCredential::new(ScramHash::Sha512, PASSWORD, MIN_ITERATIONS);
        std::fs::write(files.path().join("users"), users::line("admin", &credential)).unwrap();
        let folder = files.path().display();
        let settings = [
            format!("listeners={protocol}://{address}"),
            format!("ssl.keystore.location={folder}"),
            format!("ssl.truststore.location={folder}"),
            format!("helix.users.file={folder}/users"),
            "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer".to_owned(),
            "super.users=User:admin".to_owned(),
        ];
        let settings = settings.iter().map(String::as_str).chain(more.iter().copied());
        let settings: Vec<&str> = settings.flat_map(|setting| ["--set", setting]).collect();
        let node = Node::start(data.path(), [&address, &free_address()], &settings);
        until("a connection", async || tokio::net::TcpStream::connect(&address).await.ok()).await;
        Self { address, authority, files, _data: data, _node: node }
    }

    /// Writes a client's file of properties, as Java reads it.
    fn properties(&self, name: &str, lines: &str) -> PathBuf {
        let path = self.files.path().join(name);
        std::fs::write(&path, lines).unwrap();
        path
    }

    /// Properties with everything that this user needs.
    fn login(&self, mechanism: &str, user: &str, password: &str) -> PathBuf {
        let trusted = self.files.path().join("ca.crt");
        let module = "org.apache.kafka.common.security.scram.ScramLoginModule";
        self.properties(
            &format!("{user}-{mechanism}.properties"),
            &format!(
                "security.protocol=SASL_SSL\nssl.truststore.type=PEM\nssl.truststore.location={}\n\
                 sasl.mechanism={mechanism}\n\
                 sasl.jaas.config={module} required username=\"{user}\" password=\"{password}\";\n",
                trusted.display()
            ),
        )
    }

    fn run(&self, properties: &Path, line: &str, input: &str) -> Ran {
        let cluster = ["--bootstrap", &self.address, "--command-config", properties.to_str().unwrap()];
        let arguments: Vec<&str> = line.split(' ').chain(cluster).collect();
        run(&mut program(&arguments), input)
    }
}

#[tokio::test]
async fn users_log_in_and_need_rights() {
    let node = Secured::start().await;
    let admin = node.login("SCRAM-SHA-512", "admin", PASSWORD);
    node.run(&admin, "topics create orders", "").ok();
    node.run(&admin, "users set alice", "wonderland\n").ok();
    let both = json!([
        {"user": "alice", "mechanism": "SCRAM-SHA-256", "iterations": 8192},
        {"user": "alice", "mechanism": "SCRAM-SHA-512", "iterations": 8192},
    ]);
    assert_eq!(node.run(&admin, "users list --json", "").json(), both);

    for mechanism in ["SCRAM-SHA-512", "PLAIN"] {
        let alice = node.login(mechanism, "alice", "wonderland");
        let refused = node.run(&alice, "topics describe orders", "");
        assert!(!refused.succeeded, "{refused:?}");
    }
    let alice = node.login("SCRAM-SHA-512", "alice", "wonderland");
    let rights = "--allow-principal User:alice --producer --consumer --topic orders --group shop";
    let added = node.run(&admin, &format!("acls add {rights}"), "").ok();
    assert!(added.contains("allow User:alice Write topic orders: added"), "{added}");
    node.run(&alice, "produce orders", "1\n").ok();
    assert_eq!(node.run(&alice, "consume orders", "").ok(), "1\n");
    assert_eq!(node.run(&admin, "acls list --topic orders --json", "").json().as_array().unwrap().len(), 4);

    node.run(&admin, &format!("acls remove {rights}"), "").ok();
    assert_eq!(node.run(&admin, "acls list --json", "").json(), json!([]));
    assert!(node.run(&admin, &format!("acls remove {rights}"), "").error().contains("no ACL"));
    assert!(node.run(&admin, "users delete alise", "").error().contains("did you mean `alice`?"));
    node.run(&admin, "users delete alice", "").ok();
    assert!(node.run(&alice, "topics list", "").error().contains("refuses the login of alice"));
}

#[tokio::test]
async fn a_wrong_client_learns_what_it_lacks() {
    let node = Secured::start().await;
    let error = |lines: &str| {
        let properties = node.properties("client.properties", lines);
        node.run(&properties, "topics list", "").error()
    };
    let trusted = format!("ssl.truststore.location={}\n", node.files.path().join("ca.crt").display());
    let plain = error("");
    assert!(plain.contains("security.protocol=SSL or SASL_SSL"), "{plain}");
    let untrusted = error("security.protocol=SSL");
    assert!(untrusted.contains("ssl.truststore.location"), "{untrusted}");
    let without_login = error(&format!("security.protocol=SSL\n{trusted}"));
    assert!(without_login.contains("sasl."), "{without_login}");
    let wrong = node.login("SCRAM-SHA-512", "admin", "guess");
    let refused = node.run(&wrong, "topics list", "").error();
    assert!(refused.contains("refuses the login of admin"), "{refused}");
    let unsupported = node.login("SCRAM-SHA-256", "admin", PASSWORD);
    let refused = node.run(&unsupported, "topics list", "").error();
    assert!(refused.contains("it accepts SCRAM-SHA-512, PLAIN"), "{refused}");
    assert!(!refused.contains(PASSWORD));

    let without_password = node.properties(
        "environment.properties",
        &format!("security.protocol=SASL_SSL\n{trusted}sasl.mechanism=PLAIN\nsasl.username=admin\n"),
    );
    let arguments =
        ["topics", "list", "-b", &node.address, "--command-config", without_password.to_str().unwrap()];
    run(program(&arguments).env("HELIX_PASSWORD", PASSWORD), "").ok();
}

#[tokio::test]
async fn clients_show_certificates_and_check_names() {
    // The certificate is for 127.0.0.1.
    let address = free_address().replace("127.0.0.1", "127.0.0.2");
    let more = ["ssl.client.auth=required", "ssl.principal.mapping.rules=RULE:.*CN=admin.*/admin/"];
    let node = Secured::start_with(address, "SSL", &more).await;
    let (key, certificate) = node.authority.sign("admin");
    let key_store = node.properties("admin.pem", &(key + &certificate));
    let trusted = format!("ssl.truststore.location={}\n", node.files.path().join("ca.crt").display());
    let run = |lines: &str| {
        let properties =
            node.properties("client.properties", &format!("security.protocol=SSL\n{trusted}{lines}"));
        node.run(&properties, "topics create orders", "")
    };
    let other_name = run("").error();
    assert!(other_name.contains("127.0.0.2"), "{other_name}");
    let any_name = "ssl.endpoint.identification.algorithm=\n";
    let nameless = run(any_name).error();
    assert!(nameless.contains("ssl.keystore.location"), "{nameless}");
    run(&format!("{any_name}ssl.keystore.location={}\n", key_store.display())).ok();
}
