//! Injects faults into a simulation, and ends them.

mod dirs;
mod last_copy;
mod lost_machines;

use std::collections::BTreeSet;
use std::time::Duration;

use helix_platform::levels::Level;
use rand::RngExt;
use rand::rngs::SmallRng;
use rand::seq::{IteratorRandom, SliceRandom};
use tokio::time::Instant;

use crate::clients::{mover, outputs};
use crate::machine::Ended;
use crate::network::Place;
use crate::operator::Operator;
use crate::plan::{self, Plan, Shrinking};
use crate::witness::is_upgrade_needed;
use crate::world::World;

/// An action that ends a fault or a part of it.
#[derive(Debug, Clone, Copy)]
enum Later {
    Start(Place),
    /// Starts the process. Soon afterwards the machine loses power.
    StartThenLosePower(Place),
    PowerUp(Place),
    Kill(Place),
    LosePower(Place),
    Resume(Place),
    HealNetwork,
    SlowDisk(Place),
    RepairDisk(Place),
    EndHang(Place),
    RepairDirs(Place),
    CancelDrain(Place),
    Cure(Place),
    ReturnDir(Place),
}

/// The kinds of faults.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fault {
    Kill,
    KillSeveral,
    KillAll,
    Power,
    PowerEverywhere,
    Restart,
    /// The process stops for a while, and then continues as if nothing had happened.
    Pause,
    Cut,
    CutOneWay,
    Isolate,
    Flap,
    SlowLink,
    Reset,
    Stall,
    LinkConditions,
    SlowDisk,
    DiskFull,
    SyncFails,
    TornWrite,
    DiskLost,
    Damage,
    Clock,
    /// Another release is installed on a node.
    Release,
    /// The disk that a machine had before takes the place of its current one.
    DiskReturns,
    /// The operator recovers partitions with few replicas, whether they need it or not.
    Operator,
    /// A spare machine becomes a node.
    Join,
    /// The operator drains a node, which may be dead, and may think better of it.
    Drain,
    /// A node stays down for long enough to be healed.
    Death,
    /// Another node falls sick for a while.
    Sicken,
    /// A node can't read its disk, and then another one stops.
    UnreadableSurvivor,
    /// A node stops, and then a recent record is corrupt on another one.
    CorruptSurvivor,
}

/// All faults with their weights.
pub(crate) const FAULTS: &[(Fault, u32)] = &[
    (Fault::Kill, 10),
    (Fault::KillSeveral, 4),
    (Fault::KillAll, 2),
    (Fault::Power, 8),
    (Fault::PowerEverywhere, 3),
    (Fault::Restart, 5),
    (Fault::Cut, 5),
    (Fault::CutOneWay, 5),
    (Fault::Isolate, 6),
    (Fault::Flap, 3),
    (Fault::SlowLink, 3),
    (Fault::Reset, 5),
    (Fault::Stall, 5),
    (Fault::LinkConditions, 3),
    (Fault::SlowDisk, 4),
    (Fault::DiskFull, 3),
    (Fault::SyncFails, 3),
    (Fault::TornWrite, 5),
    (Fault::DiskLost, 3),
    (Fault::Damage, 4),
    (Fault::Clock, 3),
    (Fault::Release, 6),
    (Fault::Pause, 6),
    (Fault::DiskReturns, 15),
    (Fault::Operator, 15),
    (Fault::Join, 8),
    (Fault::Drain, 8),
    (Fault::Death, 3),
    (Fault::Sicken, 4),
    (Fault::UnreadableSurvivor, 0),
    (Fault::CorruptSurvivor, 0),
];

impl Fault {
    pub(crate) const fn needs_few_replicas(self) -> bool {
        matches!(self, Self::DiskReturns | Self::Operator)
    }

    pub(crate) const fn needs_pairs(self) -> bool {
        matches!(self, Self::UnreadableSurvivor | Self::CorruptSurvivor)
    }
}

