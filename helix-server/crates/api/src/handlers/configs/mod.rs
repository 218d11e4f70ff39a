//! The APIs about configurations. This file finds a resource for them, reads its configuration, and changes
//! it.

pub(super) mod alter_configs;
pub(super) mod describe_configs;
pub(super) mod descriptions;
mod group_configs;
mod history_deletion;
pub(super) mod incremental_alter_configs;
pub(super) mod list_config_resources;
mod logger_configs;
pub(super) mod long_texts;

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use helix_broker::broker::Broker;
use helix_platform::config::describe::{ConfigEntry, ConfigSource};
use helix_platform::config::live::{Altered, BrokerConfigError, Overrides};
use helix_platform::config::topic::tier_rules;
use helix_platform::config::value::kind::{ConfigKind, list};
use helix_platform::config::{describe, topic};
use helix_platform::ops::reports::mirror_fields::{Tags, is_tagged, tag_value};
use helix_replication::controller::commands::{
    BaseCommand, Command, CommandOutcome, ConfigChange, ConfigOperation, ConfigSubject, ListChange,
};
use helix_replication::controller::image::internal_topics::{is_coordinated, own_configs};
use helix_replication::controller::image::{ClusterImage, TopicImage};
use kafka_protocol::ResponseError;
use tokio::time::Instant;

use super::access::{lock_outs, settings};
use super::cluster::cordons;
use super::context::Context;
use super::produce::schema_rules;
use super::request::duplicates::{Occurrence, occurrences};
use super::request::submit_valid::submit_valid;
use super::response::errors::ApiError;
use super::topics::{gaps, mirrors, names};

/// Kafka's resource types.
pub(super) const TOPIC: i8 = 2;
pub(super) const BROKER: i8 = 4;
pub(super) const BROKER_LOGGER: i8 = 8;
pub(super) const CLIENT_METRICS: i8 = 16;
pub(super) const GROUP: i8 = 32;
/// All of them.
pub(super) const TYPES: [i8; 5] = [TOPIC, BROKER, BROKER_LOGGER, CLIENT_METRICS, GROUP];

/// The most changes of one resource in a request. There are fewer configurations than this, and the limit
/// bounds the work of suggesting a correct name for each wrong one.
const MAX_CHANGES: usize = 1000;
/// The longest value, as in Kafka. A list takes many times its length while it is read.
const MAX_VALUE_BYTES: usize = i16::MAX as usize;
/// How long a change may take; the requests have no timeout.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(30);

/// The resource that a configuration belongs to.
#[derive(Debug, Clone)]
pub(super) enum Subject {
    Topic(Arc<TopicImage>),
    /// This broker.
    Broker,
    /// All brokers.
    Brokers,
}

/// Finds the resource that a client names.
pub(super) fn subject(
    broker: &Broker,
    image: &ClusterImage,
    resource_type: i8,
    name: &str,
) -> Result<Subject, ApiError> {
    match resource_type {
        TOPIC if name.is_empty() => Err(invalid_request("Default topic resources are not allowed.")),
        TOPIC => {
            names::check(name)
                .map_err(|reason| ApiError::new(ResponseError::InvalidTopicException, reason))?;
            image.topic_named(name).cloned().map(Subject::Topic).ok_or_else(|| {
                ApiError::new(
                    ResponseError::UnknownTopicOrPartition,
                    format!("The topic '{name}' does not exist."),
                )
            })
        }
        BROKER if name.is_empty() => Ok(Subject::Brokers),
        BROKER => match name.parse::<i32>() {
            Ok(node) if node == broker.node().get() => Ok(Subject::Broker),
            Ok(node) => Err(invalid_request(format!(
                "Unexpected broker id, expected {} or empty string, but received {node}",
                broker.node()
            ))),
            Err(_) => Err(invalid_request(format!("Broker id must be an integer, but it is: {name}"))),
        },
        CLIENT_METRICS => Err(invalid_request(
            "Helix has configurations of topics, brokers and groups alone: nothing would act on this one",
        )),
        // See `logger_configs` and `group_configs` for those types.
        other => Err(unknown_type(other)),
    }
}

