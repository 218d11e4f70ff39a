//! What a connection may do on a listener with logins: until the client has logged in, nothing else.

use std::sync::Arc;
use std::time::Duration;

use helix_platform::security::login::users::ProvenUser;
use helix_platform::security::login::{Login, Mechanism};
use helix_platform::security::principal::Principal;
use kafka_protocol::messages::ApiKey;
use tokio::time::Instant;

/// A token can name an end that no clock can hold.
const LONGEST: Duration = Duration::from_secs(100 * 365 * 86_400);

/// The state of a connection.
#[derive(Debug)]
pub(super) enum Authentication {
    /// The listener has no logins.
    NotNeeded,
    /// The client has to choose a mechanism first.
    Waiting,
    /// The client is logging in.
    LoggingIn {
        login: Login,
        /// Messages come without a request header, because the client has chosen the mechanism with version
        /// 0.
        raw: bool,
        /// Who the client was before, if it logs in again.
        before: Option<Principal>,
    },
    /// The client has logged in.
    LoggedIn { mechanism: Mechanism, proof: Proof, ends: Option<Instant> },
}

/// How a client has shown who it is.
#[derive(Debug)]
pub(super) enum Proof {
    Password(Arc<ProvenUser>),
    Token(Principal),
}

impl Proof {
    pub(super) fn principal(&self) -> &Principal {
        match self {
            Self::Password(user) => &user.principal,
            Self::Token(principal) => principal,
        }
    }
}

/// A client may not use another mechanism or become another user when it logs in again.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Changed;

impl Authentication {
    /// The state of a new connection.
    pub(super) fn new(mechanisms: &[Mechanism]) -> Self {
        if mechanisms.is_empty() { Self::NotNeeded } else { Self::Waiting }
    }

    /// Whether the client may send any request.
    pub(super) fn is_complete(&self, now: Instant) -> bool {
        match self {
            Self::NotNeeded => true,
            Self::LoggedIn { ends, .. } => ends.is_none_or(|ends| now < ends),
            Self::Waiting | Self::LoggingIn { .. } => false,
        }
    }

    /// How long the login still counts, if that is limited.
    pub(super) fn lifetime(&self, now: Instant) -> Option<Duration> {
        self.ends().map(|ends| ends.saturating_duration_since(now))
    }

    /// When the login stops counting, if it does.
    pub(super) fn ends(&self) -> Option<Instant> {
        match self {
            Self::LoggedIn { ends, .. } => *ends,
            _ => None,
        }
    }

    /// The user, if a password was the proof.
    pub(super) fn user_with_password(&self) -> Option<&Arc<ProvenUser>> {
        match self {
            Self::LoggedIn { proof: Proof::Password(user), .. } => Some(user),
            _ => None,
        }
    }

    /// Whether the client may send this request before it has logged in.
    pub(super) fn is_part_of_login(api: ApiKey) -> bool {
        matches!(api, ApiKey::ApiVersions | ApiKey::SaslHandshake | ApiKey::SaslAuthenticate)
    }

    /// Whether a request to choose a mechanism begins a login. Without a limit for sessions, a client logs in
    /// once.
    pub(super) fn takes_mechanism(&self) -> bool {
        matches!(self, Self::Waiting | Self::LoggedIn { ends: Some(_), .. })
    }

    /// Begins a login.
    ///
    /// # Errors
    /// If the client logs in again with another mechanism.
    pub(super) fn begin(&mut self, chosen: Mechanism, raw: bool) -> Result<(), Changed> {
        let before = match self {
            Self::LoggedIn { mechanism, .. } if *mechanism != chosen => return Err(Changed),
            Self::LoggedIn { proof, .. } => Some(proof.principal().clone()),
            _ => None,
        };
        *self = Self::LoggingIn { login: Login::new(chosen), raw, before };
        Ok(())
    }

    /// Completes the login. `lifetime` is that of the session, if it is limited.
    ///
    /// # Errors
    /// If the client was another user before.
    pub(super) fn complete(
        &mut self,
        proof: Proof,
        now: Instant,
        lifetime: Option<Duration>,
    ) -> Result<(), Changed> {
        let Self::LoggingIn { login, before, .. } = self else { return Err(Changed) };
        if before.as_ref().is_some_and(|before| before != proof.principal()) {
            return Err(Changed);
        }
        let (mechanism, ends) = (login.mechanism(), lifetime.map(|lifetime| now + lifetime.min(LONGEST)));
        *self = Self::LoggedIn { mechanism, proof, ends };
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use helix_platform::security::login::scram::ScramHash;

    use super::*;

    const SCRAM: Mechanism = Mechanism::Scram(ScramHash::Sha512);
    const HOUR: Duration = Duration::from_secs(3600);

    fn logged_in(lifetime: Option<Duration>, now: Instant) -> Authentication {
        let mut state = Authentication::new(&[SCRAM]);
        assert!(!state.is_complete(now) && state.takes_mechanism());
        state.begin(SCRAM, false).unwrap();
        assert!(!state.is_complete(now) && !state.takes_mechanism());
        state.complete(Proof::Token(Principal::user("alice")), now, lifetime).unwrap();
        state
    }

    #[test]
    fn an_ended_session_allows_only_a_new_login_of_the_same_user() {
        let now = Instant::now();
        let mut state = logged_in(Some(HOUR), now);
        assert!(state.is_complete(now) && !state.is_complete(now + HOUR));
        assert_eq!(state.begin(Mechanism::Plain, false), Err(Changed));
        state.begin(SCRAM, false).unwrap();
        assert_eq!(state.complete(Proof::Token(Principal::user("bob")), now, None), Err(Changed));
        state.complete(Proof::Token(Principal::user("alice")), now + HOUR, Some(HOUR)).unwrap();
        assert!(state.is_complete(now + HOUR));
    }

    #[test]
    fn a_session_without_a_limit_never_ends() {
        let now = Instant::now();
        let state = logged_in(None, now);
        assert!(state.is_complete(now + 1000 * HOUR) && !state.takes_mechanism());
        assert!(Authentication::new(&[]).is_complete(now));
        assert!(logged_in(Some(Duration::MAX), now).is_complete(now + 1000 * HOUR));
    }
}
