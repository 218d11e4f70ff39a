//! Faults of single log directories.

use rand::RngExt;
use rand::seq::{IndexedRandom, IteratorRandom};

use super::{Faults, Later};
use crate::machine::dirs::DirFault::{FailedSyncs, Hung, Lost, Missing, Older, Remounted, Unplugged};
use crate::network::Place;
use crate::world::World;

impl Faults {
    pub(super) async fn disturb_dir(&mut self, world: &mut World) {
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
            3 if self.may_lose_disk(world, place) => {
                world.lose_primary(place);
                self.lost_disk = Some(place);
                self.call_operator();
                self.in_ms(2000, Later::Start(place));
            }
            _ => self.fail_dir(world, place, number).await,
        }
    }

    async fn fail_dir(&mut self, world: &mut World, place: Place, number: usize) {
        let fault = *[Unplugged, Unplugged, FailedSyncs, Hung, Remounted, Missing, Older, Lost]
            .choose(&mut self.random)
            .expect("there are faults");
        let is_whole = self.lost_disk.is_none() && self.damaged.is_empty();
        let is_bearable = match fault {
            Lost => is_whole && self.all_sound_but(world, place),
            _ => is_whole && self.may_lose_power(world, place),
        };
        if is_bearable {
            world.harm_dir(place, number, fault);
            self.in_ms(500, Later::Start(place));
            if fault == Lost {
                self.call_operator();
                if self.random.random() {
                    self.in_ms(6000, Later::ReturnDir(place));
                }
            } else if fault == Hung && self.random.random() {
                self.outlast_hang(world, place).await;
            }
            self.in_ms(15_000, Later::EndHang(place));
            self.in_ms(15_000, Later::RepairDirs(place));
        }
    }

    /// The directory goes offline, at a start or while the node runs, and then gets the time to return.
    async fn outlast_hang(&mut self, world: &mut World, place: Place) {
        let is_at_start = self.random.random();
        if is_at_start {
            world.machines[place].kill_process();
        }
        self.pass_ms(world, if is_at_start { 2000 } else { 8000 }).await;
        world.machines[place].end_hang();
        self.pass_ms(world, 2000).await;
    }
}
