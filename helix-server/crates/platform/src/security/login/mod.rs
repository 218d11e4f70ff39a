//! SASL: its mechanisms and their users. This file has a login, as a state machine over the messages of the
//! client.

pub mod jwks;
pub mod oauth;
pub mod scram;
pub mod stand_in;
pub mod users;

use std::fmt;

use aws_lc_rs::rand;
use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD;

use self::scram::{ClientFirst, ScramExchange, ScramHash};
use self::users::Users;
use super::principal::Principal;

/// The longest first message of SCRAM. A connection keeps several copies of it before anything is proved.
const MAX_SCRAM_FIRST_BYTES: usize = 16 << 10;

/// How a client logs in.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Mechanism {
    /// With a salted password.
    Scram(ScramHash),
    /// With the password itself, over TLS only.
    Plain,
    /// With a token of an identity provider, over TLS only.
    OauthBearer,
}

impl Mechanism {
    /// All of them.
    pub const ALL: [Self; 4] =
        [Self::Scram(ScramHash::Sha256), Self::Scram(ScramHash::Sha512), Self::Plain, Self::OauthBearer];

    /// Its registered name.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Scram(hash) => hash.mechanism(),
            Self::Plain => "PLAIN",
            Self::OauthBearer => "OAUTHBEARER",
        }
    }

    /// The mechanism of that name.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|mechanism| mechanism.name() == name)
    }
}

/// The next message to the client.
#[derive(Debug, PartialEq, Eq)]
pub enum Progress {
    /// The client has to send another message.
    Continue(Vec<u8>),
    /// The client has proved to be this user.
    Done(Vec<u8>, Principal),
}

/// The client has not proved who it is. The reason is for the log; the client gets the same text for each.
#[derive(Debug, PartialEq, Eq)]
pub struct LoginError {
    /// The user that the client claims to be, if that is known.
    pub user: Option<String>,
    /// What went wrong.
    pub reason: String,
}

#[derive(Debug)]
enum Step {
    First,
    Scram {
        user: String,
        exchange: ScramExchange,
    },
    /// The client has got the challenge of a stand-in. Whatever it answers is refused.
    StandIn {
        user: String,
    },
    Ended,
}

/// A login in progress.
#[derive(Debug)]
pub struct Login {
    mechanism: Mechanism,
    step: Step,
}

impl Login {
    /// Begins a login.
    #[must_use]
    pub const fn new(mechanism: Mechanism) -> Self {
        Self { mechanism, step: Step::First }
    }

    /// The mechanism.
    #[must_use]
    pub const fn mechanism(&self) -> Mechanism {
        self.mechanism
    }

    /// Whether the next message costs milliseconds of processor time.
    #[must_use]
    pub fn is_expensive(&self) -> bool {
        self.mechanism == Mechanism::Plain
    }

    /// Takes the next message of the client.
    ///
    /// # Errors
    /// If it is malformed, or the credentials are wrong. The login has ended then.
    pub fn take(&mut self, message: &[u8], users: &Users) -> Result<Progress, LoginError> {
        match (std::mem::replace(&mut self.step, Step::Ended), self.mechanism) {
            (Step::First, Mechanism::Plain) => plain(message, users),
            (Step::First, Mechanism::OauthBearer) => Err(failed(None, &"tokens are checked elsewhere")),
            (Step::First, Mechanism::Scram(_)) if message.len() > MAX_SCRAM_FIRST_BYTES => {
                Err(failed(None, &"the first SCRAM message exceeds 16 KiB: use a shorter name"))
            }
            (Step::First, Mechanism::Scram(hash)) => {
                let first = ClientFirst::read(message).map_err(|error| failed(None, &error))?;
                let (step, answer) = challenge(first, hash, users);
                self.step = step;
                Ok(Progress::Continue(answer))
            }
            (Step::Scram { user, exchange }, _) => {
                // The client chooses how long an exchange takes.
                let challenged = exchange.credential();
                match exchange.finish(message) {
                    Err(error) => Err(failed(Some(user), &error)),
                    Ok(_) if users.credential(&user, challenged.hash) != Some(challenged) => {
                        Err(failed(Some(user), &"the user was changed or deleted during the login"))
                    }
                    Ok(answer) => Ok(Progress::Done(answer, Principal::user(&user))),
                }
            }
            (Step::StandIn { user }, _) => {
                let reason = match users.contains(&user) {
                    true => "the user has no password for this mechanism",
                    false => "no such user",
                };
                Err(failed(Some(user), &reason))
            }
            (Step::Ended, _) => Err(failed(None, &"the login has ended")),
        }
    }
}

/// Answers the first message of SCRAM.
fn challenge(first: ClientFirst, hash: ScramHash, users: &Users) -> (Step, Vec<u8>) {
    // Made for known users too, so that both take the same time.
    let stand_in = users.stand_in(&first.user, hash);
    match users.credential(&first.user, hash) {
        Some(credential) => {
            let (exchange, answer) = ScramExchange::begin(&first, credential.clone(), &nonce());
            (Step::Scram { user: first.user, exchange }, answer)
        }
        None => {
            let answer = first.challenge(&nonce(), &stand_in.salt, stand_in.iterations);
            (Step::StandIn { user: first.user }, answer.into_bytes())
        }
    }
}

fn failed(user: Option<String>, reason: &dyn fmt::Display) -> LoginError {
    LoginError { user, reason: reason.to_string() }
}

/// Random text of 24 characters.
fn nonce() -> String {
    let mut bytes = [0; 18];
    rand::fill(&mut bytes).expect("the system has random numbers");
    STANDARD_NO_PAD.encode(bytes)
}

/// `[authorization id] NUL user NUL password` (RFC 4616).
fn plain(message: &[u8], users: &Users) -> Result<Progress, LoginError> {
    let malformed = || failed(None, &"malformed PLAIN message");
    let text = std::str::from_utf8(message).map_err(|_| malformed())?;
    let parts: Vec<&str> = text.split('\0').collect();
    let [identity, user, password] = parts[..] else { return Err(malformed()) };
    if user.is_empty() || password.is_empty() {
        return Err(malformed());
    }
    let of_user = |reason: &str| failed(Some(user.to_owned()), &reason);
    if !identity.is_empty() && identity != user {
        return Err(of_user("other authorization ids are not supported"));
    }
    if users.has_password(user, password) {
        return Ok(Progress::Done(Vec::new(), Principal::user(user)));
    }
    Err(of_user(if users.contains(user) { "wrong password" } else { "no such user" }))
}

#[cfg(test)]
mod tests;
