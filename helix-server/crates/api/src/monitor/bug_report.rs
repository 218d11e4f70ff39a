//! Gathers the files of `helix-server report`. They have no records and no secrets.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::{join, join_all};
use helix_broker::coordinator::node_call::Callee;
use helix_broker::recovery::plan::{self, Patience};
use helix_broker::recovery::survey;
use helix_platform::config::access::listeners::ListenerConfig;
use helix_platform::config::effective;
use helix_platform::ids::NodeId;
use helix_replication::controller::levels;
use serde_json::json;
use tokio::time::{Instant, timeout};

use crate::handlers::Services;

const NODE_TIMEOUT: Duration = Duration::from_secs(10);
const READINESS_TIMEOUT: Duration = Duration::from_secs(1);

/// Texts, by the names of their files.
pub type Files = BTreeMap<String, String>;

pub async fn of_cluster(services: &Services) -> Files {
    let (broker, nothing_lost) = (&*services.broker, BTreeSet::new());
    let down = BTreeMap::from_iter(survey::down_nodes(broker));
    let ask = async |node: NodeId| {
        let files = match node == broker.node() {
            true => timeout(NODE_TIMEOUT, of_this_node(services)).await.ok(),
            false if !down.contains_key(&node) => Callee::new(broker, node).bug_report(NODE_TIMEOUT).await,
            false => None,
        };
        let why = "The node is down, is stuck, or runs an earlier release.\n";
        let files = files.unwrap_or_else(|| {
            [("missing.txt".to_owned(), why.to_owned()), ("events.jsonl".to_owned(), events(services, node))]
                .into()
        });
        files.into_iter().map(move |(name, text)| (format!("node-{node}/{name}"), text))
    };
    let nodes = Vec::from_iter(levels::nodes(&broker.parts.founded, &broker.image()).into_iter().map(ask));
    let (of_nodes, plan) = join(join_all(nodes), plan::make(broker, &nothing_lost, Patience::Long)).await;
    let mut files = Files::from_iter(of_nodes.into_iter().flatten());
    files.insert("plan.json".to_owned(), format!("{:#}\n", json!(plan)));
    files.insert("cluster.json".to_owned(), cluster(services));
    files
}

fn cluster(services: &Services) -> String {
    let (broker, image) = (&services.broker, services.broker.image());
    let node = |node: NodeId| {
        let release = image.details(node).map(|it| &it.release);
        let (state, is_running) = (image.node_state(node), broker.is_running(node));
        json!({ "node": node, "release": release, "rack": image.rack_of(node), "state": state, "is_running": is_running })
    };
    let cluster = json!({
        "cluster": broker.cluster_id().to_string(),
        "asked_node": broker.node(),
        "at_ms": broker.env().unix_ms(),
        "feature_level": image.levels().helix().0,
        "nodes": Vec::from_iter(image.brokers().map(|it| node(it.node))),
        "topics": image.topics().count(),
        "partitions": image.partition_count(),
        "warnings": broker.warnings(true),
        "recoveries": broker.recovery_report(),
        "losses": broker.losses(),
    });
    format!("{cluster:#}\n")
}

pub(crate) async fn of_this_node(services: &Services) -> Files {
    let broker = &services.broker;
    let ready =
        broker.parts.leader_requests.ready_for(broker.node(), Instant::now() + READINESS_TIMEOUT).await;
    let health = json!({
        "is_ready": ready.is_ok(),
        "not_ready_because": ready.err(),
        "conditions": broker.health().view().own.findings,
        "metadata_index": broker.metadata_index(),
    });
    let files = [
        ("version.txt", format!("{} ({})\n", env!("CARGO_PKG_VERSION"), services.commit)),
        ("settings.txt", settings(services)),
        ("health.json", format!("{health:#}\n")),
        ("events.jsonl", events(services, broker.node())),
        ("listeners.json", listeners(&broker.live_config().started().listeners)),
        ("metrics.txt", std::sync::Arc::clone(broker.metrics()).scrape().await),
    ];
    files.into_iter().map(|(name, text)| (name.to_owned(), text)).collect()
}

/// Those of another node are the copies that this one has.
fn events(services: &Services, node: NodeId) -> String {
    let excerpt = services.journal.lock().excerpt(Some((node, 0)), services.broker.env().unix_ms());
    excerpt.events.iter().map(|event| format!("{}\n", json!(event))).collect()
}

/// Their own settings can have passwords, so this names only what they ask of clients.
fn listeners(all: &[ListenerConfig]) -> String {
    let describe = |it: &ListenerConfig| {
        json!({
            "name": it.name,
            "protocol": it.protocol.name(),
            "listen": it.listen.to_string(),
            "advertise": it.advertise.to_string(),
            "mechanisms": Vec::from_iter(it.mechanisms.iter().map(|it| it.name())),
        })
    };
    format!("{:#}\n", json!(Vec::from_iter(all.iter().map(describe))))
}

/// As `helix-server check` shows them, which hides passwords. Dynamic changes follow.
fn settings(services: &Services) -> String {
    let (live, mut text) = (services.broker.live_config(), String::new());
    let started = effective(live.started());
    let now = effective(&helix_platform::config::ServerConfig {
        broker: (*live.get()).clone(),
        ..(*live.started()).clone()
    });
    for entry in &now {
        let is_as_started = started.iter().any(|it| (it.name, &it.value) == (entry.name, &entry.value));
        let place = if is_as_started { entry.place.as_deref().unwrap_or("default") } else { "the cluster" };
        text += &format!("{} = {}  # {place}\n", entry.name, entry.value.as_deref().unwrap_or("(not set)"));
    }
    text
}
