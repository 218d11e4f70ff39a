//! Clients that register, read and delete schemas through all nodes. An id never has two meanings, and every
//! node knows of a change as soon as it is acknowledged.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use helix_platform::{versioned, watch};
use kafka_protocol::messages::{ApiKey, DescribeClusterRequest, DescribeClusterResponse};
use parking_lot::Mutex;
use rand::RngExt;
use serde_json::{Value, json};

use super::call::Nodes;
use crate::witness::Path;

const REGISTRY_TAG: i32 = 0x4860;
const CLIENTS: u32 = 3;

/// Repeats a request on any nodes until one knows the answer.
pub(crate) async fn ask(nodes: &Nodes, method: &str, path: &str, body: &Value) -> Value {
    ask_counting(nodes, method, path, body, &mut 0).await
}

async fn ask_counting(nodes: &Nodes, method: &str, path: &str, body: &Value, attempts: &mut u32) -> Value {
    let call = versioned::encode(&(method, path, body.to_string()));
    let request = DescribeClusterRequest::default().with_unknown_tagged_field(REGISTRY_TAG, call.into());
    loop {
        *attempts += 1;
        if let Some(node) = nodes.connect_to_any()
            && let Some(response) =
                node.ask::<DescribeClusterResponse>(ApiKey::DescribeCluster, 0, &request).await
            && let Ok((..500, body)) =
                versioned::decode::<(u16, String)>(&response.unknown_tagged_fields[&REGISTRY_TAG])
        {
            return serde_json::from_str(&body).expect("JSON");
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

fn schema(subject: &str) -> Value {
    json!({ "type": "int", "doc": subject }).to_string().into()
}

pub(crate) async fn register_counting(nodes: &Nodes, subject: &str, attempts: &mut u32) -> Value {
    let body = json!({ "schema": schema(subject) });
    ask_counting(nodes, "POST", &format!("/subjects/{subject}/versions"), &body, attempts).await
}

struct Registrar {
    nodes: Nodes,
    /// Each subject has a schema of its own.
    meanings: Mutex<BTreeMap<i64, String>>,
    /// An attempt that the client gave up may register these again after their deletion.
    repeated: Mutex<BTreeSet<String>>,
    /// An operator may force a recovery that loses records.
    may_lose: bool,
}

pub(crate) async fn run(nodes: Nodes, may_lose: bool, stop: watch::Receiver<bool>) {
    let registrar = Registrar { nodes, meanings: Mutex::default(), repeated: Mutex::default(), may_lose };
    futures_util::future::join_all((0..CLIENTS).map(|client| registrar.work(client, &stop))).await;
}

impl Registrar {
    async fn work(&self, client: u32, stop: &watch::Receiver<bool>) {
        let (nodes, mut own) = (&self.nodes, Vec::new());
        while own.is_empty() || !stop.get() {
            let subject = format!("{client}-{}", own.len());
            let mut attempts = 0;
            let response = register_counting(nodes, &subject, &mut attempts).await;
            if attempts > 1 {
                self.repeated.lock().insert(subject.clone());
            }
            let Some(id) = response["id"].as_i64() else { return self.report(&subject, &response) };
            if let Some(other) = self.meanings.lock().insert(id, subject.clone()) {
                nodes
                    .witness()
                    .report_violation(format!("the schema id {id} was given to {other} and to {subject}"));
            }
            nodes.witness().reach(Path::SchemaRegistered);
            self.check(id, &subject, true).await;
            let is_kept = nodes.random(|random| random.random_ratio(2, 3));
            for permanent in [false, true].into_iter().filter(|_| !is_kept) {
                ask(nodes, "DELETE", &format!("/subjects/{subject}?permanent={permanent}"), &Value::Null)
                    .await;
            }
            own.push((id, subject, is_kept));
            let (id, subject, is_kept) = &own[nodes.random(|random| random.random_range(0..own.len()))];
            self.check(*id, subject, *is_kept).await;
            tokio::time::sleep(Duration::from_millis(nodes.random(|random| random.random_range(0..600))))
                .await;
        }
        for (id, subject, is_kept) in &own {
            self.check(*id, subject, *is_kept).await;
        }
    }

    async fn check(&self, id: i64, subject: &str, is_kept: bool) {
        let found = ask(&self.nodes, "GET", &format!("/schemas/ids/{id}"), &Value::Null).await;
        let (is_there, is_gone) = (found["schema"] == schema(subject), found["error_code"] == 40403);
        let may_be_back = is_there && self.repeated.lock().contains(subject);
        if is_there == is_gone || is_there != is_kept && !may_be_back && !self.has_lost() {
            self.report(&format!("{subject} (id {id}, kept: {is_kept})"), &found);
        }
    }

    fn has_lost(&self) -> bool {
        let group = self
            .nodes
            .services()
            .iter()
            .find_map(|it| Some(it.broker.image().topic_named("_schemas")?.partitions[0].group));
        self.may_lose && group.is_none_or(|group| self.nodes.witness().lost_from(group).is_some())
    }

    fn report(&self, subject: &str, response: &Value) {
        self.nodes
            .witness()
            .report_violation(format!("for the subject {subject}, the registry answers {response}"));
    }
}
