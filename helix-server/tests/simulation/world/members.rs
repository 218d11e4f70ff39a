//! Which machines belong to the simulated cluster, and whether its groups have the members that they should.

use std::sync::Arc;

use helix_raft::{Membership, ReplicaId};
use helix_replication::controller::commands::METADATA_GROUP;
use helix_replication::controller::image::ClusterImage;
use helix_replication::controller::nodes::states::NodeState;

use super::World;
use crate::network::Place;
use crate::witness::Path;

impl World {
    /// The machines that are in use.
    pub(crate) fn members(&self) -> impl Iterator<Item = Place> {
        (0..self.machines.len()).filter(|place| !self.machines[*place].is_spare)
    }

    /// Starts a spare machine. Returns whether there is one that may join.
    pub(crate) fn join(&mut self) -> bool {
        let Some(machine) = self.machines.iter_mut().find(|machine| machine.is_spare) else { return false };
        if self.is_closed {
            return false;
        }
        // The founders that its list names may have left.
        if self.witness.seen().count(Path::NodeRemoved) > 0 || self.nodes.calls().is_multiple_of(2) {
            machine.only_join(&self.peers);
        }
        (machine.is_spare, machine.may_leave) = (false, false);
        machine.power_up();
        machine.start();
        self.witness.reach(Path::NodeAdded);
        true
    }

    pub(crate) fn lose_disk(&mut self, place: Place, may_return: bool) {
        let has_changed =
            [Path::NodeAdded, Path::NodeRemoved].map(|path| self.witness.seen().count(path)) != [0; 2];
        if has_changed && !self.machines[place].is_old_release() {
            self.machines[place].only_join(&self.peers);
        }
        self.machines[place].lose_disk(may_return);
    }

    /// Wipes the machine of a node that has left, and keeps it as a spare.
    pub(crate) fn retire(&mut self, place: Place) {
        tracing::info!(node = place + 1, "the machine is a spare now");
        self.witness.reach(Path::NodeRemoved);
        self.machines[place].lose_disk(false);
        self.machines[place].is_spare = true;
    }

    /// A node that was down when it was removed may know none of those that are left.
    pub(super) fn retire_removed(&mut self) {
        let Ok(image) = self.image() else { return };
        let is_removed = |place: &Place| {
            let machine = &self.machines[*place];
            // In a closed cluster, a blank disk that comes after the removal can't join.
            let is_refused = self.is_closed
                && machine.may_leave
                && image.brokers().all(|it| it.node.get() as usize != place + 1);
            is_refused || machine.disk().is_some_and(|disk| image.removed_disks().contains_key(&disk))
        };
        for place in self.members().filter(is_removed).collect::<Vec<_>>() {
            self.retire(place);
        }
    }

    /// The newest image of any node.
    pub(crate) fn image(&self) -> Result<Arc<ClusterImage>, String> {
        let services = self.nodes.services().into_iter().max_by_key(|it| it.broker.metadata_applied().get());
        Ok(services.ok_or("no node serves clients")?.broker.image())
    }

    pub(crate) fn note_healing(&self) {
        if self.image().is_ok_and(|image| image.brokers().any(|broker| image.is_dead(broker.node))) {
            self.witness.reach(Path::Healing);
        }
    }

    /// Checks that no partition has fewer replicas than were asked for.
    pub(super) fn has_asked_replicas(&self) -> Result<(), String> {
        if self.has_lost_machines {
            // The metadata may have lost requests.
            return Ok(());
        }
        let image = self.image()?;
        // Internal topics and that of the registry shrink with the cluster.
        for topic in image.topics().filter(|topic| !topic.name.starts_with('_')) {
            for (number, partition) in topic.partitions.iter().enumerate() {
                let least = self.witness.asked.least(&(topic.name.clone(), number), partition);
                if partition.replicas.len() < least {
                    return Err(format!("{}-{number} has fewer than {least} replicas", topic.name));
                }
            }
        }
        Ok(())
    }

