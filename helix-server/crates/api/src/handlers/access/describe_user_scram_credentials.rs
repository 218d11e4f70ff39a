//! DescribeUserScramCredentials (key 50): the users that the cluster stores. Only a copier gets their keys.

use std::collections::BTreeMap;

use helix_platform::ops::reports::mirror_fields::{LOGINS_TAG, Logins, is_tagged, tagged};
use helix_platform::security::login::users::IN_JAAS;
use helix_platform::security::login::users::StoredUsers;
use helix_platform::versioned;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_user_scram_credentials_response::{
    CredentialInfo, DescribeUserScramCredentialsResult,
};
use kafka_protocol::messages::{
    ApiKey, DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse,
};
use kafka_protocol::protocol::StrBytes;

use super::alter_user_scram_credentials::in_users_file;
use crate::handlers::configs::long_texts::Listing;
use crate::handlers::context::Context;

pub(crate) async fn handle(
    context: &mut Context,
    request: DescribeUserScramCredentialsRequest,
) -> DescribeUserScramCredentialsResponse {
    let (image, is_copier) = (context.broker().image(), is_tagged(&request.unknown_tagged_fields));
    let named = request.users.as_ref().map(Vec::len).filter(|count| *count > 0);
    context.reserve_for(named.unwrap_or_else(|| image.access().users.size())).await;
    let mut response = describe(request, &image.access().users);
    if is_copier && context.is_super_user() {
        response.unknown_tagged_fields = tagged(&());
    }
    if is_copier {
        response.unknown_tagged_fields.insert(LOGINS_TAG, versioned::encode(&logins(context)).into());
    }
    let listing = Listing::of(context, ApiKey::DescribeUserScramCredentials);
    for result in &mut response.results {
        if is_copier
            && context.may_copy_keys()
            && let Some(credentials) = image.access().users.get(result.user.as_str())
        {
            result.unknown_tagged_fields = tagged(credentials);
        }
        if let Some(reason) = in_users_file(context, &result.user).or_else(|| in_jaas(context, &result.user))
        {
            result.error_message = Some(StrBytes::from_string(reason));
        }
        result.user = listing.text(&result.user);
    }
    response
}

/// As in Kafka, the API may still give such a user a credential for SCRAM. Only Helix's own tools refuse.
fn in_jaas(context: &Context, name: &str) -> Option<String> {
    context.services.users.users().is_in_jaas(name).then(|| {
        let node = context.broker().node();
        format!(
            "{IN_JAAS} on node {node}, and wins for PLAIN: change or remove it there, and restart the node"
        )
    })
}

fn logins(context: &Context) -> Logins {
    let mut logins = Logins { own: context.session.principal.name().to_owned(), ..Logins::default() };
    if context.is_super_user() {
        logins.supers.extend(context.broker().config().super_users.names().map(str::to_owned));
        logins.in_file.extend(context.services.users.users().salts_in_file());
    }
    logins
}

fn describe(
    request: DescribeUserScramCredentialsRequest,
    known: &StoredUsers,
) -> DescribeUserScramCredentialsResponse {
    let mut counts: BTreeMap<StrBytes, usize> = BTreeMap::new();
    for user in request.users.into_iter().flatten() {
        *counts.entry(user.name).or_default() += 1;
    }
    if counts.is_empty() {
        counts.extend(known.keys().map(|name| (StrBytes::from_string(name.clone()), 1)));
    }
    let results = counts.into_iter().map(|(user, count)| {
        let credentials = known.get(user.as_str());
        let result = DescribeUserScramCredentialsResult::default().with_user(user);
        let failed = |error: ResponseError, message| {
            let result = result.clone().with_error_code(error.code());
            result.with_error_message(Some(StrBytes::from_static_str(message)))
        };
        match credentials {
            _ if count > 1 => {
                failed(ResponseError::DuplicateResource, "the request names this user more than once")
            }
            None => failed(ResponseError::ResourceNotFound, "there is no such user"),
            Some(credentials) => {
                let infos = credentials.iter().map(|one| {
                    CredentialInfo::default()
                        .with_mechanism(one.hash.code())
                        .with_iterations(i32::try_from(one.iterations).unwrap_or(i32::MAX))
                });
                result.with_credential_infos(infos.collect())
            }
        }
    });
    DescribeUserScramCredentialsResponse::default().with_results(results.collect())
}

#[cfg(test)]
mod tests {
    use helix_platform::security::login::scram::{ScramCredential, ScramHash};
    use kafka_protocol::messages::describe_user_scram_credentials_request::UserName;

    use super::*;

    #[test]
    fn each_named_user_gets_one_result_and_no_name_means_all() {
        let credential = ScramCredential::of_password(ScramHash::Sha512, "p", vec![1; 24], 4096);
        let known = StoredUsers::from_iter([("alice".to_owned(), vec![credential])]);
        let codes = |names: &[&'static str]| {
            let user = |name: &&'static str| UserName::default().with_name(StrBytes::from_static_str(name));
            let users = Some(names.iter().map(user).collect());
            let answer = describe(DescribeUserScramCredentialsRequest::default().with_users(users), &known);
            assert_eq!(answer.error_code, 0);
            let result =
                |one: &DescribeUserScramCredentialsResult| (one.error_code, one.credential_infos.len());
            answer.results.iter().map(result).collect::<Vec<_>>()
        };
        assert_eq!(codes(&[]), [(0, 1)]);
        assert_eq!(codes(&["alice", "bob", "carol", "bob"]), [(0, 1), (92, 0), (91, 0)]);
    }
}
