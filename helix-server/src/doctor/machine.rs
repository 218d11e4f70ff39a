//! Checks the limits of the machine.

use helix_platform::config::ServerConfig;
use helix_platform::env::{memory, open_files};
use rustix::process::{Resource, getrlimit};

use super::finding::Finding;

/// Files that a node keeps for data and for other nodes, at most.
const RESERVED_FILES: u64 = 2048;
/// Under full load, a node takes up to twice its memory budget, ...
const PEAK_FACTOR: u64 = 2;
/// ... and this much for its program, threads and partitions.
const PROCESS_BYTES: u64 = 128 << 20;

/// Whether enough files can be open for all clients. A node raises its soft limit to the hard one.
pub(super) fn open_files(max_connections: u64) -> Finding {
    judge_open_files(getrlimit(Resource::Nofile).maximum.unwrap_or(u64::MAX), max_connections)
}

fn judge_open_files(limit: u64, max_connections: u64) -> Finding {
    let clients = open_files::max_connections(limit) as u64;
    let found = format!("the limit of {limit} is enough for {} clients", clients.min(max_connections));
    if clients >= max_connections {
        return Finding::ok("open files", found);
    }
    let needed = max_connections + RESERVED_FILES;
    let advice = format!(
        "max.connections is {max_connections}: set LimitNOFILE={needed} (systemd), \
         or --ulimit nofile={needed} (containers)"
    );
    Finding::warning("open files", found, advice)
}

/// Whether there is enough memory, in this container too.
pub(super) fn memory(config: &ServerConfig) -> Finding {
    let available = memory::available_bytes();
    judge_memory(available, config.clone().for_machine(available).broker.memory_bytes as u64)
}

fn judge_memory(available: u64, budget_bytes: u64) -> Finding {
    let mib = |bytes: u64| bytes >> 20;
    let peak = budget_bytes.saturating_mul(PEAK_FACTOR).saturating_add(PROCESS_BYTES);
    let found = format!(
        "{} MiB; with its budget of {} MiB, a node takes about {} MiB under full load",
        mib(available),
        mib(budget_bytes),
        mib(peak)
    );
    if peak > available {
        Finding::problem("memory", found, "lower helix.memory.bytes, or give the node more memory")
    } else if peak > available / 2 {
        let advice = "lower helix.memory.bytes: the page cache needs the other half for reads";
        Finding::warning("memory", found, advice)
    } else {
        Finding::ok("memory", found)
    }
}

#[cfg(test)]
mod tests {
    use super::super::finding::Verdict;
    use super::*;

    #[test]
    fn limits_are_judged_by_the_configuration() {
        assert_eq!(judge_open_files(100_000, 10_000).verdict, Verdict::Ok);
        let low = judge_open_files(4096, 10_000);
        assert!(low.verdict == Verdict::Warning && low.to_string().contains("LimitNOFILE=12048"), "{low}");
        assert_eq!(judge_open_files(12_048, 10_000).verdict, Verdict::Ok, "the advice is enough");
    }

    #[test]
    fn memory_is_left_to_the_page_cache() {
        let verdict = |available_mib: u64| judge_memory(available_mib << 20, 100 << 20).verdict;
        assert_eq!([327, 655, 656].map(verdict), [Verdict::Problem, Verdict::Warning, Verdict::Ok]);
    }
}
