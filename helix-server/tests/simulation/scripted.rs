//! Schedules that are written down step by step, for states that random faults hardly ever reach.

mod compaction;
mod compaction_lags;
mod compaction_space;
mod coordinators;
mod costs;
mod disks;
mod jobs;
mod last_copy;
mod load;
mod log_dirs;
mod lost_nodes;
mod many_topics;
mod metadata;
mod migration;
mod missing_data;
mod missing_lines;
mod moves;
mod pairs;
mod power_failures;
mod quiet_nodes;
mod recoveries;
mod restores;
mod returning_dirs;
mod scaling;
mod schemas;
mod sessions;
mod shares;
mod sick_nodes;
mod sick_pairs;
mod steering;
mod stores;
mod tiering;
mod turns;
mod via_store;

use std::sync::Arc;
use std::time::Duration;

use helix_platform::ops::logging::levels::filter_of;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{ApiKey, ElectLeadersRequest, ElectLeadersResponse, FetchResponse};

use crate::clients::call::Connection;
use crate::clients::ledger::{Ledger, Partition};
use crate::clients::{admin, keyed, producer, reader};
use crate::fleet::Fleet;
use crate::network::{LinkConditions, Place};
use crate::plan::{Extras, Plan, TOPIC};
use crate::world::World;

/// Time passes only while all tasks wait, so waiting costs nothing, and everything else happens before it ends.
const SETTLED: Duration = Duration::from_secs(1);

