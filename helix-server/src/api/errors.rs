//! The only mapping from Helix's errors to Kafka's codes and to the messages that clients show.

use kafka_protocol::ResponseError;
use kafka_protocol::protocol::StrBytes;

use super::long_texts::Listing;
use crate::broker::controller::SubmitError;
use crate::coordinator::CoordinatorError;
use crate::coordinator::groups::call::GroupError;
use crate::coordinator::transactions::call::TransactionError;
use crate::partition::append_request::AppendError;
use crate::partition::log_start_request::DeleteRecordsError;
use crate::partition::transactions::TransactionRefusal;
use crate::pattern::PatternError;
use crate::secrets;

/// Kafka's code for success.
pub(crate) const NONE: i16 = 0;

/// An error in a response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ApiError {
    pub(crate) code: i16,
    pub(crate) message: Option<String>,
}

impl ApiError {
    pub(crate) fn new(error: ResponseError, message: impl Into<String>) -> Self {
        Self { code: error.code(), message: Some(message.into()) }
    }

    /// The message for a response. It may quote a long name, or an address with a password.
    pub(crate) fn text(&self) -> Option<StrBytes> {
        self.message.as_deref().map(|message| Listing::Cut.text(&secrets::without_user_info(message)))
    }
}

/// The error for requests about ACLs, as from a Kafka broker without an authorizer.
pub(crate) fn no_authorizer() -> ApiError {
    ApiError::new(
        ResponseError::SecurityDisabled,
        "this broker has no authorizer: every client may do anything",
    )
}

impl From<&AppendError> for ApiError {
    fn from(error: &AppendError) -> Self {
        let code = match error {
            AppendError::NotLeader => ResponseError::NotLeaderOrFollower.code(),
            AppendError::UnknownPartition => ResponseError::UnknownTopicOrPartition.code(),
            AppendError::UnknownTopicId => ResponseError::UnknownTopicId.code(),
            AppendError::InternalTopic => ResponseError::InvalidTopicException.code(),
            AppendError::Batch(batch) => batch.kafka_error().code(),
            AppendError::Sequence(sequence) => sequence.code(),
            // The only code that every client retries without a metadata storm and takes to mean that nothing
            // was appended.
            AppendError::Overloaded
            | AppendError::NotEnoughReplicas { .. }
            | AppendError::ReadOnlyMirror
            | AppendError::SchemasUnchecked
            | AppendError::Transaction(TransactionRefusal::Unconfirmed) => {
                ResponseError::NotEnoughReplicas.code()
            }
            AppendError::DiskFull => ResponseError::KafkaStorageError.code(),
            AppendError::Timeout => ResponseError::RequestTimedOut.code(),
            AppendError::InvalidRequiredAcks | AppendError::TransactionNeedsAllAcks => {
                ResponseError::InvalidRequiredAcks.code()
            }
            AppendError::NotAuthorized => ResponseError::TopicAuthorizationFailed.code(),
            AppendError::TransactionNotAuthorized => ResponseError::TransactionalIdAuthorizationFailed.code(),
            AppendError::Transaction(TransactionRefusal::UnknownProducer) => {
                ResponseError::InvalidProducerIdMapping.code()
            }
            AppendError::Transaction(TransactionRefusal::EmptyId) => ResponseError::InvalidRequest.code(),
            AppendError::Transaction(_) => ResponseError::InvalidTxnState.code(),
        };
        Self { code, message: Some(error.to_string()) }
    }
}

impl From<&DeleteRecordsError> for ResponseError {
    fn from(error: &DeleteRecordsError) -> Self {
        match error {
            DeleteRecordsError::InternalTopic => Self::InvalidTopicException,
            DeleteRecordsError::Policy => Self::PolicyViolation,
            DeleteRecordsError::UnknownPartition => Self::UnknownTopicOrPartition,
            DeleteRecordsError::NotLeader => Self::NotLeaderOrFollower,
            DeleteRecordsError::OutOfRange => Self::OffsetOutOfRange,
            DeleteRecordsError::Timeout { .. } => Self::RequestTimedOut,
        }
    }
}

impl From<&SubmitError> for ApiError {
    fn from(error: &SubmitError) -> Self {
        let code = match error {
            SubmitError::Refused(refused) => refused.kafka_error().code(),
            SubmitError::Timeout => ResponseError::RequestTimedOut.code(),
            SubmitError::ShuttingDown => ResponseError::NotController.code(),
        };
        Self { code, message: Some(error.to_string()) }
    }
}

