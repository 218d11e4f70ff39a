//! Opens data from every earlier version, raises it to the newest level, reads it completely, writes more,
//! and opens it again.
//!
//! `tests/stored_data/VERSION-NODES.tar.gz` contains the data directories of a cluster with that format
//! version. To create archives for a new version, set `HELIX_KEEP_STORED=VERSION`: the test of the current
//! version then saves the data that it has written. `HELIX_SERVER_BIN` selects the `helix-server` that writes
//! it.

mod assigned;
mod attached;
mod contents;
mod demoted;
mod gapped;
mod ledger;
mod migration;
mod mirrored;
mod moved;
mod ranged;
mod registered;
mod shared;
mod shrunk;
mod tiered;
mod untiered;
mod via_store;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use helix_workload::cluster::{Cluster, DEADLINE};
use helix_workload::progress::line;
use helix_workload::wait;

use crate::support::{OrPanic, await_newest_level, prepare_cluster};

/// Small segments, so that little data fills several, and no expiry, because archives can be old.
const SETTINGS: [(&str, &str); 4] = [
    ("group.consumer.session.timeout.ms", "3600000"),
    ("helix.wal.segment.bytes", "1048576"),
    ("log.retention.ms", "-1"),
    ("offsets.retention.minutes", "1000000000"),
];

fn archives() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/stored_data")
}

#[test]
fn data_of_every_earlier_version_can_be_opened() {
    let names = fs::read_dir(archives()).or_panic().map(|entry| entry.or_panic().file_name());
    let stored: Vec<String> =
        names.filter_map(|name| Some(name.to_str()?.strip_suffix(".tar.gz")?.to_owned())).collect();
    assert!(stored.len() >= 30, "only {stored:?} in {:?}", archives());
    // Most of the time passes in waiting.
    std::thread::scope(|scope| {
        for some in stored.chunks(stored.len().div_ceil(3)) {
            scope.spawn(|| some.iter().for_each(|stored| open(stored)));
        }
    });
}

fn open(stored: &str) {
    let name = format!("{stored}.tar.gz");
    let version = stored.split('-').next().and_then(|version| version.parse().ok()).unwrap_or(0);
    let nodes = stored.split('-').nth(1).and_then(|nodes| nodes.parse().ok());
    let nodes = nodes.unwrap_or_else(|| panic!("{name} is not named VERSION-NODES.tar.gz"));
    let mut cluster = prepare(&format!("stored-{stored}"), nodes);
    unpack(&name, &cluster);
    if version < migration::LOWEST_SERVED {
        migration::migrate(&mut cluster);
    } else {
        cluster.start_all().or_panic();
    }
    line(&format!("opened {name}"));
    raise_to_newest_level(&cluster);
    contents::check(&cluster, 1);
    contents::check_users(&cluster, version);
    contents::check_quotas(&cluster, version);
    contents::check_replicas(&cluster, version);
    if version >= contents::COMPACTION_FROM {
        contents::update_table(&cluster);
    }
    if version >= assigned::FROM {
        assigned::check(&cluster);
    }
    if version >= ledger::FROM {
        ledger::continue_and_check(&cluster);
    }
    if version >= mirrored::FROM {
        mirrored::check(&cluster);
    }
    if version >= registered::FROM {
        registered::check(&cluster);
    }
    if version >= shared::FROM {
        shared::check(&cluster);
    }
    if version >= tiered::FROM {
        tiered::check(&cluster);
    }
    if version >= untiered::FROM {
        untiered::check(&cluster);
    }
    if version >= attached::FROM {
        attached::check(&cluster);
    }
    if version >= gapped::FROM {
        gapped::check(&cluster);
    }
    if version >= via_store::FROM {
        via_store::check(&cluster);
    }
    if version >= shrunk::FROM {
        shrunk::check(&cluster);
    }
    if version >= demoted::FROM {
        demoted::check(&cluster);
    }
    if version >= moved::FROM {
        moved::check(&cluster);
    }
    write_and_open_again(&mut cluster);
    if version >= ranged::FROM {
        ranged::check(&mut cluster);
    }
}

