//! The configurations of groups (resource type 32). A group need not exist to have any.

use helix_broker::broker::Broker;
use helix_platform::config::describe::ConfigEntry;
use helix_platform::config::group::ShareSettings;
use helix_platform::config::{describe, group};
use helix_platform::security::acl;
use helix_replication::controller::image::group_configs::GroupConfigChange;
use kafka_protocol::ResponseError;

use super::{Operation, RequestedChange, invalid_request};
use crate::handlers::access::rights::Rights;
use crate::handlers::context::Context;
use crate::handlers::response::errors::ApiError;
use crate::handlers::topics::names;

/// The most memory for the configurations of all groups, which every node holds.
const MAX_MIB: usize = 8;

pub(super) fn entries(broker: &Broker, id: &str) -> Result<Vec<ConfigEntry>, ApiError> {
    check_id(id)?;
    let image = broker.image();
    Ok(describe::group(broker.live_config(), image.group_configs().of(id), broker.altered(&image)))
}

pub(super) fn change(
    context: &Context,
    id: &str,
    requested: Vec<RequestedChange>,
    replace: bool,
) -> Result<GroupConfigChange, ApiError> {
    check_id(id)?;
    let broker = context.broker();
    let invalid = |reason| ApiError::new(ResponseError::InvalidConfig, reason);
    let checked = |RequestedChange { name, operation, value }| {
        let value = match operation {
            Operation::Set => value.map(|value| value.trim().to_owned()),
            Operation::Delete => None,
            Operation::Append | Operation::Subtract => {
                return Err(invalid(format!("{name} is not a list: set it")));
            }
        };
        group::check(&broker.config(), &name, value.as_deref()).map_err(invalid)?;
        Ok((name, value))
    };
    let values = requested.into_iter().map(checked).collect::<Result<_, _>>()?;
    let change = GroupConfigChange { group: id.to_owned(), replace, values };
    check_dead_letters(context, &change)?;
    if !broker.image().group_configs().has_room_for(&change, MAX_MIB << 20) {
        let message = format!("the configurations of all groups may take {MAX_MIB} MiB: delete unused ones");
        return Err(ApiError::new(ResponseError::PolicyViolation, message));
    }
    Ok(change)
}

/// Whoever chooses the topic, or what goes there, writes to it.
fn check_dead_letters(context: &Context, change: &GroupConfigChange) -> Result<(), ApiError> {
    let (broker, config) = (&context.services.broker, context.broker().config());
    let mut values = broker.image().group_configs().of(&change.group).clone();
    let before = ShareSettings::of(&config, &values);
    values.retain(|name, _| !change.replace && !change.values.contains_key(name));
    values.extend(change.values.iter().filter_map(|(name, value)| Some((name.clone(), value.clone()?))));
    let after = ShareSettings::of(&config, &values);
    let writes_more = after.dead_letter_topic != before.dead_letter_topic
        || (after.copies_records && !before.copies_records);
    let Some(name) = after.dead_letter_topic.filter(|_| writes_more) else { return Ok(()) };
    let prefix = config.dead_letter_prefix.0.as_str();
    if !name.starts_with(prefix) || names::check(&name).is_err() {
        return Err(ApiError::new(
            ResponseError::InvalidConfig,
            format!(
                "{name} can't take dead letters: name a topic that begins with `{prefix}` (errors.deadletterqueue.topic.name.prefix)"
            ),
        ));
    }
    if Rights::of(broker, &context.session).is_some_and(|it| !it.topic(acl::Operation::Write, &name)) {
        return Err(ApiError::new(
            ResponseError::TopicAuthorizationFailed,
            format!("sending dead letters to {name} needs the right Write on it"),
        ));
    }
    if let Err(remedy) = broker.dead_letter_topic(&name) {
        tracing::warn!("a new topic for dead letters can't take them yet: {remedy}");
    }
    Ok(())
}

fn check_id(id: &str) -> Result<(), ApiError> {
    match id.len() {
        1..=0x7fff => Ok(()),
        _ => Err(invalid_request("name a group: its id has 1 to 32767 bytes")),
    }
}
