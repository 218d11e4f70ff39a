//! Sends one script of requests to a Helix node and to an Apache Kafka node and compares the responses field
//! by field.
//!
//! * `script` defines the requests: one function per API returns the cases for one version;
//! * `case` is one request and its response, `broker` runs it on one of the brokers, `variables` holds values
//!   from that broker's earlier responses;
//! * `value` turns any response into a tree, `mask` replaces what must differ, `diff` compares two trees;
//! * `explain` matches the differences with the known ones, `report` presents the result.

mod broker;
mod case;
mod diff;
mod difference;
mod explain;
mod mask;
mod report;
mod script;
mod topic_ids;
mod value;
mod variables;

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};
use std::path::PathBuf;
use std::time::{SystemTime, UNIX_EPOCH};

pub use report::Report;

use crate::cluster::{Cluster, ClusterError, ClusterOptions};
use crate::kafka::{ApacheKafkaError, KafkaCluster, KafkaOptions};
use crate::progress::Progress;
use broker::{Broker, Outcome};
use case::Case;
use diff::FieldDifference;
use difference::Difference;
use script::{Api, Timestamps};
use value::Value;

/// Settings of both brokers, so that unrelated behaviour is the same.
const SETTINGS: &[(&str, &str)] = &[
    ("group.initial.rebalance.delay.ms", "0"),
    ("group.consumer.assignment.interval.ms", "0"),
    ("group.share.assignment.interval.ms", "0"),
    ("offsets.topic.num.partitions", "2"),
    ("num.partitions", "1"),
    ("transaction.state.log.num.partitions", "2"),
    ("transaction.state.log.replication.factor", "1"),
    ("transaction.state.log.min.isr", "1"),
    ("transaction.abort.timed.out.transaction.cleanup.interval.ms", "50"),
];
/// Settings of Helix that `KafkaCluster` always gives to Apache Kafka.
const HELIX_SETTINGS: &[(&str, &str)] = &[
    ("default.replication.factor", "1"),
    ("min.insync.replicas", "1"),
    ("offsets.topic.replication.factor", "1"),
];
/// Makes Apache Kafka compute a target within the heartbeat that needs it, as Helix does, and lets a single
/// node store the progress of share groups.
const KAFKA_SETTINGS: &[(&str, &str)] = &[
    ("group.consumer.assignor.offload.enable", "false"),
    ("group.share.assignor.offload.enable", "false"),
    ("share.coordinator.state.topic.num.partitions", "1"),
    ("share.coordinator.state.topic.replication.factor", "1"),
    ("share.coordinator.state.topic.min.isr", "1"),
];
/// Settings of brokers that enforce ACLs. The first ones can be created by anyone.
const AUTHORIZER: &[(&str, &str)] = &[
    ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
    ("allow.everyone.if.no.acl.found", "true"),
];
/// The address from which a client without rights connects. All addresses of 127.0.0.0/8 are this machine.
const WITHOUT_RIGHTS: IpAddr = IpAddr::V4(Ipv4Addr::new(127, 0, 0, 2));

/// Options of a run.
#[derive(Debug, Clone)]
pub struct DifferentialOptions {
    /// The `helix-server` to run.
    pub binary: PathBuf,
    /// The directory with Apache Kafka's jar files.
    pub kafka_libs: PathBuf,
    /// The directory for the data of both brokers; removed at the end.
    pub directory: PathBuf,
    /// The names of the APIs to test; all if empty.
    pub apis: Vec<String>,
    /// Whether the clients lack rights, on brokers with an authorizer.
    pub without_rights: bool,
}

