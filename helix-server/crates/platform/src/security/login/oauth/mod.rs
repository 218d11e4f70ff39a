//! Logins with a token of an identity provider (OAUTHBEARER, RFC 7628). The signature shows who has issued a
//! token; its claims show whom it is for.

use std::fmt;
use std::str::FromStr;

use jsonwebtoken::jwk::{AlgorithmParameters, Jwk, JwkSet, PublicKeyUse};
use jsonwebtoken::{Algorithm, DecodingKey, Validation};
use serde::Deserialize;
use serde_json::{Map, Value};
use thiserror::Error;

use super::scram::authorization_id;
use crate::config::access::listeners::OauthConfig;

/// What only one side can sign with. With others, everyone who can check a token could issue one.
const ALGORITHMS: [Algorithm; 8] = [
    Algorithm::RS256,
    Algorithm::RS384,
    Algorithm::RS512,
    Algorithm::PS256,
    Algorithm::PS384,
    Algorithm::PS512,
    Algorithm::ES256,
    Algorithm::ES384,
];

/// A token is not accepted. The reason is for the log.
#[derive(Debug, Error, PartialEq, Eq)]
pub enum TokenError {
    /// No key with this id is known. The provider may have a new one.
    #[error("signed with the unknown key {0:?}")]
    UnknownKey(String),
    /// It is malformed, expired, or not for this cluster.
    #[error("{0}")]
    Refused(String),
}

impl TokenError {
    fn refused(reason: &dyn fmt::Display) -> Self {
        Self::Refused(reason.to_string())
    }
}

/// Whom a token names.
#[derive(Debug, PartialEq, Eq)]
pub struct TokenOwner {
    /// The user.
    pub user: String,
    /// From when on the token is refused, in seconds since 1970.
    pub expires_s: u64,
}

/// One value or a list.
#[derive(Deserialize)]
#[serde(untagged)]
enum Audience {
    One(String),
    Many(Vec<String>),
}

/// The claims that decide. `exp` has to be a number.
#[derive(Deserialize)]
struct Claims {
    exp: f64,
    nbf: Option<f64>,
    iss: Option<String>,
    aud: Option<Audience>,
    #[serde(flatten)]
    others: Map<String, Value>,
}

/// The token in the first message of a client.
///
/// # Errors
/// If the message is malformed.
pub fn token(message: &[u8]) -> Result<&str, TokenError> {
    let malformed = || TokenError::refused(&"malformed OAUTHBEARER message");
    let text = std::str::from_utf8(message).map_err(|_| malformed())?;
    let mut fields = text.split('\x01');
    // The first field is `n,a=USER,`; the token names the user.
    let _binding = fields.next().filter(|binding| binding.starts_with("n,")).ok_or_else(malformed)?;
    let bearer = |field: &'_ str| -> Option<usize> {
        let value = field.strip_prefix("auth=")?;
        let is_bearer = value.get(..7).is_some_and(|scheme| scheme.eq_ignore_ascii_case("bearer "));
        is_bearer.then_some("auth=bearer ".len())
    };
    fields.find_map(|field| field.get(bearer(field)?..)).map(str::trim).ok_or_else(malformed)
}

/// Refuses a client whose message asks to act as another user than the owner of its token.
pub(super) fn check_identity(message: &[u8], owner: TokenOwner) -> Result<TokenOwner, TokenError> {
    let text = String::from_utf8_lossy(message);
    let field = text.split('\x01').next().and_then(|header| header.split(',').nth(1)).unwrap_or_default();
    match authorization_id(field) {
        Ok(asked) if asked.as_ref().is_none_or(|asked| *asked == owner.user) => Ok(owner),
        _ => Err(TokenError::refused(&"the authorization id is not the user of the token")),
    }
}

