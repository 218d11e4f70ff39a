//! Creates, adopts and releases `_schemas`. A configuration of the topic says that Helix owns it.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use helix_platform::config::topic::tier::Tiering;
use helix_platform::config::topic::{REGISTRY, TopicConfig};
use helix_replication::controller::commands::{
    BaseCommand, CommandError, ConfigChange, ConfigOperation, ConfigSubject,
};
use helix_replication::controller::image::TopicImage;
use helix_replication::controller::image::internal_topics::SCHEMAS_TOPIC;
use helix_replication::partition::view::PartitionView;
use helix_schemas::rest::RestResponse;
use serde_json::json;

use super::service::{PATIENCE, SchemaRegistry};
use crate::broker::Broker;
use crate::broker::controller::SubmitError;
use crate::coordinator::subjects::adoption::{flawed, survey};
use crate::coordinator::subjects::errors::{Outcome, not_permitted, unavailable, unknown_outcome};
use crate::coordinator::subjects::question::Parsed;

/// Makes new ids skip those that a recovery may lose.
pub async fn note_possible_loss(broker: &Broker, topic: &TopicImage) -> Result<(), SubmitError> {
    set_gaps(broker, topic, topic.registry_gaps().map(|gaps| gaps.saturating_add(1))).await
}

/// `None` gives the topic up. Either way, it keeps its records.
async fn set_gaps(broker: &Broker, topic: &TopicImage, gaps: Option<i32>) -> Result<(), SubmitError> {
    let mark = gaps.map_or(ConfigOperation::Delete, |it| ConfigOperation::Set(it.to_string()));
    let values = [
        (REGISTRY.to_owned(), mark),
        ("cleanup.policy".to_owned(), ConfigOperation::Set("compact".to_owned())),
    ];
    let change =
        ConfigChange { subject: ConfigSubject::Topic(topic.topic_id), replace: false, values: values.into() };
    broker.controller().submit(BaseCommand::AlterConfigs(change), PATIENCE).await.map(drop)
}

impl SchemaRegistry {
    pub(super) fn led_view(&self) -> Option<Arc<PartitionView>> {
        self.broker().leading_view(SCHEMAS_TOPIC, 0, -1).ok()
    }

    /// The replica of this node, if it has won an unclean recovery that the metadata doesn't know of.
    pub(super) fn with_unnoted_loss(&self) -> Option<Arc<PartitionView>> {
        self.broker()
            .partition(self.topic()?.partitions[0].group)
            .filter(|it| it.has_unnoted_loss.load(Ordering::Acquire))
    }

    /// Notes such recoveries at once, because another node may lead soon. Runs until it is dropped.
    pub async fn note_losses(&self) {
        let mut leaders = self.broker().leaders().watch();
        loop {
            leaders.mark_unchanged();
            if self.note_loss().await.is_ok() && leaders.changed().await.is_err() {
                return;
            }
        }
    }

    pub(super) async fn note_loss(&self) -> Outcome {
        let Some(view) = self.with_unnoted_loss().filter(|_| self.owns_topic()) else { return Ok(()) };
        self.refresh_metadata().await?;
        if let Some(topic) = self.topic().filter(|it| it.is_registry()) {
            note_possible_loss(self.broker(), &topic).await.map_err(unavailable)?;
        }
        view.has_unnoted_loss.store(false, Ordering::Release);
        Ok(())
    }

    pub(super) async fn create_topic(&self) -> Outcome {
        if self.topic().is_some() {
            return Ok(());
        }
        match self
            .broker()
            .create_topics(vec![self.broker().schemas_topic()], |_| false, PATIENCE)
            .await
            .pop()
        {
            Some(Err(error)) if !matches!(error, SubmitError::Refused(CommandError::TopicExists { .. })) => {
                Err(unavailable(format_args!("the topic _schemas can't be created: {error}")))
            }
            _ => Ok(()),
        }
    }

    pub(super) async fn release(&self) -> Outcome<RestResponse> {
        let owned = self.topic().filter(|it| it.is_registry());
        if let Some(topic) = &owned {
            set_gaps(self.broker(), topic, None).await.map_err(|_| unknown_outcome())?;
        }
        Ok(RestResponse::of(&json!({ "was_owned": owned.is_some() })))
    }

    /// `None` unless this node leads the topic.
    pub(super) async fn adopt(&self, request: &Parsed) -> Outcome<Option<RestResponse>> {
        let broker = self.broker();
        let topic = self.topic().ok_or_else(|| {
            not_permitted(
                "there is no topic _schemas: copy it with `helix-server mirror`, or just register a schema",
            )
        })?;
        let is_dry_run = request.flag("dryRun");
        if topic.partitions.len() > 1 {
            return Err(not_permitted(
                "the topic _schemas has several partitions, so its order is unknown: save its records, and put them into one with a single partition",
            ));
        } else if topic.is_mirror() && !is_dry_run {
            return Err(not_permitted(
                "the topic _schemas is a mirror: stop the old registry, and run `helix-server mirror promote _schemas`",
            ));
        } else if broker.config().remote_store.is_some()
            && Tiering::of(&topic.configs, &broker.config()).is_some()
        {
            return Err(not_permitted(
                "the topic _schemas is tiered, so it can't be compacted: copy it into a plain one",
            ));
        }
        let Some(view) = self.led_view() else { return Ok(None) };
        let state = self.replay(&view, Arc::default()).await?;
        // A copy may lack the newest records, and a released topic the gaps that were due.
        let has_gap = view.mirrored().is_some() || state.gaps.is_some();
        let gaps = state.gaps.unwrap_or(0).saturating_add(has_gap.into());
        let inspect = move || (survey(&state), is_dry_run.then(|| flawed(&state)));
        let (mut found, warnings) = broker.env().spawn_blocking(inspect).await.map_err(unavailable)?;
        if view.log_start() > 0 && TopicConfig::resolve(&topic.configs, &broker.config()).deletes {
            found.problems.push(format!("its first {} records were deleted", view.log_start()));
        }
        if !topic.is_registry() && !found.problems.is_empty() && !request.flag("force") {
            return Err(not_permitted(format_args!(
                "the topic _schemas has problems; --force accepts them:\n  {}",
                found.problems.join("\n  ")
            )));
        }
        if !topic.is_registry() && !is_dry_run {
            // Unreadable records may have had ids.
            let gaps = gaps.max((!found.problems.is_empty()).into());
            set_gaps(broker, &topic, Some(gaps)).await.map_err(|_| unknown_outcome())?;
        }
        found.problems.extend(warnings.into_iter().flatten());
        let mut body = json!(found);
        body["was_owned"] = topic.is_registry().into();
        Ok(Some(RestResponse::of(&body)))
    }
}
