//! Keeps passwords and keys out of messages. A secret can stand in the wrong place: after a missing line end,
//! or in an address.

use std::borrow::Cow;
use std::sync::LazyLock;

use regex::{Captures, Regex};

const HIDDEN: &str = "(hidden)";

/// The beginning of a secret inside another text: an assignment, a private key, or the query of an address.
static START: LazyLock<Regex> = LazyLock::new(|| {
    let assignment = r"(password|passphrase|secret|jaas\.config|\.key|key\.pem|user\.info)\s*=";
    Regex::new(&format!(r"(?i){assignment}|BEGIN [A-Z ]*PRIVATE KEY|://[^\s?]*\?")).expect("a valid pattern")
});
/// An address with a user or password, inside another text. A password may contain `/`, `?`, `#` and `@`.
static WITH_USER_INFO: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r"://[^/\s]\S*@\S*").expect("a valid pattern"));
/// A text in the quotes that `{:?}` writes.
static QUOTED: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r#""((?:[^"\\]|\\.)+)""#).expect("a valid pattern"));

/// Whether the value of this configuration must not be shown.
pub fn is_secret(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    let parts = ["password", "secret", "jaas", "passphrase", "key.pem", "user.info", "oauthbearer.config"];
    parts.iter().any(|part| name.contains(part)) || name.ends_with(".key")
}

/// The text up to where a secret may begin. Its end can't be told, so the rest is left out.
pub fn hidden_in(text: &str) -> String {
    let text = without_user_info(text);
    match START.find(&text) {
        Some(start) => format!("{}(the rest is hidden, because it may hold a secret)", &text[..start.end()]),
        None => text.into_owned(),
    }
}

/// Like [`hidden_in`], for a whole value. The password of its address may also contain spaces.
pub fn hidden_in_value(value: &str) -> String {
    hidden_in(&value_without_user_info(value))
}

/// A message without the users and passwords of its addresses.
pub fn without_user_info(message: &str) -> Cow<'_, str> {
    WITH_USER_INFO
        .replace_all(message, |found: &Captures<'_>| value_without_user_info(&found[0]).into_owned())
}

/// A whole value without the user and password of its address.
pub fn value_without_user_info(value: &str) -> Cow<'_, str> {
    match url_user_info(value) {
        Some(secret) => value.replacen(&format!("://{secret}"), &format!("://{HIDDEN}"), 1).into(),
        None => value.into(),
    }
}

/// A message about a value, without the value's user and password. Parsers cut a wrong value anywhere, so
/// its quoted parts are hidden too.
pub fn without_user_info_of(value: &str, message: &str) -> String {
    let Some(secret) = url_user_info(value).or_else(|| bare_user_info(value)) else {
        return message.to_owned();
    };
    let escaped = |text: &str| {
        let quoted = format!("{text:?}");
        quoted[1..quoted.len() - 1].to_owned()
    };
    // A short secret may also be a part of a word.
    let end = if value.ends_with(secret) { "" } else { "@" };
    let hide = |text: &str, secret: &str| text.replace(&format!("{secret}{end}"), &format!("{HIDDEN}{end}"));
    let (message, whole) = (hide(&hide(message, secret), &escaped(secret)), escaped(value));
    let hide_part = |found: &Captures<'_>| {
        if whole.contains(&found[1]) { format!("\"{HIDDEN}\"") } else { found[0].to_owned() }
    };
    QUOTED.replace_all(&message, hide_part).into_owned()
}

/// What stands between the scheme and the last `@`. If that `@` may be in a query, also all after it.
fn url_user_info(value: &str) -> Option<&str> {
    let (_, rest) = value.split_once("://").filter(|(_, rest)| !rest.starts_with('/'))?;
    let (user_info, _) = rest.rsplit_once('@').filter(|(user_info, _)| !user_info.is_empty())?;
    Some(if user_info.contains('?') { rest } else { user_info })
}

/// The same for an address that lacks its scheme, or a part of it: `USER:PASSWORD@HOST`.
fn bare_user_info(value: &str) -> Option<&str> {
    let (user_info, host) = value.rsplit_once('@')?;
    let (user, _) = user_info.split_once(':')?;
    // Lists of peers, principals, offsets and paths have both characters too.
    let is_other = user.contains('@')
        || ["User", "Group", "file"].iter().any(|kind| user.ends_with(kind))
        || host.parse::<i64>().is_ok();
    (!is_other).then_some(user_info)
}

#[cfg(test)]
mod tests {
    use super::*;

    const PASSWORDS: [&str; 9] =
        ["xyz", "x/yz", "x#yz", "x?yz", "x@yz", "x,y:z", "x@y/z?x#y", "x y z", "x\"y\\z"];

    #[test]
    fn no_character_in_a_password_reveals_it() {
        for password in PASSWORDS {
            let url = format!("https://ann:{password}@host/path");
            let mut shown = vec![hidden_in_value(&url), value_without_user_info(&url).into_owned()];
            for value in [&url, &format!("ann:{password}@host"), &format!("http:/ann:{password}@host")] {
                let parts = Vec::from_iter(value.split([',', ':', '@']));
                shown.push(without_user_info_of(value, &format!("{value} or {value:?} has {parts:?}")));
            }
            shown.extend(
                (!password.contains(' ')).then(|| hidden_in(&format!("no route to {url}: too late"))),
            );
            for text in shown {
                assert!(text.contains(HIDDEN) && !text.contains(['x', 'y', 'z']), "{text}");
            }
        }
    }

    #[test]
    fn the_rest_of_a_message_stays() {
        assert_eq!(hidden_in("http://a:b/c@host/keys is down"), "http://(hidden)@host/keys is down");
        assert_eq!(hidden_in("https://host/?user=a@b&token=c failed"), "https://(hidden) failed");
        for harmless in ["file:///data/a@b", "1@a:1,2@b:2", "User:ann@example.com", "PLAINTEXT://a:1"] {
            let message = format!("{harmless:?} is wrong: write ID@HOST:PORT");
            assert_eq!(hidden_in_value(harmless), harmless);
            assert_eq!(hidden_in(&without_user_info_of(harmless, &message)), message);
        }
    }
}
