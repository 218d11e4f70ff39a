//! Shared helpers of the tests with real processes.
#![allow(dead_code, reason = "each test uses only some of these helpers")]

use std::fmt::Display;
use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

use helix_workload::client::{ClusterClient, ClusterView};
use helix_workload::cluster::{Cluster, ClusterOptions, DEADLINE};
use helix_workload::history::ReadLog;
use helix_workload::metrics::Samples;
use helix_workload::progress::{Progress, line};
use helix_workload::server_binary::server_binary;
use helix_workload::two_loads::{self, TwoLoadsOptions, Verdict};
use helix_workload::{metrics, wait};

pub(crate) const PARTITIONS: u32 = 12;
/// The topics of the default and of the idempotent load.
pub(crate) const TOPICS: [&str; 2] = two_loads::TOPICS;

/// Panics with the error's message instead of its debug form.
pub(crate) trait OrPanic<T> {
    fn or_panic(self) -> T;
}

impl<T, E: Display> OrPanic<T> for Result<T, E> {
    fn or_panic(self) -> T {
        self.unwrap_or_else(|error| panic!("{error}"))
    }
}

/// The value of an environment variable, or a default.
pub(crate) fn variable<T: FromStr>(name: &str, default: T) -> T {
    match std::env::var(name) {
        Ok(text) => text.parse().unwrap_or_else(|_| panic!("{name}={text} is not a valid value")),
        Err(_) => default,
    }
}

/// Starts a cluster of real processes. Its data is in the target directory, which is on a real disk.
pub(crate) fn start_cluster(name: &str, nodes: u32, settings: &[(&str, &str)]) -> Cluster {
    let mut cluster = prepare_cluster(name, nodes, settings);
    cluster.start_all().or_panic();
    cluster
}

/// The same, but without starting the nodes.
pub(crate) fn prepare_cluster(name: &str, nodes: u32, settings: &[(&str, &str)]) -> Cluster {
    let binary = server_binary().or_panic();
    let directory = PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join(name);
    line(&format!("starting {nodes} nodes of {} in {}", binary.display(), directory.display()));
    Cluster::prepare(ClusterOptions {
        binary,
        directory,
        nodes,
        write_durability: std::env::var("HELIX_WRITE_DURABILITY").ok(),
        settings: settings.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect(),
    })
    .or_panic()
}

/// The feature level with which a new cluster begins.
const NEWEST_LEVEL: f64 = 26.0;

/// Waits until every node of a new cluster writes the newest formats.
pub(crate) fn await_newest_level(cluster: &Cluster) {
    for address in cluster.http_addresses() {
        let raised = wait::until(format!("the feature level of {address}"), DEADLINE, || {
            let level =
                Samples::fetch(&address).map_err(|error| error.to_string())?.value("helix_version_level");
            if level == Some(NEWEST_LEVEL) { Ok(()) } else { Err(format!("{level:?}")) }
        });
        raised.or_panic();
    }
}

/// Waits until a node answers with this status whether it can be stopped. Returns the whole answer.
pub(crate) fn await_can_stop(cluster: &Cluster, node: u32, expected: u16) -> String {
    let answer = wait::until(format!("node {node} to answer {expected}"), DEADLINE, || {
        let (status, body) = metrics::get(&cluster.http_address(node), "/health/can-stop")
            .map_err(|error| error.to_string())?;
        if status == expected { Ok(body) } else { Err(format!("{status}: {body}")) }
    });
    answer.unwrap_or_else(|error| panic!("{error}\n{}", cluster.log_tails()))
}

/// Takes at least `helix.leader.return.delay.ms` after a restart.
pub(crate) fn await_preferred_leaders(cluster: &Cluster, client: &ClusterClient, topic: &str) {
    let led = wait::until("preferred leaders to lead", DEADLINE, || {
        let view = client.view(topic).map_err(|error| error.to_string())?;
        let elsewhere = view.partitions.iter().filter(|one| one.leader != one.preferred_leader).count();
        if elsewhere == 0 { Ok(()) } else { Err(format!("{elsewhere} partitions are led by others")) }
    });
    led.unwrap_or_else(|error| panic!("{error}\n{}", cluster.log_tails()));
}

/// Two loads at once; a failed or lost message of either ends the test.
pub(crate) struct TwoLoads(two_loads::TwoLoads);

impl TwoLoads {
    pub(crate) fn start(cluster: &Cluster) -> Self {
        let loads = two_loads::TwoLoads::start(&cluster.bootstrap(), &TwoLoadsOptions::default());
        Self(loads.unwrap_or_else(|error| panic!("{error}\n{}", cluster.log_tails())))
    }

    pub(crate) fn client(&self) -> &ClusterClient {
        self.0.client()
    }

    pub(crate) fn await_acknowledged(&self, more: u64) {
        self.0.await_acknowledged(more).or_panic();
    }

    /// Lets the load continue until this many more messages are acknowledged, but at most for a second: with
    /// a paused node, all producers may be waiting for it.
    pub(crate) fn continue_load(&self, more: u64) {
        let target = self.0.acknowledged() + more;
        let _ = wait::until("some load", Duration::from_secs(1), || {
            if self.0.acknowledged() >= target { Ok(()) } else { Err(String::new()) }
        });
    }

    /// Waits until all replicas are in sync, and returns the leaders of all partitions.
    pub(crate) fn await_in_sync(&self, cluster: &mut Cluster) -> [ClusterView; 2] {
        self.0.await_in_sync().unwrap_or_else(|error| {
            cluster.check_alive().or_panic();
            panic!("{error}\n{}", cluster.log_tails())
        })
    }

    pub(crate) fn mark_fault(&self) {
        self.0.mark_fault();
    }

    /// Waits until every partition selected by `includes` acknowledges messages again after the fault.
    /// Returns how long after the fault the last of them did.
    pub(crate) fn await_recovery(
        &self,
        cluster: &Cluster,
        includes: impl Fn(usize, i32) -> bool,
    ) -> Duration {
        let recovered = self.0.await_recovery(includes);
        recovered.unwrap_or_else(|error| panic!("{error}\n{}", cluster.log_tails()))
    }

    /// Ends both loads, reads everything back and verifies it.
    pub(crate) fn verify(self) -> Verdict {
        let (client, outcomes) = self.0.stop();
        two_loads::verify(&client, outcomes, [ReadLog::default(), ReadLog::default()], Progress::detect())
            .or_panic()
    }
}
