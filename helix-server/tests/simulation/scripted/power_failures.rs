//! What a power failure may take with default settings, and what it leaves behind.

use helix_kafka::batch::Producer;
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::{EndTxnResponse, InitProducerIdResponse};

use super::coordinators::{move_coordinators, outcome, write_in_transaction};
use super::moves::settle;
use super::*;
use crate::clients::mover;
use crate::clients::transactional::{END_TXN, Sender};
use crate::clients::transactor::{Target, connect_to_coordinator};

/// The leader asks about a transaction after a minute.
const LOOKED_AT: Duration = Duration::from_secs(90);
/// A new leader asks in its next round.
const NEXT_ROUND: Duration = Duration::from_secs(15);
const COORDINATORS: [Place; 3] = [0, 2, 3];
const LEADER: Place = 1;

async fn unsynced_cluster(nodes: usize, names_unsynced: bool) -> World {
    let world = start(Plan { synced: false, may_lose: true, names_unsynced, ..calm_plan(nodes, 0) }).await;
    // The records of transactions have an old timestamp.
    admin::configure(&world.nodes, Some(TOPIC), &[("retention.ms", "-1")]).await;
    world
}

async fn move_topic(world: &World, place: Place) {
    while !mover::reassign(&world.nodes, &(TOPIC.to_owned(), 0), Some(&[place as i32 + 1])).await {}
    settle().await;
}

/// What a consumer with `read_committed` gets from the start of the topic.
async fn fetch(world: &World) -> PartitionData {
    let request = reader::request(&partition(), 0, 1 << 20).with_isolation_level(1);
    let code = |it: &FetchResponse| it.responses[0].partitions[0].error_code;
    let response =
        outcome(world, Target::Leader(TOPIC), (ApiKey::Fetch, reader::FETCH_VERSION), &request, code);
    response.await.expect("the leader has offset 0").responses.remove(0).partitions.remove(0)
}

/// All machines lose power so long after a write, several times. Returns how many records are lost.
async fn lost_records(world: &mut World, after: Duration) -> i64 {
    let mut lost = 0;
    for eighths in 0..8 {
        // Each write comes at another point between two background syncs.
        tokio::time::sleep(SETTLED * eighths / 8).await;
        leader(world).await;
        let acknowledged = fetch(world).await.high_watermark;
        tokio::time::sleep(after).await;
        for machine in &mut world.machines {
            machine.lose_power();
            machine.power_up();
            machine.start();
        }
        settle().await;
        lost += acknowledged - fetch(world).await.high_watermark;
    }
    assert_eq!(world.witness.verdict(), None);
    lost
}

#[test]
fn an_only_replica_loses_nothing_unless_its_node_declines_syncs() {
    for names_unsynced in [false, true] {
        block_on(async {
            let mut world = unsynced_cluster(3, names_unsynced).await;
            move_topic(&world, LEADER).await;
            assert_eq!(lost_records(&mut world, Duration::ZERO).await > 0, names_unsynced);
        });
    }
}

#[test]
fn flush_ms_limits_what_an_unsynced_replica_can_lose() {
    for (flush_ms, loses) in [("100", false), ("60000", true)] {
        block_on(async {
            let mut world = unsynced_cluster(3, true).await;
            admin::configure(&world.nodes, Some(TOPIC), &[("flush.ms", flush_ms)]).await;
            move_topic(&world, LEADER).await;
            assert_eq!(lost_records(&mut world, Duration::from_millis(150)).await > 0, loses);
        });
    }
}

/// The topic has one unsynced replica, on a node without coordinators.
async fn cluster_with_producer(raises_epoch: bool) -> (World, Sender) {
    let world = unsynced_cluster(5, true).await;
    while connect_to_coordinator(&world.nodes, Target::Transaction, "id").await.is_none() {}
    move_coordinators(&world, &COORDINATORS.map(|place| place as i32 + 1)).await;
    move_topic(&world, LEADER).await;
    let mut sender = Sender { id: "id".to_owned(), producer: Producer { id: -1, epoch: -1 }, raises_epoch };
    restart(&world, &mut sender).await;
    settle().await;
    (world, sender)
}

async fn restart(world: &World, sender: &mut Sender) {
    let (init, code) = (sender.init(false, 900_000), |it: &InitProducerIdResponse| it.error_code);
    let given =
        outcome(world, Target::Transaction, (ApiKey::InitProducerId, 1), &init, code).await.expect("an id");
    sender.producer = Producer { id: given.producer_id.0, epoch: given.producer_epoch };
}