/// Checks a token. Returns its owner and all its claims.
///
/// # Errors
/// If it isn't one for this cluster, or the provider has not signed it with one of these keys.
pub fn verify(
    token: &str,
    keys: &JwkSet,
    config: &OauthConfig,
    now_s: u64,
) -> Result<(TokenOwner, Value), TokenError> {
    let header = jsonwebtoken::decode_header(token).map_err(|error| TokenError::refused(&error))?;
    if !ALGORITHMS.contains(&header.alg) {
        return Err(TokenError::Refused(format!(
            "{:?} is not accepted: a token needs RS, PS or ES",
            header.alg
        )));
    }
    let key = find_key(keys, header.kid.as_deref(), header.alg)?;
    let key = DecodingKey::from_jwk(key).map_err(|error| TokenError::refused(&error))?;
    let mut validation = Validation::new(header.alg);
    // The claims are checked below: the crate takes some that have the wrong type for missing.
    validation.required_spec_claims.clear();
    validation.validate_exp = false;
    validation.validate_aud = false;
    let decoded = jsonwebtoken::decode::<Value>(token, &key, &validation)
        .map_err(|error| TokenError::refused(&error))?;
    let claims = Claims::deserialize(&decoded.claims).map_err(|error| TokenError::refused(&error))?;
    Ok((accept(claims, config, now_s as f64)?, decoded.claims))
}

/// The key that has signed the token. A set with a single key needs no names.
fn find_key<'a>(keys: &'a JwkSet, id: Option<&str>, algorithm: Algorithm) -> Result<&'a Jwk, TokenError> {
    let is_meant = |key: &&Jwk| match id {
        None => keys.keys.len() == 1,
        Some(_) => key.common.key_id.as_deref() == id,
    };
    // Keys for different uses may have the same name.
    let mut meant = keys.keys.iter().filter(is_meant).peekable();
    meant.peek().ok_or_else(|| TokenError::UnknownKey(id.unwrap_or_default().to_owned()))?;
    let found = meant.find(|key| signs_with(key, algorithm));
    found.ok_or_else(|| TokenError::refused(&"signed with a key that is not for tokens"))
}

fn signs_with(key: &Jwk, algorithm: Algorithm) -> bool {
    let named = key.common.key_algorithm.map(|named| named.to_string());
    key.common.public_key_use.as_ref().is_none_or(|it| *it == PublicKeyUse::Signature)
        && named.is_none_or(|named| Algorithm::from_str(&named).is_ok_and(|named| named == algorithm))
        && !matches!(key.algorithm, AlgorithmParameters::OctetKey(_))
}

fn accept(claims: Claims, config: &OauthConfig, now_s: f64) -> Result<TokenOwner, TokenError> {
    let skew_s = config.clock_skew_s as f64;
    if now_s >= claims.exp + skew_s {
        return Err(TokenError::refused(&"the token has expired"));
    }
    if claims.nbf.is_some_and(|begins_s| now_s + skew_s < begins_s) {
        return Err(TokenError::refused(&"the token is not valid yet: check the clocks"));
    }
    if config.issuer.is_some() && claims.iss != config.issuer {
        return Err(TokenError::Refused(format!("issued by {:?}", claims.iss.unwrap_or_default())));
    }
    let audiences = match claims.aud {
        Some(Audience::One(one)) => vec![one],
        Some(Audience::Many(many)) => many,
        None => Vec::new(),
    };
    if !config.audiences.is_empty() && !audiences.iter().any(|one| config.audiences.contains(one)) {
        return Err(TokenError::Refused(format!("for another application: {audiences:?}")));
    }
    let user = match claims.others.get(&config.user_claim) {
        Some(Value::String(user)) if !user.trim().is_empty() => user.trim().to_owned(),
        _ => return Err(TokenError::Refused(format!("has no user in the claim {}", config.user_claim))),
    };
    Ok(TokenOwner { user, expires_s: (claims.exp + skew_s).ceil().max(0.0) as u64 })
}

#[cfg(test)]
mod tests;
