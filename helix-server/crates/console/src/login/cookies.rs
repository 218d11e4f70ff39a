//! The console's cookies. No script can read them.

use std::time::Duration;

use axum::http::{HeaderMap, HeaderValue, header};

pub(super) struct Cookie {
    name: String,
    attributes: String,
}

impl Cookie {
    /// One that browsers send only with the console's own requests.
    pub(super) fn strict(name: &str, has_tls: bool) -> Self {
        Self::new(name, "Strict", has_tls)
    }

    /// One that they also send when another site leads them here.
    pub(super) fn lax(name: &str, has_tls: bool) -> Self {
        Self::new(name, "Lax", has_tls)
    }

    fn new(name: &str, same_site: &str, has_tls: bool) -> Self {
        // Browsers accept this prefix only from the host itself, and only with TLS.
        let (prefix, secure) = if has_tls { ("__Host-", "; Secure") } else { ("", "") };
        Self {
            name: format!("{prefix}{name}"),
            attributes: format!("HttpOnly; SameSite={same_site}{secure}"),
        }
    }

    /// The value of `Set-Cookie`.
    pub(super) fn set(&self, value: &str, lifetime: Duration) -> HeaderValue {
        let (Self { name, attributes }, age_s) = (self, lifetime.as_secs());
        format!("{name}={value}; Path=/; Max-Age={age_s}; {attributes}")
            .parse()
            .expect("the value has only letters, digits, dots, dashes and underscores")
    }

    pub(super) fn removed(&self) -> HeaderValue {
        self.set("", Duration::ZERO)
    }

    /// Its value in a request.
    pub(super) fn value<'a>(&self, headers: &'a HeaderMap) -> Option<&'a str> {
        // Another application on the same host may have cookies that are no text.
        let all =
            headers.get_all(header::COOKIE).into_iter().flat_map(|it| it.as_bytes().split(|it| *it == b';'));
        all.filter_map(|cookie| std::str::from_utf8(cookie).ok()?.trim().split_once('='))
            .find_map(|(name, value)| (name == self.name).then_some(value))
    }
}
