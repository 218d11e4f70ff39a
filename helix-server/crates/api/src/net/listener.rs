//! Accepts client connections, up to a limit.

use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use helix_platform::env::{Env, open_files};
use helix_platform::ops::metrics::Metrics;
use helix_platform::security::listener::ListenerSecurity;
use helix_platform::watch;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{JoinError, JoinSet};
use tokio::time::Instant;
use tracing::{error, warn};

use super::admission::{Admission, Admitted};
use super::connection;
use super::connection_log::ConnectionLog;
use super::reserve::{self, Reserve};
use super::waiting_room::WaitingRoom;
use crate::handlers::Services;

/// The pause after a failure to accept, for instance because all file descriptors are in use.
const ACCEPT_RETRY: Duration = Duration::from_millis(100);

/// As in Kafka, a connection above the quota of its address is closed after this time, which slows down a
/// client that reconnects at once.
const OVER_QUOTA_HOLD: Duration = Duration::from_secs(1);
/// Further ones are closed at once, so that they take few file descriptors.
const MAX_HELD: usize = 16;
/// The most connections that wait for `max.connection.creation.rate`.
const MAX_WAITING: usize = 1024;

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
    fn of_node(broker: &helix_broker::broker::Broker) -> Self {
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
pub struct Door {
    pub listener: TcpListener,
    pub security: Arc<ListenerSecurity>,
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

/// A connection that its address may have.
struct Newcomer {
    socket: TcpStream,
    peer: SocketAddr,
    security: Arc<ListenerSecurity>,
    admitted: Admitted,
}

/// The connections of all listeners.
struct Clients {
    services: Arc<Services>,
    log: Arc<ConnectionLog>,
    admission: Admission,
    waiting: WaitingRoom<Newcomer>,
    served: JoinSet<()>,
    reserve: Reserve,
    stop: watch::Receiver<bool>,
    /// Those above their quota, until they are closed.
    held: JoinSet<()>,
}

impl Clients {
    /// A connection that is refused here doesn't count for the node's rate.
    async fn receive(&mut self, socket: TcpStream, mut peer: SocketAddr, security: Arc<ListenerSecurity>) {
        // An IPv6 socket shows its IPv4 clients as `::ffff:a.b.c.d`.
        peer.set_ip(peer.ip().to_canonical());
        let broker = &self.services.broker;
        let (limit, config) = (ConnectionLimit::of_node(broker), broker.config());
        let room = limit.connections.saturating_sub(self.served.len());
        if room == 0 {
            self.services.refused_connections.note();
        }
        if room == 0 && !reserve::is_local(&socket, peer) {
            self.log.too_many(&peer, limit);
            return broker.metrics().connection_rejected();
        }
        let admitted = self.admission.admit(peer.ip(), &config).await;
        let Ok(admitted) = admitted.map_err(|limit| self.log.too_many_from(&peer, limit)) else {
            return broker.metrics().connection_rejected();
        };
        if !broker.take_connection_quota(peer.ip()) {
            self.log.too_fast(&peer, "connection_creation_rate of its address");
            while self.held.try_join_next().is_some() {}
            if self.held.len() < MAX_HELD {
                self.held.spawn(async move {
                    tokio::time::sleep(OVER_QUOTA_HOLD).await;
                    drop(socket);
                });
            }
            return broker.metrics().connection_rejected();
        }
        let newcomer = Newcomer { socket, peer, security, admitted };
        if room == 0 {
            if self.reserve.serve(self.connection(newcomer, true)) {
                self.log.too_many(&peer, limit);
                broker.metrics().connection_rejected();
            }
        } else if let Some(displaced) = self.waiting.enter(peer.ip(), newcomer, room.min(MAX_WAITING)) {
            self.log.too_fast(&displaced.peer, "max.connection.creation.rate");
            broker.metrics().connection_rejected();
        }
    }

    /// Serves as many waiting connections as the node's rate allows. Returns the pause before the next one.
    fn serve_waiting(&mut self) -> Option<Duration> {
        let (broker, now) = (&self.services.broker, Instant::now());
        let per_second = broker.config().max_connection_creation_rate;
        while let Some(newcomer) = self.waiting.leave(per_second, now) {
            self.served.spawn(self.connection(newcomer, false));
        }
        self.waiting.pause(now)
    }

    fn connection(&self, newcomer: Newcomer, is_reserved: bool) -> impl Future<Output = ()> + Send + use<> {
        let Newcomer { socket, peer, security, admitted } = newcomer;
        let (services, log, stop) = (Arc::clone(&self.services), Arc::clone(&self.log), self.stop.clone());
        self.services.broker.env().relayed(async move {
            let _admitted = admitted;
            let _open = services.broker.metrics().connection_opened(&security.name);
            connection::serve(socket, peer, is_reserved, Arc::clone(&services), &security, &log, stop).await;
        })
    }
}

/// Accepts connections until `stop` becomes true. Then waits for the connections to respond to what they have
/// read, and closes those that take too long.
pub async fn run(doors: Vec<Door>, services: Arc<Services>, mut stop: watch::Receiver<bool>) {
    let (broker, mut last) = (Arc::clone(&services.broker), 0);
    let mut clients = Clients {
        services,
        log: Arc::default(),
        admission: Admission::default(),
        waiting: WaitingRoom::new(),
        served: JoinSet::new(),
        reserve: Reserve::default(),
        stop: stop.clone(),
        held: JoinSet::new(),
    };
    for door in &doors {
        broker.metrics().listener_opened(&door.security.name);
    }
    loop {
        let pause = clients.serve_waiting();
        tokio::select! {
            biased;
            _ = stop.wait_for(|stop| *stop) => break,
            Some(ended) = clients.served.join_next() => note_panic(ended, broker.metrics()),
            Some(ended) = clients.reserve.served.join_next() => note_panic(ended, broker.metrics()),
            (security, accepted) = accept(&doors, &mut last, broker.env()) => match accepted {
                Ok((socket, peer)) => clients.receive(socket, peer, security).await,
                Err(error) => {
                    clients.log.not_accepted(&error);
                    tokio::time::sleep(ACCEPT_RETRY).await;
                }
            },
            () = tokio::time::sleep(pause.unwrap_or_default()), if pause.is_some() => {}
        }
    }
    let [served, reserved] = [&mut clients.served, &mut clients.reserve.served].map(std::mem::take);
    drop((doors, clients));
    tokio::join!(drain(served, broker.metrics()), drain(reserved, broker.metrics()));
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

    use tokio::time::sleep;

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
