//! The users of a cluster, as data.

use std::collections::BTreeMap;

use helix_platform::ops::reports::mirror_fields::{LOGINS_TAG, Logins, is_tagged, tag_value, tagged};
use helix_platform::ordered::CollectOrdered;
use helix_platform::security::login::scram::{ScramCredential, ScramHash};
use helix_platform::versioned;
use kafka_protocol::messages::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use kafka_protocol::messages::{
    AlterUserScramCredentialsRequest, DescribeUserScramCredentialsRequest,
    DescribeUserScramCredentialsResponse,
};

use crate::client::cluster::text;
use crate::mirror::site::Site;

#[derive(Default)]
pub(crate) struct Users {
    /// Only a super user of Helix who has logged in gets the credentials.
    pub(crate) stored: BTreeMap<String, Vec<ScramCredential>>,
    /// Of this login.
    pub(crate) is_super: bool,
    /// Kafka and earlier releases don't tell.
    pub(crate) logins: Option<Logins>,
}

impl Users {
    pub(super) fn of(response: &DescribeUserScramCredentialsResponse) -> Self {
        let stored = response
            .results
            .iter()
            .map(|it| (it.user.to_string(), tag_value(&it.unknown_tagged_fields).unwrap_or_default()));
        let tags = &response.unknown_tagged_fields;
        Self {
            stored: stored.collect_map(),
            is_super: is_tagged(tags),
            logins: tags.get(&LOGINS_TAG).and_then(|it| versioned::decode(it).ok()),
        }
    }
}

pub(super) fn request() -> DescribeUserScramCredentialsRequest {
    DescribeUserScramCredentialsRequest::default().with_users(None).with_unknown_tagged_fields(tagged(&()))
}

pub(crate) async fn list(site: &mut Site) -> Result<Users, String> {
    // Kafka 4.4 would not answer at all.
    if !site.may_describe().await? {
        return Err(site.side.says("listing the users needs the right Describe on the cluster"));
    }
    // Kafka without ZooKeeper has had SCRAM only since 3.5.
    let response = site.any_if_served(&request(), 0..=0).await?.unwrap_or_default();
    site.side.check(response.error_code, None).map_err(|error| format!("can't list the users of {error}"))?;
    Ok(Users::of(&response))
}

pub(crate) async fn alter(
    site: &mut Site,
    name: &str,
    set: &[ScramCredential],
    removed: &[ScramHash],
) -> Result<(), String> {
    // Without a password, so that a node that ignores the field refuses.
    let upsertions = set.iter().map(|it| {
        ScramCredentialUpsertion::default()
            .with_name(text(name))
            .with_mechanism(it.hash.code())
            .with_unknown_tagged_fields(tagged(it))
    });
    let deletions = removed
        .iter()
        .map(|it| ScramCredentialDeletion::default().with_name(text(name)).with_mechanism(it.code()));
    let request = AlterUserScramCredentialsRequest::default()
        .with_upsertions(upsertions.collect())
        .with_deletions(deletions.collect());
    let response = site.any(&request, 0..=0).await?;
    response.results.iter().try_for_each(|it| site.side.check(it.error_code, it.error_message.as_ref()))
}
