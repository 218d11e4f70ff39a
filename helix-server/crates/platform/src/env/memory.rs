//! How much memory this process may use: the machine's, or less in a container or a service.

use std::fs;
use std::path::Path;

/// The machine's memory, or the lowest limit of this process's control groups.
pub fn available_bytes() -> u64 {
    let system = rustix::system::sysinfo();
    let machine = system.totalram.saturating_mul(u64::from(system.mem_unit));
    let groups = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    limit_bytes(&groups, Path::new("/sys/fs/cgroup")).map_or(machine, |limit| limit.min(machine))
}

/// `groups` has lines of the form `NUMBER:CONTROLLERS:PATH`. The limits of all groups above one apply too.
fn limit_bytes(groups: &str, mounted: &Path) -> Option<u64> {
    let of_line = |line: &str| {
        let (controllers, path) = line.split_once(':')?.1.split_once(':')?;
        let (root, file) = match controllers {
            "" => (mounted.to_owned(), "memory.max"),
            _ if controllers.split(',').any(|name| name == "memory") => {
                (mounted.join("memory"), "memory.limit_in_bytes")
            }
            _ => return None,
        };
        let limit = |group| fs::read_to_string(root.join(group).join(file)).ok()?.trim().parse::<u64>().ok();
        Path::new(path.trim_start_matches('/')).ancestors().filter_map(limit).min()
    };
    groups.lines().filter_map(of_line).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lowest_limit_of_a_group_and_those_above_it_counts() {
        let mounted = tempfile::tempdir().unwrap();
        for (file, text) in [
            ("slice/memory.max", "3000\n"),
            ("slice/free/memory.max", "max\n"),
            ("slice/small/memory.max", "2000\n"),
            ("memory/memory.limit_in_bytes", "1000\n"),
        ] {
            let path = mounted.path().join(file);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        let limit = |groups| limit_bytes(groups, mounted.path());
        assert_eq!(limit("0::/slice/small\n"), Some(2000));
        assert_eq!(limit("0::/slice/free\n"), Some(3000));
        assert_eq!(limit("0::/\n"), None);
        // With version 1, a container sees its own group as the root.
        assert_eq!(limit("5:cpu:/slice\n4:memory:/docker/abc\n"), Some(1000));
    }
}