pub(crate) fn block_on<T>(script: impl Future<Output = T>) -> T {
    // `RUST_LOG=info` shows what the nodes do.
    if let Ok(filter) = std::env::var("RUST_LOG").map(|text| filter_of(&text)) {
        let _is_first = tracing_subscriber::fmt().with_env_filter(filter).without_time().try_init();
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
    runtime.expect("a runtime without IO needs nothing from the system").block_on(script)
}

/// Three nodes on a good network, with a topic. Only the newest records are in memory.
pub(crate) async fn calm_cluster(seed: u64) -> World {
    calm_cluster_of(3, seed).await
}

async fn calm_cluster_of(nodes: usize, seed: u64) -> World {
    start(calm_plan(nodes, seed)).await
}

fn calm_plan(nodes: usize, seed: u64) -> Plan {
    let random = Plan::new(seed, 0);
    Plan {
        fleet: Fleet::default(),
        nodes,
        spares: 0,
        conditions: LinkConditions { delay_ms: 1, ..LinkConditions::default() },
        releases: None,
        transactors: Vec::new(),
        max_transaction_ms: None,
        few_replicas: None,
        shrinking: crate::plan::Shrinking::None,
        retention_bytes: None,
        leader_return_delay_ms: None,
        sizes: random.sizes.calm(),
        extras: Extras::default(),
        compaction: random.compaction.at_once(),
        ..random
    }
}

async fn start(mut plan: Plan) -> World {
    let mut world = World::new(&mut plan);
    world.machines.iter_mut().for_each(|machine| machine.start());
    admin::create(&world.nodes, &Ledger::new(Arc::clone(&world.witness)), TOPIC, 1, 3).await;
    // The first heartbeats of new nodes need a moment to agree on the leaders.
    tokio::time::sleep(SETTLED).await;
    world
}

fn partition() -> Partition {
    Partition { topic: TOPIC.to_owned(), number: 0 }
}

/// Whether the node takes a record. Some responses are lost, so it may be asked again.
async fn takes_records(node: &Connection) -> bool {
    loop {
        if let Some(code) = producer::write_plain(node, &partition()).await {
            return code == 0;
        }
    }
}

async fn leader(world: &World) -> (Place, Connection) {
    for place in (0..world.machines.len()).cycle().take(1000) {
        if let Some(node) = world.nodes.connect(place)
            && takes_records(&node).await
        {
            return (place, node);
        }
        // The pause before the next attempt.
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    panic!("no node leads");
}

/// Writes each value in an entry of its own.
async fn write_values(world: &World, values: &[&'static str]) {
    let (_, node) = leader(world).await;
    for value in values {
        let batch = keyed::batch(vec![(None, Some((*value).into()))], keyed::PAST_MS);
        while producer::write(&node, &partition(), batch.clone())
            .await
            .inspect(|code| assert_eq!(*code, 0))
            .is_none()
        {}
    }
    tokio::time::sleep(2 * SETTLED).await;
}

/// Which of these values a consumer gets from the leader before an error.
async fn readable<const N: usize>(world: &World, values: [&str; N]) -> [bool; N] {
    let ((_, node), mut offset, mut read) = (leader(world).await, 0, String::new());
    loop {
        let request = reader::request(&partition(), offset, 1);
        let Some(response) = node.ask::<FetchResponse>(ApiKey::Fetch, reader::FETCH_VERSION, &request).await
        else {
            continue;
        };
        let batches = response.responses[0].partitions[0].records.clone().unwrap_or_default();
        let Some(end) = keyed::end_of(&batches) else { return values.map(|value| read.contains(value)) };
        read += &String::from_utf8_lossy(&batches);
        offset = end;
    }
}

#[test]
fn a_fetch_notices_that_its_records_were_deleted_while_it_read_them() {
    block_on(async {
        let world = calm_cluster(0).await;
        let (place, node) = leader(&world).await;
        for _ in 0..5 {
            assert!(takes_records(&node).await);
        }
        world.machines[place].set_slow_reads(5 * SETTLED.as_millis() as u64);
        let fetch = async || {
            let request = reader::request(&partition(), 0, 1 << 20);
            let response: FetchResponse = node.ask(ApiKey::Fetch, reader::FETCH_VERSION, &request).await?;
            Some(response.responses[0].partitions[0].error_code)
        };
        let delete = async {
            tokio::time::sleep(SETTLED).await;
            while !admin::delete_below(&world.nodes, &partition(), 3).await {}
        };
        let (code, ()) = futures_util::future::join(fetch(), delete).await;
        assert!(code.is_none_or(|code| code == ResponseError::OffsetOutOfRange.code()), "{code:?}");
        assert_eq!(world.witness.verdict(), None);
    });
}

#[test]
fn a_leader_serves_again_after_a_transfer_has_failed() {
    block_on(async {
        let mut world = calm_cluster(0).await;
        let (preferred, _) = leader(&world).await;
        world.machines[preferred].kill_process();
        let (place, node) = leader(&world).await;
        world.machines[preferred].start();
        tokio::time::sleep(5 * SETTLED).await;
        // The preferred leader is in sync, but never hears that it is to take over.
        world.network.cut(place, preferred);
        let request = ElectLeadersRequest::default().with_topic_partitions(None).with_timeout_ms(10_000);
        let elect = node.ask::<ElectLeadersResponse>(ApiKey::ElectLeaders, 2, &request);
        let write = async {
            tokio::time::sleep(SETTLED / 10).await;
            takes_records(&node).await
        };
        let (_, written) = futures_util::future::join(elect, write).await;
        assert!(!written, "the record arrives during the transfer");
        tokio::time::sleep(2 * SETTLED).await;
        assert!(takes_records(&node).await);
        assert_eq!(world.witness.verdict(), None);
    });
}

#[test]
fn only_a_confirmed_leader_says_that_an_offset_is_beyond_its_end() {
    block_on(async {
        let world = calm_cluster(0).await;
        let (place, node) = leader(&world).await;
        let fetch = async || loop {
            let request = reader::request(&partition(), 1000, 1 << 20);
            if let Some(response) =
                node.ask::<FetchResponse>(ApiKey::Fetch, reader::FETCH_VERSION, &request).await
            {
                return ResponseError::try_from_code(response.responses[0].partitions[0].error_code);
            }
        };
        assert_eq!(fetch().await, Some(ResponseError::OffsetOutOfRange));
        for other in (0..3).filter(|other| *other != place) {
            world.network.cut(place, other);
            world.network.cut(other, place);
        }
        assert_eq!(fetch().await, Some(ResponseError::NotLeaderOrFollower));
    });
}
