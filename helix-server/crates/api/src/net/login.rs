//! Carries the messages of a login between a connection and its state machine.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use helix_platform::security::login::{LoginError, Mechanism, Progress};
use helix_platform::security::principal::Principal;
use kafka_protocol::messages::ApiKey;
use tokio::io::AsyncRead;
use tokio::time::Instant;

use super::authentication::{Authentication, Proof};
use super::connection::{Connection, ConnectionError};
use crate::handlers::access::{sasl_authenticate, sasl_handshake};
use crate::handlers::{Outcome, PendingOutcome, Request, Response, Session};

impl<R: AsyncRead + Unpin> Connection<R> {
    /// Handles a request that belongs to a login. `None` if it doesn't.
    pub(super) async fn log_in(
        &mut self,
        request: &Request,
    ) -> Result<Option<PendingOutcome>, ConnectionError> {
        let malformed =
            |source| ConnectionError::Request { api: request.api_key, version: request.version, source };
        match (request.api_key, &self.authentication) {
            (ApiKey::SaslHandshake, state) if state.takes_mechanism() => {
                let enabled = &self.security.mechanisms;
                let (chosen, outcome) = sasl_handshake::choose(request, enabled).map_err(malformed)?;
                let raw = request.version == 0;
                let begun = chosen.is_some_and(|chosen| self.authentication.begin(chosen, raw).is_ok());
                self.closing = !begun;
                Ok(Some(Box::pin(std::future::ready(outcome))))
            }
            (ApiKey::SaslAuthenticate, Authentication::LoggingIn { login, .. }) => {
                let mechanism = login.mechanism().name();
                let message = sasl_authenticate::message(request).map_err(malformed)?;
                let outcome = match self.take_message(message).await {
                    Ok(answer) => {
                        let lifetime = self.authentication.lifetime(Instant::now());
                        // Zero stands for no limit.
                        let lifetime_ms = lifetime.map_or(0, |lifetime| lifetime.as_millis().max(1));
                        let lifetime_ms = i64::try_from(lifetime_ms).unwrap_or(i64::MAX);
                        return Ok(Some(Box::pin(std::future::ready(sasl_authenticate::proceed(
                            request,
                            answer,
                            lifetime_ms,
                        )))));
                    }
                    Err(()) => sasl_authenticate::refused(request, mechanism),
                };
                Ok(Some(self.delayed(outcome)))
            }
            _ => Ok(None),
        }
    }

    /// Handles a message without a request header. The answer has none either.
    pub(super) async fn log_in_raw(&mut self, message: Bytes) -> PendingOutcome {
        match self.take_message(message).await {
            Ok(answer) => {
                let response = Response { chunks: vec![answer.into()], permit: None };
                Box::pin(std::future::ready(Outcome::Response(response)))
            }
            Err(()) => self.delayed(Outcome::Close),
        }
    }

    /// Closes the connection in place of the response to a fetch, if its user was deleted while it waited.
    pub(super) fn unless_user_is_deleted(&self, api: ApiKey, pending: PendingOutcome) -> PendingOutcome {
        let (ApiKey::Fetch | ApiKey::ShareFetch, Some(user)) =
            (api, self.authentication.user_with_password())
        else {
            return pending;
        };
        let (user, security, broker) =
            (Arc::clone(user), Arc::clone(&self.security), Arc::clone(self.broker()));
        let exists = move || security.users.users().and(&broker.image().access().users).still_has(&user);
        pending.map(move |outcome| if exists() { outcome } else { Outcome::Close }).boxed()
    }

    /// Slows down guessing.
    fn delayed(&self, refusal: Outcome) -> PendingOutcome {
        let delay_ms = self.broker().config().failed_login_delay_ms;
        Box::pin(async move {
            tokio::time::sleep(Duration::from_millis(delay_ms as u64)).await;
            refusal
        })
    }

    /// How long a login counts, if the configuration limits that.
    fn session_lifetime(&self, mechanism: Mechanism) -> Option<Duration> {
        let own = self.security.reauth_limits_ms.iter().find(|(limited, _)| *limited == mechanism);
        let limit_ms =
            own.map_or(self.broker().config().connections_max_reauth_ms, |(_, limit_ms)| *limit_ms);
        u64::try_from(limit_ms).ok().filter(|limit_ms| *limit_ms > 0).map(Duration::from_millis)
    }

    /// Returns the answer, or closes the connection after the next response.
    async fn take_message(&mut self, message: Bytes) -> Result<Vec<u8>, ()> {
        let users = self.users().with_secret(self.services.salt_secret);
        let Authentication::LoggingIn { login, .. } = &self.authentication else { return Err(()) };
        let mechanism = login.mechanism();
        let mut lifetime = self.session_lifetime(mechanism);
        let Authentication::LoggingIn { login, .. } = &mut self.authentication else { return Err(()) };
        let taken = if let (Mechanism::OauthBearer, Some(tokens)) = (mechanism, &self.security.tokens) {
            let now_s = self.services.broker.env().unix_ms().max(0) as u64 / 1000;
            tokens.log_in(&message, now_s).await.map(|owner| {
                let valid = Duration::from_secs(owner.expires_s.saturating_sub(now_s));
                lifetime = Some(lifetime.map_or(valid, |limit| limit.min(valid)));
                Progress::Done(Vec::new(), Principal::user(&owner.user))
            })
        } else if login.is_expensive() {
            let mut login = std::mem::replace(login, helix_platform::security::login::Login::new(mechanism));
            let (env, users) = (self.services.broker.env().clone(), users.clone());
            let turn = self.services.broker.budgets().password_checks.acquire(1).await;
            let check = move || {
                let _turn = turn;
                login.take(&message, &users)
            };
            let taken = env.spawn_blocking(check).await;
            taken.unwrap_or_else(|error| Err(LoginError { user: None, reason: error.to_string() }))
        } else {
            login.take(&message, &users)
        };
        let error = match taken {
            Ok(Progress::Continue(answer)) => return Ok(answer),
            Ok(Progress::Done(answer, principal)) => {
                let proof = match mechanism {
                    Mechanism::OauthBearer => Proof::Token(principal.clone()),
                    Mechanism::Plain | Mechanism::Scram(_) => {
                        Proof::Password(users.proven(principal.clone()).into())
                    }
                };
                match self.authentication.complete(proof, Instant::now(), lifetime) {
                    Ok(()) => {
                        self.session = Session { principal, ..(*self.session).clone() }.into();
                        return Ok(answer);
                    }
                    Err(_) => LoginError {
                        user: Some(principal.name().to_owned()),
                        reason: "another user had logged in on this connection".to_owned(),
                    },
                }
            }
            Err(error) => error,
        };
        self.broker().metrics().login_failed();
        self.log.login_failed(&self.session, mechanism, &error);
        self.closing = true;
        Err(())
    }
}
