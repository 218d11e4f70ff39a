//! Keeps the small files that the next start relies on: see `durable/layout.rs`.
//! Their syncs also show whether an idle or a busy disk still works.

use std::io;
use std::sync::{Arc, Weak};
use std::time::Duration;

use arc_swap::ArcSwap;
use helix_platform::durable::ballast;
use helix_platform::durable::inventory::SOLE_FILE;
use helix_platform::durable::layout::PEER_MARKS_FILE;
use helix_platform::env::{Env, Job, Task};
use helix_platform::ops::fatal::Fatal;
use helix_platform::watch;
use helix_raft::ReplicaId;
use helix_replication::cluster::ClusterLink;
use helix_replication::controller::image::ClusterImage;
use helix_replication::controller::moves::ReplicaAssignment;
use helix_replication::log_dirs::LogDirs;
use helix_replication::partition::table::PartitionTable;
use helix_replication::peers::PeerMarks;
use helix_wal::Wal;
use helix_wal::disk::{Disk, NoteFile, is_out_of_space};
use parking_lot::Mutex;

use crate::node::parts::Parts;

pub(crate) const INTERVAL: Duration = Duration::from_millis(1500);
const ROUNDS_PER_BALLAST: u64 = 8;

pub(crate) struct Notes {
    wal: Wal,
    directory: Arc<dyn Disk>,
    cluster: ClusterLink,
    image: Arc<ArcSwap<ClusterImage>>,
    partitions: Arc<PartitionTable>,
    is_current: watch::Receiver<bool>,
    /// Locked while a file is written.
    stored: Mutex<Stored>,
}

#[derive(Default)]
struct Stored {
    marks: PeerMarks,
    sole_replicas: Option<u64>,
    /// The image in which the sole replicas were counted.
    counted: Weak<ClusterImage>,
    had_lone_replicas: bool,
}

impl Notes {
    /// Starts the job that stores the notes until its task is aborted.
    pub(crate) fn start(
        parts: &Parts,
        dirs: &LogDirs,
        cluster: &ClusterLink,
        is_current: &watch::Receiver<bool>,
    ) -> (Arc<Self>, Task<()>) {
        let notes = Arc::new(Self {
            wal: dirs.primary().wal.clone(),
            directory: Arc::clone(&dirs.primary().root),
            cluster: cluster.clone(),
            image: Arc::clone(&parts.image),
            partitions: Arc::clone(&parts.partitions),
            is_current: is_current.clone(),
            stored: Mutex::default(),
        });
        let state = (Arc::clone(&notes), parts.env.clone(), parts.fatal.clone());
        let segment_bytes = parts.config.broker.wal_segment_bytes;
        let task = parts.env.start_restarting_job(Job::RecoveryFiles, state, move |(notes, env, fatal)| {
            notes.keep_storing(env, fatal, segment_bytes)
        });
        (notes, task)
    }

    async fn keep_storing(self: Arc<Self>, env: Env, fatal: Fatal, segment_bytes: u64) {
        for round in 0_u64.. {
            let notes = Arc::clone(&self);
            let stored = env.spawn_blocking(move || {
                if round.is_multiple_of(ROUNDS_PER_BALLAST) {
                    let _or_next_time = ballast::fill(&*notes.directory, segment_bytes);
                }
                notes.store()
            });
            if let Ok(Err(error)) = stored.await {
                return fatal.report(format!("can't write to the data directory: {error}; check the disk"));
            }
            tokio::time::sleep(INTERVAL).await;
        }
    }

    /// Blocks on the disk. A full one is no error: outdated notes only notice less.
    pub(crate) fn store(&self) -> io::Result<()> {
        self.wal
            .store_inventory()
            .and_then(|()| self.store_marks())
            .and_then(|()| self.store_sole_replicas())
            .or_else(|error| if is_out_of_space(&error) { Ok(()) } else { Err(error) })
    }

    fn store_marks(&self) -> io::Result<()> {
        let (mut stored, marks) = (self.stored.lock(), self.cluster.marks());
        if marks != stored.marks && !helix_raft::planted("marks-are-forgotten") {
            self.write(PEER_MARKS_FILE, &marks.to_numbers())?;
            stored.marks = marks;
        }
        Ok(())
    }

    fn store_sole_replicas(&self) -> io::Result<()> {
        let (mut stored, is_current, image) =
            (self.stored.lock(), self.is_current.get(), self.image.load_full());
        let has_lone_replicas = self.partitions.has_lone_replicas();
        let is_counted =
            stored.counted.ptr_eq(&Arc::downgrade(&image)) && stored.had_lone_replicas == has_lone_replicas;
        if !is_current || is_counted {
            return Ok(());
        }
        let count = sole_replicas(&image, self.cluster.own_disk()) + u64::from(has_lone_replicas);
        if stored.sole_replicas != Some(count) {
            self.write(SOLE_FILE, &[count])?;
        }
        (stored.sole_replicas, stored.counted) = (Some(count), Arc::downgrade(&image));
        stored.had_lone_replicas = has_lone_replicas;
        Ok(())
    }

    fn write(&self, name: &str, numbers: &[u64]) -> io::Result<()> {
        let file = NoteFile::open(&*self.directory, name)?;
        file.write(numbers).and_then(|()| file.sync())
    }
}

/// A move counts at both of its ends.
fn sole_replicas(image: &ClusterImage, me: ReplicaId) -> u64 {
    let is_sole = |replicas: &[ReplicaAssignment]| matches!(replicas, [only] if only.replica == me);
    let targets = image.topics().flat_map(|topic| &topic.partitions).filter(|it| is_sole(&it.replicas));
    let sources = image.moves().iter().filter(|(_, one)| is_sole(&one.before));
    (targets.count() + sources.count() + usize::from(image.voting_disks().all(|disk| disk == me))) as u64
}
