//! Finds out whether other programs use the node's ports, from the kernel's list of sockets.

use std::fs;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::path::Path;

use helix_platform::config::{HostPort, ServerConfig};

use super::finding::Finding;

/// The kernel's number for a socket that accepts connections.
const LISTENING: &str = "0A";

/// Checks each address on which the node will listen.
pub(super) fn check(config: &ServerConfig, running: Option<u32>, proc: &Path) -> Vec<Finding> {
    if let Some(id) = running {
        return vec![Finding::ok("ports", format!("the node runs already, as process {id}"))];
    }
    let tables =
        ["net/tcp", "net/tcp6"].map(|table| fs::read_to_string(proc.join(table)).unwrap_or_default());
    let used: Vec<(IpAddr, u16)> = tables.iter().flat_map(|table| listening(table)).collect();
    let wanted = config.listeners.iter().map(|listener| &listener.listen);
    let wanted =
        wanted.chain(&config.peer_listen).chain([&config.http_listen]).chain(&config.broker.registry_listen);
    wanted.map(|address| judge(address, &used)).collect()
}

fn judge(address: &HostPort, used: &[(IpAddr, u16)]) -> Finding {
    let wanted: Option<IpAddr> = address.host.parse().ok();
    let conflicts = |(ip, port): &(IpAddr, u16)| {
        // A name may stand for any address.
        let is_same =
            wanted.is_none_or(|wanted| wanted == *ip || wanted.is_unspecified() || ip.is_unspecified());
        *port == address.port && is_same
    };
    if used.iter().any(conflicts) {
        let advice = "stop the program that uses it (ss -ltnp shows it), or give the node another port";
        return Finding::problem("ports", format!("{address} is in use"), advice);
    }
    Finding::ok("ports", format!("{address} is free"))
}

/// The addresses on which programs listen, from a table such as `/proc/net/tcp`.
fn listening(table: &str) -> Vec<(IpAddr, u16)> {
    let sockets = table.lines().skip(1).filter_map(|line| {
        let mut fields = line.split_whitespace().skip(1);
        let (local, _, state) = (fields.next()?, fields.next()?, fields.next()?);
        if state == LISTENING { parse_address(local) } else { None }
    });
    sockets.collect()
}

/// Reads `0100007F:2382`. The kernel writes each word of an address as a number of this machine.
fn parse_address(text: &str) -> Option<(IpAddr, u16)> {
    let (address, port) = text.split_once(':')?;
    let word =
        |at: usize| u32::from_str_radix(address.get(8 * at..8 * at + 8)?, 16).ok().map(u32::to_ne_bytes);
    let ip = if address.len() == 8 {
        IpAddr::from(Ipv4Addr::from(word(0)?))
    } else {
        let words = [word(0)?, word(1)?, word(2)?, word(3)?].concat();
        IpAddr::from(Ipv6Addr::from(<[u8; 16]>::try_from(words).ok()?))
    };
    Some((ip.to_canonical(), u16::from_str_radix(port, 16).ok()?))
}

#[cfg(test)]
mod tests {
    use super::super::finding::Verdict;
    use super::*;

    const TCP: &str = "\
  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode
   0: 0100007F:2384 00000000:0000 0A 00000000:00000000 00:00000000 00000000     0        0 1 1
   1: 0100007F:25AC 0100007F:D431 01 00000000:00000000 00:00000000 00000000     0        0 2 1
";
    const TCP6: &str = "\
  sl  local_address                         remote_address                        st
   0: 00000000000000000000000000000000:0050 00000000000000000000000000000000:0000 0A 0:0 0:0 0 0 0 3 1
";

    #[test]
    #[cfg(target_endian = "little")]
    fn only_sockets_that_listen_count() {
        assert_eq!(listening(TCP), [(IpAddr::from([127, 0, 0, 1]), 9092)]);
        assert_eq!(listening(TCP6), [(IpAddr::from(Ipv6Addr::UNSPECIFIED), 80)]);
    }

    #[test]
    fn the_address_matters_as_well_as_the_port() {
        let used = [(IpAddr::from([127, 0, 0, 1]), 9092), (IpAddr::from(Ipv6Addr::UNSPECIFIED), 80)];
        let verdict = |address: &str| judge(&address.parse().unwrap(), &used).verdict;
        for taken in ["127.0.0.1:9092", "0.0.0.0:9092", "localhost:9092", "10.0.0.1:80"] {
            assert_eq!(verdict(taken), Verdict::Problem, "{taken}");
        }
        for free in ["10.0.0.1:9092", "127.0.0.1:9093"] {
            assert_eq!(verdict(free), Verdict::Ok, "{free}");
        }
    }
}
