//! The response of the node that leads group 0 to a command that another node has sent it.

use helix_platform::versioned::{self, VersionedError};
use helix_raft::Index;
use serde::{Deserialize, Serialize};

use super::{CommandError, CommandOutcome, CommandResult};

/// The response of a node to which a command was sent.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Proposed {
    /// Committed and applied at this index, or refused before it was appended (index 0).
    Applied {
        /// Index of the command in the log of group 0.
        index: Index,
        /// Its result.
        result: CommandResult,
    },
    /// The node does not lead group 0 (any more). It is unknown whether the command was appended.
    NotLeader,
}

/// The version byte of responses whose errors any release can read.
const WITH_READABLE_ERRORS: u8 = 2;

/// An applied command with a [`SentError`]; `None` stands for [`Proposed::NotLeader`].
type Sent = Option<(Index, Result<CommandOutcome, SentError>)>;

/// An error in a form that also releases understand that do not know it.
#[derive(Serialize, Deserialize)]
struct SentError {
    code: i16,
    text: String,
    /// The encoded [`CommandError`].
    exact: Vec<u8>,
}

impl SentError {
    fn of(error: &CommandError) -> Self {
        Self { code: error.kafka_error().code(), text: error.to_string(), exact: versioned::encode(error) }
    }

    fn read(self) -> CommandError {
        let Self { code, text, exact } = self;
        versioned::decode(&exact).unwrap_or(CommandError::OfLaterRelease { code, text })
    }
}

impl Proposed {
    /// Encodes the response.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let sent: Sent = match self {
            Self::Applied { index, result } => Some((*index, result.clone().map_err(|e| SentError::of(&e)))),
            Self::NotLeader => None,
        };
        versioned::encode_as(WITH_READABLE_ERRORS, &sent)
    }

    /// Decodes the response of any release.
    ///
    /// # Errors
    /// If the bytes are damaged.
    pub fn decode(bytes: &[u8]) -> Result<Self, VersionedError> {
        match versioned::split(bytes)? {
            (WITH_READABLE_ERRORS, rest) => Ok(match versioned::decode_rest::<Sent>(rest)? {
                Some((index, result)) => Self::Applied { index, result: result.map_err(SentError::read) },
                None => Self::NotLeader,
            }),
            // 0.4.0 responds like this while its own connection to the caller is just coming up.
            _ => versioned::decode(bytes),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn responses_survive_encoding_for_every_release() {
        let refused = Proposed::Applied { index: Index(7), result: Err(CommandError::UnknownTopic) };
        for response in [refused, Proposed::NotLeader] {
            for bytes in [response.encode(), versioned::encode(&response)] {
                assert_eq!(Proposed::decode(&bytes).unwrap(), response);
            }
        }
    }

    #[test]
    fn an_error_of_a_later_release_keeps_its_code_and_text() {
        let error = SentError { code: 58, text: "not today".to_owned(), exact: vec![1, 200, 1] };
        let sent: Sent = Some((Index(3), Err(error)));
        let read = Proposed::decode(&versioned::encode_as(WITH_READABLE_ERRORS, &sent)).unwrap();
        let Proposed::Applied { result: Err(error), .. } = read else { panic!("{read:?}") };
        assert_eq!((error.kafka_error().code(), error.to_string()), (58, "not today".to_owned()));
    }
}
