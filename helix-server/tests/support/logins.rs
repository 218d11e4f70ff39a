//! The requests of a login.

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use bytes::Bytes;
use helix_platform::security::login::scram::ScramHash;
use kafka_protocol::messages::{
    ApiKey, SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest, SaslHandshakeResponse,
};
use kafka_protocol::protocol::StrBytes;
use tokio::io::{AsyncRead, AsyncWrite};

use super::node::call;

/// Chooses a mechanism. Returns the code, and how many the node has.
pub(crate) async fn choose(
    connection: &mut (impl AsyncRead + AsyncWrite + Unpin),
    mechanism: &'static str,
) -> (i16, usize) {
    let request = SaslHandshakeRequest::default().with_mechanism(StrBytes::from_static_str(mechanism));
    let answer: SaslHandshakeResponse = call(connection, ApiKey::SaslHandshake, 1, &request).await;
    (answer.error_code, answer.mechanisms.len())
}

/// Sends a message of the login. Returns the answer, or the code of the error.
pub(crate) async fn send(
    connection: &mut (impl AsyncRead + AsyncWrite + Unpin),
    message: impl Into<Bytes>,
) -> Result<String, i16> {
    let request = SaslAuthenticateRequest::default().with_auth_bytes(message.into());
    let answer: SaslAuthenticateResponse = call(connection, ApiKey::SaslAuthenticate, 2, &request).await;
    match answer.error_code {
        0 => Ok(String::from_utf8(answer.auth_bytes.to_vec()).unwrap()),
        code => Err(code),
    }
}

/// Logs in as a client does that knows only the password.
pub(crate) async fn scram(
    connection: &mut (impl AsyncRead + AsyncWrite + Unpin),
    hash: ScramHash,
    user: &str,
    password: &str,
) -> Result<(), i16> {
    scram_with(connection, hash, user, |salt, iterations| salted(hash, password, salt, iterations)).await
}

/// The same with any salted password, for the salt and the iterations that the node names.
pub(crate) async fn scram_with(
    connection: &mut (impl AsyncRead + AsyncWrite + Unpin),
    hash: ScramHash,
    user: &str,
    salted: impl FnOnce(&[u8], u32) -> Vec<u8>,
) -> Result<(), i16> {
    assert_eq!(choose(connection, hash.mechanism()).await.0, 0);
    let first = format!("n={user},r=client");
    let answer = send(connection, format!("n,,{first}")).await?;
    let field = |name: &str| answer.split(',').find_map(|field| field.strip_prefix(name)).unwrap();
    let salt = BASE64.decode(field("s=")).unwrap();
    // The client's keys follow from the salted password, as RFC 5802 describes.
    let salted = salted(&salt, field("i=").parse().unwrap());
    let client_key = hash.hmac(&salted, b"Client Key");
    let unsigned = format!("c=biws,r={}", field("r="));
    let signed = format!("{first},{answer},{unsigned}");
    let signature = hash.hmac(&digest(hash, &client_key), signed.as_bytes());
    let proof: Vec<u8> = client_key.iter().zip(&signature).map(|(one, other)| one ^ other).collect();
    let answer = send(connection, format!("{unsigned},p={}", BASE64.encode(proof))).await?;
    let expected = hash.hmac(&hash.hmac(&salted, b"Server Key"), signed.as_bytes());
    assert_eq!(answer, format!("v={}", BASE64.encode(expected)), "the node knows the user too");
    Ok(())
}

fn digest(hash: ScramHash, bytes: &[u8]) -> Vec<u8> {
    use aws_lc_rs::digest::{SHA256, SHA512, digest};
    let algorithm = if hash == ScramHash::Sha256 { &SHA256 } else { &SHA512 };
    digest(algorithm, bytes).as_ref().to_vec()
}

pub(crate) fn salted(hash: ScramHash, password: &str, salt: &[u8], iterations: u32) -> Vec<u8> {
    use aws_lc_rs::pbkdf2::{PBKDF2_HMAC_SHA256, PBKDF2_HMAC_SHA512, derive};
    let (algorithm, bytes) =
        if hash == ScramHash::Sha256 { (PBKDF2_HMAC_SHA256, 32) } else { (PBKDF2_HMAC_SHA512, 64) };
    let mut out = vec![0; bytes];
    derive(algorithm, iterations.try_into().unwrap(), salt, password.as_bytes(), &mut out);
    out
}
