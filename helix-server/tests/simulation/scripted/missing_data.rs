//! Disks that lack what they once had.

use helix_wal::disk::Disk;

use super::disks::{soon, starts};
use super::moves::{settle, stop};
use super::{block_on, calm_cluster, calm_plan, leader, start, takes_records};
use crate::clients::admin;
use crate::clients::ledger::Ledger;
use crate::machine::Ended;
use crate::plan::{FewReplicas, Plan};
use crate::witness::Path;
use crate::world::World;

/// Fills several segments, kills the leader, and cuts or deletes its oldest segment.
async fn lose_oldest_segment(world: &mut World, is_cut: bool) -> usize {
    let (place, node) = leader(world).await;
    for _ in 0..80 {
        assert!(takes_records(&node).await);
    }
    settle().await;
    world.machines[place].kill_process();
    let [wal, _] = world.machines[place].disks();
    let oldest = wal
        .list()
        .expect("the segment exists")
        .into_iter()
        .filter(|name| name.ends_with(".wal"))
        .min()
        .expect("the segment exists");
    if is_cut {
        wal.open(&oldest).expect("the segment exists").set_len(4096).expect("the segment exists");
    } else {
        wal.remove(&oldest).expect("the segment exists");
    }
    world.witness.disk_damaged(place);
    place
}

#[test]
fn a_replica_that_was_filled_again_can_lead() {
    for is_cut in [false, true] {
        block_on(async {
            let mut plan = Plan { leader_return_delay_ms: Some(100), ..calm_plan(3, 0) };
            plan.sizes.segment_bytes = 64 << 10;
            let mut world = start(plan).await;
            let place = lose_oldest_segment(&mut world, is_cut).await;
            let [wal, root] = world.machines[place].disks();
            assert!(helix_platform::durable::inventory::find_loss(&root, &wal).unwrap().is_some());
            assert!(starts(&mut world, place).await);
            settle().await;
            assert_eq!((leader(&world).await.0, world.witness.verdict()), (place, None));
        });
    }
}

#[test]
fn a_node_without_one_of_its_segments_recovers_or_waits_for_the_operator() {
    for (is_newest, has_sole_replica) in [(true, false), (false, false), (true, true)] {
        block_on(async {
            let few_replicas = has_sole_replica.then_some(FewReplicas { of_groups: 3, forced_up_to: 1 });
            let mut plan = Plan { synced: true, few_replicas, ..calm_plan(3, 0) };
            plan.sizes.segment_bytes = 64 << 10;
            let mut world = start(plan).await;
            if has_sole_replica {
                admin::create(&world.nodes, &Ledger::new(world.witness.clone()), "single", 3, 1).await;
            }
            settle().await;
            let (place, node) = leader(&world).await;
            for _ in 0..80 {
                assert!(takes_records(&node).await);
            }
            world.machines[place].kill_process();
            let [wal, root] = world.machines[place].disks();
            let mut names = wal.list().unwrap();
            names.retain(|name| name.ends_with(".wal") && wal.contents(name).unwrap()[0] != 0);
            let name = if is_newest { names.iter().max() } else { names.iter().min() }.unwrap();
            wal.remove(name).unwrap();
            world.witness.disk_damaged(place);

            if has_sole_replica {
                world.machines[place].start();
                settle().await;
                let ended = world.machines[place].reap().await;
                assert!(
                    matches!(&ended, Some(Ended::Failed(error)) if error.to_string().contains(name)),
                    "{ended:?}"
                );
                root.create("accept-loss", 0).unwrap();
            }
            assert!(starts(&mut world, place).await);
            assert!(world.witness.seen().count(Path::Recovering) > 0);
            assert!(soon(|| world.witness.agreement().is_ok() && !world.is_suspect(place)).await);
            assert_eq!((root.contents("accept-loss"), world.witness.verdict()), (None, None));
        });
    }
}

#[test]
fn an_older_copy_is_refused_after_any_restarts() {
    block_on(async {
        let mut world = calm_cluster(0).await;
        let copy = world.machines[0].copy_disks();
        leader(&world).await;
        settle().await;
        settle().await;
        world.machines.iter_mut().for_each(|machine| machine.kill_process());
        world.machines[0].restore_disks(copy);
        world.machines[1].start();
        for _ in 0..2 {
            assert!(!starts(&mut world, 0).await, "the copy has formed a majority");
            stop(&mut world.machines[0]).await;
        }
    });
}

#[test]
fn both_clusters_name_the_other_after_blank_founders_have_missed_a_later_node() {
    block_on(async {
        let mut world = start(Plan { spares: 1, ..calm_plan(3, 0) }).await;
        world.machines[3].is_spare = false;
        assert!(starts(&mut world, 3).await);
        world.machines[3].pause();
        world.machines[..3].iter_mut().for_each(|machine| machine.lose_disk(false));
        world.machines[..3].iter_mut().for_each(|machine| machine.start());
        settle().await;
        let cluster =
            |place: usize| world.machines[place].state().unwrap().founding.founded().unwrap().cluster;
        let (new, old) = (cluster(0).to_string(), cluster(3).to_string());
        assert_ne!(new, old);
        assert!(!world.machines[0].warns_of(&old));
        world.machines[3].resume();
        settle().await;
        assert!(world.machines[0].warns_of(&old) && world.machines[3].warns_of(&new));
        world.machines[3].kill_process();
        assert!(soon(|| !world.machines[0].warns_of(&old)).await);
    });
}

#[test]
fn blank_founders_join_the_cluster_of_a_later_node() {
    block_on(async {
        let mut world = start(Plan { spares: 1, ..calm_plan(3, 0) }).await;
        world.machines[3].is_spare = false;
        assert!(starts(&mut world, 3).await);
        world.machines[..3].iter_mut().for_each(|machine| machine.lose_disk(false));
        settle().await;
        world.machines.iter_mut().for_each(|machine| machine.start());
        settle().await;
        let clusters = Vec::from_iter(
            world.machines.iter().map(|it| it.state().unwrap().founding.founded().map(|it| it.cluster)),
        );
        assert_eq!(clusters, [clusters[3]; 4]);
    });
}
