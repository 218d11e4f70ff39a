//! What a failover, an idle partition and a write cost. The clock is simulated and the work is counted, so the
//! speed of the machine changes no result. `--nocapture` shows the counters.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::{SETTLED, block_on, calm_cluster, leader, takes_records};
use crate::clients::admin;
use crate::clients::ledger::Ledger;
use crate::machine::Machine;
use crate::world::World;

#[derive(Debug)]
struct Cost {
    simulated: Duration,
    /// Between nodes.
    frames: u64,
    disk_steps: u64,
}

async fn cost_of<T>(world: &World, work: impl Future<Output = T>) -> Cost {
    let disk_steps = || world.machines.iter().map(Machine::steps).sum::<u64>();
    let (started, frames_before, steps_before) = (Instant::now(), world.network.delivered(), disk_steps());
    work.await;
    assert_eq!(world.witness.verdict(), None);
    let cost = Cost {
        simulated: started.elapsed(),
        frames: world.network.delivered() - frames_before,
        disk_steps: disk_steps() - steps_before,
    };
    println!("{cost:?}");
    cost
}

/// Usually the others see the closed connections, and need no election timeout.
#[test]
fn writes_continue_soon_after_the_leader_is_killed() {
    let failover = async |seed| {
        let mut world = calm_cluster(seed).await;
        let (place, _) = leader(&world).await;
        world.machines[place].kill_process();
        cost_of(&world, leader(&world)).await.simulated
    };
    let mut pauses = Vec::from_iter((0..9).map(|seed| block_on(failover(seed))));
    pauses.sort();
    assert!(pauses[4] < Duration::from_millis(250) && pauses[8] < Duration::from_secs(2), "{pauses:?}");
}

#[test]
fn idle_partitions_cost_only_their_retention_checks() {
    const PARTITIONS: u16 = 100;
    /// In ten seconds, with the interval of simulated nodes.
    const RETENTION_CHECKS: u64 = 15;
    block_on(async {
        let world = calm_cluster(0).await;
        let idle = async || {
            sleep(15 * SETTLED).await;
            cost_of(&world, sleep(10 * SETTLED)).await
        };
        let few = idle().await;
        admin::create(&world.nodes, &Ledger::new(Arc::clone(&world.witness)), "idle", PARTITIONS.into(), 3)
            .await;
        let many = idle().await;
        let (partitions, costs) =
            (u64::from(PARTITIONS), format!("{few:?} without them, {many:?} with them"));
        assert!(many.frames < few.frames + partitions / 2, "{costs}");
        assert!(many.disk_steps < few.disk_steps + (RETENTION_CHECKS + 1) * partitions, "{costs}");
    });
}

/// The limits are about a third above the measured costs.
#[test]
fn a_write_stays_within_its_budget() {
    const WRITES: u64 = 200;
    block_on(async {
        let world = calm_cluster(0).await;
        let (_, node) = leader(&world).await;
        let writes = async {
            for _ in 0..WRITES {
                assert!(takes_records(&node).await);
            }
        };
        let cost = cost_of(&world, writes).await;
        assert!(cost.simulated <= Duration::from_millis(5 * WRITES), "{cost:?}");
        assert!(cost.frames <= 6 * WRITES && cost.disk_steps <= 30 * WRITES, "{cost:?}");
    });
}
