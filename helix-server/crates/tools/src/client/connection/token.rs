//! The token for a login with OAUTHBEARER: from the environment, from a file, from an identity provider,
//! or signed for Amazon MSK.

use std::path::PathBuf;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use helix_platform::config::access::jaas::Jaas;
use helix_platform::security::http_client::{self, HttpCall};
use helix_platform::{secrets, text_file};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use rustls::pki_types::CertificateDer;
use serde_json::Value;

use super::msk::Signer;
use super::settings::Properties;
use crate::client::error::ClientError;

/// The variable with a token. It overrides the properties.
pub(crate) const TOKEN_VARIABLE: &str = "HELIX_TOKEN";
const URL: &str = "sasl.oauthbearer.token.endpoint.url";

/// Where a token comes from. Each login gets its own, because a command may outlive one.
#[derive(Clone)]
pub(crate) enum TokenSource {
    Msk(Signer),
    Given(String),
    File(PathBuf),
    /// The grant `client_credentials` of RFC 6749.
    Provider {
        url: String,
        authorization: String,
        form: String,
        authorities: Vec<CertificateDer<'static>>,
    },
}

impl TokenSource {
    /// Reads the properties of Java clients or of librdkafka. The provider may have one of `authorities`.
    /// `signer` is asked if they name no other source.
    pub(super) fn read(
        properties: &mut Properties,
        jaas: &Jaas,
        given: Option<String>,
        authorities: Vec<CertificateDer<'static>>,
        signer: impl FnOnce() -> Option<Result<Signer, String>>,
    ) -> Result<Self, ClientError> {
        if let Some(token) = given {
            return Ok(Self::Given(token));
        }
        let Some(url) = properties.take(URL) else {
            let missing = format!(
                "the login has no token: set {URL} to your identity provider or to file:PATH, or set \
                 {TOKEN_VARIABLE}. For Amazon MSK, set sasl.mechanism=AWS_MSK_IAM"
            );
            return signer().ok_or(ClientError::Usage(missing))?.map(Self::Msk).map_err(without_iam);
        };
        if let Some(path) = url.strip_prefix("file:") {
            return Ok(Self::File(path.strip_prefix("//").unwrap_or(path).into()));
        }
        if http_client::is_exposed(&url) {
            return Err(ClientError::Usage(format!(
                "{URL}: others could read the client's secret: use https://"
            )));
        }
        let mut take = |part: &str, option: &str| {
            let names =
                [format!("sasl.oauthbearer.client.credentials.{part}"), format!("sasl.oauthbearer.{part}")];
            names.iter().find_map(|name| properties.take(name)).or_else(|| jaas.option(option))
        };
        let (Some(id), Some(secret)) = (take("client.id", "clientId"), take("client.secret", "clientSecret"))
        else {
            let missing = "the identity provider needs to know the client: set sasl.oauthbearer.client.credentials.client.id \
                 and sasl.oauthbearer.client.credentials.client.secret";
            return Err(ClientError::Usage(missing.to_owned()));
        };
        let scope = take("scope", "scope").map(|scope| format!("&scope={}", form_encoded(&scope)));
        // As in Kafka, the header is encoded only on request: many providers don't decode it.
        let encodes = properties.take("sasl.oauthbearer.header.urlencode").is_some_and(|word| word == "true");
        let [id, secret] = [id, secret].map(|text| if encodes { form_encoded(&text) } else { text });
        let authorization = format!("Basic {}", BASE64.encode(format!("{id}:{secret}")));
        let form = format!("grant_type=client_credentials{}", scope.unwrap_or_default());
        Ok(Self::Provider { url, authorization, form, authorities })
    }

    pub(super) async fn token(&self) -> Result<String, ClientError> {
        let token = match self {
            Self::Msk(signer) => signer.token().await.map_err(without_iam)?,
            Self::Given(token) => token.clone(),
            Self::File(path) => text_file::read(path).map_err(|error| {
                ClientError::Usage(format!("{URL}: can't read {}: {error}", path.display()))
            })?,
            Self::Provider { url, authorization, form, authorities } => {
                let failed = |reason: String| {
                    ClientError::Usage(format!("no token from {}: {reason}", secrets::hidden_in_value(url)))
                };
                let call = HttpCall {
                    url,
                    authorization: Some(authorization.clone()),
                    form: Some(form.clone()),
                    authorities,
                };
                let answer = call.send().await.map_err(|error| {
                    failed(format!("{error}; check the address and the client's id and secret"))
                })?;
                let answer: Value = serde_json::from_slice(&answer).unwrap_or_default();
                let token = answer["access_token"].as_str().or(answer["id_token"].as_str());
                token.ok_or_else(|| failed("its answer has no access_token".to_owned()))?.to_owned()
            }
        };
        match token.trim() {
            token if !token.is_empty() && token.bytes().all(|byte| byte.is_ascii_graphic()) => {
                Ok(token.to_owned())
            }
            _ => Err(ClientError::Usage(
                "the token is empty or has blanks: give the token alone, on one line".to_owned(),
            )),
        }
    }
}

fn without_iam(reason: impl std::fmt::Display) -> ClientError {
    ClientError::Usage(format!("can't log in with IAM: {reason}"))
}

fn form_encoded(text: &str) -> String {
    const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_');
    utf8_percent_encode(text, RESERVED).to_string()
}
