//! Reads what a provider publishes about itself (OpenID Connect Discovery). Pure.

use serde::Deserialize;
use url::Url;

use crate::config::access::sign_on::SafeUrl;

#[derive(Deserialize)]
struct Document {
    issuer: String,
    authorization_endpoint: String,
    token_endpoint: String,
    jwks_uri: String,
    userinfo_endpoint: Option<String>,
    end_session_endpoint: Option<String>,
    code_challenge_methods_supported: Option<Vec<String>>,
    token_endpoint_auth_methods_supported: Option<Vec<String>>,
    authorization_response_iss_parameter_supported: Option<bool>,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Endpoints {
    pub(super) authorization: Url,
    pub(super) token: Url,
    pub(super) keys: Url,
    pub(super) user_info: Option<Url>,
    pub(super) end_session: Option<Url>,
    /// The provider takes the client's secret in the form, but not with HTTP Basic.
    pub(super) wants_secret_in_form: bool,
    /// Its responses through the browser name their issuer (RFC 9207).
    pub(super) names_itself: bool,
}

pub(super) fn address(issuer: &SafeUrl) -> String {
    format!("{}/.well-known/openid-configuration", issuer.url.as_str().trim_end_matches('/'))
}

pub(super) fn read(json: &[u8], issuer: &SafeUrl) -> Result<Endpoints, String> {
    let document: Document =
        serde_json::from_slice(json).map_err(|error| format!("it is no discovery document: {error:.200}"))?;
    if document.issuer != issuer.text {
        let named = format!("{:.200}", document.issuer);
        return Err(format!("it names the issuer {named:?}: helix.console.oidc.issuer must be exactly that"));
    }
    let has = |list: &Option<Vec<String>>, word: &str| Some(list.as_ref()?.iter().any(|it| it == word));
    // Some providers support PKCE without saying so. The nonce protects the code in any case.
    if has(&document.code_challenge_methods_supported, "S256") == Some(false) {
        return Err("the provider lacks PKCE with S256: enable it there".to_owned());
    }
    let endpoint = |name: &str, text: &str| match SafeUrl::parse(text) {
        Ok(address) if address.has_tls() || !issuer.has_tls() => Ok(address.url),
        _ => Err(format!("its {name} is no plain address that begins with https://")),
    };
    let optional = |name, text: &Option<String>| text.as_deref().map(|it| endpoint(name, it)).transpose();
    let methods = &document.token_endpoint_auth_methods_supported;
    Ok(Endpoints {
        authorization: endpoint("authorization_endpoint", &document.authorization_endpoint)?,
        token: endpoint("token_endpoint", &document.token_endpoint)?,
        keys: endpoint("jwks_uri", &document.jwks_uri)?,
        user_info: optional("userinfo_endpoint", &document.userinfo_endpoint)?,
        end_session: optional("end_session_endpoint", &document.end_session_endpoint)?,
        wants_secret_in_form: has(methods, "client_secret_basic") == Some(false),
        names_itself: document.authorization_response_iss_parameter_supported == Some(true),
    })
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn read_with(name: &str, value: Value) -> Result<Endpoints, String> {
        let mut document = json!({
            "issuer": "https://login.example/realm/",
            "authorization_endpoint": "https://login.example/auth?tenant=a",
            "token_endpoint": "https://api.example/token",
            "jwks_uri": "https://login.example/keys",
        });
        document[name] = value;
        let issuer = SafeUrl::parse("https://login.example/realm/").unwrap();
        assert_eq!(address(&issuer), "https://login.example/realm/.well-known/openid-configuration");
        read(document.to_string().as_bytes(), &issuer)
    }

    #[test]
    fn a_document_must_name_its_issuer_and_safe_endpoints() {
        assert!(!read_with("other", json!(1)).unwrap().wants_secret_in_form);
        let only_form = read_with("token_endpoint_auth_methods_supported", json!(["client_secret_post"]));
        assert!(only_form.unwrap().wants_secret_in_form);
        for (name, value) in [
            ("issuer", json!("https://login.example/realm")),
            ("token_endpoint", json!("http://api.example/token")),
            ("token_endpoint", json!("http://127.0.0.1/token")),
            ("jwks_uri", json!("file:///etc/keys")),
            ("jwks_uri", Value::Null),
            ("end_session_endpoint", json!("javascript:alert(1)")),
            ("code_challenge_methods_supported", json!(["plain"])),
        ] {
            assert!(read_with(name, value.clone()).is_err(), "{name}={value}");
        }
    }
}
