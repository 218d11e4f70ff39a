//! The addresses of clients in ACLs and quotas. One address has many spellings, so texts are never compared.

use std::net::{IpAddr, Ipv6Addr, SocketAddr};

/// Stands for every address.
pub const ANY_HOST: &str = "*";
/// Far more than any address with the name of its interface.
const MAX_ADDRESS_BYTES: usize = 512;

/// The address that a text spells. Reads Java's spelling of IPv6 too, which may end with `%INTERFACE`.
#[must_use]
pub fn address(text: &str) -> Option<IpAddr> {
    // A filter with a long host is compared with every ACL.
    if text.len() > MAX_ADDRESS_BYTES {
        return None;
    }
    let is_interface = |name: &str| {
        !name.is_empty() && name.chars().all(|one| one.is_ascii_alphanumeric() || "._-".contains(one))
    };
    let parsed = match text.split_once('%') {
        None => text.parse().ok()?,
        Some((address, interface)) if is_interface(interface) => {
            IpAddr::V6(address.parse::<Ipv6Addr>().ok()?)
        }
        Some(_) => return None,
    };
    Some(parsed.to_canonical())
}

/// Whether two hosts are the same text or the same address.
#[must_use]
pub fn is_same(one: &str, other: &str) -> bool {
    one == other || address(one).is_some_and(|one| Some(one) == address(other))
}

/// Why an ACL with this host matches no client, and what to write instead. `None` if it can match.
#[must_use]
pub fn never_matches(host: &str) -> Option<&'static str> {
    let is_range = |mark| host.split_once(mark).is_some_and(|(first, _)| address(first.trim()).is_some());
    Some(match address(host) {
        None if host == ANY_HOST => return None,
        Some(address) if address.is_unspecified() => "no client has this address: write * for all addresses",
        Some(_) => return None,
        None if host.trim().contains([',', ';', ' ']) && !is_range('-') => {
            "it is a list: add one ACL for each address"
        }
        None if is_range('/') || is_range('-') => "it is a range: add one ACL for each address",
        None if host.contains(['*', '?']) => {
            "it is a pattern: write * alone, or add one ACL for each address"
        }
        None if host.parse::<SocketAddr>().is_ok() => "it has a port: write the address alone",
        None if host.starts_with(|first: char| first.is_ascii_alphabetic()) && !host.contains("::") => {
            "it is a name, and nodes look up no names: write the IP address"
        }
        None => "it is not an IP address: write one such as 192.0.2.7 or 2001:db8::7, or *",
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hosts_that_match_no_client_have_a_reason() {
        for host in ["*", "10.0.0.1", "::1", "0:0:0:0:0:0:0:1", "fe80:0:0:0:0:0:0:1%eth0", "::ffff:10.0.0.1"]
        {
            assert_eq!(never_matches(host), None, "{host}");
        }
        for (host, reason) in [
            ("localhost", "a name"),
            ("10.0.0.0/8", "a range"),
            ("fe80::%eth0/64", "a range"),
            ("10.0.0.1-10.0.0.9", "a range"),
            ("10.0.*", "a pattern"),
            ("10.0.0.1:9092", "a port"),
            ("[::1]:9092", "a port"),
            ("10.0.0.1,10.0.0.2", "a list"),
            ("0.0.0.0", "write *"),
            ("10.0.0.256", "not an IP address"),
            ("10.0.0.1%eth0", "not an IP address"),
            (" 10.0.0.1", "not an IP address"),
            ("", "not an IP address"),
        ] {
            assert!(never_matches(host).is_some_and(|said| said.contains(reason)), "{host}");
        }
    }
}