/// The error for an unknown resource type.
pub(super) fn unknown_type(resource_type: i8) -> ApiError {
    invalid_request(format!("Unknown resource type {resource_type}"))
}

pub(super) fn invalid_request(message: impl Into<String>) -> ApiError {
    ApiError::new(ResponseError::InvalidRequest, message)
}

/// The configurations in force, with their sources.
pub(super) fn entries(broker: &Broker, image: &ClusterImage, subject: &Subject) -> Vec<ConfigEntry> {
    let (live, altered) = (broker.live_config(), broker.altered(image));
    match subject {
        Subject::Topic(topic) => describe::topic(live, &own_configs(topic, &broker.config()), altered),
        Subject::Broker => describe::broker(live, altered),
        Subject::Brokers => describe::all_brokers(altered.everywhere),
    }
}

/// How to change a configuration.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Operation {
    Set,
    Delete,
    Append,
    Subtract,
}

/// A requested change of one configuration.
#[derive(Debug, Clone)]
pub(super) struct RequestedChange {
    pub(super) name: String,
    pub(super) operation: Operation,
    pub(super) value: Option<String>,
}

/// A resource in a request that changes configurations.
pub(super) trait AlteredResource {
    /// Its resource type and its name.
    fn key(&self) -> (i8, &str);
    /// The requested changes.
    fn requested(&self) -> Result<Vec<RequestedChange>, ApiError>;

    /// A copier names the id of its mirror in these.
    fn tags(&self) -> &Tags;
}

/// Checks all changes of a request, and applies them unless `validate_only` is set. With `replace`,
/// configurations that the request does not name return to their defaults, unless they protect a node.
pub(super) async fn change<R: AlteredResource>(
    context: &Context,
    resources: &[R],
    replace: bool,
    validate_only: bool,
) -> Vec<Result<(), ApiError>> {
    let broker = context.broker();
    let mut named = occurrences(resources.iter().map(R::key)).into_iter();
    let mut outcomes = Vec::with_capacity(resources.len());
    // Topics are changed concurrently. A change of brokers is checked against the one before it, which has to
    // be in force by then.
    for part in resources.chunk_by(|one, next| one.key().0 == TOPIC && next.key().0 == TOPIC) {
        // The older API, which replaces everything, doesn't know log levels.
        if part[0].key().0 == BROKER_LOGGER && !replace {
            let once = named.next().filter(|occurrence| !occurrence.is_duplicated()).ok_or_else(repetition);
            outcomes.push(once.and_then(|_| change_log_levels(context, &part[0], validate_only)));
            continue;
        }
        let mut changes = Vec::with_capacity(part.len());
        for (resource, occurrence) in part.iter().zip(&mut named) {
            changes.push(if occurrence.is_duplicated() {
                Err(repetition())
            } else {
                check(context, resource, replace).await
            });
            // Checking seldom waits for anything, but a request may hold very many changes.
            tokio::task::consume_budget().await;
        }
        let submit = async |changes: Vec<Command>| {
            if validate_only {
                return changes.iter().map(|_| Ok(CommandOutcome::Done)).collect();
            }
            broker.controller().submit_all(changes, Instant::now() + CHANGE_TIMEOUT).await
        };
        outcomes.extend(submit_valid(changes, submit).await.into_iter().map(|outcome| outcome.map(drop)));
    }
    if !validate_only {
        let changed =
            resources.iter().zip(&outcomes).filter(|(it, outcome)| it.key().0 == TOPIC && outcome.is_ok());
        let topics = Vec::from_iter(changed.map(|(it, _)| it.key().1));
        history_deletion::await_leaders(broker, &topics).await;
    }
    outcomes
}

fn change_log_levels(
    context: &Context,
    resource: &impl AlteredResource,
    validate_only: bool,
) -> Result<(), ApiError> {
    let requested = resource.requested()?;
    check_shape(&requested)?;
    logger_configs::change(context, resource.key().1, requested, validate_only)
}

