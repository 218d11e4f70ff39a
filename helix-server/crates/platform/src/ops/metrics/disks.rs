//! Metrics of the disks under the names of Kafka's JMX exporter. They need no survey, because a failing disk
//! may hold that up.

use std::fmt;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;

use super::LogDirSample;
use super::scrape::Source;
use super::series::Series;

/// The bytes that the process has moved to and from storage. Reads from the page cache don't count.
#[derive(Debug, Default)]
pub struct DiskTraffic {
    read_bytes: u64,
    written_bytes: u64,
}

impl DiskTraffic {
    /// `None` if the kernel doesn't tell.
    pub fn of_process() -> Option<Self> {
        let text = std::fs::read_to_string("/proc/self/io").ok()?;
        let field = |name: &str| text.lines().find_map(|line| line.strip_prefix(name)?.parse().ok());
        Some(Self { read_bytes: field("read_bytes: ")?, written_bytes: field("write_bytes: ")? })
    }
}

#[derive(Debug)]
pub(super) struct DisksCollector {
    pub(super) dirs: Source<Vec<LogDirSample>>,
    pub(super) traffic: Source<Option<DiskTraffic>>,
}

impl Collector for DisksCollector {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let mut series = Series::new(&mut encoder, 0);
        if let Some(dirs) = self.dirs.read() {
            let offline = dirs.iter().filter(|dir| dir.log.is_none()).count() as u64;
            let help = "Log directories of this node that are offline";
            series.gauge("kafka_log_logmanager_offlinelogdirectorycount", help, offline)?;
        }
        let Some(traffic) = self.traffic.read().flatten() else { return Ok(()) };
        // As counters they would get the suffix `_total`, which Kafka's names lack.
        let help = "Bytes that the process has read from disks, without the page cache";
        series.gauge("kafka_server_kafkaserver_linux_disk_read_bytes", help, traffic.read_bytes)?;
        let help = "Bytes that the process has written to disks";
        series.gauge("kafka_server_kafkaserver_linux_disk_write_bytes", help, traffic.written_bytes)
    }
}
