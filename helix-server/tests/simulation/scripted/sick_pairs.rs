//! Pairs that meet a second fault. Sleeps and timeouts pass in simulated time.

use helix_wal::disk::NoteFile;
use tokio::task::JoinHandle;
use tokio::time::sleep;

use super::compaction::MARKED;
use super::disks::soon;
use super::moves::{settle, stop};
use super::pairs::{assert_whole, configure, pair, pair_in, writes, writes_within};
use super::{SETTLED, block_on, partition, readable, write_values};
use crate::clients::producer;
use crate::fleet::Fleet;
use crate::network::Place;
use crate::process::Sickness;
use crate::world::World;

async fn make_unreadable(world: &mut World, place: Place) {
    world.machines[place].set_sickness(Some(Sickness::UnreadableDisk));
    readable(world, []).await;
    assert!(soon(|| world.machines[place].knows_it_is_unreadable()).await);
    sleep(SETTLED).await;
}

#[test]
fn an_unreadable_replica_acknowledges_nothing_alone() {
    for is_alone_first in [true, false] {
        block_on(async {
            let (mut world, first, second) = pair().await;
            write_values(&world, &["a value"; 20]).await;
            if is_alone_first {
                stop(&mut world.machines[second]).await;
            }
            make_unreadable(&mut world, first).await;
            world.machines[second].kill_process();
            assert!(!writes(&world, first).await, "{is_alone_first}");
            world.machines[first].set_sickness(None);
            world.machines[second].start();
            assert_eq!(readable(&world, ["a value"]).await, [true]);
            assert_whole(&world).await;
        });
    }
}

#[test]
fn a_corrupt_lone_log_waits_for_an_absent_or_unreadable_partner_despite_force() {
    for is_absent in [true, false] {
        block_on(async {
            let (mut world, first, second) = pair().await;
            write_values(&world, &[MARKED]).await;
            world.network.cut(first, second);
            world.machines[second].pause();
            sleep(5 * SETTLED).await;
            assert!(writes(&world, first).await);
            world.machines[first].kill_process();
            world.machines[first].damage_bytes(MARKED.as_bytes());
            world.machines[second].set_sickness(Some(Sickness::UnreadableDisk));
            world.machines[second].resume();
            if is_absent {
                world.machines[second].kill_process();
            }
            world.network.heal();
            world.machines[first].start();
            sleep(30 * SETTLED).await;
            world.machines[first].force(crate::plan::TOPIC);
            assert!(!writes(&world, first).await, "{is_absent}");
            world.machines[second].set_sickness(None);
            world.machines[second].start();
            assert_eq!(readable(&world, [MARKED]).await, [true], "{is_absent}");
            assert_eq!(world.machines[first].diverged_files(), [""; 0]);
            assert_whole(&world).await;
        });
    }
}

#[test]
fn two_full_disks_recover_by_a_lower_retention() {
    block_on(async {
        let (mut world, first, second) = pair().await;
        write_values(&world, &[&*"x".repeat(20_000).leak(); 100]).await;
        world.machines[second].fill_disk(0);
        assert!(writes(&world, first).await);
        settle().await;
        world.machines[first].fill_disk(0);
        settle().await;
        assert!(!writes_within(&world, first, SETTLED).await);
        configure(&world, "retention.bytes", "1000").await;
        assert!(writes_within(&world, first, 60 * SETTLED).await);
        assert_whole(&world).await;
    });
}

#[test]
fn a_pair_whose_node_is_gone_gets_a_second_copy() {
    block_on(async {
        let (mut world, first, second) =
            pair_in(Fleet { heal_after_ms: Some(4000), ..Fleet::default() }).await;
        world.machines[second].kill_process();
        assert!(writes(&world, first).await);
        write_values(&world, &[MARKED]).await;
        sleep(30 * SETTLED).await;
        world.machines[first].kill_process();
        assert_eq!(readable(&world, [MARKED]).await, [true]);
        assert_eq!(world.witness.verdict(), None);
    });
}

/// Sends a hundred records a second to a node, without waiting for them.
fn keep_writing(world: &World, place: Place) -> JoinHandle<()> {
    let nodes = world.nodes.clone();
    tokio::spawn(async move {
        while let Some(node) = nodes.connect(place) {
            tokio::spawn(async move { producer::write_plain(&node, &partition()).await });
            sleep(SETTLED / 100).await;
        }
    })
}

#[test]
fn a_distant_replica_rejoins_under_load() {
    for delay in [SETTLED / 10, SETTLED / 3] {
        block_on(async {
            let (mut world, first, second) = pair().await;
            stop(&mut world.machines[second]).await;
            let writer = keep_writing(&world, first);
            sleep(2 * SETTLED).await;
            world.network.slow_down(first, second, delay);
            world.network.slow_down(second, first, delay);
            world.machines[second].start();
            assert!(soon(|| world.has_members(1).is_ok()).await, "{delay:?}");
            writer.abort();
            assert_whole(&world).await;
        });
    }
}

#[test]
fn the_partner_continues_if_the_leader_has_a_slow_link() {
    block_on(async {
        let (mut world, first, second) = pair().await;
        world.machines[first].set_sickness(Some(Sickness::SlowLink));
        let writer = keep_writing(&world, first);
        assert!(writes_within(&world, second, Sickness::SlowLink.limit()).await);
        writer.abort();
        assert_eq!(world.witness.verdict(), None);
    });
}

#[test]
fn a_follower_behind_a_slow_link_never_becomes_the_only_replica() {
    for is_slow_both_ways in [false, true] {
        block_on(async {
            let (mut world, first, second) = pair().await;
            world.network.throttle_inbound(second);
            world.machines[second].set_sickness(is_slow_both_ways.then_some(Sickness::SlowLink));
            let writer = keep_writing(&world, first);
            assert!(!writes_within(&world, second, Sickness::SlowLink.limit()).await, "{is_slow_both_ways}");
            assert!(writes(&world, first).await, "{is_slow_both_ways}");
            writer.abort();
            assert_eq!(world.witness.verdict(), None);
        });
    }
}

#[test]
fn a_lone_replica_whose_reads_hang_acknowledges_nothing() {
    block_on(async {
        let (mut world, first, second) = pair().await;
        write_values(&world, &["a value"; 20]).await;
        stop(&mut world.machines[second]).await;
        world.machines[first].hang_reads();
        assert_eq!(readable(&world, ["a value"]).await, [false]);
        sleep(2 * SETTLED).await;
        assert!(!writes(&world, first).await);
    });
}

#[test]
fn a_corrupt_lone_replica_still_counts_as_an_only_copy() {
    block_on(async {
        let (mut world, first, second) = pair().await;
        stop(&mut world.machines[second]).await;
        write_values(&world, &[MARKED, "a later value"]).await;
        world.machines[first].kill_process();
        world.machines[first].damage_bytes(MARKED.as_bytes());
        world.machines[first].start();
        sleep(30 * SETTLED).await;
        let [_, root] = world.machines[first].disks();
        assert_eq!(NoteFile::read(&root, "sole-replicas").unwrap(), [1]);
    });
}