impl From<CoordinatorError> for ResponseError {
    fn from(error: CoordinatorError) -> Self {
        match error {
            CoordinatorError::NotCoordinator => Self::NotCoordinator,
            CoordinatorError::Loading => Self::CoordinatorLoadInProgress,
            CoordinatorError::NotAvailable => Self::CoordinatorNotAvailable,
        }
    }
}

/// The code for a refused request of a transaction. `None` if the connection must be closed instead.
pub(super) fn of_transaction(error: TransactionError, knows_fenced: bool) -> Option<ResponseError> {
    Some(match error {
        TransactionError::UnknownProducer => ResponseError::InvalidProducerIdMapping,
        TransactionError::Fenced if knows_fenced => ResponseError::ProducerFenced,
        TransactionError::Fenced => ResponseError::InvalidProducerEpoch,
        TransactionError::InvalidState => ResponseError::InvalidTxnState,
        TransactionError::Concurrent => ResponseError::ConcurrentTransactions,
        TransactionError::Coordinator(error) => error.into(),
        TransactionError::OutdatedConnection => return None,
    })
}

impl From<PatternError> for ResponseError {
    fn from(error: PatternError) -> Self {
        // Clients repeat the request on the first code, and give up on the second.
        if error == PatternError::Busy {
            Self::CoordinatorLoadInProgress
        } else {
            Self::InvalidRegularExpression
        }
    }
}

impl From<&GroupError> for ResponseError {
    fn from(error: &GroupError) -> Self {
        match error {
            GroupError::InvalidGroupId => Self::InvalidGroupId,
            GroupError::InvalidSessionTimeout => Self::InvalidSessionTimeout,
            GroupError::UnknownMemberId => Self::UnknownMemberId,
            GroupError::IllegalGeneration => Self::IllegalGeneration,
            GroupError::RebalanceInProgress => Self::RebalanceInProgress,
            // Kafka refuses to let members join a group of another type with this code.
            GroupError::InconsistentGroupProtocol | GroupError::LaterRelease => {
                Self::InconsistentGroupProtocol
            }
            GroupError::MemberIdRequired => Self::MemberIdRequired,
            GroupError::FencedInstanceId => Self::FencedInstanceId,
            GroupError::GroupMaxSizeReached | GroupError::NoRoom { is_final: true, .. } => {
                Self::GroupMaxSizeReached
            }
            GroupError::TopicDeleted => Self::UnknownTopicOrPartition,
            GroupError::NonEmptyGroup => Self::NonEmptyGroup,
            GroupError::GroupIdNotFound
            | GroupError::ClassicGroup
            | GroupError::OtherType(_)
            | GroupError::NotConverted(_) => Self::GroupIdNotFound,
            GroupError::FencedMemberEpoch => Self::FencedMemberEpoch,
            GroupError::StaleMemberEpoch => Self::StaleMemberEpoch,
            GroupError::UnreleasedInstanceId => Self::UnreleasedInstanceId,
            GroupError::GroupSubscribedToTopic => Self::GroupSubscribedToTopic,
            GroupError::OffsetMetadataTooLarge => Self::OffsetMetadataTooLarge,
            GroupError::InvalidRequest
            | GroupError::SubscriptionTooLarge
            | GroupError::TooManyMatches
            | GroupError::TooManyProtocols { .. } => Self::InvalidRequest,
            // As in Kafka since 4.0. Older versions return INVALID_COMMIT_OFFSET_SIZE.
            GroupError::TooLarge(_) => Self::UnknownServerError,
            // Clients repeat the request on the same connection.
            GroupError::MaybeLate => Self::CoordinatorLoadInProgress,
            // Nothing was stored. On this code, clients look up the coordinator and retry.
            GroupError::NotStored(_)
            | GroupError::OutdatedConnection
            | GroupError::NoRoom { is_final: false, .. } => Self::CoordinatorNotAvailable,
        }
    }
}

impl From<&GroupError> for ApiError {
    fn from(error: &GroupError) -> Self {
        Self::new(error.into(), error.to_string())
    }
}

impl From<CoordinatorError> for ApiError {
    fn from(error: CoordinatorError) -> Self {
        Self::new(error.into(), error.to_string())
    }
}
