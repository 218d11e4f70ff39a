//! DescribeClientQuotas (key 48).

use std::collections::{BTreeMap, HashMap};

use helix_platform::security::acl::host;
use helix_platform::security::quota::{EntityName, QuotaEntity, QuotaKey, QuotaTable, Rate};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_client_quotas_request::ComponentData;
use kafka_protocol::messages::describe_client_quotas_response::{EntityData, EntryData, ValueData};
use kafka_protocol::messages::{ApiKey, DescribeClientQuotasRequest, DescribeClientQuotasResponse};
use kafka_protocol::protocol::StrBytes;

use crate::handlers::configs::long_texts::Listing;
use crate::handlers::context::Context;
use crate::handlers::response::errors::ApiError;

/// The entity types that quotas can apply to.
const ENTITY_TYPES: [&str; 3] = [CLIENT_ID, IP, USER];
pub(super) const CLIENT_ID: &str = "client-id";
pub(super) const IP: &str = "ip";
pub(super) const USER: &str = "user";
/// Match types: this name, the default of the type, any name.
const EXACT: i8 = 0;
const DEFAULT: i8 = 1;
const SPECIFIED: i8 = 2;

pub(crate) async fn handle(
    context: &mut Context,
    request: DescribeClientQuotasRequest,
) -> DescribeClientQuotasResponse {
    let (image, listing) = (context.broker().image(), Listing::of(context, ApiKey::DescribeClientQuotas));
    context.reserve_for(image.quotas().iter().count()).await;
    describe(image.quotas(), &request, listing)
}

fn describe(
    quotas: &QuotaTable,
    request: &DescribeClientQuotasRequest,
    listing: Listing,
) -> DescribeClientQuotasResponse {
    match filter(&request.components) {
        Ok(filter) => {
            let found = quotas.iter().filter(|(entity, _)| fits(entity, &filter, request.strict));
            let entries = found.map(|(entity, values)| entry(entity, values, listing)).collect();
            DescribeClientQuotasResponse::default().with_entries(Some(entries))
        }
        Err(error) => DescribeClientQuotasResponse::default()
            .with_error_code(error.code)
            .with_error_message(error.text())
            .with_entries(None),
    }
}

/// The names of an entity, by type.
fn parts(entity: &QuotaEntity) -> impl Iterator<Item = (&'static str, &EntityName)> {
    [(CLIENT_ID, &entity.client_id), (IP, &entity.ip), (USER, &entity.user)]
        .into_iter()
        .filter_map(|(kind, name)| Some((kind, name.as_ref()?)))
}

fn entry(entity: &QuotaEntity, values: &BTreeMap<QuotaKey, Rate>, listing: Listing) -> EntryData {
    let part = |(kind, name): (&'static str, &EntityName)| {
        let name = match name {
            EntityName::Default => None,
            EntityName::Named(name) => Some(listing.text(name)),
        };
        EntityData::default().with_entity_type(StrBytes::from_static_str(kind)).with_entity_name(name)
    };
    let value = |(key, rate): (&QuotaKey, &Rate)| {
        ValueData::default().with_key(StrBytes::from_static_str(key.name())).with_value(rate.get())
    };
    EntryData::default()
        .with_entity(parts(entity).map(part).collect())
        .with_values(values.iter().map(value).collect())
}

/// What a filter asks of each type: one name, or any.
type Filter = BTreeMap<String, Option<EntityName>>;

/// Whether an entity has all types of the filter, and no others if it is strict.
fn fits(entity: &QuotaEntity, filter: &Filter, strict: bool) -> bool {
    let found: HashMap<_, _> = parts(entity).collect();
    let has = |(kind, wanted): (&String, &Option<EntityName>)| {
        found.get(kind.as_str()).is_some_and(|name| match (wanted, name) {
            (Some(EntityName::Named(wanted)), EntityName::Named(name)) if kind == IP => {
                host::is_same(wanted, name)
            }
            _ => wanted.as_ref().is_none_or(|wanted| wanted == *name),
        })
    };
    filter.iter().all(has) && !(strict && found.len() != filter.len())
}

