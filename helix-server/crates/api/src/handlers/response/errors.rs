//! Errors in responses: Kafka's codes, with the messages that clients show.

use helix_broker::broker::controller::SubmitError;
use helix_broker::coordinator::CoordinatorError;
use helix_broker::coordinator::groups::call::GroupError;
use helix_broker::coordinator::transactions::call::TransactionError;
use helix_platform::secrets;
use helix_replication::partition::append::request::AppendError;
use helix_replication::partition::transactions::TransactionRefusal;
use kafka_protocol::ResponseError;
use kafka_protocol::protocol::StrBytes;

use crate::handlers::configs::long_texts::Listing;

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

/// The code for a refused request of a transaction. `None` if the connection must be closed instead.
pub(crate) fn of_transaction(error: TransactionError, knows_fenced: bool) -> Option<ResponseError> {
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
