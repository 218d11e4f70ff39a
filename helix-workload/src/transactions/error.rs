//! Why a request failed, and what that means for the transaction.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::ApiKey;

/// A request failed, in spite of retries.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{api:?} failed: {reason}")]
pub struct RequestError {
    /// The request.
    pub api: ApiKey,
    /// The broker's error; `None` if the time for retries ran out.
    pub refusal: Option<ResponseError>,
    /// Whether an attempt may have taken effect all the same.
    pub in_doubt: bool,
    /// The last error, in words.
    pub reason: String,
}

/// A call of a [`Producer`](super::Producer) failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TransactionError {
    /// A newer producer has the id, or the transaction timed out. The transaction is not committed.
    #[error("the producer is fenced, so initialise a new one: {0}")]
    Fenced(RequestError),
    /// The transaction is not committed and can only be aborted.
    #[error("the transaction has to be aborted: {0}")]
    MustAbort(RequestError),
    /// The call may have taken effect or not.
    #[error("the outcome is unknown, so repeat the call or initialise a new producer: {0}")]
    UnknownOutcome(RequestError),
    /// The coordinator returned an error that a correct producer should not get.
    #[error("the producer can't go on, so initialise a new one: {0}")]
    Fatal(RequestError),
}

impl TransactionError {
    /// The request that failed.
    pub fn request(&self) -> &RequestError {
        let (Self::Fenced(error) | Self::MustAbort(error) | Self::UnknownOutcome(error) | Self::Fatal(error)) =
            self;
        error
    }

    /// The error of a request that adds something to a transaction.
    pub(super) fn of_write(error: RequestError) -> Self {
        // A leader can't tell a timeout from a newer producer. The abort finds out which it was.
        let ask_coordinator =
            error.api == ApiKey::Produce && error.refusal != Some(ResponseError::ProducerFenced);
        if is_fencing(&error) && !ask_coordinator { Self::Fenced(error) } else { Self::MustAbort(error) }
    }

    /// The error of EndTxn or InitProducerId.
    pub(super) fn of_decision(error: RequestError) -> Self {
        match error.refusal {
            // A refusal says nothing about an earlier attempt whose response was lost.
            _ if error.in_doubt => Self::UnknownOutcome(error),
            None => Self::UnknownOutcome(error),
            _ if is_fencing(&error) => Self::Fenced(error),
            Some(ResponseError::TransactionAbortable) => Self::MustAbort(error),
            Some(_) => Self::Fatal(error),
        }
    }
}

fn is_fencing(error: &RequestError) -> bool {
    use ResponseError::{InvalidProducerEpoch, InvalidProducerIdMapping, ProducerFenced};
    matches!(error.refusal, Some(ProducerFenced | InvalidProducerEpoch | InvalidProducerIdMapping))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refused(api: ApiKey, refusal: ResponseError, in_doubt: bool) -> RequestError {
        RequestError { api, refusal: Some(refusal), in_doubt, reason: String::new() }
    }

    #[test]
    fn a_commit_that_is_fenced_after_a_lost_response_may_have_succeeded() {
        let fenced = |in_doubt| refused(ApiKey::EndTxn, ResponseError::ProducerFenced, in_doubt);
        assert!(matches!(TransactionError::of_decision(fenced(false)), TransactionError::Fenced(_)));
        assert!(matches!(TransactionError::of_decision(fenced(true)), TransactionError::UnknownOutcome(_)));
    }

    #[test]
    fn an_old_epoch_is_final_only_at_the_coordinator() {
        let error =
            |api| TransactionError::of_write(refused(api, ResponseError::InvalidProducerEpoch, false));
        assert!(matches!(error(ApiKey::Produce), TransactionError::MustAbort(_)));
        assert!(matches!(error(ApiKey::AddPartitionsToTxn), TransactionError::Fenced(_)));
    }
}
