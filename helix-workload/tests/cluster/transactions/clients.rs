//! The workload's own transactional producer and reader, with both protocols, on three nodes.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use bytes::Bytes;
use helix_workload::client::{ClusterClient, TopicSpec};
use helix_workload::cluster::{Cluster, ClusterOptions, DEADLINE};
use helix_workload::server_binary::server_binary;
use helix_workload::transactions::{
    Brokers, CommittedReader, Coordinator, Producer, Protocol, TransactionError,
};
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use kafka_protocol::messages::{GroupId, OffsetFetchRequest, OffsetFetchResponse, TopicName};

type Outcome<T = ()> = Result<T, Box<dyn std::error::Error>>;

const PARTITIONS: [i32; 3] = [0, 1, 2];
const TIMEOUT: Duration = Duration::from_secs(600);

#[test]
fn only_committed_records_and_offsets_are_read() -> Outcome {
    let mut cluster = Cluster::start(ClusterOptions {
        binary: server_binary()?,
        directory: PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join("transactions"),
        nodes: 3,
        write_durability: None,
        settings: Vec::new(),
    })?;
    let client = ClusterClient::new(&cluster.bootstrap())?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    for (name, protocol) in [("v1", Protocol::V1), ("v2", Protocol::V2)] {
        let settings = vec![("max.message.bytes".into(), "1000".into())];
        client.ensure_topic(&TopicSpec { settings, ..TopicSpec::new(name, 3, Some(3)) }, DEADLINE)?;
        let brokers = &mut Brokers::new(&cluster.bootstrap());
        let mut producer = runtime.block_on(abort_and_fence(brokers, name, protocol))?;
        // Every node is killed once, so the coordinator and each leader move during a transaction.
        for node in cluster.ids() {
            runtime.block_on(write(&mut producer, brokers, "kept", node.into()))?;
            cluster.kill(node)?;
            runtime.block_on(producer.commit(brokers))?;
            cluster.start_all()?;
        }
        runtime.block_on(write(&mut producer, brokers, "aborted last", 99))?;
        runtime.block_on(producer.abort(brokers))?;
        assert_eq!(runtime.block_on(read(brokers, name))?, [["kept"; 3]; 3]);
        assert_eq!(runtime.block_on(stable_offset(brokers, name))?, 3);
    }
    Ok(())
}

/// Returns a producer whose predecessor has committed nothing. `name` is its id, topic and group.
async fn abort_and_fence(brokers: &mut Brokers, name: &str, protocol: Protocol) -> Outcome<Producer> {
    let mut old = Producer::init(brokers, name, protocol, TIMEOUT).await?;
    write(&mut old, brokers, "aborted", 97).await?;
    let refused = old.send(brokers, name, &[(0, vec![0; 2000].into())]).await;
    assert!(matches!(refused, Err(TransactionError::MustAbort(_))), "{refused:?}");
    assert_eq!(old.commit(brokers).await, refused.map(drop));
    old.abort(brokers).await?;
    write(&mut old, brokers, "fenced", 98).await?;
    let new = Producer::init(brokers, name, protocol, TIMEOUT).await?;
    let fenced = old.commit(brokers).await;
    assert!(matches!(fenced, Err(TransactionError::Fenced(_))), "{fenced:?}");
    Ok(new)
}

async fn write(producer: &mut Producer, brokers: &mut Brokers, value: &'static str, offset: i64) -> Outcome {
    let name = producer.id().to_owned();
    producer.send(brokers, &name, &PARTITIONS.map(|partition| (partition, value.into()))).await?;
    Ok(producer.send_offsets(brokers, &name, &name, &[(0, offset)]).await?)
}

/// The values of each partition.
async fn read(brokers: &mut Brokers, topic: &str) -> Outcome<[Vec<Bytes>; 3]> {
    let mut reader = CommittedReader::new(topic, PARTITIONS.map(|partition| (partition, 0)));
    let (mut values, started) = (<[Vec<Bytes>; 3]>::default(), Instant::now());
    while !reader.is_at_end() {
        assert!(started.elapsed() < DEADLINE, "a transaction is still open: {reader:?}");
        for record in reader.poll(brokers, Duration::from_millis(100)).await? {
            values[usize::try_from(record.partition)?].push(record.value);
        }
    }
    Ok(values)
}

async fn stable_offset(brokers: &mut Brokers, name: &'static str) -> Outcome<i64> {
    let topic =
        OffsetFetchRequestTopic::default().with_name(TopicName(name.into())).with_partition_indexes(vec![0]);
    let request = OffsetFetchRequest::default()
        .with_group_id(GroupId(name.into()))
        .with_topics(Some(vec![topic]))
        .with_require_stable(true);
    let error_code = |response: &OffsetFetchResponse| match response.error_code {
        0 => response.topics[0].partitions[0].error_code,
        code => code,
    };
    let response = brokers.call(Coordinator::Group(name), 7, &request, error_code).await?;
    Ok(response.topics[0].partitions[0].committed_offset)
}
