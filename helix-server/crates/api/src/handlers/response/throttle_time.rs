//! Tells clients how long they are held back. Handlers know nothing of that, so the number is put into the
//! encoded response.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::ApiKey;

use crate::handlers::request::{Outcome, Response};
use crate::handlers::table::{ThrottleTime, served};

/// Puts the time into a response, if the response has a place for it.
pub(crate) fn announce(outcome: Outcome, api: ApiKey, version: i16, wait: Duration) -> Outcome {
    let Outcome::Response(response) = outcome else { return outcome };
    let header_bytes = if api.response_header_version(version) >= 1 { 5 } else { 4 };
    let Response { mut chunks, permit } = response;
    if let Some(ThrottleTime::First(since)) = served(api as i16).map(|served| served.throttle_time)
        && version >= since
    {
        let millis = i32::try_from(wait.as_millis()).unwrap_or(i32::MAX);
        overwrite(&mut chunks, header_bytes, millis.to_be_bytes());
    }
    Outcome::Response(Response { chunks, permit })
}

/// Writes four bytes at `position`. They lie in one chunk: handlers begin a body with more than that.
fn overwrite(chunks: &mut [Bytes], position: usize, bytes: [u8; 4]) {
    let mut position = position;
    for chunk in chunks {
        if position < chunk.len() {
            let whole = std::mem::take(chunk);
            let mut changed = whole.try_into_mut().unwrap_or_else(|shared| BytesMut::from(&shared[..]));
            if let Some(place) = changed.get_mut(position..position + 4) {
                place.copy_from_slice(&bytes);
            }
            *chunk = changed.freeze();
            return;
        }
        position -= chunk.len();
    }
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::*;
    use kafka_protocol::protocol::Encodable;

    use super::*;
    use crate::handlers::request::Reply;
    use crate::handlers::table::SERVED;

    const MILLIS: i32 = 1234;

    fn bytes(outcome: Outcome) -> Vec<u8> {
        let Outcome::Response(response) = outcome else { panic!("no response") };
        response.chunks.concat()
    }

    /// Checks an API's row against the encoder. `told` is its default response with the time, if it has one.
    fn check<T: Default + Encodable>(api: ApiKey, told: Option<T>) -> ApiKey {
        let served = served(api as i16).unwrap();
        assert_eq!(served.throttle_time == ThrottleTime::Absent, told.is_none(), "{api:?}");
        for version in served.min..=served.max {
            let encode = |response: &T| Reply::new(api, version, 7).whole(response);
            let is_first = |told: &&T| {
                let mut body = Vec::new();
                told.encode(&mut body, version).is_ok() && body.starts_with(&MILLIS.to_be_bytes())
            };
            let expected = bytes(encode(told.as_ref().filter(is_first).unwrap_or(&T::default())));
            let announced =
                announce(encode(&T::default()), api, version, Duration::from_millis(MILLIS as u64));
            assert_eq!(bytes(announced), expected, "{api:?} version {version}");
        }
        api
    }

    #[test]
    fn the_time_goes_into_its_own_field_or_nowhere_in_every_served_version() {
        macro_rules! with_time {
            ($($api:ident $response:ident),*) => {
                [$(check(ApiKey::$api, Some($response::default().with_throttle_time_ms(MILLIS)))),*]
            };
        }
        let with = with_time! {
            Produce ProduceResponse,
            Fetch FetchResponse,
            ListOffsets ListOffsetsResponse,
            Metadata MetadataResponse,
            OffsetCommit OffsetCommitResponse,
            OffsetFetch OffsetFetchResponse,
            FindCoordinator FindCoordinatorResponse,
            JoinGroup JoinGroupResponse,
            Heartbeat HeartbeatResponse,
            LeaveGroup LeaveGroupResponse,
            SyncGroup SyncGroupResponse,
            DescribeGroups DescribeGroupsResponse,
            ListGroups ListGroupsResponse,
            ApiVersions ApiVersionsResponse,
            CreateTopics CreateTopicsResponse,
            DeleteTopics DeleteTopicsResponse,
            DeleteRecords DeleteRecordsResponse,
            InitProducerId InitProducerIdResponse,
            OffsetForLeaderEpoch OffsetForLeaderEpochResponse,
            DescribeAcls DescribeAclsResponse,
            CreateAcls CreateAclsResponse,
            DeleteAcls DeleteAclsResponse,
            DescribeConfigs DescribeConfigsResponse,
            AlterConfigs AlterConfigsResponse,
            AlterReplicaLogDirs AlterReplicaLogDirsResponse,
            DescribeLogDirs DescribeLogDirsResponse,
            CreatePartitions CreatePartitionsResponse,
            DeleteGroups DeleteGroupsResponse,
            ElectLeaders ElectLeadersResponse,
            IncrementalAlterConfigs IncrementalAlterConfigsResponse,
            AlterPartitionReassignments AlterPartitionReassignmentsResponse,
            UnregisterBroker UnregisterBrokerResponse,
            ListPartitionReassignments ListPartitionReassignmentsResponse,
            OffsetDelete OffsetDeleteResponse,
            DescribeClientQuotas DescribeClientQuotasResponse,
            AlterClientQuotas AlterClientQuotasResponse,
            DescribeUserScramCredentials DescribeUserScramCredentialsResponse,
            AlterUserScramCredentials AlterUserScramCredentialsResponse,
            UpdateFeatures UpdateFeaturesResponse,
            DescribeCluster DescribeClusterResponse,
            DescribeProducers DescribeProducersResponse,
            DescribeTransactions DescribeTransactionsResponse,
            ListTransactions ListTransactionsResponse,
            AddPartitionsToTxn AddPartitionsToTxnResponse,
            AddOffsetsToTxn AddOffsetsToTxnResponse,
            EndTxn EndTxnResponse,
            TxnOffsetCommit TxnOffsetCommitResponse,
            ConsumerGroupHeartbeat ConsumerGroupHeartbeatResponse,
            ConsumerGroupDescribe ConsumerGroupDescribeResponse,
            ShareGroupHeartbeat ShareGroupHeartbeatResponse,
            ShareGroupDescribe ShareGroupDescribeResponse,
            ShareFetch ShareFetchResponse,
            ShareAcknowledge ShareAcknowledgeResponse,
            DescribeShareGroupOffsets DescribeShareGroupOffsetsResponse,
            AlterShareGroupOffsets AlterShareGroupOffsetsResponse,
            DeleteShareGroupOffsets DeleteShareGroupOffsetsResponse,
            ListConfigResources ListConfigResourcesResponse,
            DescribeTopicPartitions DescribeTopicPartitionsResponse
        };
        let without = [
            check::<SaslHandshakeResponse>(ApiKey::SaslHandshake, None),
            check::<SaslAuthenticateResponse>(ApiKey::SaslAuthenticate, None),
            check::<DescribeQuorumResponse>(ApiKey::DescribeQuorum, None),
            check::<WriteTxnMarkersResponse>(ApiKey::WriteTxnMarkers, None),
        ];
        for api in SERVED {
            assert!(with.contains(&api.key) || without.contains(&api.key), "add {:?} to this test", api.key);
        }
    }
}
