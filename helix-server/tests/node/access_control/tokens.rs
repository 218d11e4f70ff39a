//! Nodes and commands that use an identity provider.

use axum::Router;
use axum::http::{HeaderMap, StatusCode};
use axum::response::Redirect;
use axum::routing::{get, post};
use serde_json::json;
use tokio::net::TcpListener;

use super::server::{RIGHTS, Server};
use crate::program::run;
use crate::support::provider::Provider;

/// Serves keys as Kubernetes does, after a redirect, and a token to the client `app` with the secret `pw`.
async fn serve(keys: String, token: &str) -> String {
    let has = |headers: &HeaderMap, name, part| {
        headers.get(name).is_some_and(|value| value.to_str().unwrap().contains(part))
    };
    let keys = async move |headers: HeaderMap| {
        let is_right = has(&headers, "accept", "application/jwk-set+json")
            && has(&headers, "authorization", "Bearer of-the-node");
        is_right.then_some(keys).ok_or(StatusCode::FORBIDDEN)
    };
    let granted = json!({ "access_token": token }).to_string();
    let grant = async move |headers: HeaderMap, form: String| {
        let is_right = has(&headers, "authorization", "Basic YXBwOnB3")
            && form == "grant_type=client_credentials&scope=a%20b";
        is_right.then_some(granted).ok_or(StatusCode::UNAUTHORIZED)
    };
    let router = Router::new().route("/moved", get(async || Redirect::to("/keys"))).route("/keys", get(keys));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(axum::serve(listener, router.route("/token", post(grant))).into_future());
    format!("http://{address}")
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_log_in_with_tokens() {
    let (provider, mut server) = (Provider::new("1"), Server::new());
    let claims = json!({ "sub": "root", "iss": "ours", "aud": "kafka", "exp": 1e300 });
    let token = provider.sign(&claims);
    let url = serve(provider.keys().to_string(), &token).await;
    server.write("bearer", "of-the-node\n");
    let node = format!(
        "{RIGHTS}listeners=SASL_SSL://127.0.0.1:{{0}}\nssl.keystore.location=tls\nsasl.enabled.mechanisms=OAUTHBEARER\n\
         sasl.oauthbearer.expected.audience=kafka\nsasl.oauthbearer.jwks.endpoint.url={url}/moved\n\
         helix.sasl.oauthbearer.jwks.endpoint.token.file=bearer\n"
    );
    for lines in ["", "sasl.oauthbearer.allow.unverified.issuer=false", "sasl.oauthbearer.expected.issuer="] {
        assert!(
            server.check(&format!("{node}{lines}")).error().contains("set sasl.oauthbearer.expected.issuer")
        );
    }
    let node = node + "listener.name.sasl_ssl.oauthbearer.sasl.oauthbearer.allow.unverified.issuer=true\n";
    server.check(&node).ok();
    let node = node + "sasl.oauthbearer.expected.issuer=ours\n";
    server.start(&node).await;
    let with = |lines: &str| {
        server.write(
            "client",
            &format!(
                "security.protocol=SASL_SSL\nssl.truststore.location=tls\nsasl.mechanism=OAUTHBEARER\n{lines}"
            ),
        );
        server.run("acls list")
    };
    assert!(with("").error().contains("HELIX_TOKEN"));
    run(server.program("acls list").env("HELIX_TOKEN", &token), "").ok();
    let foreign = Provider::new("1").sign(&claims);
    let error = run(server.program("acls list").env("HELIX_TOKEN", &foreign), "").error();
    assert!(error.contains("refuses the token") && !error.contains(&foreign), "{error}");
    let of_tenant = provider.sign(&json!({ "sub": "root", "iss": "theirs", "aud": "kafka", "exp": 1e300 }));
    assert!(
        run(server.program("acls list").env("HELIX_TOKEN", of_tenant), "")
            .error()
            .contains("refuses the token")
    );
    server.write("token", &format!("{token}\r\n"));
    with("sasl.oauthbearer.token.endpoint.url=file:token").ok();
    let client = format!(
        "sasl.oauthbearer.token.endpoint.url={url}/token\nsasl.jaas.config=M required clientId=\"app\" scope=\"a b\""
    );
    with(&format!("{client} clientSecret=\"pw\";")).ok();
    assert!(with(&format!("{client} clientSecret=\"wrong\";")).error().contains("401"));
    assert!(server.check(&node.replace(&url, "http://login.example")).error().contains("https://"));
}
