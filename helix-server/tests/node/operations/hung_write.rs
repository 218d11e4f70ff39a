//! The event loop writes to the WAL itself. A disk that hangs in such a write stops only the writes.

use std::io::{self, IoSlice};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};

use futures_util::future::BoxFuture;
use helix_platform::config::HostPort;
use helix_platform::durable::file_system::FileSystem;
use helix_platform::durable::layout::{DataDir, OpenDataDirError, WAL_DIRECTORY};
use helix_platform::durable::state::BootId;
use helix_platform::env::{OperatingSystem, PeerListener, PeerStream, Platform};
use helix_wal::disk::{Disk, DiskFile, DiskLock, RealDisk};
use tokio::sync::Notify;

use super::client::Client;
use crate::support::node::{Node, within};

const TOPIC: &str = "topic";

/// Once it is set, this holds the next write of the event loop until the sender of `opening` is dropped.
struct Trap {
    is_set: AtomicBool,
    has_caught: Notify,
    opening: parking_lot::Mutex<mpsc::Receiver<()>>,
}

/// A platform, a directory or a file.
struct Trapped<T>(T, Arc<Trap>);

#[tokio::test]
async fn clients_are_served_while_a_write_of_the_event_loop_hangs() {
    let (directory, (opener, opening)) = (tempfile::tempdir().unwrap(), mpsc::channel());
    let trap = Arc::new(Trap { is_set: false.into(), has_caught: Notify::new(), opening: opening.into() });
    let node = Node::on(Trapped(OperatingSystem, Arc::clone(&trap)), directory.path());
    let mut producer = Client { connection: node.connect_to(TOPIC).await };
    let mut earlier = Client { connection: node.connect().await };
    trap.is_set.store(true, Ordering::Release);

    let mut acknowledged = 0;
    let producing = async {
        while trap.is_set.load(Ordering::Acquire) {
            acknowledged += i64::from(producer.produce(TOPIC, 100).await == 0);
        }
    };
    let asking = async {
        within("a write of the event loop", trap.has_caught.notified()).await;
        let mut later = Client { connection: node.connect().await };
        let ends = [earlier.end(TOPIC).await, later.end(TOPIC).await];
        drop(opener);
        ends
    };
    let ((), ends) = tokio::join!(producing, asking);

    assert_eq!(ends, [Ok(acknowledged - 1); 2], "the last record was acknowledged only after its write");
    assert_eq!(producer.produce(TOPIC, 100).await, 0);
    assert_eq!(earlier.end(TOPIC).await, Ok(acknowledged + 1));
    node.end().await;
}

impl DiskFile for Trapped<Arc<dyn DiskFile>> {
    fn write_vectored_at(&self, slices: &[IoSlice<'_>], position: u64) -> io::Result<()> {
        let trap = &self.1;
        if std::thread::current().name() == Some("helix-loop") && trap.is_set.swap(false, Ordering::AcqRel) {
            trap.has_caught.notify_one();
            trap.opening.lock().recv().unwrap_err();
        }
        self.0.write_vectored_at(slices, position)
    }

    fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        self.0.read_at(buffer, position)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.0.sync_data()
    }

    fn start_writeback(&self, position: u64, len: u64) -> io::Result<()> {
        self.0.start_writeback(position, len)
    }

    fn drop_cached(&self, end: u64) -> io::Result<()> {
        self.0.drop_cached(end)
    }

    fn len_bytes(&self) -> io::Result<u64> {
        self.0.len_bytes()
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.0.set_len(len)
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        self.0.allocate(len)
    }
}

impl Disk for Trapped<RealDisk> {
    fn create(&self, name: &str, len: u64) -> io::Result<Arc<dyn DiskFile>> {
        Ok(Arc::new(Trapped(self.0.create(name, len)?, Arc::clone(&self.1))))
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        self.0.open(name)
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.0.rename(from, to)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.0.remove(name)
    }

    fn list(&self) -> io::Result<Vec<String>> {
        self.0.list()
    }

    fn sync_dir(&self) -> io::Result<()> {
        self.0.sync_dir()
    }

    fn free_bytes(&self) -> io::Result<u64> {
        self.0.free_bytes()
    }

    fn total_bytes(&self) -> io::Result<u64> {
        self.0.total_bytes()
    }

    fn lock(&self, name: &str) -> io::Result<DiskLock> {
        self.0.lock(name)
    }
}

impl Platform for Trapped<OperatingSystem> {
    fn open_log_dir(&self, path: &Path, _count: usize) -> Result<DataDir, OpenDataDirError> {
        let root = RealDisk::new(path).unwrap();
        let wal = Trapped(root.subdirectory(WAL_DIRECTORY).unwrap(), Arc::clone(&self.1));
        let lock = root.lock("lock").unwrap();
        DataDir::on_disks(path, Arc::new(root), Arc::new(wal), FileSystem::of(path), lock)
    }

    fn unix_ms(&self) -> i64 {
        self.0.unix_ms()
    }

    fn random_u64(&self) -> u64 {
        self.0.random_u64()
    }

    fn boot(&self) -> Option<BootId> {
        self.0.boot()
    }

    fn listen_for_peers(&self, address: &HostPort) -> io::Result<Box<dyn PeerListener>> {
        self.0.listen_for_peers(address)
    }

    fn dial<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<PeerStream>> {
        self.0.dial(address)
    }
}