/// The script could not be run.
#[derive(Debug, thiserror::Error)]
pub enum DifferentialError {
    /// Helix could not be run.
    #[error(transparent)]
    Cluster(#[from] ClusterError),
    /// Apache Kafka could not be run.
    #[error(transparent)]
    Kafka(#[from] ApacheKafkaError),
    /// The script has no API with this name.
    #[error("unknown API {0}; expected one of {1}")]
    UnknownApi(String, String),
    /// The explanations are invalid.
    #[error("explanations.toml: {0}")]
    Explanations(#[from] toml::de::Error),
    /// Helix did not return the APIs that it supports.
    #[error("Helix does not return the APIs that it supports: {0}")]
    UnknownVersions(String),
}

/// Runs the script.
///
/// # Errors
/// If one of the brokers can't be run. Differences are not errors; they are in the report.
pub fn run(options: &DifferentialOptions, progress: Progress) -> Result<Report, DifferentialError> {
    let explanations = explain::explanations(options.without_rights)?;
    check_names(&options.apis)?;
    progress.note("starting Helix and Apache Kafka");
    let helix = Cluster::start(helix_options(options))?;
    let kafka = KafkaCluster::start(&kafka_options(options))?;
    let times = Timestamps::beginning(now_ms());
    let mut pair = BrokerPair {
        helix: Broker::new(&helix.kafka_address(1), times.range()),
        kafka: Broker::new(kafka.bootstrap(), times.range()),
        differences: Vec::new(),
        responses: 0,
        progress,
    };
    let supported = pair.supported()?;
    pair.run(&script::before_all(&times));
    if options.without_rights {
        pair.run(&script::grant_rights());
        pair.run_apis(&chosen(script::CONSUMER_RIGHTS, &options.apis), &supported, &times);
        pair.run_apis(&chosen(script::TRANSACTION_RIGHTS, &options.apis), &supported, &times);
        pair.run(&script::before_shares(&times));
        pair.run_apis(&chosen(script::SHARE_RIGHTS, &options.apis), &supported, &times);
        pair.helix.connect_from(WITHOUT_RIGHTS);
        pair.kafka.connect_from(WITHOUT_RIGHTS);
    }
    pair.run_apis(&chosen(script::APIS, &options.apis), &supported, &times);
    if !options.without_rights {
        // These come last, because they leave many topics and groups.
        pair.run_apis(&chosen(script::CONSUMERS, &options.apis), &supported, &times);
        // In the old protocol of transactions, Helix closes a connection that is older than the coordinator.
        pair.helix.reconnect();
        pair.kafka.reconnect();
        pair.run_apis(&chosen(script::TRANSACTIONS, &options.apis), &supported, &times);
        pair.run(&script::before_shares(&times));
        pair.run_apis(&chosen(script::SHARES, &options.apis), &supported, &times);
    }
    let mut report = Report::new(pair.differences, explanations);
    report.kafka_version = kafka.version();
    report.responses = pair.responses;
    report.without_rights = options.without_rights;
    // A client without rights does not get as far as most differences.
    report.whole = options.apis.is_empty() && !options.without_rights;
    let with_cases = script::names();
    report.without_cases = supported.into_keys().filter(|name| !with_cases.contains(name)).collect();
    Ok(report)
}

/// Fails if one of the names is not that of an API in the script.
fn check_names(names: &[String]) -> Result<(), DifferentialError> {
    let all = script::names();
    match names.iter().find(|name| !all.iter().any(|api| api.eq_ignore_ascii_case(name))) {
        Some(name) => Err(DifferentialError::UnknownApi(name.clone(), Vec::from_iter(all).join(", "))),
        None => Ok(()),
    }
}

/// Those of the APIs that have one of the names; all if there are none.
fn chosen(apis: &'static [Api], names: &[String]) -> Vec<&'static Api> {
    let is_named = |api: &&Api| names.iter().any(|name| api.name().eq_ignore_ascii_case(name));
    apis.iter().filter(|api| names.is_empty() || is_named(api)).collect()
}

fn helix_options(options: &DifferentialOptions) -> ClusterOptions {
    ClusterOptions {
        binary: options.binary.clone(),
        directory: options.directory.join("helix"),
        nodes: 1,
        write_durability: None,
        settings: SETTINGS
            .iter()
            .chain(HELIX_SETTINGS)
            .chain(authorizer(options))
            .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
            .collect(),
    }
}

fn kafka_options(options: &DifferentialOptions) -> KafkaOptions {
    KafkaOptions {
        certificates: None,
        libs: options.kafka_libs.clone(),
        directory: options.directory.join("kafka"),
        nodes: 1,
        heap: "512m",
        settings: SETTINGS
            .iter()
            .chain(KAFKA_SETTINGS)
            .chain(authorizer(options))
            .map(|(name, value)| (*name, (*value).to_owned()))
            .collect(),
    }
}

fn authorizer(options: &DifferentialOptions) -> &'static [(&'static str, &'static str)] {
    if options.without_rights { AUTHORIZER } else { &[] }
}

fn now_ms() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_millis()).unwrap_or(i64::MAX)
}

/// Both brokers, and the differences between their responses.
struct BrokerPair {
    helix: Broker,
    kafka: Broker,
    differences: Vec<Difference>,
    responses: usize,
    progress: Progress,
}

/// The first and the last version, by the name of the API.
type Versions = BTreeMap<String, (i16, i16)>;

impl BrokerPair {
    fn run_apis(&mut self, apis: &[&Api], supported: &Versions, times: &Timestamps) {
        for api in apis {
            let Some((min, max)) = supported.get(&api.name()) else { continue };
            self.progress.note(&format!("{} v{min} to v{max}", api.name()));
            for version in (*min).max(api.first)..=*max {
                self.run(&(api.cases)(version, times));
            }
        }
    }

