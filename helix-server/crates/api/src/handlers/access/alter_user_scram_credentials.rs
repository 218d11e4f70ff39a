//! AlterUserScramCredentials (key 51): creates, changes and deletes users. Clients send salted passwords, from
//! which the broker derives what it stores.

use std::collections::BTreeMap;

use helix_platform::ops::reports::mirror_fields::{is_tagged, tag_value};
use helix_platform::security::login::scram::{MAX_ITERATIONS, MIN_ITERATIONS, ScramCredential, ScramHash};
use helix_platform::security::login::users::IN_USERS_FILE;
use helix_platform::security::login::users::StoredUsers;
use helix_replication::controller::access::UserChange;
use helix_replication::controller::commands::BaseCommand;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::alter_user_scram_credentials_request::ScramCredentialUpsertion;
use kafka_protocol::messages::alter_user_scram_credentials_response::AlterUserScramCredentialsResult;
use kafka_protocol::messages::{AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse};
use kafka_protocol::protocol::StrBytes;
use tokio::time::Instant;

use super::create_acls::CHANGE_TIMEOUT;
use crate::handlers::configs::long_texts;
use crate::handlers::context::Context;
use crate::handlers::request::submit_valid::submit_valid;
use crate::handlers::response::errors::ApiError;

pub(crate) async fn handle(
    context: &mut Context,
    request: AlterUserScramCredentialsRequest,
) -> AlterUserScramCredentialsResponse {
    let broker = context.broker();
    let mut changes = changes(&request, &broker.image().access().users);
    let has_keys = request.upsertions.iter().any(|it| is_tagged(&it.unknown_tagged_fields));
    for (name, change) in &mut changes {
        if has_keys && !context.may_copy_keys() {
            let text = "only a member of super.users who has logged in restores users";
            *change = Err(ApiError::new(ResponseError::ClusterAuthorizationFailed, text));
        }
        if let Some(reason) = in_users_file(context, name) {
            *change = Err(ApiError::new(ResponseError::UnacceptableCredential, reason));
        }
    }
    let names: Vec<StrBytes> = changes.keys().cloned().collect();
    let submit = |changes: Vec<UserChange>| {
        let commands = changes.into_iter().map(BaseCommand::AlterUser);
        broker.controller().submit_all(commands, Instant::now() + CHANGE_TIMEOUT)
    };
    let outcomes = submit_valid(changes.into_values(), submit).await;
    let results = names.into_iter().zip(outcomes).map(|(user, outcome)| {
        let result = AlterUserScramCredentialsResult::default().with_user(user).with_error_message(None);
        match outcome {
            Ok(_) => result,
            Err(error) => result.with_error_code(error.code).with_error_message(error.text()),
        }
    });
    AlterUserScramCredentialsResponse::default().with_results(results.collect())
}

/// Why a change of this user would have no effect on this node, if it would have none.
pub(super) fn in_users_file(context: &Context, name: &str) -> Option<String> {
    context.services.users.users().is_in_file(name).then(|| {
        format!(
            "{IN_USERS_FILE} on node {}, and wins over what the cluster stores: change the user's lines in \
             helix.users.file on every node, or remove them and try again",
            context.broker().node()
        )
    })
}

/// The change of each user that the request names.
fn changes(
    request: &AlterUserScramCredentialsRequest,
    known: &StoredUsers,
) -> BTreeMap<StrBytes, Result<UserChange, ApiError>> {
    let mut changes: BTreeMap<StrBytes, Result<UserChange, ApiError>> = BTreeMap::new();
    let deletions = request.deletions.iter().map(|one| (&one.name, one.mechanism, None));
    let upsertions = request.upsertions.iter().map(|one| (&one.name, one.mechanism, Some(one)));
    for (name, mechanism, upsertion) in deletions.chain(upsertions) {
        let change = changes.entry(name.clone()).or_insert_with(|| {
            Ok(UserChange { name: name.to_string(), removed: Vec::new(), set: Vec::new() })
        });
        if let Ok(so_far) = change
            && let Err(error) = add(so_far, mechanism, upsertion, known)
        {
            *change = Err(error);
        }
    }
    changes
}

fn add(
    change: &mut UserChange,
    mechanism: i8,
    upsertion: Option<&ScramCredentialUpsertion>,
    known: &StoredUsers,
) -> Result<(), ApiError> {
    let hash = hash_of(mechanism)
        .ok_or_else(|| ApiError::new(ResponseError::UnsupportedSaslMechanism, "Unknown SCRAM mechanism"))?;
    if change.name.is_empty() {
        return Err(ApiError::new(ResponseError::UnacceptableCredential, "Username must not be empty"));
    }
    if change.removed.contains(&hash) || change.set.iter().any(|one| one.hash == hash) {
        let text = "A user credential cannot be altered twice in the same request";
        return Err(ApiError::new(ResponseError::DuplicateResource, text));
    }
    let Some(upsertion) = upsertion else {
        let exists = known.get(&change.name).is_some_and(|all| all.iter().any(|one| one.hash == hash));
        change.removed.push(hash);
        let missing = || {
            ApiError::new(
                ResponseError::ResourceNotFound,
                "Attempt to delete a user credential that does not exist",
            )
        };
        return if exists { Ok(()) } else { Err(missing()) };
    };
    long_texts::check("name of the user", &change.name)?;
    let saved = tag_value::<ScramCredential>(&upsertion.unknown_tagged_fields);
    if let Some(saved) =
        saved.filter(|it| it.hash == hash && it.is_whole() && it.iterations >= MIN_ITERATIONS)
    {
        change.set.push(saved);
        return Ok(());
    }
    let iterations = u32::try_from(upsertion.iterations).unwrap_or(0);
    let unacceptable = |text: &str| Err(ApiError::new(ResponseError::UnacceptableCredential, text));
    if iterations < MIN_ITERATIONS {
        return unacceptable("Too few iterations");
    }
    if iterations > MAX_ITERATIONS {
        return unacceptable("Too many iterations");
    }
    if upsertion.salt.is_empty() || upsertion.salted_password.is_empty() {
        return unacceptable("Salt and password must not be empty");
    }
    let (salted, salt) = (&upsertion.salted_password, upsertion.salt.to_vec());
    change.set.push(ScramCredential::of_salted(hash, salted, salt, iterations));
    Ok(())
}

/// The mechanism that has this number in Kafka's requests.
pub(crate) fn hash_of(mechanism: i8) -> Option<ScramHash> {
    ScramHash::ALL.into_iter().find(|hash| hash.code() == mechanism)
}
