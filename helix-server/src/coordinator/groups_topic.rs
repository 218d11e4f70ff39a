//! The coordinators of consumer groups.

use std::sync::Arc;

use super::connections::Connections;
use super::groups::committed::OffsetKey;
use super::groups::{Groups, GroupsConfig};
use super::registry::Coordinators;
use crate::broker::Broker;
use crate::controller::internal_topics::GROUPS_TOPIC;

/// The coordinators of consumer groups on this node.
pub(crate) type GroupCoordinators = Coordinators<Groups>;

impl GroupCoordinators {
    pub(crate) fn for_groups(broker: Arc<Broker>) -> Self {
        let machine_broker = Arc::clone(&broker);
        let new_machine = move |_| {
            let (env, broker) = (machine_broker.env().clone(), Arc::clone(&machine_broker));
            let connections = Connections::starting_at(broker.next_connection());
            let is_deleted = move |key: &OffsetKey, incarnation| {
                broker.image().was_deleted(&key.topic, key.partition, incarnation)
            };
            let config = GroupsConfig::of(&machine_broker.config());
            Groups::new(config, Box::new(move || env.random_uuid()), Box::new(is_deleted), connections)
        };
        Self::new(broker, GROUPS_TOPIC, Arc::new(new_machine), Arc::new(|never| match never {}))
    }
}