    fn run(&mut self, cases: &[Case]) {
        for case in cases {
            let helix = self.helix.run(case);
            let kafka = self.kafka.run(case);
            self.responses += usize::from(helix != Outcome::NotSent);
            for (who, outcome) in [("Helix", &helix), ("Apache Kafka", &kafka)] {
                if let Outcome::Failed(reason) = outcome {
                    self.progress.note(&format!("    {case:?}: {who}: {reason}"));
                }
            }
            let found = compare_outcomes(&helix, &kafka).into_iter().map(|field| Difference {
                api: script::name(case.api),
                version: case.version,
                case: case.name.clone(),
                field,
            });
            self.differences.extend(found);
        }
    }

    /// The versions of each API that Helix supports.
    fn supported(&mut self) -> Result<Versions, DifferentialError> {
        match self.helix.run(&script::supported_versions()) {
            Outcome::Response(response) => Ok(script::parse_supported_versions(&response)),
            other => Err(DifferentialError::UnknownVersions(describe(&other))),
        }
    }
}

fn compare_outcomes(helix: &Outcome, kafka: &Outcome) -> Vec<FieldDifference> {
    match (helix, kafka) {
        (Outcome::Response(helix), Outcome::Response(kafka)) => diff::compare(helix, kafka),
        // The value is part of a response that the client has no right to.
        (Outcome::NotSent, Outcome::NotSent) => Vec::new(),
        (Outcome::Failed(_), _) | (_, Outcome::Failed(_)) => vec![overall_difference(helix, kafka)],
        (helix, kafka) if helix == kafka => Vec::new(),
        _ => vec![overall_difference(helix, kafka)],
    }
}

/// Describes results of different kinds.
fn overall_difference(helix: &Outcome, kafka: &Outcome) -> FieldDifference {
    FieldDifference { field: "(response)".into(), helix: describe(helix), kafka: describe(kafka) }
}

fn describe(outcome: &Outcome) -> String {
    match outcome {
        Outcome::Response(response) => {
            let code = response.at("error_code").and_then(Value::number);
            code.map_or("a response".into(), |code| format!("a response with error {code}"))
        }
        Outcome::Closed => "closes the connection".into(),
        Outcome::NoResponse => "no response".into(),
        Outcome::NotSent => "no request, because an earlier response lacks a value".into(),
        Outcome::Failed(reason) => reason.clone(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_is_a_difference_even_if_both_brokers_fail() {
        let wrong = Outcome::Failed("nothing came".into());
        assert_eq!(compare_outcomes(&wrong, &wrong).len(), 1);
        assert!(compare_outcomes(&Outcome::Closed, &Outcome::Closed).is_empty());
        assert_eq!(
            compare_outcomes(&Outcome::Closed, &Outcome::NoResponse)[0].helix,
            "closes the connection"
        );
    }

    #[test]
    fn apis_are_selected_by_name() {
        assert_eq!(chosen(script::APIS, &["metadata".into()]).len(), 1);
        assert_eq!(chosen(script::APIS, &[]).len(), script::APIS.len());
        assert!(check_names(&["metadata".into()]).is_ok());
        assert!(check_names(&["Metadatum".into()]).unwrap_err().to_string().contains("DescribeCluster"));
    }
}
