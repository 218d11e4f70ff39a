//! Faults of single log directories.

use rand::Rng;
use rand::seq::{IndexedRandom, IteratorRandom};

use super::{Faults, Later};
use crate::machine::dirs::DirFault::{FailedSyncs, Hung, Lost, Missing, Older, Remounted, Unplugged};
use crate::network::Place;
use crate::plan::Shrinking;
use crate::world::World;

impl Faults {
    pub(super) fn disturb_dir(&mut self, world: &mut World) {
        let is_well = |place: &Place| {
            !world.machines[*place].has_bad_dir && world.machines[*place].endpoint().get().is_some()
        };
        let Some(place) = world.members().filter(is_well).choose(&mut self.random) else { return };
        let Some(number) = (1..world.machines[place].dir_count()).choose(&mut self.random) else {
            world.add_dir(place);
            return world.machines[place].ask_to_stop();
        };
        match self.random.random_range(0..10) {
            0 => {
                world.machines[place].swap_dirs();
                self.in_ms(500, Later::Start(place));
            }
            1 | 2 => {
                world.machines[place].fill_dir(number, self.random.random_range(0..2_000_000));
                self.in_ms(6000, Later::RepairDisk(place));
            }
            _ => self.fail_dir(world, place, number),
        }
    }

    fn fail_dir(&mut self, world: &mut World, place: Place, number: usize) {
        let fault = *[Unplugged, Unplugged, FailedSyncs, Hung, Remounted, Missing, Older, Lost]
            .choose(&mut self.random)
            .expect("there are faults");
        let is_whole = self.lost_disk.is_none() && self.damaged.is_none();
        let is_bearable = match fault {
            Lost => {
                is_whole
                    && self.all_sound_but(world, place)
                    && self.forced_up_to == 0
                    && self.shrinking == Shrinking::None
            }
            _ => is_whole && self.may_lose_power(world, place),
        };
        if is_bearable {
            world.harm_dir(place, number, fault);
            self.in_ms(500, Later::Start(place));
            self.in_ms(15_000, Later::EndHang(place));
            self.in_ms(15_000, Later::RepairDirs(place));
        }
    }
}
