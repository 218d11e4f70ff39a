//! Why a request to a cluster failed, in words that say what to do next.

use kafka_protocol::ResponseError;
use kafka_protocol::protocol::StrBytes;
use thiserror::Error;

/// A request failed.
#[derive(Debug, Error)]
pub enum ClientError {
    /// The client's own settings are wrong, or something that they name does not exist.
    #[error("{0}")]
    Usage(String),
    /// There is no connection, so nothing was sent.
    #[error("can't connect to {address}: {reason}")]
    Connect {
        /// The broker.
        address: String,
        /// The reason, with a hint.
        reason: String,
    },
    /// The connection broke while a request was on its way. The broker may have carried it out.
    #[error("the connection to {address} broke: {reason}")]
    Broken {
        /// The broker.
        address: String,
        /// The reason, with a hint.
        reason: String,
    },
    /// A leader or coordinator is still missing after all attempts.
    #[error("{0}")]
    Unavailable(String),
    /// The cluster refuses.
    #[error("{message}")]
    Refused {
        /// Kafka's error.
        error: ResponseError,
        /// What was refused, and why.
        message: String,
    },
}

impl ClientError {
    /// An error of a response: what was refused, the code, and the broker's own explanation if it gives one.
    pub(crate) fn refused(what: &str, code: i16, explanation: Option<&StrBytes>) -> Self {
        let error = ResponseError::try_from_code(code).unwrap_or(ResponseError::UnknownServerError);
        let explanation = explanation.map(|text| text.as_str()).filter(|text| !text.is_empty());
        let reason = explanation.map_or_else(|| reason(error), str::to_owned);
        Self::Refused { error, message: format!("{what}: {reason}") }
    }

    /// Kafka's error, if the cluster has refused.
    pub(crate) const fn kafka_error(&self) -> Option<ResponseError> {
        match self {
            Self::Refused { error, .. } => Some(*error),
            _ => None,
        }
    }

    /// Whether the same request can succeed soon, and has certainly had no effect yet.
    pub(crate) fn is_retriable(&self) -> bool {
        use ResponseError::{
            CoordinatorLoadInProgress, CoordinatorNotAvailable, FencedLeaderEpoch, KafkaStorageError,
            LeaderNotAvailable, NotController, NotCoordinator, NotEnoughReplicas, NotLeaderOrFollower,
            OffsetNotAvailable, ReplicaNotAvailable, UnknownLeaderEpoch,
        };
        match self {
            Self::Connect { .. } => true,
            Self::Refused { error, .. } => matches!(
                error,
                CoordinatorLoadInProgress
                    | CoordinatorNotAvailable
                    | FencedLeaderEpoch
                    | KafkaStorageError
                    | LeaderNotAvailable
                    | NotController
                    | NotCoordinator
                    | NotEnoughReplicas
                    | NotLeaderOrFollower
                    | OffsetNotAvailable
                    | ReplicaNotAvailable
                    | UnknownLeaderEpoch
            ),
            Self::Usage(_) | Self::Unavailable(_) | Self::Broken { .. } => false,
        }
    }

    /// Whether a request that may be sent twice can succeed soon.
    pub(crate) fn is_retriable_if_idempotent(&self) -> bool {
        use ResponseError::{NotEnoughReplicasAfterAppend, RequestTimedOut, UnknownTopicOrPartition};
        match self {
            Self::Broken { .. } => true,
            // A broker may not know a new topic yet.
            Self::Refused {
                error: NotEnoughReplicasAfterAppend | RequestTimedOut | UnknownTopicOrPartition,
                ..
            } => true,
            _ => self.is_retriable(),
        }
    }
}

/// Fails if a response has an error code.
pub(crate) fn check(what: &str, code: i16, explanation: Option<&StrBytes>) -> Result<(), ClientError> {
    if code == 0 { Ok(()) } else { Err(ClientError::refused(what, code, explanation)) }
}

