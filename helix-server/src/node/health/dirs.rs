//! The conditions of single log directories.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;

use helix_broker::broker::Broker;
use helix_platform::env::disk_meter::DiskSample;
use helix_platform::ops::conditions::{Condition, Finding};
use helix_replication::cluster::health::Impaired;
use helix_replication::log_dirs::Location;

use super::super::disk::DiskReport;
use super::symptoms::{INTERVAL, fails_to_read};

/// A wait of so many samples is no longer prompt.
const PROMPT_BELOW: u32 = 4;

#[derive(Default)]
pub(super) struct DirCheck {
    /// For how many samples the primary has been prompt.
    prompt_for: u32,
    /// The numbers of the directories in which a read has failed.
    pub(super) unreadable: BTreeSet<usize>,
}

impl DirCheck {
    /// Takes hung directories offline, unless all disks are pausing. Returns the worst of the others.
    pub(super) fn sample(&mut self, broker: &Broker) -> DiskSample {
        let (mut worst, timeout) = (
            broker.env().disk_meter().sample(),
            broker.config().dir_failure_timeout(broker.dirs().is_stopping.load(Ordering::Relaxed)),
        );
        let wait = |sample: &DiskSample| sample.read_wait.max(sample.storing_wait());
        self.prompt_for = if wait(&worst) < PROMPT_BELOW { self.prompt_for.saturating_add(1) } else { 0 };
        self.unreadable.extend(fails_to_read(&worst).then_some(broker.dirs().primary().number));
        for dir in broker.dirs().online().skip(1) {
            let sample = dir.env.disk_meter().sample();
            if INTERVAL * wait(&sample) >= timeout && self.prompt_for > 2 * PROMPT_BELOW {
                broker.dirs().suspend(dir);
            }
            self.unreadable.extend(fails_to_read(&sample).then_some(dir.number));
            worst = worst.worse(sample);
        }
        worst
    }
}

pub(super) fn findings(broker: &Broker, disk: &DiskReport) -> Vec<Finding> {
    let offline = broker.dirs().offline().into_iter().map(|dir| {
        let cure = if dir.hangs {
            "It returns by itself once its disk responds"
        } else {
            "Repair or mount it, and restart the node"
        };
        let advice = format!(
            "{dir}. {cure}. If it is lost for good, mount an empty disk or take the path out of log.dirs, \
             and restart with helix.log.dirs.lost={}.",
            dir.id
        );
        Condition::LogDirOffline.found(broker.node(), advice)
    });
    let full = disk.full_dirs.iter().map(|(path, trouble)| {
        Condition::LogDirFull
            .found(broker.node(), format!("In {}, {trouble}. Or move replicas off it.", path.display()))
    });
    offline.chain(full).collect()
}

pub(super) fn impaired(broker: &Broker, findings: &[Finding]) -> Impaired {
    let (mut found, dirs) = (Impaired::default(), broker.dirs());
    if findings.iter().any(Finding::is_of_log_dir) {
        for group in broker.hosted().groups_of(|_| true) {
            match dirs.locate(group) {
                Location::Offline(_) | Location::Lost => _ = found.offline.insert(group),
                Location::Online(dir) if dirs.get(dir).usage().is_full => _ = found.full.insert(group),
                Location::Online(_) | Location::Nowhere => {}
            }
        }
    }
    found
}
