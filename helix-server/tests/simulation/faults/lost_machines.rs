//! Machines that are gone for good, up to all but one.

use helix_server::controller::node_states::NodeState;
use helix_server::levels::Level;
use rand::Rng;
use rand::seq::{IndexedRandom, SliceRandom};

use super::Faults;
use crate::network::Place;
use crate::world::World;

impl Faults {
    /// The last fault of a schedule.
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

    /// Some copy of the metadata must remain, at a level at which nodes can be removed.
    fn can_continue_cluster(&self, world: &World, place: Place) -> bool {
        let machine = &world.machines[place];
        let Some(port) = machine.endpoint().get() else { return false };
        let (image, node) = (port.services.broker.image(), port.services.broker.node());
        image.levels().helix() == Level::NEWEST
            && image.node_state(node) == NodeState::Active
            && !machine.may_leave
            && !self.damaged.contains(&place)
    }
}
