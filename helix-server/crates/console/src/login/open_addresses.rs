//! Where the console needs no login: only where its caller could read the same over Kafka.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use helix_platform::config::ServerConfig;

const OWN_MACHINE: [IpAddr; 2] = [IpAddr::V4(Ipv4Addr::LOCALHOST), IpAddr::V6(Ipv6Addr::LOCALHOST)];

/// The addresses of this node on which the console serves callers without a login.
#[derive(Debug, PartialEq, Eq)]
pub enum OpenAddresses {
    None,
    /// Those of the open listeners, and the node's own machine. `0.0.0.0` and `::` stand for their families.
    OfListeners(Vec<IpAddr>),
    /// `helix.console.open`.
    All,
}

impl OpenAddresses {
    /// `bound` has the addresses on which the listener with this number accepts clients.
    pub fn of(config: &ServerConfig, bound: impl Fn(usize) -> Vec<IpAddr>) -> Self {
        match &config.broker {
            broker if broker.console_open => Self::All,
            // A load balancer may well reach the node on the address of an open listener.
            broker if broker.has_sign_on() => Self::None,
            _ => Self::of_listeners(config, bound),
        }
    }

    /// The same whatever `helix.console.open` says.
    pub fn of_listeners(config: &ServerConfig, bound: impl Fn(usize) -> Vec<IpAddr>) -> Self {
        if config.has_http_login() {
            return Self::None;
        }
        let open = config.listeners.iter().enumerate().filter(|(_, listener)| listener.is_open());
        Self::OfListeners(open.flat_map(|(number, _)| bound(number)).map(|ip| ip.to_canonical()).collect())
    }

    /// Whether a request that has arrived on this address needs no login.
    pub(crate) fn contains(&self, arrived_on: Option<IpAddr>) -> bool {
        match (self, arrived_on) {
            (Self::All, _) => true,
            (Self::None, _) | (_, None) => false,
            (Self::OfListeners(listening), Some(own)) => {
                let covers = |ip: &IpAddr| *ip == own || ip.is_unspecified() && ip.is_ipv4() == own.is_ipv4();
                OWN_MACHINE.contains(&own) || listening.iter().any(covers)
            }
        }
    }

    /// Says who can read records in the console.
    pub(crate) fn describe(&self) -> String {
        match self {
            Self::None => "only users who log in".to_owned(),
            Self::All => "everyone, because of helix.console.open".to_owned(),
            Self::OfListeners(listening) => {
                let others = listening.iter().filter(|ip| !OWN_MACHINE.contains(ip));
                let addresses: Vec<String> =
                    OWN_MACHINE.iter().chain(others).map(IpAddr::to_string).collect();
                format!(
                    "everyone who connects to {}; on other addresses only users who log in",
                    addresses.join(", ")
                )
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_listener_opens_its_own_addresses_and_no_others() {
        let opens = |listening: &str, own: &str| {
            OpenAddresses::OfListeners(vec![listening.parse().unwrap()]).contains(own.parse().ok())
        };
        assert!(opens("10.0.0.1", "10.0.0.1") && opens("10.0.0.1", "127.0.0.1") && opens("10.0.0.1", "::1"));
        assert!(!opens("10.0.0.1", "192.0.2.1") && !opens("127.0.0.1", "127.0.0.2"));
        assert!(opens("0.0.0.0", "192.0.2.1") && !opens("0.0.0.0", "2001:db8::1"));
        assert!(opens("::", "2001:db8::1") && !opens("::", "192.0.2.1"));
        assert!(!opens("0.0.0.0", "unknown"));
        assert!(!OpenAddresses::None.contains(Some(OWN_MACHINE[0])));
    }
}
