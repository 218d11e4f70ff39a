//! Clients that name their rack, and take a follower for the leader. Sleeps pass in simulated time.

use bytes::Bytes;
use futures_util::future::join_all;
use helix_kafka::batch::Producer;
use helix_replication::peers::handshake::hello::Protocol;
use kafka_protocol::messages::{
    AddPartitionsToTxnResponse, EndTxnResponse, InitProducerIdResponse, ProduceRequest, ProduceResponse,
};
use tokio::time::sleep;

use super::coordinators::outcome;
use super::via_store::{
    EAGER, MOMENT, RACKS, ask, assert_replicas_agree, cluster, connect, followers, plain, result, send,
    switch, trouble,
};
use super::*;
use crate::clients::message::{self, MessageId};
use crate::clients::transactional::Sender;
use crate::clients::transactor::Target;
use crate::store::Trouble;
use crate::via_store::ViaStore;
use crate::witness::Path;

/// The error that asks a producer to go back to its first unacknowledged batch.
const GO_BACK: Result<i64, ResponseError> = Err(ResponseError::NotEnoughReplicas);

pub(super) fn connect_in_rack(world: &World, place: Place) -> Connection {
    world.nodes.in_rack(RACKS.as_bytes()[place].into()).connect(place).expect("it runs")
}

/// A batch of an idempotent producer.
pub(super) fn numbered(sequence: i32) -> ProduceRequest {
    let first = MessageId { lane: 0, number: sequence as u64 };
    producer::request(
        &partition(),
        message::batch(first, 1, 200, message::Producer { id: 7, epoch: 0 }, sequence),
    )
}

/// Sends two batches without waiting in between.
async fn send_two(node: &Connection, first: i32) -> [Result<i64, ResponseError>; 2] {
    let sent = [send(node, &numbered(first)).await, send(node, &numbered(first + 1)).await];
    let [first, second] = sent;
    [result(first).await, result(second).await]
}

async fn assert_appended_in_order(world: &World, node: &Connection, first: i32) {
    let [one, two] = send_two(node, first).await;
    assert_eq!(two, Ok(one.expect("it is appended") + 1));
    assert_replicas_agree(world).await;
}

#[test]
fn a_follower_takes_a_write_with_and_without_the_store() {
    block_on(async {
        let (world, place) = cluster(EAGER).await;
        let node = connect_in_rack(&world, followers(place)[0]);
        let counts = || {
            [Path::ForwardedReference, Path::ForwardedRecords, Path::ReferenceSent]
                .map(|path| world.witness.seen().count(path))
        };
        let first = ask(&node, &plain(2000)).await.unwrap();
        assert_eq!(counts(), [1, 0, 2]);
        trouble(&world, Trouble::Fails, None);
        assert_eq!(ask(&node, &plain(2000)).await, Ok(first + 1));
        assert_eq!(counts(), [1, 1, 2]);
        assert_replicas_agree(&world).await;
    });
}

/// The partition has forgotten the producer, so it takes any sequence to which the producer goes back.
#[test]
fn no_batch_overtakes_one_that_the_follower_has_refused() {
    block_on(async {
        let (world, place) = cluster(EAGER).await;
        let node = connect_in_rack(&world, followers(place)[0]);
        assert_eq!(send_two(&node, 5).await, [GO_BACK; 2]);
        switch(&world, "false").await;
        assert_eq!(ask(&node, &numbered(5)).await, Err(ResponseError::NotLeaderOrFollower));
        switch(&world, "true").await;
        assert_eq!(ask(&node, &numbered(6)).await, GO_BACK);
        assert_appended_in_order(&world, &node, 5).await;
    });
}

#[test]
fn no_batch_overtakes_one_whose_call_is_lost() {
    block_on(async {
        // The batches are too small for the store, so their calls leave after the linger.
        let (world, place) = cluster(ViaStore::DEFAULTS).await;
        let [follower, _] = followers(place);
        let node = connect_in_rack(&world, follower);
        world.network.slow_down(follower, place, 3 * MOMENT);
        let lost = send(&node, &numbered(0)).await;
        sleep(4 * MOMENT).await;
        world.network.reset(follower, place);
        world.network.heal();
        sleep(2 * SETTLED).await;
        assert_eq!(ask(&node, &numbered(1)).await, GO_BACK);
        assert!(result(lost).await.unwrap_err().is_retriable());
        assert_appended_in_order(&world, &node, 0).await;
    });
}

