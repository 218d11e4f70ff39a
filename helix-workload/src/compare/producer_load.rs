//! A measured load of librdkafka producers on a running cluster.

use std::time::Duration;

use super::disk_writes::{DiskWrites, messages_in};
use super::error::CompareError;
use super::scale::Scale;
use super::system::ClusterInfo;
use crate::bench::{self, BenchOptions};
use crate::client::{ClusterClient, TopicSpec};
use crate::process::reset_peak;
use crate::profile::Profile;
use crate::progress::Progress;
use crate::report::Report;

/// A built-in profile with the durations of this run.
pub(super) fn profile(name: &str, scale: Scale, measured: Duration) -> Profile {
    let mut profile = Profile::built_in(name).expect("rows name built-in profiles");
    profile.execution.warmup_secs = scale.warm_up().as_secs();
    profile.execution.duration_secs = measured.as_secs().max(1);
    profile
}

/// A load of librdkafka producers.
pub(super) struct ProducerLoad {
    pub(super) topic: TopicSpec,
    pub(super) profile: Profile,
    /// The limit of each producer; 0 means no limit.
    pub(super) messages_per_second: u32,
    /// Whether to read everything back and check it.
    pub(super) verify: bool,
    pub(super) progress: Progress,
}

impl ProducerLoad {
    /// Also returns the disk bytes per byte.
    pub(super) fn run_on(self, info: &ClusterInfo) -> Result<(Report, Option<f64>), CompareError> {
        let options = BenchOptions {
            bootstrap: info.bootstrap.clone(),
            topic: self.topic,
            profile: self.profile,
            idempotent: false,
            messages_per_second: self.messages_per_second,
            client_settings: Vec::new(),
            broker_pids: info.pids.clone(),
            metrics: info.metrics.clone(),
            floor_directory: None,
            verify: self.verify,
        };
        info.pids.iter().try_for_each(|pid| reset_peak(*pid))?;
        let disk = DiskWrites::begin(&info.pids);
        let report = bench::run(&options, &self.progress)?;
        let messages = messages_in(&info.bootstrap, &options.topic.name)?;
        let disk = disk.per_byte(messages as f64 * options.profile.producer.message_size as f64);
        ClusterClient::new(&info.bootstrap)?.delete_topic(&options.topic.name)?;
        report.fault().map_or(Ok((report, disk)), |fault| Err(CompareError::Invalid(fault)))
    }
}
