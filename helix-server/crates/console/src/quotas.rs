//! Client quotas. A change is a Kafka request, with Kafka's ACLs and a line in the log.

use helix_platform::config::value::units::{plain_value, with_unit};
use helix_platform::security::acl::{CLUSTER, Operation, ResourceKind};
use helix_platform::security::quota::{EntityName, QuotaEntity};
use kafka_protocol::messages::AlterClientQuotasRequest;
use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use serde::{Deserialize, Serialize};

use super::http::pages::{Page, Wanted};
use super::http::refusal::Refusal;
use super::login::viewer::Viewer;

const ALTER_VERSION: i16 = 1;

#[derive(Debug, Serialize)]
pub(super) struct QuotaRow {
    entity: QuotaEntity,
    quota: &'static str,
    /// With a unit, where one fits.
    value: String,
}

/// Kafka's entity types, each with its name; `None` for the default.
fn parts(entity: &QuotaEntity) -> impl Iterator<Item = (&'static str, Option<&String>)> {
    let all = [("user", &entity.user), ("client-id", &entity.client_id), ("ip", &entity.ip)];
    all.into_iter().filter_map(|(kind, name)| match name.as_ref()? {
        EntityName::Default => Some((kind, None)),
        EntityName::Named(name) => Some((kind, Some(name))),
    })
}

/// Needs the same ACL as DescribeClientQuotas.
pub(super) fn list(viewer: &Viewer, wanted: &Wanted) -> Result<Page<QuotaRow>, Refusal> {
    viewer.check(Operation::DescribeConfigs, ResourceKind::Cluster, CLUSTER)?;
    let is_named =
        |entity| parts(entity).any(|(_, name)| wanted.names(name.map_or("<default>", String::as_str)));
    let all = viewer
        .image
        .quotas()
        .iter()
        .flat_map(|(entity, quotas)| quotas.iter().map(move |quota| (entity, quota)));
    let rows = all.filter(|&(entity, (key, _))| wanted.names(key.name()) || is_named(entity));
    Ok(Page::of(rows.collect(), wanted.page).map(|(entity, (key, rate))| {
        let plain = rate.get().to_string();
        QuotaRow {
            entity: entity.clone(),
            quota: key.name(),
            value: with_unit(key.name(), &plain).unwrap_or(plain),
        }
    }))
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct NewQuota {
    entity: QuotaEntity,
    quota: String,
    /// `None` removes it.
    value: Option<String>,
    /// Only checks it.
    #[serde(default)]
    preview: bool,
}

/// Returns the value as it is stored.
pub(super) async fn alter(viewer: &Viewer, new: NewQuota) -> Result<Option<f64>, Refusal> {
    viewer.check_administration("quotas", "quotas")?;
    let value = new.value.map(|text| number(&new.quota, &text)).transpose()?;
    let entity = parts(&new.entity).map(|(kind, name)| {
        EntityData::default().with_entity_type(kind.into()).with_entity_name(name.cloned().map(Into::into))
    });
    let operation = OpData::default()
        .with_key(new.quota.into())
        .with_value(value.unwrap_or_default())
        .with_remove(value.is_none());
    let entry = EntryData::default().with_entity(entity.collect()).with_ops(vec![operation]);
    let request =
        AlterClientQuotasRequest::default().with_entries(vec![entry]).with_validate_only(new.preview);
    let response = viewer.call(ALTER_VERSION, &request).await?;
    let altered = response.entries.first().ok_or_else(Refusal::no_response)?;
    Refusal::check(altered.error_code, altered.error_message.as_deref()).map(|()| value)
}

fn number(quota: &str, text: &str) -> Result<f64, Refusal> {
    let number = plain_value(quota, text.trim()).map_err(Refusal::invalid)?.parse().ok();
    number
        .filter(|it| *it > 0.0)
        .ok_or_else(|| Refusal::invalid("a quota must be a number above 0; for no limit, delete it"))
}