/// The meaning of an error for which the broker gives no explanation.
fn reason(error: ResponseError) -> String {
    let known = match error {
        ResponseError::TopicAuthorizationFailed => "you lack the right to do this with the topic",
        ResponseError::GroupAuthorizationFailed => "you lack the right to do this with the group",
        ResponseError::ClusterAuthorizationFailed => "you lack the right to do this with the cluster",
        ResponseError::TransactionalIdAuthorizationFailed => {
            "you lack the right to do this with the transactional id"
        }
        ResponseError::GroupSubscribedToTopic => {
            "the group has members that read this topic: stop them first"
        }
        ResponseError::CoordinatorNotAvailable => {
            "its coordinator is not available: start the nodes that are down, or free space on a full disk"
        }
        ResponseError::ConcurrentTransactions => {
            "it is ending, but a partition lacks its marker: start the nodes that are down"
        }
        ResponseError::UnknownTopicOrPartition => "there is no such topic or partition",
        ResponseError::TopicAlreadyExists => "the topic exists already",
        ResponseError::InvalidReplicationFactor => "there are not as many nodes as replicas",
        ResponseError::NonEmptyGroup => "the group has members: stop its consumers first",
        ResponseError::UnknownMemberId | ResponseError::IllegalGeneration => {
            "the group has members again: stop its consumers first"
        }
        ResponseError::InconsistentGroupProtocol => {
            "it is a share group, or its members don't assign partitions by `range`: use --share-group, stop them, or use another group"
        }
        ResponseError::GroupIdNotFound => "there is no such group",
        ResponseError::SecurityDisabled => "the cluster has no authorizer, so everyone may do everything",
        ResponseError::ResourceNotFound => "it does not exist",
        ResponseError::OffsetOutOfRange => "the partition has no such offset",
        ResponseError::LeaderNotAvailable => "the partition has no leader at the moment",
        ResponseError::MessageTooLarge => "the record is larger than max.message.bytes of the topic allows",
        ResponseError::KafkaStorageError => {
            "KAFKA_STORAGE_ERROR (56): a disk or the store is full, damaged or down; see `topics describe` and the leader's log"
        }
        ResponseError::PolicyViolation => {
            "POLICY_VIOLATION (44): the settings forbid it, as they do for a mirror or a compacted topic"
        }
        _ => return format!("the cluster answers {} ({})", constant(error), error.code()),
    };
    known.to_owned()
}

/// The error's name as Kafka's documentation writes it: `NON_EMPTY_GROUP`.
fn constant(error: ResponseError) -> String {
    if matches!(error, ResponseError::Unknown(_)) {
        return "an unknown error".to_owned();
    }
    let mut constant = String::new();
    for letter in error.to_string().chars() {
        if letter.is_uppercase() && !constant.is_empty() {
            constant.push('_');
        }
        constant.push(letter.to_ascii_uppercase());
    }
    constant
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_have_the_names_of_kafkas_documentation() {
        assert_eq!(constant(ResponseError::InvalidTxnState), "INVALID_TXN_STATE");
        let refused = |code, text: Option<&'static str>| {
            ClientError::refused("topic a", code, text.map(StrBytes::from_static_str).as_ref()).to_string()
        };
        assert_eq!(refused(48, None), "topic a: the cluster answers INVALID_TXN_STATE (48)");
        assert_eq!(refused(48, Some("the reason")), "topic a: the reason");
        assert_eq!(refused(3, Some("")), "topic a: there is no such topic or partition");
        assert_eq!(refused(999, None), "topic a: the cluster answers an unknown error (999)");
    }

    #[test]
    fn only_requests_without_effect_are_repeated_blindly() {
        let broken = ClientError::Broken { address: "a:1".to_owned(), reason: "closed".to_owned() };
        assert!(!broken.is_retriable() && broken.is_retriable_if_idempotent());
        assert!(ClientError::refused("", 6, None).is_retriable());
        assert!(!ClientError::refused("", 29, None).is_retriable_if_idempotent());
    }
}