async fn check(
    context: &Context,
    resource: &impl AlteredResource,
    replace: bool,
) -> Result<Command, ApiError> {
    let (broker, (kind, name)) = (context.broker(), resource.key());
    let (image, requested) = (broker.image(), resource.requested()?);
    check_shape(&requested)?;
    if kind == GROUP {
        return group_configs::change(context, name, requested, replace)
            .map(|change| Command::Base(BaseCommand::AlterGroupConfigs(change)));
    }
    let subject = subject(broker, &image, kind, name)?;
    if let Subject::Topic(topic) = &subject {
        check_mirror(context, topic, resource.tags(), &requested, replace)?;
        if is_tagged(resource.tags())
            && requested.is_empty()
            && let Some(extents) = gaps::extents(broker, resource.tags(), topic.partitions.len())?
        {
            return Ok(Command::CopyExtents(topic.topic_id, extents));
        }
    }
    let change = resolve(context, &image, &subject, &requested, replace)?;
    if let Subject::Topic(topic) = &subject {
        history_deletion::check(broker, topic, &change).await?;
    }
    let command = BaseCommand::AlterConfigs(change);
    if let Subject::Topic(topic) = &subject
        && is_tagged(resource.tags())
        && let Some(losses) = gaps::losses(broker, resource.tags(), topic.partitions.len())?
    {
        return Ok(Command::PromoteAfterLoss(topic.topic_id, command, losses));
    }
    let guarded = settings::guard_bans(context, command.clone())?;
    lock_outs::check_settings(context, &command).await.map(|()| guarded)
}

/// No change makes a mirror, and only a copier promotes one: a tool that tidies up configurations must not.
fn check_mirror(
    context: &Context,
    topic: &TopicImage,
    tags: &Tags,
    requested: &[RequestedChange],
    replace: bool,
) -> Result<(), ApiError> {
    let by_copier = mirrors::by_copier(context, tags)?;
    if by_copier && !(topic.is_mirror() && tag_value(tags) == Some(topic.topic_id)) {
        return Err(mirrors::no_mirror());
    }
    if replace && topic.is_mirror() {
        return Err(invalid_request("AlterConfigs would promote this mirror: use IncrementalAlterConfigs"));
    }
    let is_allowed = |one: &&RequestedChange| match one.operation {
        Operation::Delete => by_copier || !topic.is_mirror(),
        _ => by_copier && one.name != topic::MIRROR,
    };
    let refused =
        requested.iter().find(|one| topic::OF_MIRRORS.contains(&one.name.as_str()) && !is_allowed(one));
    refused.map_or(Ok(()), |one| Err(mirrors::reserved(&one.name)))
}

/// Refuses a new value that is too long.
pub(super) fn check_length(name: &str, value: &str) -> Result<(), ApiError> {
    if value.len() <= MAX_VALUE_BYTES {
        return Ok(());
    }
    let message =
        format!("the value of {name:.100} has {} bytes: shorten it to {MAX_VALUE_BYTES}", value.len());
    Err(ApiError::new(ResponseError::InvalidConfig, message))
}

/// The configurations after a change, unless it makes a list too long.
fn changed(change: &ConfigChange, before: &Overrides) -> Result<Overrides, ApiError> {
    let after = change.apply_to(before);
    for (name, value) in &after {
        if value.len() > before.get(name).map_or(0, String::len) {
            check_length(name, value)?;
        }
    }
    Ok(after)
}

fn check_shape(requested: &[RequestedChange]) -> Result<(), ApiError> {
    if requested.len() > MAX_CHANGES {
        return Err(invalid_request(format!(
            "{} configurations are to be changed at once, and {MAX_CHANGES} are more than there are",
            requested.len()
        )));
    }
    if occurrences(requested.iter().map(|one| &one.name)).into_iter().any(Occurrence::is_duplicated) {
        return Err(invalid_request("Error due to duplicate config keys"));
    }
    for one in requested {
        check_length(&one.name, one.value.as_deref().unwrap_or_default())?;
    }
    let null = |one: &&RequestedChange| one.value.is_none() && one.operation != Operation::Delete;
    let nulls: Vec<&str> = requested.iter().filter(null).map(|one| one.name.as_str()).collect();
    if nulls.is_empty() {
        Ok(())
    } else {
        Err(invalid_request(format!("Null value not supported for : {}", nulls.join(", "))))
    }
}