/// The faults of a schedule in which `focus` is the most frequent one.
pub(crate) fn weights(focus: Fault, few_replicas: bool, shrinking: Shrinking) -> Vec<(Fault, u32)> {
    let weight = |&(fault, usual): &(Fault, u32)| match fault {
        // Healing begins only if few other nodes are down.
        Fault::Death if fault == focus => (fault, 400),
        // After other faults, transactions are rarely under way.
        Fault::PowerEverywhere if fault == focus => (fault, 400),
        // These take up most of a schedule.
        _ if fault.needs_pairs() && fault == focus => (fault, 400),
        _ if fault == focus => (fault, 40),
        Fault::Restart | Fault::Power if shrinking != Shrinking::None => (fault, 20),
        Fault::DiskLost if few_replicas => (fault, 25),
        _ if fault.needs_pairs() && (few_replicas || shrinking != Shrinking::None) => (fault, 5),
        _ if fault.needs_few_replicas() && !few_replicas => (fault, 0),
        _ => (fault, usual),
    };
    FAULTS.iter().map(weight).collect()
}

/// Injects faults and ends them.
pub(crate) struct Faults {
    random: SmallRng,
    pause_ms: u64,
    synced: bool,
    harsh: bool,
    /// The newest level of the earlier release, if the schedule has one.
    earlier_release: Option<Level>,
    /// The newest records may then have only one copy.
    shrinking: Shrinking,
    /// The possible faults with their weights.
    kinds: Vec<(Fault, u32)>,
    /// The operator forces partitions with up to this many replicas.
    forced_up_to: usize,
    operator: Operator,
    later: Vec<(Instant, Later)>,
    /// The machine whose disk is not replaced in every group with more replicas yet.
    lost_disk: Option<Place>,
    /// The machines with damaged segments.
    damaged: BTreeSet<Place>,
}

impl Faults {
    pub(crate) fn new(plan: &Plan) -> Self {
        Self {
            random: plan.random.clone(),
            pause_ms: plan.pause_ms,
            synced: plan.synced,
            harsh: plan.harsh,
            earlier_release: plan.releases.as_ref().and_then(|it| it.1.iter().copied().min()),
            shrinking: plan.shrinking,
            kinds: plan.faults.clone(),
            forced_up_to: plan.few_replicas.map_or(0, |few| few.forced_up_to),
            operator: Operator::default(),
            later: Vec::new(),
            lost_disk: None,
            damaged: BTreeSet::new(),
        }
    }

    /// Waits until the next fault is due, and injects it.
    pub(crate) async fn next(&mut self, world: &mut World) {
        let pause_ms = self.random.random_range(0..=2 * self.pause_ms);
        self.pass_ms(world, pause_ms).await;
        if !world.plan.fleet.dirs.is_empty() && self.random.random_bool(0.4) {
            self.disturb_dir(world).await;
        } else {
            self.inject(world).await;
        }
    }

    /// Lets simulated time pass, in which earlier faults end.
    async fn pass_ms(&mut self, world: &mut World, ms: u64) {
        let end = Instant::now() + Duration::from_millis(ms);
        loop {
            self.reap(world).await;
            let next = self.later.iter().map(|(due, _)| *due).min();
            let due = next.map_or(end, |next| next.min(end));
            // Look for processes that have ended by themselves in between.
            tokio::time::sleep_until(due.min(Instant::now() + Duration::from_millis(50))).await;
            self.end_due_faults(world);
            world.note_healing();
            world
                .machines
                .iter()
                .for_each(|it| world.witness.note_unreadable(it.place(), it.knows_it_is_unreadable()));
            if Instant::now() >= end {
                break;
            }
        }
    }

    /// Ends all faults. None follow.
    pub(crate) async fn heal(&mut self, world: &mut World) {
        self.reap(world).await;
        self.later.clear();
        world.network.heal();
        world.network.set_conditions(crate::network::LinkConditions { delay_ms: 2, ..Default::default() });
        for place in 0..world.machines.len() {
            let machine = &mut world.machines[place];
            machine.resume();
            machine.repair_dirs();
            machine.set_sickness(None);
            machine.set_slow_disk(0);
            machine.set_disk_bytes(u64::MAX);
            machine.repair_disks();
            if machine.is_stuck() || world.witness.has_failed(place) {
                machine.kill_process();
            }
            if machine.is_old_release() {
                machine.kill_process();
                machine.install(Level::NEWEST);
            }
            machine.power_up();
            machine.start();
        }
    }

