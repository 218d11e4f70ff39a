//! Confines threads to one core. Threads and processes inherit the core of the thread that starts them.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::{fs, io, thread};

use super::error::CompareError;

const THIS_THREAD: &str = "/proc/thread-self";

/// One core for all brokers, and another one for the clients.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Cores {
    pub(super) brokers: u32,
    pub(super) clients: u32,
}

impl Cores {
    /// Chooses among the cores that this thread may use.
    pub(super) fn choose() -> Result<Self, CompareError> {
        Self::of_list(&allowed_cores(Path::new(THIS_THREAD)).map_err(CompareError::io("listing the cores"))?)
    }

    /// Takes the ends of a list like `0-3,8`, because neighbours may be hyperthreads of one core.
    fn of_list(list: &str) -> Result<Self, CompareError> {
        let mut cores = list.split([',', '-']).filter_map(|core| core.parse().ok());
        let (clients, brokers) = cores.next().zip(cores.next_back()).ok_or_else(|| {
            CompareError::Invalid(format!(
                "this row needs 2 cores, one for brokers and one for clients, but has only core {list}"
            ))
        })?;
        Ok(Self { brokers, clients })
    }
}

/// Runs `work` on a new thread that is confined to `core`. The caller keeps its cores.
pub(super) fn on_core<T: Send>(
    core: u32,
    work: impl FnOnce() -> Result<T, CompareError> + Send,
) -> Result<T, CompareError> {
    let confined = || {
        confine(&fs::read_link(THIS_THREAD).map_err(CompareError::io("finding this thread"))?, core)?;
        work()
    };
    thread::scope(|scope| scope.spawn(confined).join())
        .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

/// Confines those threads of the processes whose names contain `name`.
pub(super) fn confine_named(pids: &[u32], name: &str, core: u32) -> Result<(), CompareError> {
    let has_name =
        |thread: &&PathBuf| fs::read_to_string(thread.join("comm")).is_ok_and(|it| it.contains(name));
    threads(pids)?.iter().filter(has_name).try_for_each(|thread| confine(thread, core))
}

/// Fails if a thread of the processes may use another core.
pub(super) fn check_confined(pids: &[u32], core: u32) -> Result<(), CompareError> {
    for thread in threads(pids)? {
        // The thread may have ended meanwhile.
        let Ok(allowed) = allowed_cores(&thread) else { continue };
        if allowed != core.to_string() {
            let text = format!("{} may use cores {allowed} instead of core {core}", thread.display());
            return Err(CompareError::Invalid(text));
        }
    }
    Ok(())
}

/// The directories of all threads in `/proc`. Their names are the threads' ids.
fn threads(pids: &[u32]) -> Result<Vec<PathBuf>, CompareError> {
    let mut threads = Vec::new();
    for pid in pids {
        let listing = CompareError::io(format!("listing the threads of process {pid}"));
        threads.extend(
            fs::read_dir(format!("/proc/{pid}/task")).map_err(listing)?.flatten().map(|it| it.path()),
        );
    }
    Ok(threads)
}

fn allowed_cores(thread: &Path) -> io::Result<String> {
    let status = fs::read_to_string(thread.join("status"))?;
    let list = status.lines().find_map(|line| line.strip_prefix("Cpus_allowed_list:"));
    list.map(|list| list.trim().to_owned()).ok_or_else(|| io::Error::other("no Cpus_allowed_list"))
}

fn confine(thread: &Path, core: u32) -> Result<(), CompareError> {
    let output = Command::new("taskset")
        .args(["-p", "-c", &core.to_string()])
        .args(thread.file_name())
        .output()
        .map_err(CompareError::io("running taskset, which is part of util-linux"))?;
    if output.status.success() {
        return Ok(());
    }
    Err(CompareError::Invalid(String::from_utf8_lossy(&output.stderr).trim().to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn brokers_and_clients_get_the_ends_of_the_list() {
        for (list, clients, brokers) in [("0-1", 0, 1), ("2,5", 2, 5), ("4-7,12-15", 4, 15)] {
            assert_eq!(Cores::of_list(list).unwrap(), Cores { brokers, clients });
        }
    }

    #[test]
    fn one_core_is_an_error() {
        let error = Cores::of_list("3").unwrap_err().to_string();
        assert!(error.contains("needs 2 cores") && error.contains("only core 3"), "{error}");
    }

    #[test]
    fn a_process_stays_on_the_core_where_it_started_until_it_is_moved() {
        // With one core, nothing can differ.
        let Ok(cores) = Cores::choose() else { return };
        let start = || Command::new("sleep").arg("60").spawn().map_err(CompareError::io("starting sleep"));
        let mut child = on_core(cores.brokers, start).unwrap();
        let pids = [child.id()];
        let is_on = || [cores.brokers, cores.clients].map(|core| check_confined(&pids, core).is_ok());
        let seen = ["another name", "sleep"].map(|name| {
            confine_named(&pids, name, cores.clients).unwrap();
            is_on()
        });
        child.kill().and_then(|()| child.wait()).unwrap();
        assert_eq!(seen, [[true, false], [false, true]]);
        assert_eq!(Cores::choose().unwrap(), cores, "the caller keeps its cores");
    }
}
