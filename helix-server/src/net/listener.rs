//! Accepts client connections, up to a limit.

use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use tokio::net::{TcpListener, TcpStream};
use tokio::task::{JoinError, JoinSet};
use tracing::{error, warn};

use super::admission::Admission;
use super::connection;
use super::connection_log::ConnectionLog;
use crate::api::Services;
use crate::env::{Env, open_files};
use crate::ops::metrics::Metrics;
use crate::security::listener::ListenerSecurity;
use crate::watch;

/// The pause after a failure to accept, for instance because all file descriptors are in use.
const ACCEPT_RETRY: Duration = Duration::from_millis(100);

/// How long a new connection waits at most if its address has opened too many. Clients give up after 10 s.
const MAX_CONNECT_HOLD: Duration = Duration::from_secs(5);

/// How long a stopping node waits for its connections to respond to the requests that they have read.
const DRAIN_LIMIT: Duration = Duration::from_secs(5);

/// How many clients may be connected at one time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct ConnectionLimit {
    pub(super) connections: usize,
    /// The limit of open files, if it allows fewer connections than `max.connections`.
    pub(super) open_files: Option<u64>,
}

impl ConnectionLimit {
    fn of_node(broker: &crate::broker::Broker) -> Self {
        let (config, limit) = (broker.config(), open_files::limit());
        let for_peers =
            config.further_peer_sockets(broker.parts.shards.cores(), broker.image().brokers().count());
        let rest = Self::of(config.max_connections, limit - for_peers.min(limit / 2));
        Self { open_files: rest.open_files.and(Some(limit)), ..rest }
    }

    fn of(max_connections: usize, open_files: u64) -> Self {
        let most = open_files::max_connections(open_files);
        if most < max_connections {
            Self { connections: most, open_files: Some(open_files) }
        } else {
            Self { connections: max_connections, open_files: None }
        }
    }
}

/// A listener, and what it asks of its clients.
pub(crate) struct Door {
    pub(crate) listener: TcpListener,
    pub(crate) security: Arc<ListenerSecurity>,
}

/// The next connection to any of the listeners. `last` is the listener that was served last; it comes last in
/// turn, so that none can keep the others waiting.
async fn accept(
    doors: &[Door],
    last: &mut usize,
    env: &Env,
) -> (Arc<ListenerSecurity>, io::Result<(TcpStream, SocketAddr)>) {
    poll_fn(|context| {
        for offset in 1..=doors.len() {
            let number = (*last + offset) % doors.len();
            if let Poll::Ready(accepted) = doors[number].listener.poll_accept(context) {
                *last = number;
                let accepted =
                    accepted.and_then(|(socket, peer)| Ok((env.poll_on_event_loop(socket)?, peer)));
                return Poll::Ready((Arc::clone(&doors[number].security), accepted));
            }
        }
        Poll::Pending
    })
    .await
}

/// Accepts connections until `stop` becomes true. Then waits for the connections to respond to what they have
/// read, and closes those that take too long.
pub(crate) async fn run(doors: Vec<Door>, services: Arc<Services>, mut stop: watch::Receiver<bool>) {
    let mut connections: JoinSet<()> = JoinSet::new();
    let log = Arc::new(ConnectionLog::default());
    let broker = Arc::clone(&services.broker);
    let (mut last, mut admission) = (0, Admission::default());
    for door in &doors {
        broker.metrics().listener_opened(&door.security.name);
    }
    loop {
        tokio::select! {
            biased;
            _ = stop.wait_for(|stop| *stop) => break,
            Some(ended) = connections.join_next() => note_panic(ended, broker.metrics()),
            (security, accepted) = accept(&doors, &mut last, broker.env()) => match accepted {
                Ok((socket, mut peer)) => {
                    // An IPv6 socket shows its IPv4 clients as `::ffff:a.b.c.d`.
                    peer.set_ip(peer.ip().to_canonical());
                    let limit = ConnectionLimit::of_node(&broker);
                    if connections.len() >= limit.connections {
                        broker.metrics().connection_rejected();
                        log.too_many(&peer, limit);
                        continue;
                    }
                    let config = broker.config();
                    let limits = broker.connection_limits(&config);
                    let admitted = admission.admit(peer.ip(), limits).await;
                    let Ok(admitted) = admitted.map_err(|limit| log.too_many_from(&peer, limit)) else {
                        broker.metrics().connection_rejected();
                        continue;
                    };
                    let (services, log) = (Arc::clone(&services), Arc::clone(&log));
                    let stop = stop.clone();
                    let env = services.broker.env().clone();
                    connections.spawn(env.relayed(async move {
                        let _admitted = admitted;
                        let _open = services.broker.metrics().connection_opened(&security.name);
                        let wait = services.broker.charge_connection(&peer.ip().to_string());
                        tokio::time::sleep(wait.min(MAX_CONNECT_HOLD)).await;
                        connection::serve(socket, peer, Arc::clone(&services), &security, &log, stop).await;
                    }));
                    let pause = admission.pause(limits.per_second, tokio::time::Instant::now());
                    if !pause.is_zero() {
                        tokio::time::sleep(pause).await;
                    }
                }
                Err(error) => {
                    log.not_accepted(&error);
                    tokio::time::sleep(ACCEPT_RETRY).await;
                }
            }
        }
    }
    drop(doors);
    drain(connections, broker.metrics()).await;
}

/// Waits for the connections, which stop by the same signal.
async fn drain(mut connections: JoinSet<()>, metrics: &Metrics) {
    let all = async {
        while let Some(ended) = connections.join_next().await {
            note_panic(ended, metrics);
        }
    };
    if tokio::time::timeout(DRAIN_LIMIT, all).await.is_err() {
        warn!(left = connections.len(), "closing connections that have not sent all their responses");
    }
    connections.shutdown().await;
}

fn note_panic(ended: Result<(), JoinError>, metrics: &Metrics) {
    if let Err(error) = ended
        && error.is_panic()
    {
        metrics.panic_caught();
        error!(%error, "a connection panicked, which is a bug; other connections are not affected");
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;
    use std::sync::atomic::{AtomicU32, Ordering};

    use tokio::time::{Instant, sleep};

    use super::*;

    #[test]
    fn the_lower_of_both_limits_counts() {
        assert_eq!(ConnectionLimit::of(100, 1024), ConnectionLimit { connections: 100, open_files: None });
        let few = ConnectionLimit::of(10_000, 1024);
        assert!(few.connections < 1024 && few.open_files == Some(1024), "{few:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn draining_waits_for_connections_that_respond_in_time() {
        let answered = Arc::new(AtomicU32::new(0));
        let mut connections = JoinSet::new();
        for _ in 0..3 {
            let answered = Arc::clone(&answered);
            connections.spawn(async move {
                sleep(DRAIN_LIMIT / 2).await;
                answered.fetch_add(1, Ordering::Relaxed);
            });
        }
        connections.spawn(pending());
        let (begun, metrics) = (Instant::now(), Metrics::new([]));
        drain(connections, &metrics).await;
        assert_eq!(answered.load(Ordering::Relaxed), 3);
        assert_eq!(begun.elapsed(), DRAIN_LIMIT, "the paused clock advances only while all tasks wait");
    }
}
