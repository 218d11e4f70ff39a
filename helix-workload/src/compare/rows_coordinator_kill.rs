//! The row in which a node is killed while its coordinators have thousands of transactions to end.
//!
//! A transaction is committing only for a moment. To catch all at once, the topic has two replicas, on the
//! other two nodes, and its leader is down while the producers commit. The decisions then have a majority, but
//! no marker can be written. That node starts again when the coordinators' node is killed.

use std::sync::Arc;
use std::time::{Duration, Instant};

use kafka_protocol::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
use kafka_protocol::messages::{ApiKey, BrokerId, CreateTopicsRequest, CreateTopicsResponse};

use super::clusters::{Clusters, PARTITIONS};
use super::error::CompareError;
use super::figures::{COMMITTING, ENDED_S, FIRST_ELECTION_S, Figures, LAST_ELECTION_S};
use super::probe;
use super::system::System;
use super::transaction_load::{
    STATE_TOPIC, TRANSACTION_TIMEOUT, TransactionLoad, all, await_coordinators, run,
};
use crate::client::ClusterClient;
use crate::cluster::{Cluster, DEADLINE};
use crate::connection::{Connection, RESPONSE_TIMEOUT};
use crate::transactions::{Brokers, Producer, Protocol, many_ids};
use crate::{wait, wire};

/// The node whose coordinators have the transactions.
const VICTIM: u32 = 1;
/// The replicas of the topic.
const LEADER: u32 = 2;
const FOLLOWER: u32 = 3;
const RECORDS: u8 = 3;
/// The producers share the connections of this many clients.
const CLIENTS: usize = 50;
const CREATE_TOPICS_VERSION: i16 = 5;

/// A client's connections, and its producers with the numbers of their open transactions.
type Client = (Brokers, Vec<(Producer, usize)>);

pub(super) fn coordinator_kill(clusters: &mut Clusters, _: System) -> Result<Figures, CompareError> {
    let mut cluster = clusters.separate_helix("coordinator-kill", 3)?;
    let count = clusters.scale().partitions as usize;
    let (client, topic) =
        (ClusterClient::new(&cluster.kafka_address(FOLLOWER))?, clusters.topic(1, &[]).name);
    let state_partitions = await_coordinators(&client)?.partitions;
    let on_victim = state_partitions.iter().filter(|one| one.leader == VICTIM.cast_signed());
    let on_victim: Vec<i32> = on_victim.map(|one| one.partition).collect();
    run(create_topic(&cluster, &topic))?;
    let load = TransactionLoad::new(&topic, client.await_in_sync(&topic, DEADLINE)?, RECORDS);
    run(leave_committing(&mut cluster, &load, count))?;
    let killed = Instant::now();
    cluster.kill(VICTIM)?;
    cluster.start_node(LEADER)?;
    let (elections, ended) = std::thread::scope(|scope| {
        let elections = scope.spawn(|| await_elections(&cluster, &on_victim));
        let ended = await_end(&cluster, count);
        (elections.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)), ended)
    });
    let ((first, last), ended) = (elections?, ended?);
    run(load.consume_during(&cluster.kafka_address(FOLLOWER), async { Ok(()) }))?;
    Ok(Figures::default()
        .with(COMMITTING, count as f64)
        .with(FIRST_ELECTION_S, (first - killed).as_secs_f64())
        .with(LAST_ELECTION_S, (last - killed).as_secs_f64())
        .with(ENDED_S, (ended - first).as_secs_f64()))
}

async fn create_topic(cluster: &Cluster, name: &str) -> Result<(), CompareError> {
    let replicas = [LEADER, FOLLOWER].map(|node| BrokerId(node.cast_signed()));
    let assignments = (0..PARTITIONS.cast_signed()).map(|partition| {
        CreatableReplicaAssignment::default().with_partition_index(partition).with_broker_ids(replicas.into())
    });
    let topic = CreatableTopic::default()
        .with_name(wire::topic_name(name))
        .with_num_partitions(-1)
        .with_replication_factor(-1)
        .with_assignments(assignments.collect());
    let request = CreateTopicsRequest::default().with_topics(vec![topic]);
    let creating = async {
        let mut connection = Connection::open(&cluster.kafka_address(LEADER)).await?;
        connection.call(ApiKey::CreateTopics, CREATE_TOPICS_VERSION, &request, RESPONSE_TIMEOUT).await
    };
    let response: CreateTopicsResponse = creating.await.map_err(CompareError::io("creating a topic"))?;
    match response.topics.iter().find(|topic| topic.error_code != 0) {
        None => Ok(()),
        Some(refused) => Err(CompareError::Invalid(format!("creating a topic: {refused:?}"))),
    }
}

