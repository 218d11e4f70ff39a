//! The properties of a secured Kafka, and what messages tell of them.

use super::server::Server;

const SECURED: &str =
    "listeners=SASL_SSL://127.0.0.1:{0}\nsasl.enabled.mechanisms=SCRAM-SHA-512\nhelix.users.file=users\n";
const MODULE: &str = "org.apache.kafka.common.security.scram.ScramLoginModule required";
const SECRET: &str = "hunter2";

fn continued(pem: &str) -> String {
    pem.trim().replace('\n', " \\\n    ")
}

#[tokio::test]
async fn the_files_of_a_secured_kafka_work() {
    let mut server = Server::new();
    let (key, chain) = server.authority.sign("node");
    let (key, chain, authority) = (continued(&key), continued(&chain), continued(&server.authority.pem()));
    let node = format!(
        "{SECURED}ssl.keystore.type=PEM\nssl.keystore.key={key}\nssl.keystore.certificate.chain={chain}\n\
         ssl.truststore.certificates={authority}\nssl.key.password={SECRET}\nssl.enabled.protocols=TLSv1.2,TLSv1.1\n\
         ssl.cipher.suites=TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384,TLS_RSA_WITH_AES_128_CBC_SHA\n\
         security.inter.broker.protocol=SASL_SSL\nsasl.mechanism.inter.broker.protocol=SCRAM-SHA-512\n\
         listener.name.sasl_ssl.scram-sha-512.sasl.jaas.config={MODULE} \\\n username=\"a\" \\\n password=\"{SECRET}\";\n"
    );
    let shown = server.check(&node).ok();
    assert!(!shown.contains(SECRET) && !shown.contains("PRIVATE"), "{shown}");
    server.start(&node).await;
    let client = format!(
        "\u{feff}security.protocol=SASL_SSL\nssl.truststore.certificates={authority}\nssl.client.auth=required\n\
         sasl.mechanism=SCRAM-SHA-512\nsasl.username=alice\nsasl.jaas.config={MODULE} username=\"alice\" password=\"alice\";\n"
    );
    for end in ["\n", "\r\n", "\r"] {
        server.write("client", &client.replace('\n', end));
        server.run("topics list").ok();
    }
    let connection = server
        .authority
        .client(None)
        .connect("localhost".try_into().unwrap(), server.connect().await)
        .await
        .unwrap();
    let suite = connection.get_ref().1.negotiated_cipher_suite().unwrap().suite();
    assert_eq!(suite, rustls::CipherSuite::TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384);
}

#[test]
fn a_refusal_names_the_wrong_line_alone() {
    let server = Server::new();
    for wrong in [
        "ssl.enabled.protocols=SSLv3",
        "ssl.keystore.type=JCEKS",
        "ssl.client.auth=required",
        "ssl.cipher.suites=TLS_RSA_WITH_AES_128_CBC_SHA",
        "listener.name.sasl_ssl.scram-sha-512.sasl.jaas.config=com.example.LdapLoginModule required;",
        "listener.name.sasl_ssl.authorizer.class.name=StandardAuthorizer",
        "security.inter.broker.protocol=SSL\npeers=1@127.0.0.1:{1},2@127.0.0.2:{1}",
        "authorizer.class.name=com.example.Authorizer\nsuper.users=User:root",
    ] {
        let error = server.check(&format!("{SECURED}ssl.keystore.location=tls\n{wrong}")).error();
        let name = wrong.split('=').next().unwrap();
        assert!(error.starts_with(&format!("helix-server: node.properties:6: {name}: ")), "{error}");
    }
}

#[test]
fn certificates_beside_logins_come_with_a_warning() {
    let server = Server::new();
    let warns = |line: &str| {
        let shown = server
            .check(&format!("{SECURED}ssl.keystore.location=tls\nssl.truststore.location=tls\n{line}"))
            .ok();
        shown.lines().any(|line| line.starts_with("warning") && line.contains("ssl.client.auth"))
    };
    assert!(warns("ssl.client.auth=required") && !warns("listener.name.sasl_ssl.ssl.client.auth=required"));
}

#[test]
fn no_message_shows_a_secret() {
    let server = Server::new();
    for lines in [
        "security.protocol=SASL_SSL\rsasl.password=SECRET\r",
        "security.protocol=SASL_SSL sasl.password=SECRET",
        "security.protocol=SASL_SSL \\\nsasl.password:SECRET",
        "num.partitions=3 ssl.key.password=SECRET",
        "broker.rack=a ssl.key.password=SECRET",
        "listeners=SSL://:1 ssl.key.password=SECRET",
        "listeners=SSL://127.0.0.1:1\nssl.keystore.location=-----BEGIN PRIVATE KEY----- SECRET",
        "security.protocol=SSL\nssl.truststore.location=ca.pem ssl.truststore.password=SECRET",
        "ssl.keystore.key=-----BEGIN PRIVATE KEY-----\nAb+SECRET\nSECRET==\n-----END PRIVATE KEY-----",
        "ssl.key.password=\nmy-SECRET",
        "sasl.jaas.config=M required\n  password=\"SECRET\";",
        "vendor.token=SECRET # for the registry",
        "listeners=SASL_SSL://a:1\nssl.keystore.location=tls\nsasl.enabled.mechanisms=OAUTHBEARER\n\
         sasl.oauthbearer.jwks.endpoint.url=htps://me:SECRET@login.example/",
    ] {
        let lines = lines.replace("SECRET", SECRET);
        server.write("client", &lines);
        for ran in [server.check(&lines), server.run("topics list")] {
            assert!(!format!("{ran:?}").contains(SECRET), "{lines}: {ran:?}");
        }
    }
    assert!(!server.run(&format!("check --set ssl.key.password:{SECRET}=")).error().contains(SECRET));
}

#[test]
fn a_mistyped_restriction_is_corrected_rather_than_removed() {
    let tls = "listeners=SSL://127.0.0.1:{0}\nssl.keystore.location=tls\nssl.client.auht=required";
    let error = Server::new().check(tls).error();
    assert!(error.contains("did you mean ssl.client.auth"), "{error}");
}

#[test]
fn a_mistyped_kind_of_principal_gets_no_rule() {
    for principal in ["user:bob", "group:ops"] {
        let line = format!("acls add --deny-principal {principal} --operation Read --topic orders");
        assert!(Server::new().run(&line).error().contains("write User:NAME"));
    }
}

#[test]
fn a_jaas_line_that_kafka_refuses_is_refused_with_its_place() {
    let server = Server::new();
    let node = "listeners=SASL_SSL://127.0.0.1:{0},CONTROLLER://127.0.0.1:{1}\ncontroller.listener.names=CONTROLLER\n\
        ssl.keystore.location=tls\nsasl.enabled.mechanisms=PLAIN,SCRAM-SHA-512,OAUTHBEARER\n\
        sasl.oauthbearer.jwks.endpoint.url=file:keys\nsasl.oauthbearer.expected.audience=a\n\
        sasl.oauthbearer.expected.issuer=i\n";
    for prefix in ["sasl_ssl.plain", "sasl_ssl.scram-sha-512", "sasl_ssl.oauthbearer", "controller.plain"] {
        let name = format!("listener.name.{prefix}.sasl.jaas.config");
        let lines = format!("{node}{name}=PlainLoginModule required \\\n # user_bob=\"{SECRET}\";");
        let error = server.check(&lines).error();
        assert!(error.contains(&format!("node.properties:9: {name}: its option 1")), "{error}");
        assert!(!error.contains(SECRET), "{error}");
    }
}