/// The first batch was refused elsewhere. Two connections that the producer has given up deliver the second.
#[test]
fn a_new_leader_takes_no_second_copy_for_a_first_batch() {
    block_on(async {
        let (world, place) = cluster(EAGER).await;
        for node in followers(place).map(|follower| connect_in_rack(&world, follower)) {
            assert_eq!(ask(&node, &numbered(1)).await, GO_BACK);
        }
        assert_appended_in_order(&world, &connect_in_rack(&world, followers(place)[0]), 0).await;
    });
}

#[test]
fn a_follower_that_becomes_the_leader_keeps_the_order_of_its_batches() {
    block_on(async {
        let (mut world, place) = cluster(ViaStore { linger_ms: Some(3000), ..EAGER }).await;
        let nodes = followers(place).map(|follower| connect_in_rack(&world, follower));
        let firsts = [send(&nodes[0], &plain(20)).await, send(&nodes[1], &plain(20)).await];
        sleep(MOMENT).await;
        world.machines[place].ask_to_stop();
        sleep(SETTLED).await;
        let seconds = [send(&nodes[0], &plain(20)).await, send(&nodes[1], &plain(20)).await];
        for (first, second) in firsts.into_iter().zip(seconds) {
            assert!(result(first).await.unwrap() < result(second).await.unwrap());
        }
    });
}

async fn begin_transaction(world: &World, sender: &Sender) {
    let code = |it: &AddPartitionsToTxnResponse| {
        it.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code
    };
    let request = sender.add_partition(TOPIC);
    outcome(world, Target::Transaction, (ApiKey::AddPartitionsToTxn, 3), &request, code)
        .await
        .expect("the partition joins");
}

/// The producer gives up two batches. One is lost, and the other waits for the store at `delaying`. The next
/// transaction has the same epoch, and reaches the leader through `other`.
async fn assert_aborted_batch_is_refused(world: &World, delaying: Place, other: Place) {
    let mut sender =
        Sender { id: "id".to_owned(), producer: Producer { id: -1, epoch: -1 }, raises_epoch: false };
    let (init, code) = (sender.init(false, 600_000), |it: &InitProducerIdResponse| it.error_code);
    let given = outcome(world, Target::Transaction, (ApiKey::InitProducerId, 1), &init, code)
        .await
        .expect("the producer gets an id");
    sender.producer = Producer { id: given.producer_id.0, epoch: given.producer_epoch };
    let batch =
        |sequence, bytes| sender.produce(TOPIC, sequence, vec![(Bytes::new(), vec![0; bytes].into())]);
    let nodes = [delaying, other].map(|place| connect_in_rack(world, place));
    begin_transaction(world, &sender).await;
    ask(&nodes[0], &batch(0, 10)).await.expect("it is appended");
    sleep(SETTLED).await;

    trouble(world, Trouble::Hangs, Some(delaying));
    let delayed = send(&nodes[0], &batch(2, 2000)).await;
    sleep(MOMENT).await;
    let code = |it: &EndTxnResponse| it.error_code;
    outcome(world, Target::Transaction, (ApiKey::EndTxn, 3), &sender.end(false), code)
        .await
        .expect("the transaction ends");
    begin_transaction(world, &sender).await;
    ask(&nodes[1], &batch(1, 10)).await.expect("it is appended");
    assert!(!delayed.is_finished(), "it still waits");
    assert!(result(delayed).await.is_err());
}

#[test]
fn a_delayed_batch_of_an_aborted_transaction_does_not_join_the_next() {
    for waits_at_leader in [false, true] {
        block_on(async {
            let (world, place) = cluster(ViaStore { min_bytes: Some(1000), ..ViaStore::DEFAULTS }).await;
            let [follower, _] = followers(place);
            let (delaying, other) = if waits_at_leader { (place, follower) } else { (follower, place) };
            assert_aborted_batch_is_refused(&world, delaying, other).await;
        });
    }
}

#[test]
fn a_follower_that_is_behind_reports_the_end_of_the_leader() {
    block_on(async {
        let (world, place) = cluster(ViaStore::DEFAULTS).await;
        let [follower, _] = followers(place);
        world.network.slow_down(place, follower, 3 * MOMENT);
        let offset = ask(&connect(&world, place), &plain(20)).await.unwrap();
        let end = reader::list_offset(&connect_in_rack(&world, follower), &partition(), -1).await;
        assert_eq!(end, Some(offset + 1));
    });
}

