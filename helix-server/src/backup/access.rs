//! Users, ACLs and quotas as data.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::messages::alter_user_scram_credentials_request::ScramCredentialUpsertion;
use kafka_protocol::messages::{AlterUserScramCredentialsRequest, DescribeUserScramCredentialsRequest};
use serde::{Deserialize, Serialize};

use crate::api::scram_code;
use crate::client::cluster::text;
use crate::mirror::acls;
use crate::mirror::quotas::{self, Quota};
use crate::mirror::site::Site;
use crate::ops::mirror_fields::{is_tagged, tag_value, tagged};
use crate::ordered::CollectOrdered;
use crate::security::acl::Acl;
use crate::security::scram::ScramCredential;

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Access {
    /// Only a super user who has logged in gets the credentials.
    pub(crate) users: BTreeMap<String, Vec<ScramCredential>>,
    /// `None` without an authorizer.
    pub(crate) acls: Option<BTreeSet<Acl>>,
    pub(crate) quotas: BTreeMap<Quota, f64>,
}

impl Access {
    /// With an authorizer it needs a super user, because hidden topics would look deleted.
    pub(crate) async fn read(site: &mut Site) -> Result<Self, String> {
        let request = DescribeUserScramCredentialsRequest::default()
            .with_users(None)
            .with_unknown_tagged_fields(tagged(&()));
        let response = site.any(&request, 0..=0).await?;
        let acls = acls::list(site).await;
        if !is_tagged(&response.unknown_tagged_fields)
            && (response.error_code != 0 || matches!(acls, Ok(Some(_))))
        {
            return Err(site.side.says("it has an authorizer: log in as a member of super.users, and upgrade nodes of earlier releases"));
        }
        site.side.check(response.error_code, None)?;
        let users = response
            .results
            .iter()
            .map(|it| (it.user.to_string(), tag_value(&it.unknown_tagged_fields).unwrap_or_default()));
        Ok(Self { users: users.collect_map(), acls: acls?, quotas: quotas::list(site).await? })
    }
}

pub(crate) async fn add_user(
    site: &mut Site,
    name: &str,
    credentials: &[ScramCredential],
) -> Result<(), String> {
    // Without a password, so that a node that ignores the field refuses.
    let upsertions = credentials.iter().map(|it| {
        ScramCredentialUpsertion::default()
            .with_name(text(name))
            .with_mechanism(scram_code(it.hash))
            .with_unknown_tagged_fields(tagged(it))
    });
    let request = AlterUserScramCredentialsRequest::default().with_upsertions(upsertions.collect());
    let response = site.any(&request, 0..=0).await?;
    response.results.iter().try_for_each(|it| site.side.check(it.error_code, it.error_message.as_ref()))
}
