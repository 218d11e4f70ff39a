//! Begins TLS on a client's connection, and finds the user of its certificate.
//!
//! A handshake waits for the client, so it holds nothing that other connections need. Its computations take
//! turns by the client's address.

use std::io;
use std::time::Duration;

use helix_platform::env::turns::Turns;
use helix_platform::security::principal::Principal;
use helix_platform::security::tls::principal_rules::PrincipalRules;
use helix_platform::security::tls::subject::Subject;
use helix_platform::security::tls::{TlsIdentity, certificate_advice};
use tokio::net::TcpStream;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

/// How long a handshake may take.
const HANDSHAKE_LIMIT: Duration = Duration::from_secs(10);

/// Whether a client begins with TLS. The first request of others is short, so its length begins with a zero.
pub(super) async fn begins_with_tls(socket: &TcpStream, idle_limit: Duration) -> bool {
    const HANDSHAKE: u8 = 0x16;
    let mut first = [0];
    let peeked = tokio::time::timeout(idle_limit, socket.peek(&mut first)).await;
    matches!(peeked, Ok(Ok(1))) && first[0] == HANDSHAKE
}

/// Begins TLS. The client is the subject of its certificate, if it shows one.
pub(super) async fn shake_hands(
    socket: TcpStream,
    tls: &TlsIdentity,
    rules: &PrincipalRules,
    turns: &Turns,
) -> io::Result<(TlsStream<TcpStream>, Principal)> {
    let (client, acceptor) = (turns.key(socket.peer_addr()?.ip()), TlsAcceptor::from(tls.config()));
    let handshake = async move { tokio::time::timeout(HANDSHAKE_LIMIT, acceptor.accept(socket)).await };
    let ended = turns.run(client, handshake).await.ok_or(io::ErrorKind::ConnectionAborted)?;
    let stream = ended?.map_err(certificate_advice::added)?;
    let Some(shown) = stream.get_ref().1.peer_certificates().and_then(|chain| chain.first()) else {
        return Ok((stream, Principal::default()));
    };
    let subject = Subject::of_certificate(shown).map_err(|error| {
        io::Error::other(format!("the subject of the client's certificate can't be read: {error}"))
    })?;
    let principal = rules.principal(&subject).ok_or_else(|| {
        io::Error::other(format!(
            "no rule of ssl.principal.mapping.rules fits the certificate of {:?}",
            subject.name
        ))
    })?;
    Ok((stream, principal))
}
