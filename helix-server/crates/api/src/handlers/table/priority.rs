//! Which requests go first. All others take turns, and so does a new API unless it is listed here.

use kafka_protocol::messages::ApiKey;

/// Whether requests to this API carry records, or keep a connection, a group or a transaction alive.
pub(crate) const fn goes_first(api: ApiKey) -> bool {
    use ApiKey::{
        AddOffsetsToTxn, AddPartitionsToTxn, ApiVersions, ConsumerGroupHeartbeat, EndTxn, Fetch,
        FindCoordinator, Heartbeat, InitProducerId, JoinGroup, LeaveGroup, OffsetCommit, Produce,
        SaslAuthenticate, SaslHandshake, ShareAcknowledge, ShareFetch, ShareGroupHeartbeat, SyncGroup,
        TxnOffsetCommit, WriteTxnMarkers,
    };
    matches!(api, Produce | Fetch | ShareFetch | ShareAcknowledge)
        || matches!(api, ApiVersions | SaslHandshake | SaslAuthenticate)
        || matches!(api, FindCoordinator | JoinGroup | SyncGroup | Heartbeat | LeaveGroup | OffsetCommit)
        || matches!(api, ConsumerGroupHeartbeat | ShareGroupHeartbeat)
        || matches!(api, InitProducerId | AddPartitionsToTxn | AddOffsetsToTxn | TxnOffsetCommit)
        || matches!(api, EndTxn | WriteTxnMarkers)
}

/// Whether later records of the same connection wait until a request to this API is handled. Otherwise they
/// would overtake it, and DeleteRecords could delete them. Producers ask for Metadata between their records.
pub(crate) const fn holds_back_records(api: ApiKey) -> bool {
    !goes_first(api) && !matches!(api, ApiKey::Metadata)
}