    /// Restarts processes that have ended by themselves, after a while. They may only end by themselves if
    /// their disk fails.
    pub(crate) async fn reap(&mut self, world: &mut World) {
        for place in 0..world.machines.len() {
            let Some(ended) = world.machines[place].reap().await else { continue };
            tracing::info!(node = place + 1, ?ended, "the process has ended");
            if matches!(ended, Ended::Removed) && self.random.random_bool(0.5) {
                // Otherwise it is started again, as a supervisor would do.
                world.retire(place);
            } else if let Ended::Failed(error) = &ended
                && world.machines[place].started_old_release
                && is_upgrade_needed(&error.to_string())
            {
                world.machines[place].install(Level::NEWEST);
            } else if let Ended::Failed(error) = &ended
                && !world.machines[place].has_bad_disk()
            {
                world.witness.report_violation(format!("node {} ended by itself: {error}", place + 1));
            }
            // A machine whose disk fails is often about to fail itself.
            let loses_power = matches!(ended, Ended::Failed(_)) && self.random.random_bool(0.4);
            self.in_ms(
                2000,
                if loses_power { Later::StartThenLosePower(place) } else { Later::Start(place) },
            );
        }
    }

    fn in_ms(&mut self, longest_ms: u64, what: Later) {
        let after = Duration::from_millis(self.random.random_range(0..=longest_ms));
        self.later.push((Instant::now() + after, what));
    }

    fn end_due_faults(&mut self, world: &mut World) {
        let now = Instant::now();
        let (due, later) = std::mem::take(&mut self.later).into_iter().partition(|(at, _)| *at <= now);
        self.later = later;
        let due: Vec<(Instant, Later)> = due;
        for (_, what) in due {
            tracing::info!(?what, "ending a fault");
            match what {
                Later::Start(place) => world.machines[place].start(),
                Later::StartThenLosePower(place) => {
                    world.machines[place].start();
                    if self.may_lose_power(world, place) {
                        self.in_ms(300, Later::LosePower(place));
                    }
                }
                Later::PowerUp(place) => {
                    world.machines[place].power_up();
                    self.in_ms(300, Later::Start(place));
                }
                Later::Kill(place) => {
                    world.machines[place].kill_process();
                    self.in_ms(1000, Later::Start(place));
                }
                Later::LosePower(place) => self.lose_power(world, place),
                Later::Resume(place) => world.machines[place].resume(),
                Later::Cure(place) => world.machines[place].set_sickness(None),
                Later::ReturnDir(place) => world.return_dir(place),
                Later::HealNetwork => world.network.heal(),
                Later::SlowDisk(place) => world.machines[place].set_slow_disk(0),
                Later::RepairDisk(place) => world.machines[place].repair_disks(),
                Later::EndHang(place) => world.machines[place].end_hang(),
                Later::RepairDirs(place) => {
                    world.machines[place].repair_dirs();
                    self.in_ms(500, Later::Start(place));
                }
                Later::CancelDrain(place) => _ = tokio::spawn(mover::drain(world.nodes.clone(), place, true)),
            }
        }
    }

    async fn inject(&mut self, world: &mut World) {
        let total: u32 = self.kinds.iter().map(|(_, weight)| weight).sum();
        let mut drawn = self.random.random_range(0..total);
        let &(fault, _) = self
            .kinds
            .iter()
            .find(|(_, weight)| {
                let here = drawn < *weight;
                drawn = drawn.saturating_sub(*weight);
                here
            })
            .expect("the weights add up");
        let place = world.members().choose(&mut self.random).expect("there are several nodes");
        tracing::info!(?fault, node = place + 1, "injecting a fault");
        if self.try_fault(world, fault, place).await {
            world.coverage.note_fault(fault);
        }
    }