/// Refuses the filters that Kafka refuses.
fn filter(components: &[ComponentData]) -> Result<Filter, ApiError> {
    let invalid = |message: String| Err(ApiError::new(ResponseError::InvalidRequest, message));
    let mut filter = Filter::new();
    for component in components {
        let entity = component.entity_type.as_str();
        if entity.is_empty() {
            return invalid("an entity type is empty".to_owned());
        }
        if filter.contains_key(entity) {
            return invalid(format!("the filter names the entity type {entity} more than once"));
        }
        if !ENTITY_TYPES.contains(&entity) {
            let message = format!("unknown entity type {entity}; the types are {}", ENTITY_TYPES.join(", "));
            return Err(ApiError::new(ResponseError::UnsupportedVersion, message));
        }
        let wanted = match (component.match_type, &component._match) {
            (EXACT, Some(name)) => Some(EntityName::Named(name.to_string())),
            (DEFAULT, None) => Some(EntityName::Default),
            (SPECIFIED, None) => None,
            (EXACT, None) => return invalid("an exact match has no name to match".to_owned()),
            (DEFAULT | SPECIFIED, Some(_)) => {
                return invalid("only an exact match can have a name to match".to_owned());
            }
            (unknown, _) => return invalid(format!("unknown match type {unknown}")),
        };
        filter.insert(entity.to_owned(), wanted);
    }
    if filter.contains_key(IP) && filter.len() > 1 {
        return invalid("ip can't be combined with user or client-id".to_owned());
    }
    Ok(filter)
}

#[cfg(test)]
mod tests {
    use kafka_protocol::protocol::StrBytes;

    use super::*;

    fn component((entity, match_type, name): &(&'static str, i8, Option<&'static str>)) -> ComponentData {
        ComponentData::default()
            .with_entity_type(StrBytes::from_static_str(entity))
            .with_match_type(*match_type)
            .with_match(name.map(StrBytes::from_static_str))
    }

    #[test]
    fn valid_filters_find_nothing_and_others_are_refused() {
        let code = |components: &[(&'static str, i8, Option<&'static str>)]| {
            let components = components.iter().map(component).collect();
            let request = DescribeClientQuotasRequest::default().with_components(components);
            let answer = describe(&QuotaTable::default(), &request, Listing::Cut);
            assert_eq!(answer.entries.is_some(), answer.error_code == 0);
            answer.error_code
        };
        assert_eq!(code(&[]), 0);
        assert_eq!(code(&[(USER, EXACT, Some("alice")), (CLIENT_ID, DEFAULT, None)]), 0);
        assert_eq!(code(&[("group", SPECIFIED, None)]), 35);
        for refused in [
            &[("", SPECIFIED, None)][..],
            &[(USER, SPECIFIED, None), (USER, DEFAULT, None)],
            &[(USER, EXACT, None)],
            &[(USER, DEFAULT, Some("alice"))],
            &[(USER, 3, None)],
            &[(IP, SPECIFIED, None), (USER, SPECIFIED, None)],
        ] {
            assert_eq!(code(refused), 42, "{refused:?}");
        }
    }

    #[test]
    fn a_long_name_of_an_earlier_release_fits_the_first_version() {
        use kafka_protocol::protocol::Encodable;

        let entity =
            QuotaEntity { user: Some(EntityName::Named("x".repeat(40_000))), ..QuotaEntity::default() };
        let (mut quotas, values) = (QuotaTable::default(), [(QuotaKey::RequestTime, Rate::new(50.0))].into());
        quotas.alter(helix_platform::security::quota::QuotaChange { entity, values });
        let listed = |listing| describe(&quotas, &DescribeClientQuotasRequest::default(), listing);
        listed(Listing::Cut).encode(&mut Vec::new(), 0).unwrap();
        let length =
            |listing| listed(listing).entries.unwrap()[0].entity[0].entity_name.as_ref().unwrap().len();
        assert_eq!([Listing::Cut, Listing::Whole].map(length), [32_767, 40_000]);
    }

    #[test]
    fn a_filter_finds_entities_by_type_and_name() {
        let name = |name: &str| Some(EntityName::Named(name.to_owned()));
        let mut quotas = QuotaTable::default();
        let entities = [
            QuotaEntity { user: name("alice"), ..QuotaEntity::default() },
            QuotaEntity { user: name("alice"), client_id: name("app"), ip: None },
            QuotaEntity { user: Some(EntityName::Default), ..QuotaEntity::default() },
        ];
        for entity in entities {
            let values = [(QuotaKey::RequestTime, Rate::new(50.0))].into();
            quotas.alter(helix_platform::security::quota::QuotaChange { entity, values });
        }
        let found = |components: &[(&'static str, i8, Option<&'static str>)], strict| {
            let components = components.iter().map(component).collect();
            let request = DescribeClientQuotasRequest::default().with_components(components);
            describe(&quotas, &request.with_strict(strict), Listing::Cut).entries.unwrap().len()
        };
        assert_eq!((found(&[], false), found(&[], true)), (3, 0));
        let alice = (USER, EXACT, Some("alice"));
        assert_eq!((found(&[alice], false), found(&[alice], true)), (2, 1));
        assert_eq!(found(&[alice, (CLIENT_ID, SPECIFIED, None)], true), 1);
        assert_eq!((found(&[(USER, DEFAULT, None)], true), found(&[(USER, SPECIFIED, None)], true)), (1, 2));
    }
}
