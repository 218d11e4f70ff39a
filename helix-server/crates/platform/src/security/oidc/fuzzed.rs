//! The parsers of the single sign-on, for the fuzzer.

use super::attempt::{self, Attempt};
use super::{claims, discovery};
use crate::config::BrokerConfig;
use crate::config::access::sign_on::SafeUrl;
use crate::security::principal::Principal;

/// Reads these bytes as a cookie, a query, a discovery document, and the claims of a token.
///
/// # Panics
/// If they lead to another site, or to a user whom another node would take for someone else.
pub fn read_sign_on(bytes: &[u8]) {
    let text = String::from_utf8_lossy(bytes);
    let issuer = SafeUrl::parse("https://login.example").expect("a valid address");
    for attempt in Attempt::of_cookie(&text).into_iter().chain(Attempt::begin(&text)) {
        assert!(issuer.url.join(&attempt.page).is_ok_and(|page| page.origin() == issuer.url.origin()));
    }
    drop(attempt::code(&text, &issuer.text, true));
    if let Ok(endpoints) = discovery::read(bytes, &issuer) {
        assert_eq!([endpoints.authorization.scheme(), endpoints.token.scheme()], ["https"; 2]);
    }
    let config = BrokerConfig { oidc_group_acls: true, ..BrokerConfig::default() };
    let Ok(token) = serde_json::from_slice(bytes) else { return };
    drop(claims::check_id_token(&token, &config, "nonce"));
    if let Ok(identity) = claims::identity(&token, Some(&token), &config) {
        let principal = Principal::user(&identity.user).in_groups(identity.groups.iter().map(String::as_str));
        assert_eq!(Principal::of_forwarded(&principal.to_forwarded()), principal);
    }
}
