//! Keeps passwords and keys out of messages. A secret can stand in the wrong place: after a missing line end,
//! or in an address.

use std::sync::LazyLock;

use regex::Regex;

/// The beginning of a secret inside another text: an assignment, a private key, or the query of an address.
static START: LazyLock<Regex> = LazyLock::new(|| {
    let assignment = r"(password|passphrase|secret|jaas\.config|\.key|key\.pem|user\.info)\s*=";
    Regex::new(&format!(r"(?i){assignment}|BEGIN [A-Z ]*PRIVATE KEY|https?://[^\s?]*\?"))
        .expect("a valid pattern")
});
/// The user and password of an address.
static USER_INFO: LazyLock<Regex> = LazyLock::new(|| Regex::new(r"://[^/\s]*@").expect("a valid pattern"));

/// Whether the value of this configuration must not be shown.
pub(crate) fn is_secret(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    let parts = ["password", "secret", "jaas", "passphrase", "key.pem", "user.info", "oauthbearer.config"];
    parts.iter().any(|part| name.contains(part)) || name.ends_with(".key")
}

/// The text up to where a secret may begin. Its end can't be told, so the rest is left out.
pub(crate) fn hidden_in(text: &str) -> String {
    let text = USER_INFO.replace_all(text, "://(hidden)@");
    match START.find(&text) {
        Some(start) => format!("{}(the rest is hidden, because it may hold a secret)", &text[..start.end()]),
        None => text.into_owned(),
    }
}