    /// Returns whether the fault is possible at the moment.
    async fn try_fault(&mut self, world: &mut World, fault: Fault, place: Place) -> bool {
        match fault {
            Fault::Kill => self.kill(world, &[place]),
            Fault::KillSeveral => {
                let mut places: Vec<Place> = (0..world.machines.len()).collect();
                places.shuffle(&mut self.random);
                let count = self.random.random_range(2..=places.len());
                self.kill(world, &places[..count]);
            }
            Fault::KillAll => self.kill(world, &(0..world.machines.len()).collect::<Vec<_>>()),
            Fault::Power if self.may_lose_power(world, place) => self.lose_power(world, place),
            Fault::PowerEverywhere
                if self.synced || (self.harsh && self.lost_disk.is_none() && self.damaged.is_empty()) =>
            {
                self.lose_power_everywhere(world).await;
            }
            Fault::Restart => {
                world.machines[place].ask_to_stop();
                if self.random.random_bool(0.3) {
                    let other = self.other(world, place);
                    world.machines[other].ask_to_stop();
                }
                // `reap` restarts them.
            }
            Fault::Pause => {
                world.machines[place].pause();
                self.in_ms(4000, Later::Resume(place));
            }
            Fault::Cut | Fault::CutOneWay | Fault::Isolate | Fault::Flap | Fault::SlowLink => {
                self.disturb_links(world, fault, place);
            }
            Fault::Reset => world.network.reset(place, self.other(world, place)),
            Fault::Stall => {
                let (other, by_ms) = (self.other(world, place), self.random.random_range(100..5000));
                world.network.stall(place, other, Duration::from_millis(by_ms));
            }
            Fault::LinkConditions => world.network.set_conditions(plan::conditions(&mut self.random)),
            Fault::SlowDisk => {
                world.machines[place].set_slow_disk(self.random.random_range(5..300));
                self.in_ms(3000, Later::SlowDisk(place));
            }
            Fault::DiskFull => self.fill_disk(world, place),
            // The log is suspect afterwards, like after a power loss.
            Fault::SyncFails if self.may_lose_power(world, place) => self.fail_syncs(world, place),
            Fault::TornWrite => self.tear_a_write(world, place),
            Fault::DiskLost if self.may_lose_disk(world, place) => self.lose_disk(world, place),
            Fault::DiskReturns => return self.return_disk(world, self.lost_disk.unwrap_or(place)),
            Fault::Operator if world.plan.forces_by_hand => self.force(world),
            Fault::Operator => self.follow_plan(world).await,
            Fault::Damage if self.may_damage(world, place) => return self.damage(world, place),
            Fault::Sicken => return self.sicken(world, place),
            Fault::UnreadableSurvivor => return self.leave_unreadable_survivor(world, place).await,
            Fault::CorruptSurvivor => return self.leave_corrupt_survivor(world, place).await,
            Fault::Damage => {
                // The index is derived from the log, so no record is corrupt.
                world.machines[place].damage_index(&mut self.random);
                return false;
            }
            Fault::Clock => world.machines[place].turn_clock(self.random.random_range(-600_000..600_000)),
            Fault::Release => return self.change_release(world, place),
            Fault::Join => return world.join(),
            Fault::Death => return self.let_die(world, place),
            Fault::Drain => self.drain(world, place),
            Fault::Power | Fault::PowerEverywhere | Fault::SyncFails | Fault::DiskLost => return false,
        }
        true
    }

    /// Upgrades a node, or takes it back to the earlier release as long as the level has not been raised.
    fn change_release(&mut self, world: &mut World, place: Place) -> bool {
        let Some(earlier) = self.earlier_release else { return false };
        let newest = match world.machines[place].is_old_release() {
            true => Level::NEWEST,
            false if world.level() <= earlier => earlier,
            false => return false,
        };
        world.machines[place].install(newest);
        world.machines[place].ask_to_stop();
        true
    }

    fn drain(&mut self, world: &mut World, place: Place) {
        world.machines[place].prepare_to_leave();
        world.witness.note_drain(place);
        tokio::spawn(mover::drain(world.nodes.clone(), place, false));
        if self.random.random_bool(0.3) {
            world.machines[place].kill_process();
            self.in_ms(20_000, Later::Start(place));
        }
        if self.random.random_bool(0.2) {
            self.in_ms(2000, Later::CancelDrain(place));
        }
    }

    /// The pauses are part of the fault, in simulated time: a spare joins, and then a node stays down.
    pub(crate) async fn begin_healing(&mut self, world: &mut World, place: Place) {
        tokio::time::sleep(Duration::from_secs(2)).await;
        world.machines[place].kill_process();
        tokio::time::sleep(Duration::from_secs(6)).await;
        world.note_healing();
        self.in_ms(6000, Later::Start(place));
    }

