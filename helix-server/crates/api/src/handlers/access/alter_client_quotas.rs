//! AlterClientQuotas (key 49): changes the quotas of users, client ids and addresses.

use std::collections::{BTreeMap, HashSet};

use helix_broker::broker::controller::SubmitError;
use helix_platform::security::acl::host;
use helix_platform::security::quota::{EntityName, QuotaChange, QuotaEntity, QuotaKey, QuotaTable, Rate};
use helix_replication::controller::commands::{BaseCommand, Command, CommandOutcome};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use kafka_protocol::messages::{
    AlterClientQuotasRequest, AlterClientQuotasResponse, alter_client_quotas_response,
};
use tokio::time::Instant;

use super::create_acls::CHANGE_TIMEOUT;
use super::describe_client_quotas::{CLIENT_ID, IP, USER};
use super::{lock_outs, settings};
use crate::handlers::configs::long_texts;
use crate::handlers::context::Context;
use crate::handlers::request::submit_valid::submit_valid;
use crate::handlers::response::errors::ApiError;

pub(crate) async fn handle(
    context: &mut Context,
    request: AlterClientQuotasRequest,
) -> AlterClientQuotasResponse {
    let mut entities = HashSet::new();
    let changes = request.entries.iter().map(|entry| {
        let change = change(entry)?;
        let is_new = entities.insert(change.entity.clone());
        if is_new { Ok(change) } else { Err(invalid("the request names this entity more than once")) }
    });
    let (broker, mut changes) = (context.broker(), Vec::from_iter(changes));
    lock_outs::check_quotas(context, &mut changes);
    let image = broker.image();
    let commands = |change| -> Result<Vec<Command>, ApiError> {
        let spelled = image
            .quotas()
            .in_all_spellings(with_whole_names(image.quotas(), change))
            .into_iter()
            .map(BaseCommand::AlterQuotas);
        spelled.map(|command| settings::guard_bans(context, command)).collect()
    };
    let changes = Vec::from_iter(changes.into_iter().map(|change| change.and_then(commands)));
    let submit = async |spelled: Vec<Vec<Command>>| -> Vec<Result<CommandOutcome, SubmitError>> {
        if request.validate_only {
            return spelled.iter().map(|_| Ok(CommandOutcome::Done)).collect();
        }
        let deadline = Instant::now() + CHANGE_TIMEOUT;
        let mut outcomes = broker.controller().submit_all(spelled.concat(), deadline).await.into_iter();
        let of_change = |all: &Vec<_>| outcomes.by_ref().take(all.len()).reduce(Result::and);
        spelled.iter().filter_map(of_change).collect()
    };
    let outcomes = submit_valid(changes, submit).await;
    let entries = request.entries.into_iter().zip(outcomes).map(|(entry, outcome)| {
        let entity = entry.entity.into_iter().map(|one| {
            alter_client_quotas_response::EntityData::default()
                .with_entity_type(one.entity_type)
                .with_entity_name(one.entity_name)
        });
        let answer = alter_client_quotas_response::EntryData::default()
            .with_entity(entity.collect())
            .with_error_message(None);
        match outcome {
            Ok(_) => answer,
            Err(error) => answer.with_error_code(error.code).with_error_message(error.text()),
        }
    });
    AlterClientQuotasResponse::default().with_entries(entries.collect())
}

/// Most clients are shown a stored name that is too long only in part, and so remove its quota by that part.
fn with_whole_names(quotas: &QuotaTable, change: QuotaChange) -> QuotaChange {
    let is_cut =
        |name: &Option<EntityName>| matches!(name, Some(EntityName::Named(it)) if long_texts::is_cut(it));
    let is_meant = |stored: &Option<EntityName>, given: &Option<EntityName>| match (stored, given) {
        (Some(EntityName::Named(stored)), Some(EntityName::Named(given))) => {
            long_texts::is_meant(stored, given)
        }
        _ => stored == given,
    };
    let QuotaEntity { user, client_id, .. } = &change.entity;
    if change.values.values().any(Option::is_some) || !(is_cut(user) || is_cut(client_id)) {
        return change;
    }
    let stored = quotas.iter().find(|(it, _)| is_meant(&it.user, user) && is_meant(&it.client_id, client_id));
    QuotaChange { entity: stored.map_or(&change.entity, |it| it.0).clone(), values: change.values }
}

fn invalid(message: impl Into<String>) -> ApiError {
    ApiError::new(ResponseError::InvalidRequest, message)
}

fn change(entry: &EntryData) -> Result<QuotaChange, ApiError> {
    let entity = entity(&entry.entity)?;
    if entry.ops.iter().any(|operation| !operation.remove) {
        for name in entry.entity.iter().filter_map(|part| part.entity_name.as_ref()) {
            long_texts::check("name", name)?;
        }
    }
    let mut values = BTreeMap::new();
    for operation in &entry.ops {
        let (key, value) = value(&entity, operation)?;
        if values.insert(key, value).is_some() {
            return Err(invalid(format!("the request names {} more than once", key.name())));
        }
    }
    Ok(QuotaChange { entity, values })
}

