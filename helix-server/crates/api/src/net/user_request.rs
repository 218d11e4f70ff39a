//! Answers requests that other nodes send in the name of users. Those nodes have checked who the users are;
//! what they may do is decided here, as for all clients.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use helix_platform::security::principal::Principal;
use helix_replication::cluster::user_calls::Caller;
use helix_replication::peers::ReceivePermit;
use helix_replication::peers::codec::user_call::UserRequest;
use kafka_protocol::messages::ApiKey;

use super::direct::DirectClient;
use crate::handlers::{Response, Services};

/// The requests that the console sends to other nodes, or a follower to its leader. No others are answered.
const ANSWERED: &[ApiKey] = &[
    ApiKey::Produce,
    ApiKey::Fetch,
    ApiKey::ListOffsets,
    ApiKey::OffsetCommit,
    ApiKey::OffsetFetch,
    ApiKey::DescribeGroups,
    ApiKey::ConsumerGroupDescribe,
    ApiKey::ShareGroupDescribe,
    ApiKey::AlterShareGroupOffsets,
    ApiKey::ListGroups,
    ApiKey::DeleteGroups,
    ApiKey::DescribeLogDirs,
    ApiKey::DescribeUserScramCredentials,
    ApiKey::DescribeConfigs,
    ApiKey::IncrementalAlterConfigs,
    ApiKey::DeleteRecords,
    ApiKey::OffsetForLeaderEpoch,
    ApiKey::DescribeProducers,
    ApiKey::WriteTxnMarkers,
];
/// No request may take longer, however long its sender waits.
const MAX_TIME: Duration = Duration::from_secs(25);
/// A longer response can't belong to such a request.
const MAX_RESPONSE_BYTES: usize = 32 << 20;

/// Answers a request of another node. `received` is the request's share of the memory for messages of nodes.
pub async fn answer(
    services: Arc<Services>,
    mut caller: Caller,
    request: UserRequest,
    body: Bytes,
    received: Option<ReceivePermit>,
) {
    let limit = Duration::from_millis(request.limit_ms.into()).min(MAX_TIME);
    let work = tokio::time::timeout(limit, respond(&services, request, body, received));
    let Some(response) = caller.while_waiting(work).await else { return };
    let response = response.unwrap_or_else(|_| Err("it takes too long".to_owned()));
    let body = response.as_ref().map(|response| response.chunks.concat().into()).map_err(Clone::clone);
    services.broker.parts.user_calls.respond(&caller, body);
}

fn answered(api_key: i16) -> Result<ApiKey, String> {
    let found = ANSWERED.iter().find(|api| **api as i16 == api_key);
    found.copied().ok_or_else(|| format!("it doesn't answer other nodes' requests to API {api_key}"))
}

async fn respond(
    services: &Arc<Services>,
    request: UserRequest,
    body: Bytes,
    received: Option<ReceivePermit>,
) -> Result<Response, String> {
    let UserRequest { user, host, client_id, api_key, version, .. } = request;
    let api = answered(api_key)?;
    let permit = services.broker.budgets().other_requests.acquire(body.len()).await;
    // Messages of other nodes, which this request may need, must not wait for it.
    drop(received);
    let client = DirectClient::of_user(Arc::clone(services), Principal::of_forwarded(&user), host, client_id);
    let response = client.call(api, version, body, vec![permit]).await.map_err(|error| error.to_string())?;
    if response.chunks.iter().map(Bytes::len).sum::<usize>() > MAX_RESPONSE_BYTES {
        return Err("its response is too long".to_owned());
    }
    Ok(response)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::handlers::table::SERVED;

    #[test]
    fn nodes_answer_only_what_the_console_and_followers_ask() {
        let answered: Vec<ApiKey> = SERVED.iter().filter_map(|api| answered(api.key as i16).ok()).collect();
        assert_eq!(answered.len(), ANSWERED.len(), "all of them are served");
        for api in [ApiKey::CreateTopics, ApiKey::AlterUserScramCredentials, ApiKey::CreateAcls] {
            assert!(!answered.contains(&api), "{api:?}");
        }
    }
}
