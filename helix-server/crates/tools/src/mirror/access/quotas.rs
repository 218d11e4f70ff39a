//! The quotas of a cluster, as data.

use std::collections::BTreeMap;
use std::fmt;

use helix_kafka::wire::CLIENT_ID;
use helix_platform::ordered::CollectOrdered;
use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use kafka_protocol::messages::{AlterClientQuotasRequest, DescribeClientQuotasRequest};
use serde::{Deserialize, Serialize};

use crate::client::cluster::text;
use crate::mirror::site::Site;

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Quota {
    /// By their kinds. No name means everyone without a quota of their own.
    entity: BTreeMap<String, Option<String>>,
    key: String,
}

impl Quota {
    fn name(&self, kind: &str) -> Option<&str> {
        self.entity.get(kind)?.as_deref()
    }

    /// Whether it is for the commands of one user.
    pub(crate) fn is_of_copier(&self) -> bool {
        self.name("user").is_some() && self.name("client-id") == Some(CLIENT_ID)
    }

    /// If it would limit the commands of this user: the quota that overrides it for them alone.
    pub(crate) fn exemption(&self, user: &str) -> Option<Self> {
        let own = [("user", user), ("client-id", CLIENT_ID)];
        let applies = !self.entity.contains_key("ip")
            && own.iter().all(|(kind, name)| self.name(kind).is_none_or(|it| it == *name));
        applies.then(|| Self {
            entity: own
                .into_iter()
                .map(|(kind, name)| (kind.to_owned(), Some(name.to_owned())))
                .collect_map(),
            key: self.key.clone(),
        })
    }
}

impl fmt::Display for Quota {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.entity
            .iter()
            .try_for_each(|(kind, name)| write!(f, "{kind} {}, ", name.as_deref().unwrap_or("<default>")))?;
        f.write_str(&self.key)
    }
}

pub(crate) async fn list(site: &mut Site) -> Result<BTreeMap<Quota, f64>, String> {
    let response = site.any(&DescribeClientQuotasRequest::default(), 0..=1).await?;
    site.side
        .check(response.error_code, None)
        .map_err(|error| format!("can't list the quotas of {error}"))?;
    let all = response.entries.into_iter().flatten().flat_map(|entry| {
        let entity = entry
            .entity
            .into_iter()
            .map(|it| (it.entity_type.to_string(), it.entity_name.map(|name| name.to_string())))
            .collect_map();
        entry
            .values
            .into_iter()
            .map(move |it| (Quota { entity: entity.clone(), key: it.key.to_string() }, it.value))
    });
    Ok(all.collect_map())
}

/// Without a value, it removes the quota.
pub(crate) async fn set(site: &mut Site, quota: &Quota, value: Option<f64>) -> Result<(), String> {
    let entity = quota.entity.iter().map(|(kind, name)| {
        EntityData::default().with_entity_type(text(kind)).with_entity_name(name.as_deref().map(text))
    });
    let operation = OpData::default()
        .with_key(text(&quota.key))
        .with_value(value.unwrap_or_default())
        .with_remove(value.is_none());
    let entry = EntryData::default().with_entity(entity.collect()).with_ops(vec![operation]);
    let response = site.any(&AlterClientQuotasRequest::default().with_entries(vec![entry]), 0..=1).await?;
    response.entries.iter().try_for_each(|it| site.side.check(it.error_code, it.error_message.as_ref()))
}