async fn commit(world: &World, sender: &Sender) {
    let code = |it: &EndTxnResponse| it.error_code;
    outcome(world, Target::Transaction, sender.version(END_TXN), &sender.end(true), code)
        .await
        .expect("a commit");
}

/// A power failure of these machines takes all that `work` has written there.
async fn forget(world: &mut World, places: &[Place], work: impl AsyncFnOnce(&World)) {
    let before = Vec::from_iter(places.iter().map(|place| world.machines[*place].copy_disks()));
    work(world).await;
    tokio::time::sleep(SETTLED / 5).await;
    for (place, disks) in places.iter().zip(before) {
        let machine = &mut world.machines[*place];
        machine.lose_power();
        machine.power_up();
        machine.restore_disks(disks);
        machine.start();
    }
}

/// Whether the transaction at offset 0 is committed; `None` while it is open.
async fn is_committed(world: &World) -> Option<bool> {
    let data = fetch(world).await;
    (data.last_stable_offset > 0).then(|| data.aborted_transactions.unwrap_or_default().is_empty())
}

#[test]
fn a_transaction_that_its_coordinator_has_forgotten_is_aborted() {
    block_on(async {
        let (mut world, sender) = cluster_with_producer(false).await;
        forget(&mut world, &COORDINATORS, async |it| write_in_transaction(it, &sender, 0).await.unwrap())
            .await;
        assert_eq!(is_committed(&world).await, None);
        tokio::time::sleep(LOOKED_AT).await;
        assert_eq!(is_committed(&world).await, Some(false));
    });
}

#[test]
fn a_lost_commit_marker_is_written_again_only_if_it_certainly_belongs_to_the_transaction() {
    for (raises_epoch, at_first, at_last) in [(true, Some(true), true), (false, None, false)] {
        block_on(async {
            let (mut world, sender) = cluster_with_producer(raises_epoch).await;
            write_in_transaction(&world, &sender, 0).await.unwrap();
            settle().await;
            forget(&mut world, &[LEADER], async |it| commit(it, &sender).await).await;
            assert_eq!(is_committed(&world).await, None);
            tokio::time::sleep(NEXT_ROUND).await;
            assert_eq!(is_committed(&world).await, at_first);
            // The default of transaction.max.timeout.ms.
            tokio::time::sleep(Duration::from_mins(if at_first.is_none() { 15 } else { 0 })).await;
            assert_eq!(is_committed(&world).await, Some(at_last));
        });
    }
}

#[test]
fn a_lost_commit_marker_is_written_again_after_the_producer_has_restarted() {
    for raises_epoch in [true, false] {
        block_on(async {
            let (mut world, mut sender) = cluster_with_producer(raises_epoch).await;
            // In transaction version 1, only an earlier marker tells which transaction is open.
            write_in_transaction(&world, &sender, 0).await.unwrap();
            commit(&world, &sender).await;
            restart(&world, &mut sender).await;
            write_in_transaction(&world, &sender, 0).await.unwrap();
            settle().await;
            forget(&mut world, &[LEADER], async |it| {
                commit(it, &sender).await;
                restart(it, &mut sender).await;
            })
            .await;
            assert_eq!(fetch(&world).await.last_stable_offset, 2);
            tokio::time::sleep(NEXT_ROUND).await;
            let data = fetch(&world).await;
            assert_eq!(
                (data.last_stable_offset, data.aborted_transactions.unwrap_or_default()),
                (4, Vec::new())
            );
        });
    }
}

#[test]
fn a_transaction_ends_although_its_leader_keeps_changing() {
    block_on(async {
        let (mut world, sender) = cluster_with_producer(false).await;
        forget(&mut world, &COORDINATORS, async |it| write_in_transaction(it, &sender, 0).await.unwrap())
            .await;
        for place in [4, LEADER] {
            move_topic(&world, place).await;
            tokio::time::sleep(NEXT_ROUND).await;
        }
        assert_eq!(is_committed(&world).await, Some(false));
    });
}

#[test]
fn a_long_transaction_stays_open_also_while_its_coordinator_is_down() {
    block_on(async {
        let (mut world, sender) = cluster_with_producer(false).await;
        write_in_transaction(&world, &sender, 0).await.unwrap();
        tokio::time::sleep(LOOKED_AT).await;
        COORDINATORS[1..].iter().for_each(|place| world.machines[*place].kill_process());
        tokio::time::sleep(LOOKED_AT).await;
        assert_eq!(is_committed(&world).await, None);
        world.machines.iter_mut().for_each(|machine| machine.start());
        commit(&world, &sender).await;
        settle().await;
        assert_eq!(is_committed(&world).await, Some(true));
    });
}
