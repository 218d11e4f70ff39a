//! The addresses of clients in ACLs and quotas. One address has many spellings, so texts are never compared.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::ops::RangeInclusive;

/// Stands for every address.
pub const ANY_HOST: &str = "*";
/// Begins a range that takes effect. Before level 18, ACLs stored ranges without it, and those that allow
/// must stay without effect. Only copiers see it, so that mirrors and backups keep the difference.
const IN_FORCE: &str = "range:";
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

/// Whether this name or address leads to the machine itself, whatever name servers say.
pub fn is_loopback(host: &str) -> bool {
    host.eq_ignore_ascii_case("localhost") || address(host).is_some_and(|it| it.is_loopback())
}

/// The first and the last address of `ADDRESS/BITS` or `FIRST-LAST`.
pub fn range(text: &str) -> Option<RangeInclusive<IpAddr>> {
    let Some((first, bits)) = text.split_once('/') else {
        let (first, last) = text.split_once('-')?;
        let (first, last) = (address(first.trim())?, address(last.trim())?);
        return (first.is_ipv4() == last.is_ipv4() && first <= last).then_some(first..=last);
    };
    // An IPv4 address in the form of IPv6 would never match.
    Some(match (first.parse().ok()?, bits.parse().ok()?) {
        (IpAddr::V4(it), bits @ ..=32) => {
            let rest = Ipv4Addr::from(u32::MAX.unbounded_shr(bits));
            (it & !rest).into()..=(it | rest).into()
        }
        (IpAddr::V6(it), bits @ ..=128) if it.to_ipv4_mapped().is_none() => {
            let rest = Ipv6Addr::from(u128::MAX.unbounded_shr(bits));
            (it & !rest).into()..=(it | rest).into()
        }
        _ => return None,
    })
}

/// The stored spelling with which a host takes effect.
pub fn in_force(host: &str) -> String {
    if range(host).is_some() { format!("{IN_FORCE}{host}") } else { host.to_owned() }
}

pub fn range_in_force(stored: &str) -> Option<RangeInclusive<IpAddr>> {
    range(stored.strip_prefix(IN_FORCE)?)
}

/// The host as its client has written it.
pub fn as_given(stored: &str) -> &str {
    stored.strip_prefix(IN_FORCE).filter(|it| range(it).is_some()).unwrap_or(stored)
}

pub(super) fn matches(stored: &str, client: &str) -> bool {
    stored == ANY_HOST
        || range_in_force(stored).map_or_else(
            || is_same(stored, client),
            |range| address(client).is_some_and(|it| range.contains(&it)),
        )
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
        None if host == ANY_HOST || range_in_force(host).is_some() => return None,
        None if range(host).is_some() => {
            "it is a range, which counts only if it is added at feature level 18 or later"
        }
        Some(address) if address.is_unspecified() => "no client has this address: write * for all addresses",
        Some(_) => return None,
        None if host.trim().contains([',', ';', ' ']) && !is_range('-') => {
            "it is a list: add one ACL for each address"
        }
        None if is_range('/') || is_range('-') => {
            "it is a range with a mistake: write one such as 192.0.2.0/24"
        }
        None if host.contains(['*', '?']) => {
            "it is a pattern: write * alone, or a range such as 192.0.2.0/24"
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
    fn a_range_matches_from_its_first_to_its_last_address_once_it_is_in_force() {
        for (host, inside, outside) in [
            ("10.1.2.3/16", "10.1.0.0 10.1.255.255 ::ffff:10.1.0.1", "10.0.255.255 10.2.0.0"),
            ("0.0.0.0/0", "255.255.255.255", "::1"),
            ("10.0.0.1/32", "10.0.0.1", "10.0.0.2"),
            ("2001:db8::/32", "2001:db8:ffff::1", "2001:db9:: 10.0.0.1"),
            ("10.0.0.5-10.0.0.9", "10.0.0.5 10.0.0.9", "10.0.0.10"),
        ] {
            assert!(inside.split(' ').all(|it| matches(&in_force(host), it) && !matches(host, it)), "{host}");
            assert!(!outside.split(' ').any(|it| matches(&in_force(host), it)), "{host}");
        }
        assert!(
            ["10.0.0.0/33", "10.0.0.0/", "name/8", "::ffff:10.0.0.0/104", "10.0.0.9-10.0.0.1"]
                .iter()
                .all(|it| range(it).is_none())
        );
    }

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
