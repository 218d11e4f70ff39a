//! Java's keystores, and the PLAIN users of `sasl.jaas.config`.

use super::server::Server;
use crate::program::assert_has;

const BROKER: &str = include_str!("../../stores/server.properties");
const CLIENT: &str = include_str!("../../stores/client.properties");
const OPT_IN: &str = "helix.sasl.jaas.users.enable";

fn with_stores() -> Server {
    let server = Server::new();
    for file in std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/stores")).unwrap() {
        let file = file.unwrap();
        std::fs::copy(file.path(), server.path().join(file.file_name())).unwrap();
    }
    server
}

/// Whether a command with these properties gets in. Any failure must be that of the login.
fn logs_in(server: &Server, client: &str, port: usize) -> bool {
    server.write("client", client);
    let mut command = server.program("topics list");
    let ran = command.env("HELIX_BOOTSTRAP", format!("127.0.0.1:{}", server.ports[port])).output().unwrap();
    let said = String::from_utf8_lossy(&ran.stderr);
    assert!(ran.status.success() || said.contains("refuses the login"), "{said}");
    assert!(!said.contains("-secret") && !said.contains("store"), "{said}");
    ran.status.success()
}

#[tokio::test]
async fn the_files_of_a_kafka_broker_and_its_client_work_unchanged() {
    let mut server = with_stores();
    let shown = server.check(BROKER).ok();
    assert!(!shown.contains("-secret"), "{shown}");
    server.start(BROKER).await;
    assert!(logs_in(&server, CLIENT, 0));
    let described = server.run("configs describe --broker 1 --all").ok();
    assert!(!described.contains("-secret"), "{described}");
    assert!(!logs_in(&server, &CLIENT.replace("admin-secret", "alice-secret"), 0));
    assert!(!logs_in(&server, &CLIENT.replace("=PLAIN", "=SCRAM-SHA-512"), 0));
    server.start(BROKER).await;
    assert!(logs_in(&server, CLIENT, 0), "after a restart");
}

#[tokio::test]
async fn a_node_that_has_run_without_its_jaas_users_needs_an_opt_in() {
    let mut server = with_stores();
    server.start(&format!("{BROKER}{OPT_IN}=false")).await;
    assert!(!logs_in(&server, CLIENT, 0));
    assert_has(server.check(BROKER).ok(), &format!("{OPT_IN}=true"));
    server.start(BROKER).await;
    assert!(!logs_in(&server, CLIENT, 0));
    server.start(&format!("{BROKER}{OPT_IN}=true")).await;
    assert!(logs_in(&server, CLIENT, 0));
}

#[tokio::test]
async fn jaas_users_count_on_their_own_listener_and_yield_to_the_users_file() {
    let mut server = with_stores();
    let node = "listeners=A://127.0.0.1:{0},B://127.0.0.1:{1}\nlistener.security.protocol.map=A:SASL_SSL,B:SASL_SSL\n\
        ssl.keystore.location=node-no-password.p12\nsasl.enabled.mechanisms=PLAIN\nhelix.users.file=users\n\
        helix.sasl.jaas.users.enable=true\n\
        sasl.jaas.config=PlainLoginModule required user_admin=\"admin-secret\";\n\
        listener.name.a.plain.sasl.jaas.config=PlainLoginModule required user_admin=\"admin-secret\" user_alice=\"alice-secret\";";
    server.start(node).await;
    assert!(logs_in(&server, CLIENT, 0) && !logs_in(&server, CLIENT, 1));
    assert!(!logs_in(&server, &CLIENT.replace("admin", "alice"), 0));
    assert!(logs_in(&server, &CLIENT.replace("admin", "alice").replace("alice-secret", "alice"), 0));
}

#[tokio::test]
async fn commands_show_a_keystore_and_nodes_follow_a_replaced_one() {
    let mut server = with_stores();
    let stores = "ssl.keystore.password=store-secret\nssl.key.password=key-secret\n\
        ssl.truststore.location=trust.jks\nssl.truststore.password=store-secret\n";
    std::fs::copy(server.path().join("root.pem"), server.path().join("own")).unwrap();
    let node = "listeners=SSL://127.0.0.1:{0}\nssl.client.auth=required\nssl.keystore.location=own";
    server.start(&format!("{stores}{node}")).await;
    server.write("client", &format!("{stores}security.protocol=SSL\nssl.keystore.location=node.jks"));
    assert_has(server.run("topics list").failure(), "not trusted");
    std::fs::rename(server.path().join("node-pkcs12.jks"), server.path().join("own")).unwrap();
    server.logs("using the changed certificates").await;
    server.run("topics list").ok();
}

#[test]
fn a_wrong_password_is_named_and_not_shown() {
    let server = with_stores();
    let node = format!(
        "{BROKER}helix.peer.security=tls\nhelix.peer.ssl.keystore.location=node.jks\n\
         helix.peer.ssl.truststore.location=trust.jks\nhelix.http.ssl.keystore.location=node.jks\n\
         helix.peer.ssl.key.password=key-secret\nhelix.http.ssl.key.password=key-secret\n"
    );
    assert!(!server.check(&node).ok().contains("-secret"));
    for name in [
        "ssl.keystore.password",
        "ssl.key.password",
        "helix.peer.ssl.keystore.password",
        "helix.peer.ssl.truststore.password",
        "helix.http.ssl.key.password",
    ] {
        let said = format!("{:?}", server.check(&format!("{node}{name}=wrong-secret")));
        assert!(said.contains(&format!(": {name} is wrong")) && !said.contains("-secret"), "{said}");
    }
}

#[tokio::test]
async fn a_placeholder_is_no_password_and_no_command_pretends_to_change_a_jaas_user() {
    let mut server = with_stores();
    server.start(&BROKER.replace("alice-secret", "${env:PW}")).await;
    assert!(!logs_in(&server, &CLIENT.replace("admin-secret", "${env:PW}").replace("admin", "alice"), 0));
    assert!(logs_in(&server, CLIENT, 0));
    assert_has(server.run_with("users set admin", "new").failure(), "sasl.jaas.config has this user");
}

#[tokio::test]
async fn jaas_users_count_on_the_founders_of_a_cluster_but_not_on_a_disk_that_joins_it() {
    let mut servers = [(); 3].map(|()| with_stores());
    let peers = (1..).zip(&servers).map(|(id, it)| format!("{id}@127.0.0.1:{}", it.ports[1]));
    let peers = Vec::from_iter(peers).join(",");
    let node = |id: usize| {
        format!(
            "node.id={id}\npeers={peers}\nhelix.peer.security=plain\nreplace-disk=now\n\
             listeners=SASL_SSL://127.0.0.1:{{0}}\n\
             ssl.keystore.location=node-no-password.p12\nsasl.enabled.mechanisms=PLAIN\n\
             listener.name.sasl_ssl.plain.sasl.jaas.config=PlainLoginModule required user_admin=\"admin-secret\";"
        )
    };
    (1..).zip(&mut servers).for_each(|(id, server)| server.launch(&node(id)));
    for server in &mut servers {
        server.logs("ready: Kafka").await;
    }
    let last = &mut servers[2];
    assert!(logs_in(last, CLIENT, 0));
    last.kill();
    std::fs::remove_dir_all(last.path().join("helix-data")).unwrap();
    last.start(&node(3)).await;
    assert!(!logs_in(last, CLIENT, 0));
    last.start(&format!("{}\n{OPT_IN}=true", node(3))).await;
    assert!(logs_in(last, CLIENT, 0));
}