fn raise_to_newest_level(cluster: &Cluster) {
    let raised = wait::until("all nodes to support the newest level", DEADLINE, || {
        let output = Command::new(cluster.binary())
            .args(["cluster", "raise-level", "--yes", "--bootstrap", &cluster.bootstrap()])
            .output()
            .or_panic();
        if output.status.success() {
            Ok(())
        } else {
            Err(String::from_utf8_lossy(&output.stderr).into_owned())
        }
    });
    raised.or_panic();
    await_newest_level(cluster);
}

#[test]
fn data_of_this_version_can_be_opened() {
    for nodes in [1, 3] {
        let mut cluster = prepare(&format!("stored-now-{nodes}"), nodes);
        cluster.start_all().or_panic();
        await_newest_level(&cluster);
        ranged::write(&mut cluster);
        demoted::write(&cluster);
        contents::take_over(&mut cluster);
        shrunk::write(&mut cluster);
        contents::found(&cluster);
        contents::write_table(&cluster);
        contents::check_table(&cluster, contents::TABLE_UPDATES);
        mirrored::write(&cluster);
        tiered::write(&cluster);
        attached::write(&cluster);
        gapped::write(&cluster);
        untiered::write(&cluster);
        via_store::write(&cluster);
        registered::write(&cluster);
        shared::write(&cluster);
        moved::write(&cluster);
        assigned::write(&cluster);
        ledger::write(&cluster);
        end(&mut cluster);
        if let Ok(version) = std::env::var("HELIX_KEEP_STORED") {
            keep(&cluster, &archives().join(format!("{version}-{nodes}.tar.gz")));
        }
        cluster.start_all().or_panic();
        contents::check(&cluster, 1);
        ledger::continue_and_check(&cluster);
        assigned::check(&cluster);
        moved::check(&cluster);
        shared::check(&cluster);
        registered::check(&cluster);
        via_store::check(&cluster);
        attached::check(&cluster);
        gapped::check(&cluster);
        tiered::check(&cluster);
        untiered::check(&cluster);
        demoted::check(&cluster);
        shrunk::check(&cluster);
        mirrored::check(&cluster);
        write_and_open_again(&mut cluster);
        ranged::check(&mut cluster);
    }
}

fn prepare(name: &str, nodes: u32) -> Cluster {
    let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).join(name).join(tiered::FOLDER);
    let url = format!("file://{}", folder.display());
    let more = [
        ("log.cleaner.backoff.ms", "100"),
        ("log.retention.check.interval.ms", "1000"),
        ("helix.remote.store", &url),
    ];
    let cluster = prepare_cluster(name, nodes, &[&SETTINGS[..], &more].concat());
    fs::create_dir(folder).or_panic();
    cluster
}

fn unpack(name: &str, cluster: &Cluster) {
    run(Command::new("tar").arg("-xzf").arg(archives().join(name)).arg("-C").arg(cluster.directory()));
}

fn write_and_open_again(cluster: &mut Cluster) {
    contents::write_round(cluster, 1);
    contents::check(cluster, 2);
    end(cluster);
    cluster.start_all().or_panic();
    contents::check(cluster, 2);
}

/// Stops a single node cleanly. The nodes of a cluster are killed at once instead, so that their logs are not
/// sealed.
fn end(cluster: &mut Cluster) {
    match *cluster.ids() {
        [only] => cluster.stop(only).or_panic(),
        ref all => cluster.kill_all(all).or_panic(),
    }
}

fn keep(cluster: &Cluster, archive: &Path) {
    let data = cluster.ids().into_iter().map(|id| format!("{id}/data"));
    run(Command::new("tar")
        .arg("--exclude=admin.sock")
        .arg("-czSf")
        .arg(archive)
        .arg("-C")
        .arg(cluster.directory())
        .args(data)
        .args(cluster.directory().join(tiered::FOLDER).exists().then_some(tiered::FOLDER)));
}

fn run(command: &mut Command) {
    let status = command.status().or_panic();
    assert!(status.success(), "{command:?}: {status}");
}
