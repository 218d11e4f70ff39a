//! Checks the data directory: rights, space, file system and times.

use std::fs;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use helix_platform::config::{BrokerConfig, ServerConfig};
use helix_platform::durable::file_system::{FileSystem, is_in_memory};
use helix_platform::durable::layout::STATE_FILE;
use helix_platform::env::Env;
use helix_tools::commands::input::time;
use rustix::fs::{Access, access, statvfs};

use super::finding::Finding;
use crate::node;

const DIRECTORY: &str = "data directory";
/// The start of 2026. Clocks that were never set are years behind.
const EARLIEST_MS: i64 = 1_767_225_600_000;
/// How far the clock may have been turned back since the last start.
const TOLERANCE_MS: i64 = 60_000;

/// Checks a data directory, or the place where it will be created.
pub(super) fn check(directory: &Path, broker: &BrokerConfig) -> Vec<Finding> {
    check_disk(directory, broker)
        .into_iter()
        .chain([clock(time::now_ms(), last_start_ms(directory))])
        .collect()
}

/// Checks the other entries of `log.dirs`. They have no state file that tells a time.
pub(super) fn check_secondary(config: &ServerConfig) -> Vec<Finding> {
    let offline = node::check_log_dirs(&Env::real(), config).unwrap_or_default();
    let is_online = |path: &&PathBuf| {
        offline.iter().all(|it| std::path::absolute(path).is_ok_and(|path| path != it.path))
    };
    let online =
        config.secondary_dirs.iter().filter(is_online).flat_map(|path| check_disk(path, &config.broker));
    let advice = |id| format!("mount it; or replace its disk, and set helix.log.dirs.lost={id}");
    online
        .chain(offline.iter().map(|it| Finding::problem(DIRECTORY, it.to_string(), advice(it.id))))
        .collect()
}

fn check_disk(directory: &Path, broker: &BrokerConfig) -> [Finding; 3] {
    let absolute = std::path::absolute(directory).unwrap_or_else(|_| directory.to_owned());
    let existing = absolute.ancestors().find(|path| path.exists()).map(PathBuf::from).unwrap_or_default();
    [rights(&absolute, &existing), space(&existing, broker), file_system(&existing)]
}

fn rights(directory: &Path, existing: &Path) -> Finding {
    let shown = directory.display();
    if !existing.is_dir() {
        let advice = "give another --data-dir";
        return Finding::problem(DIRECTORY, format!("{} is not a directory", existing.display()), advice);
    }
    if access(existing, Access::READ_OK | Access::WRITE_OK | Access::EXEC_OK).is_err() {
        let owner = fs::metadata(existing).map_or(0, |about| about.uid());
        let found = format!("this user can't write to {}, which belongs to user {owner}", existing.display());
        let advice = format!("run this as the node's user, or make it the owner: chown USER {shown}");
        return Finding::problem(DIRECTORY, found, advice);
    }
    if existing != directory {
        return Finding::ok(DIRECTORY, format!("{shown} will be created"));
    }
    let mode = fs::metadata(directory).map_or(0, |about| about.permissions().mode());
    if mode & 0o007 != 0 {
        let found = format!("every user of this machine can open {shown}");
        return Finding::warning(DIRECTORY, found, format!("chmod o-rwx {shown}"));
    }
    Finding::ok(DIRECTORY, format!("{shown} belongs to this user"))
}

fn space(existing: &Path, broker: &BrokerConfig) -> Finding {
    match statvfs(existing) {
        Ok(about) => {
            let blocks = |blocks: u64| blocks.saturating_mul(about.f_frsize);
            let needed = broker.disk_reserve_bytes.saturating_add(broker.wal_segment_bytes);
            let reserved = about.f_bfree.saturating_sub(about.f_bavail);
            judge_space(blocks(about.f_bavail), blocks(about.f_blocks.saturating_sub(reserved)), needed)
        }
        Err(error) => Finding::problem("disk space", format!("unknown: {error}"), "check the disk"),
    }
}

fn judge_space(free_bytes: u64, total_bytes: u64, needed_bytes: u64) -> Finding {
    let mib = |bytes: u64| bytes >> 20;
    let found = format!("{} of {} MiB are free", mib(free_bytes), mib(total_bytes));
    let advice = "enlarge the disk, or lower the retention of topics";
    if free_bytes < needed_bytes {
        Finding::problem(
            "disk space",
            format!("{found}; a node refuses records below {}", mib(needed_bytes)),
            advice,
        )
    } else if free_bytes < total_bytes / 10 {
        Finding::warning("disk space", found, advice)
    } else {
        Finding::ok("disk space", found)
    }
}

