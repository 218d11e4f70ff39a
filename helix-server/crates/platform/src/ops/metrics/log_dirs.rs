//! The metrics of each log directory.

use std::fmt;
use std::path::PathBuf;

use helix_wal::{DiskSpace, WalStats};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType::{self, Counter, Gauge};
use prometheus_client::metrics::counter::ConstCounter;

use super::scrape::{Source, gauge};

#[derive(Debug)]
pub struct LogDirSample {
    pub path: PathBuf,
    pub space: Option<DiskSpace>,
    /// `None` while it is offline.
    pub log: Option<WalStats>,
}

type Series = (&'static str, &'static str, MetricType, fn(&LogDirSample) -> Option<u64>);

const SERIES: [Series; 5] = [
    ("log_dir_offline", "1 while a log directory is offline", Gauge, |it| Some(it.log.is_none().into())),
    ("log_dir_free_bytes", "Free space on the file system of a log directory", Gauge, |it| {
        Some(it.space?.free_bytes)
    }),
    ("log_dir_total_bytes", "Size of the file system of a log directory", Gauge, |it| {
        Some(it.space?.total_bytes)
    }),
    ("log_dir_used_bytes", "Size of the log's files in a log directory", Gauge, |it| {
        Some(it.log.as_ref()?.disk_bytes)
    }),
    ("log_dir_written_bytes", "Bytes appended in a log directory", Counter, |it| {
        Some(it.log.as_ref()?.bytes)
    }),
];

#[derive(Debug)]
pub(super) struct LogDirCollector(pub(super) Source<Vec<LogDirSample>>);

impl Collector for LogDirCollector {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let Some(dirs) = self.0.read() else { return Ok(()) };
        for (name, help, kind, value) in SERIES {
            let mut family = encoder.encode_descriptor(name, help, None, kind)?;
            for (dir, value) in dirs.iter().filter_map(|dir| Some((dir, value(dir)?))) {
                let labels = [("path", dir.path.to_string_lossy().replace(['"', '\\', '\n'], "_"))];
                let series = family.encode_family(&labels)?;
                match kind {
                    Counter => ConstCounter::new(value).encode(series)?,
                    _ => gauge(value).encode(series)?,
                }
            }
        }
        Ok(())
    }
}
