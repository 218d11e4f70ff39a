//! Disasters that end some schedules after all other checks. Sleeps pass in simulated time.

use std::time::Duration;

use tokio::time::{sleep, timeout};

use crate::clients::ledger::{Ledger, Partition};
use crate::clients::{admin, keyed, mover, producer, reader};
use crate::machine::Machine;
use crate::network::Place;
use crate::operator;
use crate::witness::Path;
use crate::world::World;

/// Longer than a node must be missing before an operator may give it up.
const OUTAGE: Duration = Duration::from_secs(12);
const PATIENCE: Duration = Duration::from_secs(240);
const PAUSE: Duration = Duration::from_millis(200);
const EARLIEST: i64 = -2;

#[derive(Debug, Clone, Copy)]
pub(crate) enum Epilogue {
    /// An operator takes a cut network for lost machines.
    MistakenRecovery,
    /// Only a node with old metadata survives.
    OldSurvivor,
}

impl Epilogue {
    pub(crate) const fn of(seed: u64) -> Option<Self> {
        match seed % 7 {
            1 => Some(Self::MistakenRecovery),
            4 => Some(Self::OldSurvivor),
            _ => None,
        }
    }

    /// The cluster must be whole, and have at least three nodes.
    pub(crate) async fn run(self, world: &mut World) -> Result<(), String> {
        // A record ages by the clock that has stamped it.
        let clocks_off_ms = world.machines.iter().map(|it| it.clock_off_ms().unsigned_abs()).sum();
        let happen = async {
            finish_restarts(world).await;
            match self {
                Self::MistakenRecovery => mistaken_recovery(world).await.map(drop),
                Self::OldSurvivor => old_survivor(world).await,
            }
        };
        timeout(PATIENCE + Duration::from_millis(clocks_off_ms), happen)
            .await
            .map_err(|_| format!("{self:?} does not end"))?
    }
}

/// A node that was asked to stop may still be waiting for its turn.
async fn finish_restarts(world: &mut World) {
    while world.machines.iter().any(Machine::is_stopping) {
        for machine in &mut world.machines {
            if machine.is_stopping() && machine.reap().await.is_some() {
                machine.start();
                sleep(OUTAGE).await;
            }
        }
        sleep(PAUSE).await;
    }
}

/// Returns the place of the minority.
pub(crate) async fn mistaken_recovery(world: &mut World) -> Result<Place, String> {
    let (partition, lone) = topic_with_a_record(world, "split", &[]).await;
    let others = Vec::from_iter(world.members().filter(|place| *place != lone));
    sleep(OUTAGE).await;
    for &other in &others {
        world.network.cut(lone, other);
        world.network.cut(other, lone);
    }
    // From here on, its logs are those of another cluster.
    world.witness.ignore(lone);
    sleep(OUTAGE).await;
    operator::recover(world, lone, &others).await;
    // A restart of one node is no break while the others are a majority.
    if let Some(&restarting) = others.first().filter(|_| others.len() > 3) {
        world.machines[restarting].kill_process();
        world.machines[restarting].start();
        sleep(OUTAGE).await;
    }
    world.network.heal();
    sleep(OUTAGE).await;
    // Nor is a restart after the repair, when the minority responds at once.
    if let Some(&restarting) = others.last().filter(|_| others.len() > 3) {
        world.machines[restarting].kill_process();
        world.machines[restarting].start();
        sleep(OUTAGE).await;
    }
    for &place in &others {
        if let Some(ended) = world.machines[place].reap().await {
            return Err(format!("node {} of a serving majority has stopped: {ended:?}", place + 1));
        }
    }
    write(world, &partition, &others).await;
    let minority = world.nodes.reliable().connect(lone).ok_or("the minority has stopped")?;
    if producer::write_plain(&minority, &partition).await == Some(0) {
        return Err("the minority still takes records".to_owned());
    }
    world.witness.reach(Path::MajorityOutlasted);
    Ok(lone)
}

async fn old_survivor(world: &mut World) -> Result<(), String> {
    let retention = [("retention.ms", "-1"), ("retention.bytes", "-1")];
    let (partition, survivor) = topic_with_a_record(world, "spared", &retention).await;
    let others = Vec::from_iter(world.members().filter(|place| *place != survivor));
    let ledger = Ledger::new(world.witness.clone());
    admin::configure(&world.nodes, Some(&partition.topic), &[("retention.ms", "30000")]).await;
    sleep(OUTAGE / 4).await;
    world.machines[survivor].kill_process();
    admin::configure(&world.nodes, Some(&partition.topic), &retention).await;
    world.witness.note_lost_machines();
    admin::create(&world.nodes, &ledger, "forgotten", 1, 1).await;
    sleep(3 * OUTAGE).await;
    world.witness.allow_deletions();
    for &place in &others {
        world.machines[place].lose_power();
        world.retire(place);
    }
    world.machines[survivor].start();
    sleep(OUTAGE).await;
    operator::recover(world, survivor, &others).await;
    sleep(OUTAGE).await;
    if world.image()?.topic_named("forgotten").is_some() {
        return Err("the survivor knows a topic that it has never heard of".to_owned());
    }
    if log_start(world, &partition, survivor).await > 0 {
        return Err("an earlier retention has deleted a record that the plan had kept".to_owned());
    }
    world.witness.reach(Path::RetentionHeld);
    mover::release_hold(&world.nodes).await;
    while log_start(world, &partition, survivor).await == 0 {
        sleep(PAUSE).await;
    }
    Ok(())
}

/// Returns its partition, and the place of one replica.
async fn topic_with_a_record(
    world: &World,
    topic: &str,
    configs: &[(&'static str, &'static str)],
) -> (Partition, Place) {
    admin::create_with(&world.nodes, &Ledger::new(world.witness.clone()), topic, (1, 3), configs).await;
    let partition = Partition { topic: topic.to_owned(), number: 0 };
    write(world, &partition, &Vec::from_iter(world.members())).await;
    let image = world.image().expect("a node has taken the record");
    let replicas = &image.topic_named(topic).expect("it has a record").partitions[0].replicas;
    let chosen = world.nodes.calls() as usize % replicas.len();
    (partition, replicas[chosen].node.get() as usize - 1)
}

/// Returns once one of these nodes has taken a record. It has no timestamp, so it ages from now on.
async fn write(world: &World, partition: &Partition, places: &[Place]) {
    for place in places.iter().cycle() {
        let batch = keyed::batch(vec![(None, Some("a value".into()))], -1);
        if let Some(node) = world.nodes.connect(*place)
            && producer::write(&node, partition, batch).await == Some(0)
        {
            return;
        }
        sleep(PAUSE).await;
    }
}

async fn log_start(world: &World, partition: &Partition, leader: Place) -> i64 {
    loop {
        if let Some(node) = world.nodes.connect(leader)
            && let Some(offset) = reader::list_offset(&node, partition, EARLIEST).await
        {
            return offset;
        }
        sleep(PAUSE).await;
    }
}