fn resolve(
    context: &Context,
    image: &ClusterImage,
    subject: &Subject,
    requested: &[RequestedChange],
    replace: bool,
) -> Result<ConfigChange, ApiError> {
    let broker = context.broker();
    let of = match subject {
        Subject::Topic(topic) => ConfigSubject::Topic(topic.topic_id),
        Subject::Broker => ConfigSubject::Broker(broker.node()),
        Subject::Brokers => ConfigSubject::Brokers,
    };
    let mut change = ConfigChange { subject: of, replace, values: BTreeMap::new() };
    let inherited = inherited(broker, image, subject);
    for one in requested {
        change.values.insert(one.name.clone(), operation(&inherited, subject, one)?);
    }
    let altered = broker.altered(image);
    match subject {
        Subject::Topic(topic) => {
            check_topic(broker, &change, topic)?;
            if replace {
                keep_copied_defaults(broker, topic, &mut change);
            }
        }
        Subject::Broker => {
            settings::guard(context, altered.here, &mut change)?;
            let here = changed(&change, altered.here)?;
            check_broker(broker, Altered { here: &here, ..altered }, &change)?;
            cordons::check_own(broker, altered.here, &here)?;
        }
        Subject::Brokers => {
            settings::guard(context, altered.everywhere, &mut change)?;
            let everywhere = changed(&change, altered.everywhere)?;
            // The result must not depend on the node that handles the request, so this node's own values do
            // not count.
            let here = Overrides::new();
            check_broker(broker, Altered { everywhere: &everywhere, here: &here }, &change)?;
            cordons::check_shared(image, altered.everywhere, &everywhere)?;
        }
    }
    Ok(change)
}

/// A topic stores some defaults from its creation on. A client that replaces the topic's configuration has
/// never set those, and expects that they stay in force.
fn keep_copied_defaults(broker: &Broker, topic: &TopicImage, change: &mut ConfigChange) {
    for (name, value) in broker.new_topic_configs(&topic.name, BTreeMap::new()) {
        if topic.configs.get(&name) == Some(&value) {
            change.values.entry(name).or_insert(ConfigOperation::Set(value));
        }
    }
}

/// Every configuration that the subject can have, with the value in force if it is not set for the subject
/// itself.
fn inherited(broker: &Broker, image: &ClusterImage, subject: &Subject) -> HashMap<&'static str, ConfigEntry> {
    use ConfigSource::{DynamicBroker, DynamicDefaultBroker};
    let (live, altered) = (broker.live_config(), broker.altered(image));
    let without = |own: &[ConfigSource]| {
        let inherited = |entry: ConfigEntry| {
            let given = entry.synonyms.iter().find(|given| !own.contains(&given.source));
            ConfigEntry { value: given.map(|given| given.value.clone()), ..entry }
        };
        describe::broker(live, altered).into_iter().map(inherited).collect()
    };
    let own = Overrides::new();
    let entries: Vec<_> = match subject {
        // Without this node's own values, so that every node gives the same result.
        Subject::Topic(_) => describe::topic(live, &own, Altered { here: &own, ..altered }),
        Subject::Broker => without(&[DynamicBroker]),
        Subject::Brokers => without(&[DynamicBroker, DynamicDefaultBroker]),
    };
    entries.into_iter().map(|entry| (entry.name, entry)).collect()
}

