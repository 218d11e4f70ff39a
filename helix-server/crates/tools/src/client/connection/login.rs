//! Logs in with SASL.

use std::time::Duration;

use aws_lc_rs::rand;
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use helix_platform::secrets;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest};
use kafka_protocol::protocol::StrBytes;

use super::Connection;
use super::scram::Exchange;
use super::settings::Login;
use crate::client::error::{ClientError, check};

/// Logs in, or says why the broker refuses. Returns how long the login counts, if the broker limits that.
pub(super) async fn log_in(
    connection: &mut Connection,
    login: &Login,
) -> Result<Option<Duration>, ClientError> {
    let mechanism = login.mechanism().name();
    let request = SaslHandshakeRequest::default().with_mechanism(StrBytes::from_static_str(mechanism));
    let answer = connection.ask(&request, 1..=1).await?;
    if answer.error_code == ResponseError::UnsupportedSaslMechanism.code() {
        let offered: Vec<&str> = answer.mechanisms.iter().map(|offered| offered.as_str()).collect();
        return Err(ClientError::Usage(format!(
            "{} does not accept sasl.mechanism={mechanism}; it accepts {}",
            connection.address(),
            offered.join(", ")
        )));
    }
    check("the login was refused", answer.error_code, None)?;
    let lifetime_ms = prove(connection, login).await?.session_lifetime_ms;
    Ok(u32::try_from(lifetime_ms).ok().filter(|it| *it > 0).map(|it| Duration::from_millis(it.into())))
}

/// Returns the broker's last answer.
async fn prove(connection: &mut Connection, login: &Login) -> Result<SaslAuthenticateResponse, ClientError> {
    match login {
        Login::Token { source, extensions } => {
            let extensions: String = extensions.iter().map(|extension| format!("{extension}\x01")).collect();
            let message = format!("n,,\x01auth=Bearer {}\x01{extensions}\x01", source.token().await?);
            // By RFC 7628, any message in the answer is a refusal.
            match send(connection, login, message).await? {
                answer if answer.auth_bytes.is_empty() => Ok(answer),
                answer => Err(ClientError::Usage(format!(
                    "{} refuses the token: {}",
                    connection.address(),
                    answer.auth_bytes.escape_ascii()
                ))),
            }
        }
        Login::Password { hash: None, user, password } => {
            send(connection, login, format!("\0{user}\0{password}")).await
        }
        Login::Password { hash: Some(hash), user, password } => {
            let mut random = [0; 24];
            rand::fill(&mut random).expect("the system has random numbers");
            let (exchange, first) = Exchange::begin(*hash, user, password, BASE64.encode(random));
            let answer = send(connection, login, first).await?;
            let wrong = |reason: String| ClientError::Usage(format!("can't trust the broker: {reason}"));
            let (last, expected) =
                exchange.answer(&String::from_utf8_lossy(&answer.auth_bytes)).map_err(wrong)?;
            let answer = send(connection, login, last).await?;
            if answer.auth_bytes != expected.as_bytes() {
                return Err(wrong("it does not know the password".to_owned()));
            }
            Ok(answer)
        }
    }
}

/// Sends a message of the login, and returns the answer.
async fn send(
    connection: &mut Connection,
    login: &Login,
    message: String,
) -> Result<SaslAuthenticateResponse, ClientError> {
    let request = SaslAuthenticateRequest::default().with_auth_bytes(message.into());
    let answer = connection.ask(&request, 0..=2).await?;
    let what = match login {
        Login::Password { user, .. } => {
            format!("{} refuses the login of {}", connection.address(), secrets::hidden_in(user))
        }
        Login::Token { .. } => format!("{} refuses the token (its log says why)", connection.address()),
    };
    check(&what, answer.error_code, answer.error_message.as_ref())?;
    Ok(answer)
}