    fn let_die(&mut self, world: &mut World, place: Place) -> bool {
        let is_possible = world.members().all(|place| world.machines[place].runs());
        if is_possible {
            world.machines[place].kill_process();
            self.in_ms(12_000, Later::Start(place));
        }
        is_possible
    }

    fn other(&mut self, world: &World, place: Place) -> Place {
        let others = (0..world.machines.len()).filter(|other| *other != place);
        others.choose(&mut self.random).expect("there are several nodes")
    }

    fn kill(&mut self, world: &mut World, places: &[Place]) {
        for place in places {
            world.machines[*place].kill_process();
            let longest_ms = if self.random.random_bool(0.5) { 200 } else { 4000 };
            self.in_ms(longest_ms, Later::Start(*place));
        }
    }

    fn lose_power(&mut self, world: &mut World, place: Place) {
        world.machines[place].lose_power();
        self.in_ms(4000, Later::PowerUp(place));
    }

    /// In a large cluster without syncs, the power fails during a transaction. The machines with its
    /// coordinator lose their whole page cache, and the others keep theirs. If all lost a random part, some
    /// replica would nearly always keep the coordinator's few bytes.
    async fn lose_power_everywhere(&mut self, world: &mut World) {
        let mut coordinators = Vec::new();
        if !self.synced && world.plan.nodes > 3 && !world.plan.transactors.is_empty() {
            let writer = self.await_transactional_write(world).await;
            coordinators = writer.and_then(|id| coordinator_replicas(world, &id)).unwrap_or_default();
        }
        for place in 0..world.machines.len() {
            if coordinators.is_empty() {
                self.lose_power(world, place);
            } else if coordinators.contains(&place) {
                world.machines[place].lose_power_and_cache();
                self.in_ms(4000, Later::PowerUp(place));
            } else {
                self.kill(world, &[place]);
            }
        }
    }

    /// Returns the transactional id. Other faults may stop the transactors, so this gives up after some
    /// seconds.
    async fn await_transactional_write(&mut self, world: &mut World) -> Option<String> {
        let until = Instant::now() + Duration::from_secs(8);
        world.witness.last_writer.lock().take();
        while world.witness.last_writer.lock().is_none() && Instant::now() < until {
            self.pass_ms(world, 10).await;
        }
        world.witness.last_writer.lock().take()
    }

    /// Without syncs, only a minority of machines may lose unsynced data at any one time. With syncs, all
    /// machines may.
    fn may_lose_power(&mut self, world: &World, place: Place) -> bool {
        self.forget_replaced_disk(world);
        // If the lost or damaged machine lacks data, the others must not become suspect too: only an operator
        // could resolve that.
        let whole = self.lost_disk.is_none_or(|lost| lost == place)
            && self.damaged.iter().all(|damaged| *damaged == place);
        self.synced || (self.harsh && whole) || self.all_sound_but(world, place)
    }

    fn all_sound_but(&mut self, world: &World, place: Place) -> bool {
        self.forget_replaced_disk(world);
        let about_to = |later: &Later| matches!(later, Later::LosePower(other) if *other != place);
        let sound = |other: Place| other == place || !world.is_suspect(other);
        self.lost_disk.is_none_or(|lost| lost == place)
            && self.damaged.iter().all(|damaged| *damaged == place)
            && !self.later.iter().any(|(_, later)| about_to(later))
            && world.members().all(sound)
    }

    /// Only one disk at a time, and never one with data that other machines may need.
    fn may_lose_disk(&mut self, world: &World, place: Place) -> bool {
        self.forget_replaced_disk(world);
        self.lost_disk.is_none()
            && self.all_sound_but(world, place)
            && world.is_founded()
            && world.machines[place].state().is_some()
    }

    fn lose_disk(&mut self, world: &mut World, place: Place) {
        world.lose_disk(place, true);
        self.lost_disk = Some(place);
        self.damaged.remove(&place);
        self.call_operator();
        self.in_ms(2000, Later::Start(place));
    }