/// Writes to the leader, and checks that nothing is appended after that when `release` ends a delay.
async fn assert_nothing_follows(world: &World, leader: &Connection, release: impl FnOnce()) {
    let newest = ask(leader, &plain(20)).await.expect("the leader takes it");
    release();
    assert_replicas_agree(world).await;
    assert_eq!(reader::list_offset(leader, &partition(), -1).await, Some(newest + 1));
}

fn cut_off(world: &World, place: Place) {
    for other in followers(place) {
        world.network.cut(place, other);
        world.network.cut(other, place);
    }
}

/// The next write has another client id, so only the age of the call protects it.
#[test]
fn a_late_call_is_not_appended_after_its_error() {
    for timeout_ms in [500, 30_000] {
        block_on(async {
            let (world, place) = cluster(ViaStore::DEFAULTS).await;
            let [follower, _] = followers(place);
            let node = connect_in_rack(&world, follower);
            world.machines[follower].turn_clock(86_400_000);
            cut_off(&world, follower);
            assert!(ask(&node, &plain(20).with_timeout_ms(timeout_ms)).await.unwrap_err().is_retriable());
            assert_nothing_follows(&world, &connect(&world, place), || world.network.heal()).await;
        });
    }
}

/// The call has not expired when it arrives. Its producer has closed the connection, or lost it with its
/// node.
#[test]
fn a_late_call_is_not_appended_after_its_producer_has_moved() {
    for is_killed in [false, true] {
        block_on(async {
            let (mut world, place) = cluster(ViaStore { linger_ms: Some(1), ..ViaStore::DEFAULTS }).await;
            let [follower, _] = followers(place);
            let node = connect_in_rack(&world, follower);
            world.network.cut(follower, place);
            send(&node, &plain(20)).await.abort();
            sleep(MOMENT).await;
            drop(node);
            if is_killed {
                world.machines[follower].kill_process();
            }
            let leader = world.nodes.in_rack(RACKS.as_bytes()[follower].into()).connect(place).unwrap();
            let newest = ask(&leader, &plain(20)).await.expect("the leader takes it");
            world.network.heal();
            sleep(5 * SETTLED).await;
            assert_eq!(reader::list_offset(&leader, &partition(), -1).await, Some(newest + 1));
        });
    }
}

/// The producer keeps the connection open. The follower reads the request together with new heartbeats.
#[test]
fn a_late_request_in_the_socket_of_a_paused_follower_is_not_appended() {
    block_on(async {
        let (world, place) = cluster(ViaStore::DEFAULTS).await;
        let [follower, _] = followers(place);
        let node = connect_in_rack(&world, follower);
        world.machines[follower].pause();
        let waiting = send(&node, &plain(20)).await;
        sleep(5 * SETTLED).await;
        assert_nothing_follows(&world, &connect(&world, place), || world.machines[follower].resume()).await;
        assert!(result(waiting).await.unwrap_err().is_retriable());
    });
}

/// Another request has the follower's memory, while the producer goes on at the leader.
#[test]
fn a_late_request_that_has_waited_for_memory_is_not_appended() {
    block_on(async {
        let settings = ViaStore { linger_ms: Some(1), pending_requests: Some(1), ..ViaStore::DEFAULTS };
        let (world, place) = cluster(settings).await;
        let [follower, _] = followers(place);
        let [other, node] = [(); 2].map(|()| connect_in_rack(&world, follower));
        let leader = world.nodes.in_rack(RACKS.as_bytes()[follower].into()).connect(place).unwrap();
        world.network.delay_calls(SETTLED);
        let holder = send(&other, &numbered(0)).await;
        sleep(MOMENT).await;
        let late = send(&node, &plain(20)).await;
        sleep(MOMENT).await;
        ask(&leader, &plain(20)).await.expect("the leader takes it");
        world.network.delay_calls(Duration::ZERO);
        let newest = result(holder).await.expect("it is appended");
        assert!(result(late).await.unwrap_err().is_retriable());
        assert_eq!(reader::list_offset(&leader, &partition(), -1).await, Some(newest + 1));
    });
}

