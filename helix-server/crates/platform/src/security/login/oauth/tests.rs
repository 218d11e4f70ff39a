//! Which tokens are accepted.
use std::time::Duration;

use jsonwebtoken::{EncodingKey, Header};
use serde_json::json;

use super::*;

#[path = "../../../../../../tests/support/provider.rs"]
mod provider;
use self::provider::Provider;

const NOW_S: u64 = 1_000_000;

fn config() -> OauthConfig {
    OauthConfig {
        keys_url: String::new(),
        audiences: vec!["kafka".to_owned()],
        issuer: Some("https://login".to_owned()),
        user_claim: "sub".to_owned(),
        clock_skew_s: 30,
        refresh: Duration::ZERO,
    }
}

fn claims() -> Value {
    json!({ "sub": "alice", "aud": ["web", "kafka"], "iss": "https://login", "exp": NOW_S + 60 })
}

fn keys(provider: &Provider) -> JwkSet {
    serde_json::from_value(provider.keys()).unwrap()
}

/// Checks a token of `signer` with the keys of `provider`.
fn checked(signer: &Provider, provider: &Provider, claims: &Value) -> Result<TokenOwner, TokenError> {
    verify(&signer.sign(claims), &keys(provider), &config(), NOW_S).map(|(owner, _)| owner)
}

#[test]
fn the_message_of_a_client_holds_a_token() {
    assert_eq!(token(b"n,,\x01auth=Bearer a.b.c\x01\x01"), Ok("a.b.c"));
    assert_eq!(token(b"n,a=alice,\x01host=x\x01auth=bearer a.b\x01ext=1\x01\x01"), Ok("a.b"));
    for malformed in
        [&b""[..], b"n,,", b"y,,\x01auth=Bearer a\x01\x01", b"n,,\x01auth=Basic a\x01\x01", b"\xff"]
    {
        assert!(token(malformed).is_err());
    }
}

#[test]
fn a_token_names_its_owner() {
    let provider = Provider::new("1");
    let owner = checked(&provider, &provider, &claims());
    assert_eq!(owner, Ok(TokenOwner { user: "alice".to_owned(), expires_s: NOW_S + 90 }));
}

#[test]
fn tokens_of_others_and_for_others_are_refused() {
    let provider = Provider::new("1");
    let refused = |name: &str, value: Value| {
        let mut claims = claims();
        match value {
            Value::Null => drop(claims.as_object_mut().unwrap().remove(name)),
            value => claims[name] = value,
        }
        checked(&provider, &provider, &claims).unwrap_err().to_string()
    };
    assert!(refused("aud", json!("web")).starts_with("for another application"));
    assert!(refused("aud", Value::Null).starts_with("for another application"));
    assert!(refused("iss", json!("https://other")).starts_with("issued by"));
    assert!(refused("sub", json!("")).starts_with("has no user"));
    assert!(refused("nbf", json!(NOW_S + 100)).contains("not valid yet"));
    assert!(refused("exp", json!(NOW_S - 30)).contains("expired"));
    // A provider that sends these has lost control of how long its tokens are valid.
    for exp in [Value::Null, json!("1000060"), json!(true)] {
        refused("exp", exp);
    }
    let other = Provider::new("1");
    assert!(checked(&other, &provider, &claims()).is_err());
    let unknown = checked(&Provider::new("2"), &provider, &claims());
    assert_eq!(unknown, Err(TokenError::UnknownKey("2".to_owned())));
}

/// With a public key as the secret, everyone could sign.
#[test]
fn symmetric_signatures_are_refused() {
    let provider = Provider::new("1");
    let header = Header { kid: Some("1".to_owned()), ..Header::new(Algorithm::HS256) };
    let secret = EncodingKey::from_secret(provider.point()).unwrap();
    let token = jsonwebtoken::encode(&header, &claims(), &secret).unwrap();
    assert!(
        verify(&token, &keys(&provider), &config(), NOW_S).unwrap_err().to_string().contains("not accepted")
    );
}

#[test]
fn a_client_can_act_only_as_the_owner_of_its_token() {
    let is_accepted = |header: &str| {
        let owner = TokenOwner { user: "a,b".to_owned(), expires_s: 0 };
        check_identity(format!("{header}\x01auth=Bearer t\x01\x01").as_bytes(), owner).is_ok()
    };
    assert_eq!(["n,,", "n,a=a=2Cb,", "n,a=root,", "n,root,"].map(is_accepted), [true, true, false, false]);
}
