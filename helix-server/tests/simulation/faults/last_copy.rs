//! Faults that meet a partition while it depends on one replica, or a cluster that has a sick or corrupt node
//! already.

use rand::RngExt;
use rand::seq::IndexedRandom;

use super::{Faults, Later};
use crate::network::Place;
use crate::plan::Shrinking;
use crate::process::Sickness;
use crate::world::World;

/// By then the others have noticed a stop or a sickness, and pairs have shrunk.
const NOTICED_MS: u64 = 3000;
/// By then a node has stopped to expect a quick repair.
const UNREPAIRED_MS: u64 = 7000;
/// With more, all copies of the metadata could be corrupt.
const MAX_DAMAGED: usize = 2;

impl Faults {
    /// Clocks are left out: two wrong ones are the majority, and so decide what time it is.
    pub(super) fn sicken(&mut self, world: &mut World, place: Place) -> bool {
        let of_disks_and_links = Vec::from_iter(
            Sickness::ALL
                .into_iter()
                .filter(|it| !matches!(it, Sickness::YearsAhead | Sickness::YearsBehind)),
        );
        let sickness = *of_disks_and_links.choose(&mut self.random).expect("there are some");
        let is_sick = self.infect(world, place, sickness);
        if is_sick {
            self.in_ms(12_000, Later::Cure(place));
        }
        is_sick
    }

    /// A start distrusts an unreadable disk, as after a power loss.
    fn infect(&mut self, world: &mut World, place: Place, sickness: Sickness) -> bool {
        let is_possible = world.machines[place].sickness().is_none()
            && (sickness != Sickness::UnreadableDisk || self.may_lose_power(world, place));
        if is_possible {
            tracing::info!(node = place + 1, ?sickness, "a node falls sick");
            world.machines[place].set_sickness(Some(sickness));
            world.coverage.note_sickness(sickness);
        }
        is_possible
    }

    pub(super) async fn leave_unreadable_survivor(&mut self, world: &mut World, place: Place) -> bool {
        if !self.infect(world, place, Sickness::UnreadableDisk) {
            return false;
        }
        self.pass_ms(world, NOTICED_MS).await;
        let other = self.other(world, place);
        if self.random.random() {
            world.machines[other].ask_to_stop();
        } else {
            world.machines[other].kill_process();
        }
        self.pass_ms(world, NOTICED_MS).await;
        self.in_ms(2000, Later::Start(other));
        self.in_ms(4000, Later::Cure(place));
        true
    }

    pub(super) async fn leave_corrupt_survivor(&mut self, world: &mut World, stopped: Place) -> bool {
        world.machines[stopped].kill_process();
        self.pass_ms(world, NOTICED_MS).await;
        let recent = world.witness.recent_record(stopped, &mut self.random);
        let victim = recent.filter(|(it, _)| world.machines[*it].is_well() && self.may_damage(world, *it));
        if let Some((place, bytes)) = victim.clone() {
            tracing::info!(node = place + 1, "a recent record is corrupt");
            world.machines[place].kill_process();
            match self.random.random_range(0..4) {
                header_bytes @ (1 | 2) => world.machines[place].damage_header(&bytes, header_bytes),
                _ => world.machines[place].damage_bytes(&bytes),
            }
            world.machines[place].start();
            self.note_damage(place);
            self.pass_ms(world, UNREPAIRED_MS).await;
        }
        self.in_ms(2000, Later::Start(stopped));
        victim.is_some()
    }

    /// A machine that has lost unsynced data needs the others. In schedules that may lose data anyway, a loss
    /// by damage would go unnoticed.
    pub(super) fn may_damage(&mut self, world: &World, place: Place) -> bool {
        self.forget_replaced_disk(world);
        let loses_power = self.later.iter().any(|(_, later)| matches!(later, Later::LosePower(_)));
        (self.synced || !self.harsh)
            && self.lost_disk.is_none()
            && !loses_power
            && (self.damaged.len() < MAX_DAMAGED || self.damaged.contains(&place))
            && world.members().all(|other| other == place || !world.is_suspect(other))
    }

    pub(super) fn damage(&mut self, world: &World, place: Place) -> bool {
        let is_all_synced = self.synced && self.shrinking == Shrinking::None;
        let is_damaged = world.machines[place].damage_log(&mut self.random, is_all_synced);
        if is_damaged {
            self.note_damage(place);
        }
        is_damaged
    }

    fn note_damage(&mut self, place: Place) {
        self.damaged.insert(place);
        self.call_operator();
    }

    /// The replica that was hit may have been alone.
    pub(super) fn call_operator(&mut self) {
        if self.shrinking == Shrinking::Main {
            self.forced_up_to = 2;
        }
    }

    /// Calls the operator if all copies of a record may be corrupt. Otherwise the nodes must repair it.
    pub(crate) fn drop_corrupt_records(&mut self, world: &World) {
        let may_have_one_copy = world.has_lost_machines || self.forced_up_to > 0;
        if self.damaged.len() == MAX_DAMAGED || (may_have_one_copy && !self.damaged.is_empty()) {
            self.operator.drop_corrupt_records(world);
        }
    }
}
