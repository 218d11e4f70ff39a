//! Opens a secondary log directory that hung at the start, once its disk responds. `dir_return.rs` then brings
//! its replicas back.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use helix_platform::durable::log_dirs::directories::DirChange;
use helix_platform::durable::log_dirs::directory_match::Offline;
use helix_platform::durable::log_dirs::secondary::{self, Found, Owner};
use helix_platform::durable::{ballast, inventory};
use helix_platform::entry::ToWal;
use helix_platform::env::Env;
use helix_replication::log_dirs::{LogDir, LogDirs};
use helix_replication::shard::mailbox::FoundLogs;
use helix_wal::Recovered;
use tracing::error;

use super::secondary_dirs::{Locked, MARKS_PER_START, look_at};
use crate::node::start::stored_logs::unusable;
use crate::node::start::wal_opener::WalOpener;

const RETRY_PAUSE: Duration = Duration::from_secs(1);

pub(crate) struct LateDir {
    pub(crate) opener: WalOpener,
    pub(crate) dirs: Arc<LogDirs>,
    pub(crate) owner: Owner,
    pub(crate) dir: Offline,
}

impl LateDir {
    /// Holds the directory's lock until it is dropped.
    pub(crate) async fn run(self, env: Env) {
        let (env, late) = (env.of_directory(&self.dir.path), Arc::new(self));
        let outcome = loop {
            match late.open(&env).await {
                // The thread that the start has left behind still has a lock.
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    tokio::time::sleep(RETRY_PAUSE).await;
                }
                outcome => break outcome,
            }
        };
        match outcome {
            Ok(_locked) => std::future::pending().await,
            Err(error) => {
                error!(path = %late.dir.path.display(), %error, "a log directory responds again, but stays offline");
                env.close_dir();
                late.dirs.change(DirChange::Failed(late.dir.id), || {});
                late.dirs.keep_absent(late.dir.id, &error.to_string());
            }
        }
    }

    async fn open(self: &Arc<Self>, env: &Env) -> io::Result<Locked> {
        let (late, own_env) = (Arc::clone(self), env.clone());
        let (locked, dir, found) = env.spawn_blocking(move || late.recover(&own_env)).await??;
        self.record_doubts(&locked, &found).await?;
        for _ in 0..MARKS_PER_START {
            let (root, mark) = (Arc::clone(&dir.root), self.dirs.mark_of(dir.id) + 1);
            env.spawn_blocking(move || secondary::store_mark(&*root, mark)).await??;
            self.record(DirChange::Marked(dir.id, mark)).await?;
        }
        self.dirs.add_late(dir);

        Ok(locked)
    }

    /// Blocks on the disk. Only a start judges a directory that differs from the last stop.
    fn recover(&self, env: &Env) -> io::Result<(Locked, LogDir, Recovered)> {
        let (Offline { id, path, .. }, (listed, _)) = (&self.dir, self.dirs.listed(self.dir.id));
        let is_current = matches!(look_at(env, path)?, Found::Secondary(label)
            if (label.id, label.replica) == (*id, self.owner.replica) && listed.is_current(label.mark));
        if !is_current {
            return Err(io::Error::other("its files are not those of the last stop"));
        }
        let locked = Locked::open(env, *id, path, self.opener.config.log_dirs().count())?;
        let locked = Locked { writes_intact: !listed.has_failed, ..locked };
        let (root, wal) = (&**locked.directory.root(), &**locked.directory.wal());
        // Without it, the steps that need space report that.
        let _released = ballast::release_if_needed(root);
        if listed.mark > 0 && inventory::check_secondary(root, wal)? {
            return Err(io::Error::other("only a start accepts the loss of its files"));
        }
        let sharing = 1 + self.dirs.all().filter(|dir| Some(dir.device) == locked.device).count();
        let (dir, found) = self.opener.open_secondary(&locked, sharing)?;
        Ok((locked, dir, found))
    }

    /// Tells the state file and the shards which logs may lack entries.
    async fn record_doubts(&self, locked: &Locked, found: &Recovered) -> io::Result<()> {
        let (_, groups) = self.dirs.listed(locked.id);
        let damaged = Vec::from_iter(
            groups.iter().copied().filter(|it| found.possibly_truncated.contains(&it.to_wal())),
        );
        damaged.iter().for_each(|group| self.dirs.change(DirChange::Damaged(*group), || {}));
        self.record(DirChange::OpenedLate(locked.id, locked.directory.file_system().mounted)).await?;
        let recovering = if locked.writes_intact { damaged.clone() } else { groups };
        let doubts = FoundLogs { recovering, damaged, unusable: unusable(found), ..FoundLogs::default() };
        self.opener.shards.offer_logs(locked.id, doubts).await;
        Ok(())
    }

    async fn record(&self, change: DirChange) -> io::Result<()> {
        self.dirs.record(change).await.map_err(|_| io::Error::other("the node is stopping"))
    }
}
