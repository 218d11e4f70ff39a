//! Machines that are gone for good, up to all but one.

use helix_platform::levels::Level;
use helix_replication::controller::nodes::states::NodeState;
use rand::RngExt;
use rand::seq::{IndexedRandom, IteratorRandom, SliceRandom};

use super::{Fault, Faults};
use crate::network::Place;
use crate::world::World;

/// The faults during a recovery. They leave the disks alone, because those have the last copies.
const DISTURBANCES: [Fault; 10] = [
    Fault::Kill,
    Fault::KillAll,
    Fault::Restart,
    Fault::Pause,
    Fault::Cut,
    Fault::CutOneWay,
    Fault::Isolate,
    Fault::Reset,
    Fault::Stall,
    Fault::SlowDisk,
];
const MAX_DISTURBANCES: usize = 6;

impl Faults {
    pub(crate) fn lose_machines(&mut self, world: &mut World) {
        let survivors = Vec::from_iter(world.members().filter(|it| self.can_continue_cluster(world, *it)));
        let Some(&survivor) = survivors.choose(&mut self.random) else { return };
        let mut others = Vec::from_iter(world.members().filter(|place| *place != survivor));
        others.shuffle(&mut self.random);
        others.truncate(self.random.random_range(1..=others.len()));
        tracing::info!(places = ?others, "machines are lost for good");
        world.has_lost_machines = true;
        world.witness.note_lost_machines();
        world.coverage.note_lost_machines();
        for place in others {
            world.machines[place].lose_power();
            world.retire(place);
            self.operator.note_lost(place);
        }
    }

    /// The operator begins, and is disturbed at any step.
    pub(crate) async fn disturb_recovery(&mut self, world: &mut World) {
        self.heal(world).await;
        for _ in 0..self.random.random_range(1..=MAX_DISTURBANCES) {
            self.follow_plan(world).await;
            let pause_ms = self.random.random_range(0..8000);
            self.pass_ms(world, pause_ms).await;
            let fault = *DISTURBANCES.choose(&mut self.random).expect("there are some");
            let place = world.members().choose(&mut self.random).expect("a node has survived");
            tracing::info!(?fault, node = place + 1, "disturbing the recovery");
            self.try_fault(world, fault, place).await;
        }
    }

    /// Some copy of the metadata must remain, at a level at which nodes can be removed. It must have
    /// every topic, because no plan can name a topic that only lost machines know. `scripted/lost_nodes.rs`
    /// loses such topics.
    fn can_continue_cluster(&self, world: &World, place: Place) -> bool {
        let machine = &world.machines[place];
        let Some(port) = machine.endpoint().get() else { return false };
        let (image, node) = (port.services.broker.image(), port.services.broker.node());
        image.levels().helix() >= Level::MOVES
            && world.witness.newest_group().is_none_or(|group| image.was_allocated(group))
            && image.node_state(node) == NodeState::Active
            && !machine.may_leave
            && !self.damaged.contains(&place)
    }
}
