//! One attempt to sign in, from the redirect to the provider until the browser's return. Pure.
//!
//! The browser keeps a random secret in a cookie. The state, the nonce and the PKCE verifier are hashes of
//! it. So any node can finish what another has begun, but only for the browser that has begun it.

use aws_lc_rs::constant_time::verify_slices_are_equal;
use aws_lc_rs::digest::{SHA256, digest};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use url::form_urlencoded;

const SECRET_CHARS: usize = 43;
/// A page of the console is named by the fragment of its address. No other address is a place to return to.
const PAGE_PREFIX: &str = "/#/";
/// The cookie has to fit into the header buffers of proxies.
const MAX_PAGE_BYTES: usize = 1024;
const MAX_ERROR_CHARS: usize = 60;

#[derive(Clone, PartialEq, Eq)]
pub struct Attempt {
    secret: String,
    /// The page that the user has asked for.
    pub page: String,
}

/// 256 random bits, in characters that fit into cookies and addresses.
pub fn random_secret() -> String {
    let mut bytes = [0; 32];
    aws_lc_rs::rand::fill(&mut bytes).expect("the system has random numbers");
    URL_SAFE_NO_PAD.encode(bytes)
}

fn hashed(text: &str) -> String {
    URL_SAFE_NO_PAD.encode(digest(&SHA256, text.as_bytes()))
}

/// The value of a parameter, which may appear only once (RFC 6749, section 3.1).
fn parameter(query: &str, name: &str) -> Result<Option<String>, String> {
    let mut values = form_urlencoded::parse(query.as_bytes()).filter(|(given, _)| given == name);
    match (values.next(), values.next()) {
        (_, Some(_)) => Err(format!("the address has the parameter {name} twice")),
        (first, None) => Ok(first.map(|(_, value)| value.into_owned())),
    }
}

fn is_own_page(page: &str) -> bool {
    page.starts_with(PAGE_PREFIX) && page.bytes().all(|byte| byte.is_ascii_graphic())
}

/// An error code as RFC 6749 has them. Anybody can put a text into a link, so no other is shown.
pub(super) fn error_code(given: &str) -> &str {
    let is_code =
        given.len() <= MAX_ERROR_CHARS && given.bytes().all(|it| it.is_ascii_lowercase() || it == b'_');
    if is_code && !given.is_empty() { given } else { "an unknown error" }
}

impl Attempt {
    /// Begins an attempt for a request with this query.
    pub fn begin(query: &str) -> Result<Self, String> {
        let page = match parameter(query, "return")? {
            Some(page) if !is_own_page(&page) => {
                return Err("the return address is no page of this console".to_owned());
            }
            Some(page) if page.len() <= MAX_PAGE_BYTES => page,
            _ => PAGE_PREFIX.to_owned(),
        };
        Ok(Self { secret: random_secret(), page })
    }

    pub fn to_cookie(&self) -> String {
        format!("{}.{}", self.secret, URL_SAFE_NO_PAD.encode(&self.page))
    }

    pub fn of_cookie(value: &str) -> Option<Self> {
        let (secret, page) = value.split_once('.').filter(|(secret, _)| secret.len() == SECRET_CHARS)?;
        let page = String::from_utf8(URL_SAFE_NO_PAD.decode(page).ok()?).ok().filter(|it| is_own_page(it))?;
        Some(Self { secret: secret.to_owned(), page })
    }

    pub(super) fn state(&self) -> String {
        hashed(&format!("state {}", self.secret))
    }

    pub(super) fn nonce(&self) -> String {
        hashed(&format!("nonce {}", self.secret))
    }

    pub(super) fn verifier(&self) -> String {
        hashed(&format!("verifier {}", self.secret))
    }

    pub(super) fn challenge(&self) -> String {
        hashed(&self.verifier())
    }

    /// Whether the provider's response in this query belongs to this attempt.
    pub fn is_answered_by(&self, query: &str) -> bool {
        let is_own =
            |state: String| verify_slices_are_equal(state.as_bytes(), self.state().as_bytes()).is_ok();
        parameter(query, "state").ok().flatten().is_some_and(is_own)
    }
}

/// The code in the provider's response. `names_itself` tells whether the provider promises `iss` (RFC 9207).
pub(super) fn code(query: &str, issuer: &str, names_itself: bool) -> Result<String, String> {
    if parameter(query, "iss")?.map_or(names_itself, |named| named != issuer) {
        return Err("the response is from another issuer".to_owned());
    }
    if let Some(error) = parameter(query, "error")? {
        return Err(format!("the identity provider says {}", error_code(&error)));
    }
    parameter(query, "code")?.filter(|it| !it.is_empty()).ok_or_else(|| "the response has no code".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_challenge_is_that_of_rfc_7636() {
        let verifier = "dBjftJeZ4CVP-mB92K27uhbUJU1p1r_wW1gFWFOEjXk";
        assert_eq!(hashed(verifier), "E9Melhoa2OwvFrEMTJguCHaoeK1t8URWbuGJSstw-cM");
    }

    #[test]
    fn only_pages_of_the_console_are_returned_to() {
        let page = |query: &str| Attempt::begin(query).map(|it| it.page).ok();
        assert_eq!(page("return=/%23/topics/a?b%3Dc").as_deref(), Some("/#/topics/a?b=c"));
        assert_eq!(page("").as_deref(), Some("/#/"));
        for other in ["https://other.example", "//other.example", "/%5Cother.example", "/%23/%0D%0Aa:b", ""] {
            assert_eq!(page(&format!("return={other}")), None, "{other}");
        }
        let forged = Attempt { page: "//other.example".to_owned(), ..Attempt::begin("").unwrap() };
        assert!(Attempt::of_cookie(&forged.to_cookie()).is_none());
    }

    #[test]
    fn a_response_belongs_to_one_attempt_and_one_issuer() {
        let [own, other] = [(); 2].map(|()| Attempt::begin("").unwrap());
        let query = format!("state={}", own.state());
        assert!(Attempt::of_cookie(&own.to_cookie()).unwrap().is_answered_by(&query));
        assert!(!other.is_answered_by(&query) && !own.is_answered_by("state=") && !own.is_answered_by(""));
        assert!(!own.is_answered_by(&format!("{query}&{query}")));
        assert_eq!(
            [code("code=c&iss=a", "a", true), code("code=c", "a", false)],
            [Ok("c".into()), Ok("c".into())]
        );
        for refused in ["code=c", "code=c&iss=b", "iss=a", "iss=a&code=c&code=d", "iss=a&code=c&error=x"] {
            assert!(code(refused, "a", true).is_err(), "{refused}");
        }
        assert!(!code("error=call+555-0100", "a", false).unwrap_err().contains("555"));
    }
}
