//! The quotas of a cluster, as data.

use std::collections::BTreeMap;
use std::fmt;

use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use kafka_protocol::messages::{AlterClientQuotasRequest, DescribeClientQuotasRequest};
use kafka_protocol::protocol::StrBytes;

use crate::mirror::site::Site;

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Quota {
    /// By their kinds. No name means everyone without a quota of their own.
    entity: BTreeMap<StrBytes, Option<StrBytes>>,
    key: StrBytes,
}

impl fmt::Display for Quota {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.entity
            .iter()
            .try_for_each(|(kind, name)| write!(f, "{kind} {}, ", name.as_deref().unwrap_or("<default>")))?;
        f.write_str(&self.key)
    }
}

pub(super) async fn list(site: &mut Site) -> Result<BTreeMap<Quota, f64>, String> {
    let response = site.any(&DescribeClientQuotasRequest::default(), 0..=1).await?;
    site.side
        .check(response.error_code, None)
        .map_err(|error| format!("can't list the quotas of {error}"))?;
    let all = response.entries.into_iter().flatten().flat_map(|entry| {
        let entity = BTreeMap::from_iter(entry.entity.into_iter().map(|it| (it.entity_type, it.entity_name)));
        entry.values.into_iter().map(move |it| (Quota { entity: entity.clone(), key: it.key }, it.value))
    });
    Ok(all.collect())
}

/// Without a value, it removes the quota.
pub(super) async fn set(site: &mut Site, quota: &Quota, value: Option<f64>) -> Result<(), String> {
    let entity = quota.entity.iter().map(|(kind, name)| {
        EntityData::default().with_entity_type(kind.clone()).with_entity_name(name.clone())
    });
    let operation = OpData::default()
        .with_key(quota.key.clone())
        .with_value(value.unwrap_or_default())
        .with_remove(value.is_none());
    let entry = EntryData::default().with_entity(entity.collect()).with_ops(vec![operation]);
    let response = site.any(&AlterClientQuotasRequest::default().with_entries(vec![entry]), 0..=1).await?;
    response.entries.iter().try_for_each(|it| site.side.check(it.error_code, it.error_message.as_ref()))
}
