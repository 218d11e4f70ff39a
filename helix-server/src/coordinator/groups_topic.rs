//! Finds the coordinator of a group. The first search creates the topic that holds the groups.

use std::sync::Arc;

use super::groups::committed::OffsetKey;
use super::groups::{Groups, GroupsConfig};
use super::{CoordinatorError, GroupCoordinators};
use crate::broker::Broker;
use crate::broker::controller::SubmitError;
use crate::controller::commands::{BrokerRegistration, CommandError};
use crate::controller::internal_topics::GROUPS_TOPIC;

impl GroupCoordinators {
    /// The coordinators of consumer groups on this node.
    pub(crate) fn for_groups(broker: Arc<Broker>) -> Self {
        let machine_broker = Arc::clone(&broker);
        let new_machine = move || {
            let (env, broker) = (machine_broker.env().clone(), Arc::clone(&machine_broker));
            let is_deleted = move |key: &OffsetKey, incarnation| {
                broker.image().was_deleted(&key.topic, key.partition, incarnation)
            };
            let config = GroupsConfig::of(&machine_broker.config());
            Groups::new(config, Box::new(move || env.random_uuid()), Box::new(is_deleted))
        };
        Self::new(broker, GROUPS_TOPIC, Arc::new(new_machine))
    }

    ///
    /// # Errors
    /// [`CoordinatorError::NotAvailable`] if the partition has no leader at the moment.
    pub(crate) async fn find(&self, group: &str) -> Result<BrokerRegistration, CoordinatorError> {
        if self.partitions().is_none() {
            self.create_topic().await;
        }
        let partition = self.partition_of(group).map_err(|_| CoordinatorError::NotAvailable)?;
        let broker = self.broker();
        let image = broker.image();
        let topic = image.topic_named(GROUPS_TOPIC).ok_or(CoordinatorError::NotAvailable)?;
        let raft_group = topic.partitions.get(partition).ok_or(CoordinatorError::NotAvailable)?.group;
        let node = broker.running_leader(raft_group).ok_or(CoordinatorError::NotAvailable)?;
        image.broker(node).cloned().ok_or(CoordinatorError::NotAvailable)
    }

    async fn create_topic(&self) {
        for outcome in self.broker().auto_create(&[GROUPS_TOPIC]).await {
            match outcome {
                // Another request has just created it.
                Ok(_) | Err(SubmitError::Refused(CommandError::TopicExists { .. })) => {}
                Err(error) => {
                    tracing::warn!(%error, "cannot create the topic for consumer groups; clients will retry");
                }
            }
        }
    }
}
