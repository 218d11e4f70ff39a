//! Protects the topics that hold the cluster's own state.

use clap::Args;

use crate::client::topics::Topic;
use crate::commands::failure::Failure;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Args)]
pub(super) struct Internal {
    /// Allow this for an internal topic, such as __consumer_offsets
    #[arg(long)]
    allow_internal: bool,
}

impl Internal {
    /// Fails if a topic is internal, unless the flag allows that.
    pub(super) fn check(self, topics: &[Topic]) -> Result<(), Failure> {
        match topics.iter().find(|topic| topic.is_internal && !self.allow_internal) {
            None => Ok(()),
            Some(topic) => Err(Failure::new(format!(
                "{} is an internal topic, and this can lose the state of all groups or transactions in it. If you \
                 mean to, add --allow-internal",
                topic.name
            ))),
        }
    }
}
