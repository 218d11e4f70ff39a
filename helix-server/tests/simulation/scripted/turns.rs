//! Nodes that are told to stop together.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::disks::starts;
use super::moves::{move_to, settle};
use super::{SETTLED, block_on, calm_cluster, calm_cluster_of, leader};
use crate::machine::Ended;
use crate::network::Place;
use crate::world::World;

/// The default of `helix.stop.wait.ms`.
const LIMIT: Duration = Duration::from_secs(20);

/// Waits until one of these nodes has stopped cleanly, and returns it.
async fn next_to_stop(world: &mut World, places: &[Place], within: Duration) -> Option<Place> {
    let end = Instant::now() + within;
    while Instant::now() < end {
        for place in places {
            if let Some(ended) = world.machines[*place].reap().await {
                assert!(matches!(ended, Ended::Cleanly), "{ended:?}");
                return Some(*place);
            }
        }
        sleep(SETTLED / 100).await;
    }
    None
}

async fn settled_cluster(seed: u64) -> World {
    let world = calm_cluster(seed).await;
    settle().await;
    world
}

#[test]
fn the_second_node_stops_once_the_first_is_back() {
    for (seed, told, apart_ms) in [(0, [0, 1], 0), (1, [2, 0], 0), (2, [2, 1], 300), (3, [2, 0], 498)] {
        block_on(async {
            let mut world = settled_cluster(seed).await;
            world.machines[told[0]].ask_to_stop();
            sleep(Duration::from_millis(apart_ms)).await;
            world.machines[told[1]].ask_to_stop();
            let first = next_to_stop(&mut world, &told, 3 * SETTLED).await.expect("one node goes first");
            let second = told[0] + told[1] - first;
            assert_eq!(next_to_stop(&mut world, &[second], 5 * SETTLED).await, None);
            leader(&world).await;
            assert!(starts(&mut world, first).await);
            assert_eq!(next_to_stop(&mut world, &[second], 7 * SETTLED).await, Some(second));
            leader(&world).await;
            assert_eq!(world.witness.verdict(), None);
        });
    }
}

#[test]
fn a_node_that_dies_in_its_turn_delays_the_other_only_until_the_limit() {
    block_on(async {
        let mut world = settled_cluster(0).await;
        world.machines[..2].iter_mut().for_each(|machine| machine.ask_to_stop());
        sleep(SETTLED / 4).await;
        world.machines[0].lose_power();
        assert_eq!(next_to_stop(&mut world, &[1], LIMIT - SETTLED).await, None);
        assert_eq!(next_to_stop(&mut world, &[1], 8 * SETTLED).await, Some(1));
    });
}

#[test]
fn a_whole_cluster_stops_without_turns() {
    for last_after in [Duration::ZERO, 4 * SETTLED] {
        block_on(async {
            let mut world = settled_cluster(0).await;
            world.machines[..2].iter_mut().for_each(|machine| machine.ask_to_stop());
            sleep(last_after).await;
            world.machines[2].ask_to_stop();
            for place in 0..3 {
                assert_eq!(next_to_stop(&mut world, &[place], 7 * SETTLED).await, Some(place));
            }
            assert_eq!(world.witness.verdict(), None);
        });
    }
}

#[test]
fn a_node_does_not_wait_for_one_that_was_stopped_before() {
    block_on(async {
        let mut world = settled_cluster(0).await;
        for place in 0..3 {
            world.machines[place].ask_to_stop();
            assert_eq!(next_to_stop(&mut world, &[place], 7 * SETTLED).await, Some(place));
            sleep(SETTLED / 10).await;
        }
    });
}

#[test]
fn nodes_that_share_no_majority_stop_together() {
    block_on(async {
        let mut world = calm_cluster_of(5, 0).await;
        move_to(&world, [1, 2, 3]).await;
        for place in [2, 3] {
            world.machines[place].ask_to_stop();
        }
        for place in [2, 3] {
            assert_eq!(next_to_stop(&mut world, &[place], 3 * SETTLED).await, Some(place));
        }
        leader(&world).await;
    });
}