/// Its node may be the leader by then, and know nothing of the producer's later batches. Without the store, the
/// batch waits in no queue.
#[test]
fn a_late_request_whose_connection_has_ended_during_a_wait_for_memory_is_not_appended() {
    block_on(async {
        let (world, place) = cluster(ViaStore { pending_requests: Some(1), ..EAGER }).await;
        let [follower, _] = followers(place);
        let [other, node] = [(); 2].map(|()| connect_in_rack(&world, follower));
        trouble(&world, Trouble::Fails, None);
        ask(&other, &numbered(0)).await.expect("it is appended");
        world.network.delay_calls(SETTLED / 2);
        let holder = send(&other, &numbered(1)).await;
        sleep(MOMENT).await;
        send(&node, &plain(20)).await.abort();
        drop(node);
        world.network.delay_calls(Duration::ZERO);
        let newest = result(holder).await.expect("it is appended");
        sleep(5 * SETTLED).await;
        assert_eq!(reader::list_offset(&connect(&world, place), &partition(), -1).await, Some(newest + 1));
    });
}

/// The leader knows of no later batch, as if it had just taken over.
#[test]
fn a_late_request_whose_connection_has_ended_is_not_appended_to_an_ordinary_topic() {
    block_on(async {
        let (world, place) = cluster(ViaStore { pending_requests: Some(1), ..EAGER }).await;
        switch(&world, "false").await;
        let [other, node] = [(); 2].map(|()| connect_in_rack(&world, place));
        followers(place).into_iter().for_each(|it| world.network.slow_down(place, it, 4 * MOMENT));
        let holder = send(&other, &numbered(0)).await;
        sleep(MOMENT).await;
        send(&node, &plain(20)).await.abort();
        drop(node);
        let newest = result(holder).await.expect("it is appended");
        world.network.heal();
        sleep(5 * SETTLED).await;
        assert_eq!(reader::list_offset(&other, &partition(), -1).await, Some(newest + 1));
    });
}

#[test]
fn a_late_batch_does_not_leave_the_queue_after_its_timeout_or_its_connection() {
    for closes in [false, true] {
        block_on(async {
            let (world, place) = cluster(ViaStore { linger_ms: Some(1500), ..EAGER }).await;
            let leader = connect(&world, place);
            let end = reader::list_offset(&leader, &partition(), -1).await;
            for node in [place, followers(place)[0]].map(|place| connect_in_rack(&world, place)) {
                if closes {
                    send(&node, &plain(20)).await.abort();
                    sleep(MOMENT).await;
                } else {
                    let timed_out = ask(&node, &plain(20).with_timeout_ms(100)).await;
                    assert_eq!(timed_out, Err(ResponseError::RequestTimedOut));
                    sleep(2 * SETTLED).await;
                }
            }
            assert_replicas_agree(&world).await;
            assert_eq!(reader::list_offset(&leader, &partition(), -1).await, end);
        });
    }
}

/// Sends a batch every 50 ms while a cut begins and ends, and returns their results.
async fn stream_through_cut(world: &World, follower: Place, cut_ms: u64) -> Vec<Result<i64, ResponseError>> {
    let (node, request, mut sent) = (connect_in_rack(world, follower), plain(20), Vec::new());
    for ms in (0..cut_ms + 2500).step_by(50) {
        if ms == 500 {
            cut_off(world, follower);
        } else if ms == 500 + cut_ms {
            world.network.heal();
        }
        let pending =
            node.send::<ProduceResponse>(ApiKey::Produce, producer::PRODUCE_VERSION, &request).await;
        sent.push(tokio::spawn(async move {
            let response = pending.ok_or(ResponseError::NetworkException)?.await;
            let response = response.ok_or(ResponseError::NetworkException)?;
            let result = &response.responses[0].partition_responses[0];
            ResponseError::try_from_code(result.error_code).map_or(Ok(result.base_offset), Err)
        }));
        sleep(Duration::from_millis(50)).await;
    }
    join_all(sent.into_iter().map(result)).await
}

#[test]
fn no_batch_follows_one_of_its_connection_that_a_cut_has_failed() {
    for cut_ms in [300, 800, 1500, 2500, 5000] {
        block_on(async {
            let (world, place) = cluster(ViaStore::DEFAULTS).await;
            let [follower, _] = followers(place);
            let results = stream_through_cut(&world, follower, cut_ms).await;
            let appended = results.iter().take_while(|it| it.is_ok()).count();
            assert!(results[appended..].iter().all(Result::is_err), "{cut_ms} ms: {results:?}");
            assert_eq!(appended == results.len(), cut_ms == 300, "{cut_ms} ms: {results:?}");
            assert_replicas_agree(&world).await;
            assert!(ask(&connect_in_rack(&world, follower), &plain(20)).await.is_ok());
        });
    }
}

