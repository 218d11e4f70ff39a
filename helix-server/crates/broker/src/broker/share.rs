//! The settings of share groups, and whether their topics for dead letters are fit.

use std::collections::BTreeSet;
use std::sync::Arc;

use helix_platform::config::group::ShareSettings;
use helix_platform::config::topic::{SCHEMA_VALIDATION, TAKES_DEAD_LETTERS, TopicConfig};
use helix_platform::ops::reports::moves::Warning;
use helix_platform::security::acl::audience::Audience;
use helix_platform::security::acl::{AccessRequest, Operation, ResourceKind};
use helix_platform::security::principal::Principal;
use helix_replication::controller::image::TopicImage;

use super::Broker;

impl Broker {
    pub fn share_settings(&self, group: &str) -> ShareSettings {
        ShareSettings::of(&self.config(), self.image().group_configs().of(group))
    }

    /// Dead-letter records are written without a user's rights, so the topic itself has to allow them.
    pub fn dead_letter_topic(&self, name: &str) -> Result<(Arc<TopicImage>, TopicConfig), String> {
        let (image, config) = (self.image(), self.config());
        let prefix = config.dead_letter_prefix.0.as_str();
        if !name.starts_with(prefix) {
            return Err(format!(
                "change errors.deadletterqueue.topic.name from {name} to a name that begins with {prefix}"
            ));
        }
        let topic = image
            .topic_named(name)
            .ok_or_else(|| format!("create the topic {name} with {TAKES_DEAD_LETTERS}=true"))?;
        let is_on =
            |key: &str| topic.configs.get(key).is_some_and(|it| it.trim().eq_ignore_ascii_case("true"));
        if !is_on(TAKES_DEAD_LETTERS) {
            return Err(format!("set {TAKES_DEAD_LETTERS}=true on the topic {name}"));
        }
        if topic.is_mirror() {
            return Err(format!("promote the mirror {name}"));
        }
        if SCHEMA_VALIDATION.into_iter().any(is_on) {
            return Err(format!("turn off schema validation on the topic {name}"));
        }
        let config = TopicConfig::resolve(&topic.configs, &config);
        if config.compacts {
            return Err(format!("set cleanup.policy=delete on the topic {name}"));
        }
        Ok((Arc::clone(topic), config))
    }

    /// A principal to whom a copy in the topic `to` would give records that it may not read in `from`.
    pub(crate) fn outside_reader(&self, from: &str, to: &str) -> Option<String> {
        let (image, config, principal) = (self.image(), self.config(), &Principal::default());
        let readers = |name| {
            let (operation, kind) = (Operation::Read, ResourceKind::Topic);
            let right = image.needed(AccessRequest { principal, host: "", operation, kind, name });
            Audience::of(&config, &image.access().acls, &right)
        };
        readers(to).outsider_to(&readers(from)).map(str::to_owned)
    }

    pub(super) fn unfit_dead_letter_topics(&self, sees_configs: bool) -> Option<Warning> {
        let image = self.image();
        let names = BTreeSet::from_iter(
            image.group_configs().groups().filter_map(|it| self.share_settings(it).dead_letter_topic),
        );
        let remedies =
            Vec::from_iter(names.iter().filter_map(|name| self.dead_letter_topic(name).err()).take(5));
        let remedy = (!remedies.is_empty()).then(|| remedies.join("; "))?;
        let remedy =
            if sees_configs { &remedy } else { "check errors.deadletterqueue.topic.name of each group" };
        let advice = format!(
            "Its rejected records wait, and stop the group when they reach its limit of locks: {remedy}."
        );
        Some(Warning { title: "A share group can't write dead letters".to_owned(), advice })
    }
}