fn file_system(existing: &Path) -> Finding {
    if is_in_memory(existing) {
        let found = "tmpfs, which is in memory: a reboot erases all data, in every mode".to_owned();
        return Finding::warning("file system", found, "use ext4 or XFS on a local disk");
    }
    if FileSystem::of(existing).page_cache_outlives_process {
        return Finding::ok("file system", "local".to_owned());
    }
    let found = "a network file system, or an unknown one".to_owned();
    let advice = "use ext4 or XFS on a local disk: other file systems may lose data when a node is killed";
    Finding::warning("file system", found, advice)
}

/// When the last node that used the directory wrote its state.
fn last_start_ms(directory: &Path) -> Option<i64> {
    let changed = fs::metadata(directory.join(STATE_FILE)).and_then(|about| about.modified()).ok()?;
    i64::try_from(changed.duration_since(UNIX_EPOCH).ok()?.as_millis()).ok()
}

fn clock(now_ms: i64, last_start_ms: Option<i64>) -> Finding {
    let shown = time::format(now_ms);
    let advice = "set the clock, and keep it right with chrony or systemd-timesyncd";
    match last_start_ms {
        _ if now_ms < EARLIEST_MS => Finding::problem("clock", format!("{shown} is in the past"), advice),
        Some(start) if now_ms + TOLERANCE_MS < start => {
            let found = format!("{shown}, but the node was started at {}", time::format(start));
            Finding::problem("clock", found, advice)
        }
        _ => Finding::ok("clock", shown),
    }
}

/// The process id of the node that uses the directory now.
pub(super) fn running_node(directory: &Path, proc: &Path) -> Option<u32> {
    let id: u32 = fs::read_to_string(directory.join("lock")).ok()?.trim().parse().ok()?;
    let name = fs::read_to_string(proc.join(id.to_string()).join("comm")).ok()?;
    (name.trim() == env!("CARGO_PKG_NAME")).then_some(id)
}

#[cfg(test)]
mod tests {
    use super::super::finding::Verdict;
    use super::*;

    #[test]
    fn rights_are_checked_before_and_after_the_first_start() {
        let parent = tempfile::tempdir().unwrap();
        let directory = parent.path().join("data");
        let verdict = |existing: &Path| rights(&directory, existing).verdict;
        assert_eq!(verdict(parent.path()), Verdict::Ok);
        fs::create_dir(&directory).unwrap();
        fs::set_permissions(&directory, fs::Permissions::from_mode(0o755)).unwrap();
        assert_eq!(verdict(&directory), Verdict::Warning);
        fs::set_permissions(&directory, fs::Permissions::from_mode(0o750)).unwrap();
        assert_eq!(verdict(&directory), Verdict::Ok);
        let file = parent.path().join("file");
        fs::write(&file, "").unwrap();
        assert_eq!(rights(&file, &file).verdict, Verdict::Problem);
    }

    #[test]
    fn a_disk_has_to_have_room_for_another_segment() {
        let verdict = |free| judge_space(free, 1000, 50).verdict;
        assert_eq!([49, 99, 100].map(verdict), [Verdict::Problem, Verdict::Warning, Verdict::Ok]);
    }

    #[test]
    fn a_clock_behind_the_data_is_noticed() {
        let now = EARLIEST_MS + 1_000_000;
        assert_eq!(clock(now, None).verdict, Verdict::Ok);
        assert_eq!(clock(now, Some(now)).verdict, Verdict::Ok);
        assert_eq!(clock(now, Some(now + 2 * TOLERANCE_MS)).verdict, Verdict::Problem);
        assert_eq!(clock(0, None).verdict, Verdict::Problem);
    }

    #[test]
    fn only_a_node_that_runs_uses_its_directory() {
        let (directory, proc) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let running = || running_node(directory.path(), proc.path());
        assert_eq!(running(), None);
        fs::write(directory.path().join("lock"), "7\n").unwrap();
        assert_eq!(running(), None);
        fs::create_dir(proc.path().join("7")).unwrap();
        fs::write(proc.path().join("7/comm"), "bash\n").unwrap();
        assert_eq!(running(), None);
        fs::write(proc.path().join("7/comm"), "helix-server\n").unwrap();
        assert_eq!(running(), Some(7));
    }
}