/// The follower refuses the first batch by itself, and would take the second.
#[test]
fn a_connection_ends_at_a_batch_that_follows_a_refused_one() {
    block_on(async {
        let (world, place) = cluster(ViaStore::DEFAULTS).await;
        let node = connect_in_rack(&world, followers(place)[0]);
        for is_enabled in ["false", "true"] {
            switch(&world, is_enabled).await;
            assert_eq!(ask(&node, &plain(20)).await, Err(ResponseError::NotLeaderOrFollower));
        }
        let request = plain(20);
        assert!(
            node.ask::<ProduceResponse>(ApiKey::Produce, producer::PRODUCE_VERSION, &request).await.is_none()
        );
        assert!(ask(&connect_in_rack(&world, followers(place)[0]), &plain(20)).await.is_ok());
    });
}

/// The follower doesn't know of the loss yet, so only the leader can refuse the second batch.
#[test]
fn no_batch_without_a_sequence_overtakes_one_whose_call_is_lost() {
    block_on(async {
        let (world, place) = cluster(ViaStore::DEFAULTS).await;
        let [follower, _] = followers(place);
        let (node, leader) = (connect_in_rack(&world, follower), connect(&world, place));
        let end = reader::list_offset(&leader, &partition(), -1).await;
        world.network.slow_down(follower, place, 3 * MOMENT);
        let lost = send(&node, &plain(20)).await;
        sleep(4 * MOMENT).await;
        world.network.reset(follower, place);
        world.network.heal();
        sleep(2 * SETTLED).await;
        assert_eq!(ask(&node, &plain(20)).await, Err(ResponseError::NotLeaderOrFollower));
        assert!(result(lost).await.unwrap_err().is_retriable());
        assert_eq!(reader::list_offset(&leader, &partition(), -1).await, end);
    });
}

/// The leader has appended both batches. The producer repeats the first, so the second must follow it again.
#[test]
fn no_success_follows_a_batch_whose_response_is_lost() {
    block_on(async {
        let (world, place) = cluster(ViaStore::DEFAULTS).await;
        let [follower, _] = followers(place);
        let (node, leader) = (connect_in_rack(&world, follower), connect(&world, place));
        let end = reader::list_offset(&leader, &partition(), -1).await;
        world.network.slow_down(place, follower, 3 * MOMENT);
        let first = send(&node, &plain(20)).await;
        sleep(4 * MOMENT).await;
        world.network.reset(follower, place);
        world.network.heal();
        sleep(SETTLED).await;
        let second = send(&node, &plain(20)).await;
        let results = tokio::time::timeout(5 * SETTLED, join_all([first, second].map(result))).await;
        let results = results.expect("the follower gives the call up when it expires");
        assert_eq!(reader::list_offset(&leader, &partition(), -1).await, end.map(|end| end + 2));
        assert!(results.iter().all(|it| it.is_err_and(|error| error.is_retriable())), "{results:?}");
    });
}

/// The producer was cut off from the follower too. Its request arrives before the end of its connection does.
#[test]
fn a_late_request_on_a_connection_from_before_a_cut_is_not_appended() {
    for delay in [3 * SETTLED, 60 * SETTLED] {
        block_on(async {
            let (world, place) = cluster(ViaStore::DEFAULTS).await;
            let [follower, _] = followers(place);
            let (node, leader) = (connect_in_rack(&world, follower), connect(&world, place));
            ask(&node, &plain(20)).await.expect("it is appended");
            cut_off(&world, follower);
            sleep(3 * SETTLED).await;
            let newest = ask(&leader, &plain(20)).await.expect("the leader takes it");
            world.network.heal();
            sleep(delay).await;
            assert_eq!(ask(&node, &plain(20)).await, Err(ResponseError::NotLeaderOrFollower));
            assert_eq!(ask(&connect_in_rack(&world, follower), &plain(20)).await, Ok(newest + 1));
        });
    }
}

#[test]
fn a_late_call_is_not_appended_after_its_producer_has_returned_to_a_recent_connection() {
    for has_written_at_follower in [false, true] {
        block_on(async {
            let (mut world, place) = cluster(ViaStore { linger_ms: Some(1), ..ViaStore::DEFAULTS }).await;
            let [follower, _] = followers(place);
            let node = connect_in_rack(&world, follower);
            let leader = world.nodes.in_rack(RACKS.as_bytes()[follower].into()).connect(place).unwrap();
            ask(&leader, &plain(20)).await.expect("it is appended");
            sleep(6 * MOMENT).await;
            if has_written_at_follower {
                ask(&node, &plain(20)).await.expect("it is appended");
                sleep(4 * MOMENT).await;
            }
            world.network.delay_calls(SETTLED);
            send(&node, &plain(20)).await.abort();
            sleep(3 * MOMENT).await;
            world.machines[follower].kill_process();
            let newest = ask(&leader, &plain(20)).await.expect("the leader takes it");
            sleep(5 * SETTLED).await;
            assert_eq!(reader::list_offset(&leader, &partition(), -1).await, Some(newest + 1));
        });
    }
}