/// Converts a requested change into a metadata operation.
fn operation(
    inherited: &HashMap<&'static str, ConfigEntry>,
    subject: &Subject,
    requested: &RequestedChange,
) -> Result<ConfigOperation, ApiError> {
    let value = requested.value.as_deref().unwrap_or_default();
    let as_list = inherited.get(requested.name.as_str()).filter(|entry| entry.kind == ConfigKind::List);
    let change = || -> Result<ListChange, ApiError> {
        let as_list = as_list.ok_or_else(|| no_list(subject, requested))?;
        Ok(ListChange { words: list(value), inherited: as_list.value.clone().unwrap_or_default() })
    };
    Ok(match requested.operation {
        Operation::Delete => ConfigOperation::Delete,
        // Values are stored without the blanks around them, or around the words of a list.
        Operation::Set if as_list.is_some() => ConfigOperation::Set(list(value).join(",")),
        Operation::Set => ConfigOperation::Set(value.trim().to_owned()),
        Operation::Append => ConfigOperation::Append(change()?),
        Operation::Subtract => ConfigOperation::Subtract(change()?),
    })
}

fn no_list(subject: &Subject, requested: &RequestedChange) -> ApiError {
    let append = requested.operation == Operation::Append;
    let name = &requested.name;
    let message = match subject {
        Subject::Topic(_) => format!(
            "Can't {} to key {name} because its type is not LIST.",
            if append { "APPEND" } else { "SUBTRACT" }
        ),
        Subject::Broker | Subject::Brokers => format!(
            "Config value {} is not allowed for config key: {name}",
            if append { "append" } else { "subtract" }
        ),
    };
    ApiError::new(ResponseError::InvalidConfig, message)
}

/// Checks the values that the topic would have now. Another client may change the same list concurrently;
/// each client's change is checked on its own.
fn check_topic(broker: &Broker, change: &ConfigChange, topic: &TopicImage) -> Result<(), ApiError> {
    let before = &topic.configs;
    let after = changed(change, before)?;
    for name in change.values.keys() {
        if let Some(value) = after.get(name) {
            topic::check(name, value)
                .map_err(|error| ApiError::new(ResponseError::InvalidConfig, error.to_string()))?;
        }
    }
    let is_changed = |name: &str| after.get(name) != before.get(name);
    topic::check_lags(&after, &broker.config(), is_changed)
        .and_then(|()| tier_rules::check(&after, &broker.config(), is_changed))
        .and_then(|()| broker.check_via_store(before, &after, is_coordinated(topic)))
        .and_then(|()| schema_rules::check_configs(before, &after, |name| change.values.contains_key(name)))
        .map_err(|reason| ApiError::new(ResponseError::InvalidConfig, reason))
}

fn check_broker(broker: &Broker, altered: Altered<'_>, change: &ConfigChange) -> Result<(), ApiError> {
    broker.live_config().check(altered, |name| change.values.contains_key(name)).map_err(|error| {
        let code = match error {
            BrokerConfigError::UnknownName { .. } | BrokerConfigError::Restricted { .. } => {
                ResponseError::InvalidConfig
            }
            BrokerConfigError::ReadOnly { .. } | BrokerConfigError::BadValue { .. } => {
                ResponseError::InvalidRequest
            }
        };
        ApiError::new(code, error.to_string())
    })
}

/// The error for a resource that a request names more than once.
fn repetition() -> ApiError {
    invalid_request("Each resource must appear at most once.")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn requested(name: impl Into<String>, operation: Operation, value: Option<&str>) -> RequestedChange {
        RequestedChange { name: name.into(), operation, value: value.map(str::to_owned) }
    }

    #[test]
    fn a_request_may_name_each_configuration_once_and_not_too_many() {
        let message = |requested: &[RequestedChange]| {
            check_shape(requested).expect_err("refused").message.expect("a message")
        };
        let set = |name: &str| requested(name, Operation::Set, Some("1"));
        assert!(message(&[set("a"), set("b"), set("a")]).contains("duplicate"));
        let nulls = [requested("a", Operation::Set, None), requested("b", Operation::Append, None), set("c")];
        assert!(message(&nulls).ends_with("a, b"));
        let many: Vec<_> = (0..=MAX_CHANGES).map(|number| set(&number.to_string())).collect();
        assert!(message(&many).contains("1001 configurations"));
        check_shape(&many[1..]).expect("the limit itself is allowed");
        check_shape(&[requested("a", Operation::Delete, None)]).expect("deleting needs no value");
    }
}
