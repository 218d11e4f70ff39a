//! Describes the tiering of this node's replicas.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;

use helix_platform::config::topic::tier::Tiering;
use helix_platform::ops::reports::tier::{TierReport, TierSample};
use helix_raft::GroupId;

use super::Tier;
use super::remote::{HOLE, NO_STORE};
use crate::partition::reader::{local_start, trimmed_end};
use crate::partition::view::PartitionView;

impl Tier {
    /// Why a replica neither uploads nor trims.
    pub(super) fn why_idle(&self, config: Option<Tiering>, view: &PartitionView) -> Option<&'static str> {
        Some(match config {
            None => "remote.storage.enable is false",
            _ if !self.remote.exists() => NO_STORE,
            _ if view.config().compacts || view.compactable().is_some() => {
                "a partition that is or was compacted stays on the disks"
            }

            Some(_) => return None,
        })
    }

    fn error(&self, view: &PartitionView) -> Option<String> {
        let trimmed = trimmed_end(self.dirs.wal(view), view);
        // A follower may still be applying the entry that closes a hole.
        let has_hole = view.leadership().serving && !view.segments().bridges(view.log_start(), trimmed);
        match self.remote.exists() {
            true if has_hole => Some(HOLE.to_owned()),
            true => view.tier_status().error(),
            false => view.segments().last().map(|_| NO_STORE.to_owned()),
        }
    }

    /// A recovery finds no segment without its description. So a leader counts one only once it has described
    /// or trimmed it.
    fn tiered_end(&self, view: &PartitionView) -> Option<i64> {
        let described_end = view.tier_status().described.end;
        let end = match view.leadership().serving && self.describes() {
            true => described_end.max(trimmed_end(self.dirs.wal(view), view)),
            false => i64::MAX,
        };
        view.segments().up_to(end).next_back().map(|it| it.end)
    }

    /// Of those replicas that are tiered, or have segments.
    pub fn reports(&self, groups: &BTreeSet<GroupId>) -> Vec<(GroupId, TierReport)> {
        let mut reports = Vec::new();
        for topic in self.image.load().topics() {
            let wanted = topic.partitions.iter().filter(|it| groups.contains(&it.group));
            for view in wanted.filter_map(|it| self.partitions.get(it.group)) {
                let config = Tiering::of(&topic.configs, &self.config.get());
                if config.is_some() || view.segments().last().is_some() {
                    let remote_bytes = view.segments().bytes_up_to(i64::MAX);
                    let paused = config.filter(|it| it.is_paused).map(|_| "remote.log.copy.disable is true");
                    let (local_start, idle) = (
                        local_start(self.dirs.wal(&view), &view),
                        self.why_idle(config, &view).or(paused).map(str::to_owned),
                    );
                    reports.push((
                        view.group,
                        TierReport {
                            local_start,
                            tiered_end: self.tiered_end(&view),
                            remote_bytes,
                            idle,
                            tier_error: self.error(&view).or_else(|| self.health().stores.fault.clone()),
                        },
                    ));
                }
            }
        }
        reports
    }

    pub fn sample(&self) -> TierSample {
        let views = self.partitions.all();
        let led = views.iter().filter(|view| view.leadership().serving);
        let deletion_error = self.deletion_error.lock().clone();
        let errors = Vec::from_iter(views.iter().filter_map(|view| self.error(view)).chain(deletion_error));
        TierSample {
            remote_bytes: led.map(|view| view.segments().bytes_up_to(i64::MAX)).sum(),
            requests: self.remote.requests.load(Ordering::Relaxed),
            has_store: self.remote.exists(),
            errors: errors.len() as u64 + u64::from(self.health().stores.fault.is_some()),
            first_error: errors.into_iter().next(),
        }
    }
}
