//! The coordinators of consumer groups.

use std::sync::Arc;

use helix_platform::config::group::GroupSettings;
use helix_replication::controller::image::internal_topics::GROUPS_TOPIC;

use super::committed::OffsetKey;
use super::consumer::call::Cluster;
use super::space::Limits;
use super::{GroupCall, Groups, GroupsConfig};
use crate::broker::Broker;
use crate::coordinator::coordinators::Coordinators;
use crate::coordinator::matcher::Matcher;
use crate::coordinator::runtime::Deliver;

/// The coordinators of consumer groups on this node.
pub type GroupCoordinators = Coordinators<Groups>;

impl GroupCoordinators {
    pub fn for_groups(broker: Arc<Broker>, matcher: Arc<Matcher>) -> Self {
        let limits = Limits::of(&broker.config());
        let rooms = limits.rooms();
        let machine_broker = Arc::clone(&broker);
        let new_machine = move |_: &_, _, connections| {
            let (env, broker) = (machine_broker.env().clone(), Arc::clone(&machine_broker));
            let is_deleted = move |key: &OffsetKey, incarnation| {
                broker.image().was_deleted(&key.topic, key.partition, incarnation)
            };
            let broker = Arc::clone(&machine_broker);
            let config = GroupsConfig::of(&machine_broker.config(), limits.clone());
            Groups::new(
                config,
                Box::new(move || env.random_uuid()),
                Box::new(is_deleted),
                Box::new(move |group| cluster(&broker, group)),
                connections,
            )
        };
        let deliver: Deliver<Groups> = Arc::new(move |matching| {
            let matcher = Arc::clone(&matcher);
            Box::pin(async move { GroupCall::Matched(matcher.topics_in_task(matching).await) })
        });
        Self::new(broker, GROUPS_TOPIC, Arc::new(new_machine), deliver, rooms)
    }
}

fn cluster(broker: &Broker, group: &str) -> Cluster {
    let (metadata_index, image) = (broker.metadata_index(), broker.image());
    let settings = GroupSettings::of(&broker.config(), image.group_configs().of(group));
    let share_settings = GroupSettings::of_share_group(&broker.config(), image.group_configs().of(group));
    Cluster { metadata_index, image, settings, share_settings }
}
