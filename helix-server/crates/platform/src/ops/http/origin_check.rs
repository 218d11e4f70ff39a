//! Checks that a program or a page of this node has sent a request, and not another site through the user's
//! browser.
//!
//! A site can make its own name point to this node (DNS rebinding). Its page then counts as one of this node,
//! but its requests name that site as their host. Addresses can't be misused like this, so all are accepted.

use std::collections::BTreeSet;
use std::net::IpAddr;

use axum::http::{HeaderMap, StatusCode, Version, header};

use crate::config::ServerConfig;

/// Browsers say in this header which site has caused a request.
const FETCH_SITE: &str = "sec-fetch-site";

/// A status and its reason.
pub type Refusal = (StatusCode, String);

/// The names under which browsers may reach the console and `/admin`.
#[derive(Debug, Clone)]
pub struct OriginCheck {
    names: BTreeSet<String>,
}

impl OriginCheck {
    /// Accepts these names and those of the machine.
    pub fn new<'a>(names: impl IntoIterator<Item = &'a str>) -> Self {
        let machine = rustix::system::uname().nodename().to_string_lossy().to_ascii_lowercase();
        let names = names.into_iter().chain(["localhost"]).map(str::to_ascii_lowercase);
        Self { names: names.chain([machine]).collect() }
    }

    pub fn of(config: &ServerConfig) -> Self {
        let listeners = config.listeners.iter().flat_map(|one| [&one.listen.host, &one.advertise.host]);
        let own_peer = config.peers.iter().filter(|peer| peer.node == config.node_id);
        let names = listeners
            .chain([&config.http_listen.host])
            .chain(config.broker.registry_listen.as_ref().map(|it| &it.host))
            .chain(own_peer.map(|peer| &peer.address.host))
            .map(String::as_str)
            .chain(config.broker.console_hosts.iter())
            .chain(config.broker.oidc_console_url.as_ref().and_then(|it| it.url.host_str()));
        Self::new(names)
    }

    /// Checks the name by which the browser has found this node.
    pub fn check_host(&self, headers: &HeaderMap) -> Result<(), Refusal> {
        let given = text(headers, header::HOST.as_str()).unwrap_or_default();
        let host = without_port(given).to_ascii_lowercase();
        if host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok() || self.names.contains(&host) {
            return Ok(());
        }
        let reason = format!("this node is not known as {host:?}: add the name to helix.console.hosts");
        Err((StatusCode::MISDIRECTED_REQUEST, reason))
    }

    /// Checks that no other site has caused this request.
    pub fn check_request(&self, headers: &HeaderMap) -> Result<(), Refusal> {
        self.check_host(headers)?;
        let is_own_site = text(headers, FETCH_SITE).is_none_or(|site| matches!(site, "same-origin" | "none"));
        let host = text(headers, header::HOST.as_str()).unwrap_or_default();
        let is_own_origin = headers.get(header::ORIGIN).is_none_or(|origin| {
            let address = origin.to_str().ok().and_then(|origin| origin.split_once("://"));
            address.is_some_and(|(_, address)| address.eq_ignore_ascii_case(host))
        });
        // No form can send this type, and scripts of other sites have to ask first.
        let is_json = text(headers, header::CONTENT_TYPE.as_str())
            .is_some_and(|kind| kind.split(';').next() == Some("application/json"));
        match (is_own_site && is_own_origin, is_json) {
            (false, _) => Err((StatusCode::FORBIDDEN, "another site has sent this request".to_owned())),
            (true, false) => {
                let reason = "the request must be application/json".to_owned();
                Err((StatusCode::UNSUPPORTED_MEDIA_TYPE, reason))
            }
            (true, true) => Ok(()),
        }
    }
}

/// Whether a request is like those of Helix's commands, which name the node as their user has typed it.
/// Browsers don't speak HTTP/1.0, and a proxy that does passes their `Origin` on.
pub(super) fn is_from_command(version: Version, headers: &HeaderMap) -> bool {
    version == Version::HTTP_10 && !headers.contains_key(header::ORIGIN) && !headers.contains_key(FETCH_SITE)
}

fn text<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name)?.to_str().ok()
}

/// The host of `HOST:PORT`; the port may be missing.
fn without_port(address: &str) -> &str {
    match address.rsplit_once(':') {
        Some((host, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) && !host.ends_with(':') => host,
        _ => address,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(all: &[(&'static str, &str)]) -> HeaderMap {
        all.iter().map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap())).collect()
    }

    fn check() -> OriginCheck {
        OriginCheck { names: ["localhost", "node1.example"].map(str::to_owned).into() }
    }

    #[test]
    fn names_of_other_sites_are_refused() {
        let accepts = |host| check().check_host(&headers(&[("host", host)])).is_ok();
        for own in ["localhost:9644", "Node1.Example", "127.0.0.1:9644", "[::1]:9644", "[::1]", "192.0.2.7"] {
            assert!(accepts(own), "{own}");
        }
        for other in
            ["attacker.example", "node1.example.attacker.example:9644", "", "127.0.0.1.attacker.example"]
        {
            assert!(!accepts(other), "{other}");
        }
        assert!(check().check_host(&HeaderMap::new()).is_err(), "HTTP/1.0 without a host");
    }

    #[test]
    fn requests_that_other_sites_cause_are_refused() {
        let json = ("content-type", "application/json");
        let status = |more: &[(&'static str, &str)]| {
            let all = [&[("host", "localhost:9644")][..], more].concat();
            check().check_request(&headers(&all)).map_err(|refusal| refusal.0.as_u16())
        };
        assert_eq!(status(&[json]), Ok(()), "a program");
        let page = [json, ("origin", "https://localhost:9644"), ("sec-fetch-site", "same-origin")];
        assert_eq!(status(&page), Ok(()));
        assert_eq!(status(&[json, ("origin", "http://attacker.example")]), Err(403));
        assert_eq!(status(&[json, ("origin", "http://localhost:8080")]), Err(403), "another port");
        assert_eq!(status(&[json, ("origin", "null")]), Err(403));
        assert_eq!(status(&[json, ("sec-fetch-site", "cross-site")]), Err(403));
        assert_eq!(status(&[("content-type", "text/plain")]), Err(415));
        assert_eq!(status(&[]), Err(415));
    }
}
