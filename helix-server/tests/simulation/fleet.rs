//! How the machines of a schedule differ.

use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use crate::network::Place;

/// All of these seeds have several log directories. Of the others, except the first hundred, a sixth has.
pub(crate) const DIR_SEEDS: std::ops::Range<u64> = 2_000_000_000..3_000_000_000;

/// In the place of a rack's letter.
pub(crate) const NO_RACK: char = '-';

/// Five nodes and two spares.
const MAX_MACHINES: usize = 7;

pub(crate) fn dir_path(number: usize) -> String {
    format!("/simulated/{number}")
}

#[derive(Debug, Clone, Default)]
pub(crate) struct Fleet {
    /// A letter for each machine; empty without racks.
    pub(crate) racks: &'static str,
    pub(crate) heal_after_ms: Option<u64>,
    /// This machine is down from before the other faults, which would often keep healing from beginning.
    pub(crate) first_death: Option<Place>,
    /// The spare machines have defaults that would delete nearly everything.
    pub(crate) has_careless_spares: bool,
    /// The size of the last machine's disk, until the faults end.
    pub(crate) small_disk_bytes: Option<u64>,
    /// A node of another cluster has the addresses of this one in its list.
    pub(crate) has_stranger: bool,
    /// Nodes read their whole logs every few seconds.
    pub(crate) scrubs: bool,
    /// The first machine has enough shards for two passes at once.
    pub(crate) has_large_machine: bool,
    /// The log directories of each machine; empty if none will ever have several.
    pub(crate) dirs: Vec<usize>,
    pub(crate) lost_dirs: Vec<u64>,
    /// A hung directory gets the default time, and not the least.
    pub(crate) waits_for_dirs: bool,
}

impl Fleet {
    pub(crate) fn new(seed: u64, has_deaths: bool, mixes_releases: bool) -> Self {
        let mut random = SmallRng::seed_from_u64(seed.rotate_left(32) ^ 1);
        let has_dirs = DIR_SEEDS.contains(&seed) || (seed >= 100 && seed % 23 < 5);
        Self {
            racks: ["", "", "abcabca", "aaabcbc", "abcacbb"][random.random_range(0..5)],
            heal_after_ms: (has_deaths || (has_dirs && seed % 5 < 3) || random.random_bool(0.4))
                .then(|| random.random_range(0..2000)),
            first_death: has_deaths.then_some((seed % 3) as Place),
            has_careless_spares: !mixes_releases && random.random(),
            small_disk_bytes: random.random_bool(0.2).then(|| random.random_range(3 << 20..10 << 20)),
            has_stranger: random.random_bool(0.2),
            scrubs: random.random_bool(0.3),
            has_large_machine: random.random_bool(0.3),
            dirs: (0..if has_dirs { MAX_MACHINES } else { 0 })
                .map(|_| [1, 2, 2, 3, 3][random.random_range(0..5)])
                .collect(),
            lost_dirs: Vec::new(),
            waits_for_dirs: false,
        }
    }

    /// The values of `--set` that override the usual ones.
    pub(crate) fn settings(&self, place: Place, is_spare: bool) -> Vec<String> {
        let careless =
            ["log.retention.bytes=1000", "log.cleaner.delete.retention.ms=0", "message.max.bytes=1000"];
        let careless =
            careless.into_iter().filter(|_| is_spare && self.has_careless_spares).map(str::to_owned);
        let rack =
            self.racks.chars().nth(place).filter(|rack| *rack != NO_RACK).map(|rack| format!("rack={rack}"));
        // Spares inherit it.
        let healing = self.heal_after_ms.filter(|_| !is_spare).map(|ms| format!("helix.heal.after.ms={ms}"));
        let more = [
            (self.scrubs, "helix.wal.scrub.interval.ms=0"),
            (self.has_large_machine && place == 0, "helix.shards=3"),
        ];
        let dirs = self.dirs.get(place).map(|&count| {
            [
                format!("log.dirs={}", Vec::from_iter((0..count).map(dir_path)).join(",")),
                format!(
                    "helix.log.dirs.lost={}",
                    Vec::from_iter(self.lost_dirs.iter().map(|id| format!("{id:x}"))).join(",")
                ),
                format!("helix.peer.connections={count}"),
                format!("log.dir.failure.timeout.ms={}", if self.waits_for_dirs { 30_000 } else { 0 }),
            ]
        });
        // Nodes tell each other their paths, so a relative one would tie a schedule to the working directory.
        let only_dir = dirs.is_none().then(|| format!("log.dirs={}", dir_path(0)));
        careless
            .chain(rack)
            .chain(only_dir)
            .chain(dirs.into_iter().flatten())
            .chain(healing)
            .chain(more.into_iter().filter(|it| it.0).map(|it| it.1.to_owned()))
            .collect()
    }
}