    /// Checks that partitions have got back the replicas that a recovery has taken.
    pub(crate) fn has_regained_replicas(&self) -> Result<(), String> {
        let image = self.image()?;
        // Two nodes don't make a partition more available.
        let nodes = Some(image.staying_nodes().count()).filter(|it| *it >= 3).unwrap_or(1);
        let topics =
            image.topics().filter(|it| self.witness.promises_replicas() && !it.name.starts_with('_'));
        for topic in topics {
            for (number, partition) in topic.partitions.iter().enumerate() {
                let least =
                    self.witness.asked.least_ever(&(topic.name.clone(), number), partition).min(nodes);
                if partition.replicas.len() < least {
                    return Err(format!("{}-{number} has not got its {least} replicas back", topic.name));
                }
            }
        }
        Ok(())
    }

    /// Checks that no partition moves, no node joins or leaves, and no node keeps what has moved away.
    pub(crate) fn is_still(&self) -> Result<(), String> {
        let image = self.image()?;
        if let Some((group, one)) = image.moves().iter().next() {
            return Err(format!("group {group} is still moving: {one:?}"));
        }
        let mut states = image.brokers().map(|broker| (broker.node, image.node_state(broker.node)));
        if let Some((node, state)) = states.find(|(_, state)| *state != NodeState::Active) {
            return Err(format!("node {node} is still {state:?}"));
        }
        for partition in image.topics().flat_map(|topic| &topic.partitions) {
            let holds =
                |place: Place| partition.replicas.iter().any(|it| it.node.get() as usize == place + 1);
            self.witness.is_only_on(partition.group, holds)?;
        }
        Ok(())
    }

    /// Checks that the members of every group with at least this many replicas are the disks in the machines.
    pub(crate) fn has_members(&self, least_replicas: usize) -> Result<(), String> {
        let image = self.image()?;
        let disks: Vec<ReplicaId> = image.brokers().map(|broker| broker.replica).collect();
        if !self.members().filter_map(|place| self.machines[place].disk()).eq(disks.iter().copied()) {
            return Err("a disk has not registered".to_owned());
        }
        let founding = self.machines.iter().find_map(|machine| machine.state()?.founding.founded().cloned());
        let founders = founding.iter().flat_map(|founded| &founded.members).map(|member| member.replica);
        let voters: Vec<ReplicaId> = image.voting_disks().collect();
        let learners = disks.into_iter().filter(|disk| !voters.contains(disk)).collect();
        let metadata =
            (METADATA_GROUP, founders.collect(), Membership { learners, ..Membership::of_voters(voters) });
        let partitions = image.topics().flat_map(|topic| &topic.partitions);
        let groups = partitions
            .map(|one| (one.group, one.founders.clone(), Membership::of_voters(one.target_replicas())));
        for (group, founders, assigned) in groups.chain([metadata]) {
            let counts = assigned.voters.len() >= least_replicas;
            if counts && !self.witness.has_members(group, &founders, &assigned) {
                return Err(format!("group {group} has not got its assigned replicas"));
            }
        }
        Ok(())
    }
}

impl World {
    /// Whether the metadata can do without any one of its voters.
    pub(super) fn has_spare_voter(&self) -> bool {
        // Without a change of its members, all founders vote.
        self.witness.members(METADATA_GROUP).is_none_or(|it| !it.is_joint() && it.voters.len() >= 3)
    }

    /// Whether a partition still relies on this machine's disk, because it was created with another that is
    /// gone.
    pub(crate) fn is_needed_founder(&self, place: Place) -> bool {
        let (Ok(image), Some(disk)) = (self.image(), self.machines[place].disk()) else { return false };
        let mut partitions = image.topics().flat_map(|topic| &topic.partitions);
        partitions.any(|one| {
            one.founders.len() > 2
                && one.founders.contains(&disk)
                && one.founders.iter().any(|founder| image.broker_of_replica(*founder).is_none())
                && !self.witness.has_members(
                    one.group,
                    &one.founders,
                    &Membership::of_voters(one.target_replicas()),
                )
        })
    }
}
