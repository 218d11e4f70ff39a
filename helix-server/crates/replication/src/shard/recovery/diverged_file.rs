//! Writes the records of a replica that has diverged in a forced takeover to a file in the data directory.
//! Blocks on the disk.

use std::io::{self, BufWriter, Write};
use std::sync::Arc;

use helix_platform::config::BrokerConfig;
use helix_platform::entry::ToWal;
use helix_raft::{GroupId, TAKEOVER_TERMS, Takeover, Term, is_takeover_between};
use helix_wal::Wal;
use helix_wal::disk::{Disk, DiskFile};
use tracing::{error, warn};

use crate::controller::image::ClusterImage;
use crate::partition::reader::salvage::Salvage;
use crate::shard::log::checkpoint::stored_section;

const BUFFER_BYTES: usize = 1 << 20;

pub struct DivergedFile {
    pub(crate) replica: Salvage,
    pub(super) directory: Arc<dyn Disk>,
    /// What must stay free, so that the node keeps taking records.
    pub(super) free_bytes: u64,
}

impl std::fmt::Debug for DivergedFile {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("DivergedFile").field(&self.replica.group).finish()
    }
}

impl DivergedFile {
    /// The file for a replica that is not open.
    pub fn new(
        group: GroupId,
        wal: Wal,
        image: &ClusterImage,
        config: &BrokerConfig,
        directory: Arc<dyn Disk>,
    ) -> Self {
        let named = image.topics().find_map(|topic| {
            Some((topic.name.clone(), topic.partitions.iter().position(|one| one.group == group)? as i32))
        });
        let (topic, partition) = named.unwrap_or_else(|| ("unknown".to_owned(), 0));
        let replica = Salvage {
            wal,
            group,
            view: None,
            stored_section: Arc::default(),
            stored_log_start: 0,
            topic,
            partition,
            after: None,
        };
        Self { replica, directory, free_bytes: config.disk_reserve_bytes + 2 * config.wal_segment_bytes }
    }

    pub const fn group(&self) -> GroupId {
        self.replica.group
    }

    /// Like [`Self::write`], if a takeover since the end of the log may have been forced. `last` is the
    /// newest one.
    pub fn write_if_given_up(&self, last: Option<Takeover>) -> bool {
        let Some(last) = last else { return true };
        let Some(log) = self.replica.wal.bounds(self.replica.group.to_wal()) else { return true };
        let end = Term(log.last_term.0 + if last.forced { 0 } else { TAKEOVER_TERMS });

        !is_takeover_between(end, last.term) || self.write()
    }

    /// Only the checkpoint names the clean section of a replica that is not open.
    fn with_section(&self) -> io::Result<Salvage> {
        let mut replica = self.replica.clone();
        if replica.view.is_none() && replica.after.is_none() {
            let log = replica.wal.read_group(replica.group.to_wal()).map_err(io::Error::other)?;
            replica.stored_section = Arc::new(stored_section(&log).unwrap_or_default());
        }
        Ok(replica)
    }

    /// Returns whether the file exists now, or the replica has no records.
    pub fn write(&self) -> bool {
        let Salvage { wal, group, topic, partition, .. } = &self.replica;
        let Some(log) =
            wal.bounds(group.to_wal()).filter(|log| log.next_offset.0 as i64 > self.replica.log_start())
        else {
            return true;
        };
        // A sole voter begins a term with each start, but only another takeover means other records.
        let takeovers = log.last_term.0 / TAKEOVER_TERMS;
        let file =
            format!("given-up-{topic:.160}-{partition}.{}.{takeovers}.{}.jsonl", group.0, log.next_offset.0);
        if self.directory.list().is_ok_and(|names| names.contains(&file)) {
            return true;
        }
        let unfinished = format!("{file}.part");
        let least_bytes = if self.replica.after.is_some() { 0 } else { log.bytes };
        let written = self.write_as(&unfinished, &file, least_bytes);
        match &written {
            Ok(unreadable) => warn!(
                file,
                unreadable,
                "the cluster has given up this replica. Its records are kept in this file of the data directory, \
                 which `helix-server produce --input json` reads"
            ),
            Err(error) => {
                let _may_not_exist = self.directory.remove(&unfinished);
                error!(
                    file,
                    %error,
                    "a replica that was given up stays as it is, because its records can't be kept: free \
                     some space, or create this file in the data directory to do without them"
                );
            }
        }
        written.is_ok()
    }

    fn write_as(&self, unfinished: &str, name: &str, least_bytes: u64) -> io::Result<usize> {
        let _may_not_exist = self.directory.remove(unfinished);
        self.check_space(least_bytes)?;
        let file = self.directory.create(unfinished, 0)?;
        let mut out = BufWriter::with_capacity(BUFFER_BYTES, Appender { of: self, file: &*file, bytes: 0 });
        let unreadable = self.with_section()?.export(&mut out)?.unreadable.len();
        out.flush()?;
        self.directory.rename(unfinished, name)?;
        self.directory.sync_dir().map(|()| unreadable)
    }

    fn check_space(&self, bytes: u64) -> io::Result<()> {
        let has_room = self.directory.free_bytes()? >= self.free_bytes + bytes;
        if has_room { Ok(()) } else { Err(io::ErrorKind::StorageFull.into()) }
    }
}

struct Appender<'a> {
    of: &'a DivergedFile,
    file: &'a dyn DiskFile,
    bytes: u64,
}

impl Write for Appender<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.of.check_space(bytes.len() as u64)?;
        self.file.write_at(bytes, self.bytes)?;
        self.bytes += bytes.len() as u64;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.sync_data()
    }
}