fn entity(parts: &[EntityData]) -> Result<QuotaEntity, ApiError> {
    let mut entity = QuotaEntity::default();
    for part in parts {
        let kind = part.entity_type.as_str();
        let place = match kind {
            USER => &mut entity.user,
            CLIENT_ID => &mut entity.client_id,
            IP => &mut entity.ip,
            _ => {
                return Err(invalid(format!(
                    "unknown entity type {kind:?}: use {USER}, {CLIENT_ID} or {IP}"
                )));
            }
        };
        let name = match part.entity_name.as_ref().map(|name| name.as_str()) {
            None => EntityName::Default,
            Some("") => return Err(invalid(format!("the name of a {kind} is empty"))),
            Some(name) if kind == IP && host::address(name).is_none() => {
                return Err(invalid(format!("{name:?} is not an IP address")));
            }
            Some(name) => EntityName::Named(name.to_owned()),
        };
        if place.replace(name).is_some() {
            return Err(invalid(format!("an entity has two names of type {kind}")));
        }
    }
    if entity.keys().is_empty() {
        return Err(invalid("a quota is for a user, a client id, both, or an ip"));
    }
    Ok(entity)
}

fn value(entity: &QuotaEntity, operation: &OpData) -> Result<(QuotaKey, Option<Rate>), ApiError> {
    let name = operation.key.as_str();
    let known = entity.keys().iter().find(|key| key.name() == name);
    let Some(key) = known.copied() else {
        let names: Vec<_> = entity.keys().iter().map(|key| key.name()).collect();
        return Err(invalid(format!("unknown quota {name:?}; here are possible: {}", names.join(", "))));
    };
    if operation.remove {
        return Ok((key, None));
    }
    let rate = Rate::new(operation.value).ok_or_else(|| invalid(format!("{name} must be a number")))?;
    // As exact as Kafka's check.
    if key.is_whole() && (rate.get() - rate.get().round()).abs() > 1e-6 {
        return Err(invalid(format!("{name} must be a whole number")));
    }
    Ok((key, Some(rate)))
}

#[cfg(test)]
mod tests {
    use kafka_protocol::protocol::StrBytes;

    use super::*;

    fn checked(
        entity: &[(&'static str, Option<&'static str>)],
        key: &'static str,
        value: f64,
    ) -> Result<QuotaChange, i16> {
        let part = |(kind, name): &(&'static str, Option<&'static str>)| {
            EntityData::default()
                .with_entity_type(StrBytes::from_static_str(kind))
                .with_entity_name(name.map(StrBytes::from_static_str))
        };
        let operation = OpData::default().with_key(StrBytes::from_static_str(key)).with_value(value);
        let entry =
            EntryData::default().with_entity(entity.iter().map(part).collect()).with_ops(vec![operation]);
        change(&entry).map_err(|error| error.code)
    }

    #[test]
    fn the_quota_of_a_long_name_can_only_be_removed() {
        let user = EntityData::default()
            .with_entity_type(USER.into())
            .with_entity_name(Some("x".repeat(32_768).into()));
        let code = |removes| {
            let operation =
                OpData::default().with_key("producer_byte_rate".into()).with_value(5.0).with_remove(removes);
            let entry = EntryData::default().with_entity(vec![user.clone()]).with_ops(vec![operation]);
            change(&entry).err().map(|error| error.code)
        };
        assert_eq!([false, true].map(code), [Some(42), None]);
    }

    #[test]
    fn only_valid_quotas_are_accepted() {
        let alice = [(USER, Some("alice")), (CLIENT_ID, None)];
        let change = checked(&alice, "producer_byte_rate", 5.0).unwrap();
        assert_eq!(change.entity.client_id, Some(EntityName::Default));
        assert_eq!(change.values, [(QuotaKey::ProducedBytes, Rate::new(5.0))].into());
        assert!(checked(&alice, "request_percentage", 12.5).is_ok());
        assert!(checked(&[(IP, Some("10.0.0.1"))], "connection_creation_rate", 5.0).is_ok());
        for (entity, key, value) in [
            (&[][..], "producer_byte_rate", 5.0),
            (&[(USER, None), (USER, Some("a"))], "producer_byte_rate", 5.0),
            (&[(USER, Some(""))], "producer_byte_rate", 5.0),
            (&[(IP, Some("nowhere"))], "connection_creation_rate", 5.0),
            (&[(USER, None), (IP, None)], "connection_creation_rate", 5.0),
            (&[("group", None)], "producer_byte_rate", 5.0),
            (&alice, "connection_creation_rate", 5.0),
            (&alice, "producer_byte_rate", 5.5),
            (&alice, "request_percentage", f64::NAN),
        ] {
            assert_eq!(checked(entity, key, value), Err(42), "{entity:?} {key} {value}");
        }
    }
}