/// The held call has the first batch of its connection, and the producer is back at the leader at once.
#[test]
fn a_late_call_is_not_appended_after_its_producer_has_returned_at_once() {
    for (linger_ms, away_ms) in [(1, 20), (1, 80), (1, 150), (200, 220)] {
        block_on(async {
            let (mut world, place) =
                cluster(ViaStore { linger_ms: Some(linger_ms), ..ViaStore::DEFAULTS }).await;
            let [follower, _] = followers(place);
            let node = connect_in_rack(&world, follower);
            let leader = world.nodes.in_rack(RACKS.as_bytes()[follower].into()).connect(place).unwrap();
            ask(&leader, &plain(20)).await.expect("it is appended");
            sleep(6 * MOMENT).await;
            world.network.delay_calls(SETTLED);
            send(&node, &plain(20)).await.abort();
            sleep(Duration::from_millis(away_ms)).await;
            world.machines[follower].kill_process();
            let newest = ask(&leader, &plain(20)).await.expect("the leader takes it");
            sleep(5 * SETTLED).await;
            let end = reader::list_offset(&leader, &partition(), -1).await;
            assert_eq!(end, Some(newest + 1), "after {away_ms} ms");
        });
    }
}

#[test]
fn a_producer_moves_from_the_leader_to_a_follower_without_an_error() {
    block_on(async {
        let (world, place) = cluster(ViaStore::DEFAULTS).await;
        let [follower, _] = followers(place);
        let leader = world.nodes.in_rack(RACKS.as_bytes()[follower].into()).connect(place).unwrap();
        ask(&leader, &plain(20)).await.expect("it is appended");
        sleep(6 * MOMENT).await;
        let last = ask(&leader, &plain(20)).await.expect("it is appended");
        assert_eq!(ask(&connect_in_rack(&world, follower), &plain(20)).await, Ok(last + 1));
    });
}

/// A cluster whose nodes talk as 0.4.0 does, and the leader of the topic.
async fn cluster_without_expiry() -> (World, Place) {
    let (mut world, _) = cluster(ViaStore::DEFAULTS).await;
    for machine in &mut world.machines {
        machine.kill_process();
        machine.limit_protocol(Protocol::OLDEST);
        machine.start();
    }
    sleep(10 * SETTLED).await;
    let (place, _) = leader(&world).await;
    (world, place)
}

#[test]
fn a_leader_that_knows_no_expiry_gets_only_batches_with_a_sequence_forwarded() {
    block_on(async {
        let (world, place) = cluster_without_expiry().await;
        let [follower, _] = followers(place);
        let node = connect_in_rack(&world, follower);
        assert!(ask(&node, &numbered(0)).await.is_ok());
        world.network.delay_calls(SETTLED);
        let refused = ask(&node, &plain(20).with_timeout_ms(500)).await;
        assert_eq!(refused, Err(ResponseError::NotLeaderOrFollower));
        assert_nothing_follows(&world, &connect(&world, place), || {}).await;
    });
}

/// Nodes of 0.4.0 send it back. The error comes before it would give up, and a short cut still fails nothing.
#[test]
fn a_follower_stands_in_for_a_leader_that_knows_no_expiry_if_the_producer_insists() {
    block_on(async {
        let (world, place) = cluster_without_expiry().await;
        let [follower, _] = followers(place);
        let mut are_taken = Vec::new();
        for _ in 0..5 {
            are_taken.push(ask(&connect_in_rack(&world, follower), &plain(20)).await.is_ok());
            sleep(9 * MOMENT).await;
        }
        assert_eq!(are_taken, [false, false, false, false, true]);
        let node = connect_in_rack(&world, follower);
        assert!(stream_through_cut(&world, follower, 300).await.iter().all(Result::is_ok));
        cut_off(&world, follower);
        assert_eq!(
            ask(&node, &plain(20).with_timeout_ms(30_000)).await,
            Err(ResponseError::NotLeaderOrFollower)
        );
    });
}
