//! The names of certificates, and certificates that are unfit for their use.

use std::io::ErrorKind;
use std::process::Command;

use rcgen::{BasicConstraints, CertificateParams, DnType, DnValue, ExtendedKeyUsagePurpose, IsCa};
use tokio::net::TcpStream;
use tokio_rustls::client::TlsStream;

use super::server::{DENIED, RIGHTS, Server, describe, is_served};
use crate::program::run;
use crate::support::authority::{Authority, write_certificate};

const CERTIFICATES: &str = "listeners=SSL://127.0.0.1:{0}\nssl.keystore.location=tls\nssl.truststore.location=tls\nssl.client.auth=required\n";
const CLIENT: &str =
    "security.protocol=SSL\nssl.truststore.location=tls/ca.crt\nssl.keystore.location=root.pem\n";

async fn started(more: &str) -> Server {
    let server = Server::started(&format!("{CERTIFICATES}{more}")).await;
    server.write("client", CLIENT);
    server
}

async fn connect(server: &Server, shown: (String, String)) -> TlsStream<TcpStream> {
    server
        .authority
        .client(Some(shown))
        .connect("localhost".try_into().unwrap(), server.connect().await)
        .await
        .unwrap()
}

fn with_email(params: &mut CertificateParams) {
    let email = DnType::CustomDnType(vec![1, 2, 840, 113_549, 1, 9, 1]);
    params.distinguished_name.push(email, DnValue::Ia5String("c@x".try_into().unwrap()));
}

#[tokio::test]
async fn rules_apply_in_kafkas_spelling_and_in_that_of_earlier_releases() {
    let server = started(RIGHTS).await;
    let mut carol = connect(&server, server.authority.sign_with("carol", with_email)).await;
    for (topic, email) in [("kafka", "1.2.840.113549.1.9.1=#1603634078"), ("earlier", "EMAIL=c@x")] {
        let rule = format!("--operation All --topic {topic}");
        server.run(&format!("topics create {topic}")).ok();
        assert_eq!(describe(&mut carol, topic).await, DENIED);
        server.run(&format!("acls add --allow-principal {email},O=Example,CN=carol {rule}")).ok();
        assert_eq!(describe(&mut carol, topic).await, 0, "{topic}");
        server
            .run(&format!("acls add --allow-principal * --deny-principal {email},O=Example,CN=carol {rule}"))
            .ok();
        assert_eq!(describe(&mut carol, topic).await, DENIED, "{topic}");
    }
}

#[tokio::test]
async fn a_certificate_never_becomes_anonymous() {
    let server = started(RIGHTS).await;
    server.run("topics create orders").ok();
    server.run("acls add --allow-principal ANONYMOUS --operation All --topic orders").ok();
    let long_serial =
        server.authority.sign_with("dave", |params| params.serial_number = Some(vec![0x11; 32].into()));
    assert_eq!(describe(&mut connect(&server, long_serial).await, "orders").await, DENIED);
    let unreadable = server.authority.sign_with("dave", |params| {
        params
            .distinguished_name
            .push(DnType::CommonName, DnValue::UniversalString("dave".try_into().unwrap()));
    });
    assert!(!is_served(&mut connect(&server, unreadable).await).await);
}

#[tokio::test]
async fn silent_connections_keep_no_client_waiting() {
    let server = started("").await;
    let mut silent = Vec::new();
    for _ in 0..200 {
        silent.push(server.connect().await);
    }
    assert!(is_served(&mut connect(&server, server.authority.sign("bob")).await).await);
    let is_open =
        |one: &TcpStream| one.try_read(&mut [0]).is_err_and(|error| error.kind() == ErrorKind::WouldBlock);
    assert!(silent.iter().all(is_open), "the client was served before any of them had timed out");
}

#[tokio::test]
async fn a_certificate_that_other_nodes_would_refuse_is_not_used() {
    let mut server = Server::new();
    let peers = "listen=127.0.0.1:{0}\npeers=1@127.0.0.1:{1},2@127.0.0.2:{1}\nhelix.peer.security=tls\n\
        helix.peer.ssl.keystore.location=tls\nhelix.peer.ssl.truststore.location=tls\n";
    server.check(peers).ok();
    server.launch(peers);
    server.logs("opened the data directory").await;
    let only = |usage| server.authority.sign_with("node", |params| params.extended_key_usages = vec![usage]);
    for (certificate, reason) in [
        (Authority::new().sign("node"), "helix.peer.ssl.truststore.location"),
        (server.authority.sign_with("node", |params| params.subject_alt_names.truncate(1)), "subjectAltName"),
        (
            server.authority.sign_with("node", |params| params.not_before = rcgen::date_time_ymd(3000, 1, 1)),
            "valid only from",
        ),
        (only(ExtendedKeyUsagePurpose::ClientAuth), "lacks serverAuth"),
        (only(ExtendedKeyUsagePurpose::ServerAuth), "does not allow client authentication"),
    ] {
        write_certificate(&server.path().join("tls"), &certificate);
        let error = server.check(peers).error();
        assert!(error.contains(reason), "{error}");
    }
    assert!(server.logs("does not allow client authentication").await.contains("stay in force"));
}

