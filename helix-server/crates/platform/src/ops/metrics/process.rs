//! Metrics of the process, under the names that Prometheus' own client libraries use.

use std::fmt;
use std::sync::{Arc, OnceLock};

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::registry::Unit;
use rustix::time::{ClockId, clock_gettime};

use crate::env::open_files;

/// Reads the process's use of resources at each scrape.
#[derive(Debug, Clone, Default)]
pub(super) struct ProcessCollector {
    /// When the node started, in milliseconds since 1970.
    pub(super) started_ms: Arc<OnceLock<i64>>,
}

impl Collector for ProcessCollector {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let seconds = Some(&Unit::Seconds);
        if let Some(started_ms) = self.started_ms.get() {
            let help = "When the process started, in seconds since 1970";
            let descriptor =
                encoder.encode_descriptor("process_start_time", help, seconds, MetricType::Gauge)?;
            ConstGauge::new(*started_ms as f64 / 1000.0).encode(descriptor)?;
        }
        let help = "CPU time of the process";
        let descriptor = encoder.encode_descriptor("process_cpu", help, seconds, MetricType::Counter)?;
        ConstCounter::new(cpu_seconds()).encode(descriptor)?;
        if let Some(bytes) = resident_bytes() {
            let help = "Resident memory of the process";
            let unit = Some(&Unit::Bytes);
            let descriptor =
                encoder.encode_descriptor("process_resident_memory", help, unit, MetricType::Gauge)?;
            ConstGauge::new(bytes).encode(descriptor)?;
        }
        let files = [
            ("process_open_fds", "Open files and connections of the process", open_files::open_now().ok()),
            (
                "process_max_fds",
                "Limit of open files and connections of the process",
                Some(open_files::limit()),
            ),
        ];
        for (name, help, value) in files {
            if let Some(value) = value {
                let descriptor = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
                ConstGauge::new(i64::try_from(value).unwrap_or(i64::MAX)).encode(descriptor)?;
            }
        }
        Ok(())
    }
}

fn cpu_seconds() -> f64 {
    let used = clock_gettime(ClockId::ProcessCPUTime);
    used.tv_sec as f64 + used.tv_nsec as f64 * 1e-9
}

/// The memory of this process. `None` if the kernel doesn't tell.
pub fn resident_bytes() -> Option<i64> {
    let pages = std::fs::read_to_string("/proc/self/statm").ok()?;
    let resident: i64 = pages.split(' ').nth(1)?.parse().ok()?;
    Some(resident * i64::try_from(rustix::param::page_size()).ok()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_use_of_cpu_and_memory_is_measured() {
        assert!(cpu_seconds() > 0.0);
        assert!(resident_bytes().is_some_and(|bytes| bytes > 1 << 20));
    }
}
