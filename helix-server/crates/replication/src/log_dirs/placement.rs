//! Measures the room of log directories, and chooses one for a replica.

use std::collections::HashMap;
use std::sync::Arc;

use helix_platform::config::BrokerConfig;
use helix_raft::GroupId;
use helix_wal::DiskSpace;
use uuid::Uuid;

use super::{Location, LogDir, LogDirs};
use crate::controller::image::hosted::HostedPartitions;
use crate::controller::moves::room::Room;

/// Counts are renewed after so many choices, or after as many as the node has replicas.
const LEAST_CHOICES: usize = 64;

/// The replicas in each directory, of all topics (`None`) and of each.
#[derive(Default)]
pub(super) struct Counts {
    replicas: HashMap<(Option<Uuid>, usize), u64>,
    choices_left: usize,
}

impl Counts {
    fn of(&self, topic: Option<Uuid>, dir: &LogDir) -> u64 {
        self.replicas.get(&(topic, dir.number)).copied().unwrap_or(0)
    }

    fn add(&mut self, topic: Uuid, dir: usize) {
        for key in [None, Some(topic)] {
            *self.replicas.entry((key, dir)).or_default() += 1;
        }
    }
}

impl LogDirs {
    /// Asks the file system of a directory, whose space all WALs on it share.
    pub fn measure(&self, dir: &LogDir, config: &BrokerConfig) -> std::io::Result<DiskSpace> {
        let space = dir.wal.usable_space();
        let reserved_bytes = dir.root.reserved_bytes().unwrap_or(0);
        let sharing = self.online().filter(|it| it.device == dir.device);
        let (count, log_bytes) =
            (sharing.clone().count() as u64, sharing.map(|it| it.wal.stats().disk_bytes).sum());
        let mut usage = dir.usage.lock();
        usage.space = space.as_ref().ok().copied();
        usage.raw_bytes = usage.space.map_or(0, |it| it.total_bytes.saturating_add(reserved_bytes));
        let free_bytes = usage.space.filter(|_| !dir.wal.is_out_of_inodes()).map_or(0, |it| it.free_bytes);
        usage.room = Room::of(
            log_bytes,
            free_bytes,
            count.saturating_mul(config.disk_reserve_bytes),
            config.wal_segment_bytes,
        );
        space
    }

    /// A directory that doesn't tell its space has no room.
    pub fn measure_all(&self, config: &BrokerConfig) {
        self.online().for_each(|dir| _ = self.measure(dir, config));
    }

    pub fn uncordoned(&self, config: &BrokerConfig) -> impl Iterator<Item = &Arc<LogDir>> {
        self.online().filter(|dir| !config.is_cordoned(&dir.path))
    }

    /// What the node takes from others: the least room among the directories of the `arriving` replicas. If
    /// there are none, or one has no directory yet, any directory that a new replica may get counts.
    pub fn room(&self, config: &BrokerConfig, arriving: impl Iterator<Item = Option<usize>>) -> Room {
        let (rooms, most_bytes) =
            (self.uncordoned(config).map(|dir| dir.usage().room), self.most_room_bytes(config));
        let none = Room { step_bytes: config.wal_segment_bytes, ..Room::default() };
        let next = rooms.min_by_key(|it| (crowding(*it, most_bytes), it.for_moves)).unwrap_or(none);
        let rooms = arriving.map(|dir| dir.map_or(next, |dir| self.get(dir).usage().room));
        rooms.min_by_key(|room| room.for_moves).unwrap_or(next)
    }

    fn most_room_bytes(&self, config: &BrokerConfig) -> u64 {
        self.uncordoned(config).map(|dir| dir.usage().room.for_healing).max().unwrap_or(0)
    }

    /// Spreads each topic over the directories with room, and then prefers free space. The replica exists
    /// already, so it gets a cordoned or full directory if there is no other.
    pub(crate) fn choose(
        &self,
        group: GroupId,
        hosted: &HostedPartitions,
        config: &BrokerConfig,
    ) -> &Arc<LogDir> {
        let mut counts = self.counts.lock();
        if counts.choices_left == 0 {
            *counts = Counts { choices_left: hosted.count().max(LEAST_CHOICES), ..Counts::default() };
            for (topic, _, partition) in hosted.iter() {
                if let Location::Online(dir) = self.locate(partition.group) {
                    counts.add(topic.topic_id, dir);
                }
            }
        }
        let topic = hosted.find(group).map(|it| it.0.topic_id).unwrap_or_default();
        let most_bytes = self.most_room_bytes(config);
        let rank = |dir: &&Arc<LogDir>| {
            let usage = dir.usage();
            let share_bytes = usage.room.for_moves / (counts.of(None, dir) + 1);
            (
                config.is_cordoned(&dir.path),
                usage.is_full,
                crowding(usage.room, most_bytes),
                counts.of(Some(topic), dir),
                u64::MAX - share_bytes,
            )
        };
        let chosen = self.online().min_by_key(rank).unwrap_or(self.primary());
        counts.add(topic, chosen.number);
        counts.choices_left -= 1;
        chosen
    }
}

/// Directories with a quarter of the most room come first, then others below 70 %, and then those below 85 %.
fn crowding(room: Room, most_bytes: u64) -> [bool; 4] {
    [!room.takes(0, true), room.for_healing < most_bytes / 4, !room.takes(0, false), room.for_moves == 0]
}

#[test]
fn small_and_full_disks_come_last() {
    let of = |(used, free)| crowding(Room::of(used, free, 0, 0), 7000);
    let [empty, half, small, crowded, full] =
        [(0, 10_000), (5000, 5000), (0, 1000), (8000, 2000), (9000, 1000)].map(of);
    assert!(empty == half && half < small && small < crowded && crowded < full);
}