    fn return_disk(&mut self, world: &mut World, place: Place) -> bool {
        let has_returned = self.all_sound_but(world, place)
            && !world.is_needed_founder(place)
            && world.machines[place].return_disk();
        if has_returned {
            tracing::info!(node = place + 1, "the earlier disk is back");
            self.lost_disk = Some(place);
            self.in_ms(2000, Later::Start(place));
        }
        has_returned
    }

    /// Kills the processes of the machines with damaged segments, once. Returns whether there are any.
    pub(crate) fn kill_damaged(&mut self, world: &mut World) -> bool {
        let damaged = std::mem::take(&mut self.damaged);
        damaged.iter().for_each(|place| world.machines[*place].kill_process());
        !damaged.is_empty()
    }

    /// Runs `recover --force` for every topic that may need it, on every node.
    fn force(&self, world: &World) {
        for topic in world.topics_with_up_to(self.forced_up_to) {
            world.machines.iter().for_each(|machine| machine.force(&topic));
        }
    }

    /// Other schedules must recover without an operator.
    pub(crate) async fn follow_plan(&mut self, world: &mut World) {
        if self.forced_up_to > 0 || self.operator.has_lost_machines() {
            self.operator.act(world).await;
        }
    }

    pub(crate) fn has_replaced_machines(&self) -> Result<(), String> {
        match self.operator.has_lost_machines() {
            true => Err("the plan has not removed the lost nodes".to_owned()),
            false => Ok(()),
        }
    }

    fn forget_replaced_disk(&mut self, world: &World) {
        if self.lost_disk.is_some() && world.has_members(self.forced_up_to + 1).is_ok() {
            self.lost_disk = None;
        }
    }

    fn disturb_links(&mut self, world: &World, fault: Fault, place: Place) {
        let other = self.other(world, place);
        let network = &world.network;
        match fault {
            Fault::CutOneWay => network.cut(place, other),
            Fault::Isolate => {
                for other in (0..world.machines.len()).filter(|other| *other != place) {
                    network.cut(place, other);
                    if self.random.random_bool(0.8) {
                        network.cut(other, place);
                    }
                }
            }
            Fault::SlowLink if self.random.random_ratio(1, 4) => network.throttle_inbound(place),
            Fault::SlowLink => {
                let by = Duration::from_millis(self.random.random_range(10..600));
                network.slow_down(place, other, by);
                network.slow_down(other, place, by);
            }
            _ => {
                network.cut(place, other);
                network.cut(other, place);
            }
        }
        let longest_ms = if fault == Fault::Flap { 300 } else { 5000 };
        self.in_ms(longest_ms, Later::HealNetwork);
    }

    fn fill_disk(&mut self, world: &mut World, place: Place) {
        world.machines[place].fill_disk(self.random.random_range(0..4_000_000));
        self.in_ms(4000, Later::RepairDisk(place));
    }

    fn fail_syncs(&mut self, world: &mut World, place: Place) {
        world.machines[place].fail_syncs(self.random.random_bool(0.3));
        self.in_ms(1000, Later::RepairDisk(place));
    }

    /// Stops the process, or the machine, in the middle of a write.
    fn tear_a_write(&mut self, world: &mut World, place: Place) {
        if !world.machines[place].runs() {
            return;
        }
        let (of_the_log, after) = (self.random.random_bool(0.8), self.random.random_range(0..30));
        world.machines[place].tear_a_write(of_the_log, after);
        let power = self.may_lose_power(world, place) && self.random.random_bool(0.5);
        self.in_ms(400, if power { Later::LosePower(place) } else { Later::Kill(place) });
    }
}

/// The machines with the partition that coordinates a transactional id.
fn coordinator_replicas(world: &World, id: &str) -> Option<Vec<Place>> {
    let image = world.image().ok()?;
    let partitions = &image.topic_named(outputs::TRANSACTIONS_TOPIC)?.partitions;
    // Java's `String.hashCode`.
    let hash = id.bytes().fold(0_i32, |hash, byte| hash.wrapping_mul(31).wrapping_add(byte.into()));
    let partition = &partitions[(hash & i32::MAX) as usize % partitions.len()];
    let has_replica =
        |place: &Place| world.machines[*place].disk().is_some_and(|disk| partition.has_replica(disk));
    Some(world.members().filter(has_replica).collect())
}
