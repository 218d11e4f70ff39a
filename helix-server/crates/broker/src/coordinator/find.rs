//! Finds the coordinator of a key. The first search creates the topic of such coordinators.

use helix_kafka::coordinator_hash;
use helix_platform::ids::NodeId;
use helix_replication::controller::commands::{BrokerRegistration, CommandError};

use super::coordinators::Coordinators;
use super::machine::{CoordinatorError, StateMachine};
use super::transactions::state::Member;
use crate::broker::controller::SubmitError;

impl<M: StateMachine> Coordinators<M> {
    /// The node that coordinates a key.
    ///
    /// # Errors
    /// [`CoordinatorError::NotAvailable`] if its partition has no leader at the moment.
    pub async fn find(&self, key: &str) -> Result<BrokerRegistration, CoordinatorError> {
        let group = self.find_partition(key).await?.group;
        let node = self.broker().running_leader(group).ok_or(CoordinatorError::NotAvailable)?;
        self.broker().image().broker(node).cloned().ok_or(CoordinatorError::NotAvailable)
    }

    /// The same node, if the topic exists.
    pub fn node_of(&self, key: &str) -> Option<NodeId> {
        self.broker().running_leader(self.partition_with(key)?.group)
    }

    /// The partition with the records of a key.
    ///
    /// # Errors
    /// [`CoordinatorError::NotAvailable`] if the topic can't be created at the moment.
    pub async fn find_partition(&self, key: &str) -> Result<Member, CoordinatorError> {
        if self.topic_image().is_none() {
            self.create_topic().await;
        }
        self.partition_with(key).ok_or(CoordinatorError::NotAvailable)
    }

    /// The same, if the topic exists.
    pub(super) fn partition_with(&self, key: &str) -> Option<Member> {
        let topic = self.topic_image()?;
        Member::of(&topic, coordinator_hash::partition_of(key, topic.partitions.len()) as i32)
    }

    async fn create_topic(&self) {
        for outcome in self.broker().auto_create(&[self.topic]).await {
            match outcome {
                // Another request has just created it.
                Ok(_) | Err(SubmitError::Refused(CommandError::TopicExists { .. })) => {}
                Err(_) if self.failures.admit().is_none() => {}
                Err(error) => {
                    let advice = self.broker().internal_obstacle(self.topic);
                    tracing::warn!(topic = self.topic, %error, advice, "cannot create an internal topic; clients will retry");
                }
            }
        }
    }
}