/// Leaves `count` transactions on the victim that are decided and lack their markers.
async fn leave_committing(
    cluster: &mut Cluster,
    load: &Arc<TransactionLoad>,
    count: usize,
) -> Result<(), CompareError> {
    let victim = cluster.kafka_address(VICTIM);
    let ids = ids_of(&victim, count).await?;
    let shares = ids.chunks(count.div_ceil(CLIENTS));
    let clients = all(shares.map(|ids| open(Arc::clone(load), Brokers::new(&victim), ids.to_vec()))).await?;
    cluster.kill(LEADER)?;
    all(clients.into_iter().map(|client| commit(Arc::clone(load), client))).await?;
    match many_ids::count_in_state(&victim, "PrepareCommit").await {
        Ok(committing) if committing == count => Ok(()),
        Ok(other) => Err(CompareError::Invalid(format!(
            "{other} transactions instead of {count} are committing on node {VICTIM}; have leaders moved?"
        ))),
        Err(error) => Err(CompareError::io("listing transactions")(error)),
    }
}

/// Finds transactional ids whose coordinator has this address.
async fn ids_of(address: &str, count: usize) -> Result<Vec<String>, CompareError> {
    let candidates = (0..10 * count.max(100)).map(|number| format!("committing-{number}"));
    let mut ids = Vec::new();
    for some in candidates.collect::<Vec<_>>().chunks(1000) {
        ids.extend(
            many_ids::by_coordinator(&mut Brokers::new(address), some)
                .await?
                .remove(address)
                .unwrap_or_default(),
        );
        if ids.len() >= count {
            ids.truncate(count);
            return Ok(ids);
        }
    }
    Err(CompareError::Invalid(format!(
        "node {VICTIM} coordinates less than a tenth of the transactional ids"
    )))
}

async fn open(
    load: Arc<TransactionLoad>,
    mut brokers: Brokers,
    ids: Vec<String>,
) -> Result<Client, CompareError> {
    let mut producers = Vec::new();
    for id in ids {
        let mut producer = Producer::init(&mut brokers, &id, Protocol::V2, TRANSACTION_TIMEOUT).await?;
        let number = load.write(&mut producer, &mut brokers).await?;
        producers.push((producer, number));
    }
    Ok((brokers, producers))
}

async fn commit(load: Arc<TransactionLoad>, (mut brokers, producers): Client) -> Result<(), CompareError> {
    for (mut producer, number) in producers {
        load.commit(&mut producer, &mut brokers, number).await?;
    }
    Ok(())
}

/// When the first and the last of these partitions of the coordinators had a new leader.
fn await_elections(cluster: &Cluster, partitions: &[i32]) -> Result<(Instant, Instant), CompareError> {
    let (survivors, mut first) = ([FOLLOWER, LEADER].map(|node| cluster.kafka_address(node)), None);
    let elections = wait::until("the election of new coordinators", DEADLINE, || {
        // A client library might try the dead node first, and see the election late.
        let all = probe::fetch_leaders(&survivors[0], STATE_TOPIC).map_err(|error| error.to_string())?;
        let moved =
            all.iter().filter(|one| one.leader.as_ref().is_some_and(|leader| survivors.contains(leader)));
        let (elected, now) =
            (moved.filter(|one| partitions.contains(&one.partition)).count(), Instant::now());
        first = first.or((elected > 0).then_some(now));
        let times = first.filter(|_| elected == partitions.len()).map(|first| (first, now));
        times.ok_or_else(|| format!("{elected} of {} are elected", partitions.len()))
    })?;
    Ok(elections)
}

/// When the new coordinators listed all transactions as complete, which means that every marker is committed.
fn await_end(cluster: &Cluster, count: usize) -> Result<Instant, CompareError> {
    // More frequent lists would take the CPU from the work that is measured.
    const PAUSE: Duration = Duration::from_millis(40);
    let complete = |node| {
        let address = cluster.kafka_address(node);
        let listing = many_ids::count_in_state(&address, "CompleteCommit");
        run(async { listing.await.map_err(CompareError::io("listing transactions")) })
            .map_err(|error| error.to_string())
    };
    let ended = wait::until(format!("{count} transactions to end"), DEADLINE, || {
        std::thread::sleep(PAUSE);
        let ended = complete(LEADER)? + complete(FOLLOWER)?;
        if ended == count { Ok(Instant::now()) } else { Err(format!("{ended} have ended")) }
    })?;
    Ok(ended)
}