#[tokio::test]
async fn the_command_in_a_refusal_makes_a_certificate_that_works() {
    let mut server = Server::new();
    let shell = |server: &Server, script: &str| {
        run(Command::new("sh").args(["-ec", script]).current_dir(server.path().join("tls")), "").ok()
    };
    let new_key = "openssl req -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=it";
    shell(
        &server,
        &format!("{new_key} -x509 -keyout ca.key -out ca.crt; cp ca.key tls.key; cp ca.crt tls.crt"),
    );
    server.start(CERTIFICATES).await;
    server.write("client", CLIENT);
    let error = server.run("topics list").error();
    assert!(error.contains("CA:TRUE"), "{error}");

    // From 3.2 on, OpenSSL makes version 1 only on request.
    shell(
        &server,
        &format!(
            "{new_key} -keyout tls.key -out request; openssl req -x509v1 -in request -CA ca.crt -CAkey ca.key -out tls.crt || \
        openssl x509 -req -in request -CA ca.crt -CAkey ca.key -out tls.crt"
        ),
    );
    let error = server.check(CERTIFICATES).error();
    assert!(error.contains("version 1"), "{error}");
    shell(&server, &error.split('`').nth(1).unwrap().replace("DNS:HOST", "IP:127.0.0.1"));
    server.start(CERTIFICATES).await;
    server.write("client", &CLIENT.replace("root.pem", "tls"));
    server.run("topics list").ok();
}

#[tokio::test]
async fn the_log_says_why_a_clients_certificate_is_refused() {
    let mut server = started("").await;
    let authority =
        server.authority.sign_with("bob", |params| params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained));
    assert!(!is_served(&mut connect(&server, authority).await).await);
    let line = server.logs("no TLS connection").await;
    assert!(line.contains("CA:TRUE") && line.contains("openssl req"), "{line}");
}

/// Makes `NAME.pem` with a key and a certificate, and `NAME.crt`. Without extensions it has version 1.
fn issue(server: &Server, name: &str, by: &str, extensions: &str) {
    let signer =
        if by == name { format!("-key {name}.key") } else { format!("-CA {by}.crt -CAkey {by}.key") };
    let usual = format!("openssl x509 -req -in request {signer} -out {name}.crt");
    let sign = match extensions {
        // From 3.2 on, OpenSSL makes version 1 only on request.
        "" => format!("openssl req -x509v1 -in request {signer} -out {name}.crt || {usual}"),
        _ => format!("echo {extensions} >extensions; {usual} -extfile extensions"),
    };
    let script = format!(
        "openssl req -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN={name} -keyout {name}.key \
         -out request; {sign}; cat {name}.key {name}.crt >{name}.pem"
    );
    run(Command::new("sh").args(["-ec", &script]).current_dir(server.path()), "").ok();
}

#[tokio::test]
async fn only_the_authorities_of_a_truststore_vouch_for_others() {
    const HOST: &str = "subjectAltName=IP:127.0.0.1";
    let mut server = Server::new();
    for (name, by, extensions) in [
        ("node", "node", HOST),
        ("old-root", "old-root", ""),
        ("old-client", "old-root", ""),
        ("bob", "bob", "basicConstraints=CA:FALSE"),
        ("by-old-root", "old-root", HOST),
        ("by-old-client", "old-client", HOST),
        ("by-bob", "bob", HOST),
    ] {
        issue(&server, name, by, extensions);
    }
    let list = |server: &Server, names: &[&str]| {
        let read = |name| std::fs::read_to_string(server.path().join(format!("{name}.crt"))).unwrap();
        server.write("listed", &String::from_iter(names.iter().map(read)));
    };
    let connects = |server: &Server, name: &str| {
        let stores = format!("ssl.truststore.location=node.crt\nssl.keystore.location={name}.pem");
        server.write("client", &format!("security.protocol=SSL\n{stores}"));
        server.run("topics list")
    };
    list(&server, &["old-root", "old-client", "bob"]);
    let settings = CERTIFICATES.replacen("=tls", "=node.pem", 1).replace("=tls", "=listed");
    let warning = "each logs in as itself alone: CN=old-client; CN=bob. ";
    assert!(server.check(&settings).ok().contains(warning));
    server.start(&settings).await;
    connects(&server, "bob").ok();
    connects(&server, "by-old-root").ok();
    connects(&server, "by-bob").error();
    connects(&server, "by-old-client").error();
    server.logs("that is no authority").await;

    let as_peer = |name: &str| {
        server.check(&format!(
            "listen=127.0.0.1:{{0}}\ndata-dir=peer\npeers=1@127.0.0.1:{{1}},2@127.0.0.2:{{1}}\nhelix.peer.security=tls\n\
             helix.peer.ssl.keystore.location={name}.pem\nhelix.peer.ssl.truststore.location=listed\n"
        ))
    };
    assert!(as_peer("by-bob").error().contains("that is no authority"));
    list(&server, &["by-bob"]);
    as_peer("by-bob").ok();
}
