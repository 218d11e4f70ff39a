//! Restores a longer retention that the metadata has lost, before the shorter one deletes a topic's history.

use std::collections::BTreeMap;

use helix_broker::broker::Broker;
use helix_broker::broker::controller::SubmitError;
use helix_platform::config::topic::TopicConfig;
use helix_replication::controller::commands::{BaseCommand, ConfigChange, ConfigOperation, ConfigSubject};
use helix_replication::controller::image::TopicImage;
use tracing::warn;

use super::RECORD_TIMEOUT;

const UNLIMITED: i64 = -1;

/// `described` are the topic's configurations in the store.
pub(super) async fn restore(
    broker: &Broker,
    topic: &TopicImage,
    described: &BTreeMap<String, String>,
) -> Result<(), SubmitError> {
    let [current, described] =
        [&topic.configs, described].map(|it| TopicConfig::resolve(it, &broker.config()));
    let longer = longer_limits(&current, &described);
    if longer.is_empty() {
        return Ok(());
    }
    warn!(
        topic = topic.name,
        ?longer,
        "restoring the retention that the store has recorded: the metadata may have lost it"
    );
    let values =
        longer.into_iter().map(|(name, limit)| (name.to_owned(), ConfigOperation::Set(limit.to_string())));
    let change = ConfigChange {
        subject: ConfigSubject::Topic(topic.topic_id),
        replace: false,
        values: values.collect(),
    };
    broker.controller().submit(BaseCommand::AlterConfigs(change), RECORD_TIMEOUT).await.map(drop)
}

fn longer_limits(current: &TopicConfig, described: &TopicConfig) -> Vec<(&'static str, i64)> {
    let limits = [
        ("retention.ms", current.retention_ms, described.retention_ms),
        ("retention.bytes", current.retention_bytes, described.retention_bytes),
    ];
    let is_longer =
        |current, described| current != UNLIMITED && (described == UNLIMITED || described > current);
    let longer = limits.into_iter().filter(|(_, current, described)| is_longer(*current, *described));
    longer.map(|(name, _, described)| (name, described)).collect()
}
