//! Load without a client library: prebuilt requests over plain connections cost this process almost no CPU
//! time, so the measurement shows the brokers alone. Works with any broker that speaks Kafka's protocol.
//!
//! Failed requests are counted and not retried, and nothing is read back. A measurement with a failed request
//! is invalid.

mod connection;
mod report;
mod stream;

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use parking_lot::Mutex;
use rustls::ClientConfig;
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::task::JoinSet;

use connection::{ConnectionOptions, StreamStats};
pub use report::{FloodReport, StreamReport};
pub use stream::Stream;

use crate::client::{ClientError, ClusterClient, TopicSpec};
use crate::connection::Connection;
use crate::floor::{self, FloorError};
use crate::process::{ProcessError, UsageSnapshot};
use crate::progress::Progress;
use crate::report::Floors;
use crate::wire::{self, LeaderAddress, ProduceTemplate};

/// Kafka's error code for a partition that has another leader, as far as the broker knows.
const NOT_LEADER: i16 = 6;
const TOPIC_TIMEOUT: Duration = Duration::from_secs(60);
/// How long to wait at the end for outstanding responses.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Options of a measurement.
#[derive(Debug, Clone)]
pub struct FloodOptions {
    /// Kafka addresses; the first one that responds is asked for the leaders.
    pub bootstrap: String,
    /// The addresses for the load, if it is encrypted.
    pub tls: Option<TlsTarget>,
    /// The topic; created if it does not exist.
    pub topic: TopicSpec,
    /// The traffic; all streams run at the same time.
    pub streams: Vec<Stream>,
    /// Duration of the load before the measurement begins.
    pub warmup: Duration,
    /// Duration of the measured load.
    pub duration: Duration,
    /// The process ids of the brokers, to measure their CPU time and memory.
    pub broker_pids: Vec<u32>,
    /// The directory for the floor's files. Without one, no floor is measured.
    pub floor_directory: Option<PathBuf>,
}

/// A cluster's listener with TLS.
#[derive(Debug, Clone)]
pub struct TlsTarget {
    /// Its addresses; the first one that responds is asked for the leaders.
    pub bootstrap: String,
    /// Which certificates are trusted.
    pub client: Arc<ClientConfig>,
}

/// A measurement failed.
#[derive(Debug, thiserror::Error)]
pub enum FloodError {
    /// The client failed, or the topic could not be created.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// A connection failed, or a broker sent an unexpected response.
    #[error("{operation}: {source}")]
    Connection {
        /// The operation.
        operation: String,
        /// The error.
        source: io::Error,
    },
    /// Responses were still outstanding long after the last request.
    #[error("responses are still outstanding {} s after the last request", DRAIN_TIMEOUT.as_secs())]
    Undrained,
    /// The floor could not be measured.
    #[error(transparent)]
    Floor(#[from] FloorError),
    /// A broker's process could not be observed.
    #[error(transparent)]
    Process(#[from] ProcessError),
}

/// Runs a measurement.
pub fn run(options: &FloodOptions, progress: &Progress) -> Result<FloodReport, FloodError> {
    ClusterClient::connect(&options.bootstrap)?.ensure_topic(&options.topic, TOPIC_TIMEOUT)?;
    let floor = |when| floor::measure_beside_load(options.floor_directory.as_deref(), when, progress);
    let floor_before = floor("before")?;
    let mut report = runtime()?.block_on(flood(options, progress))?;
    let floor_after = floor("after")?;
    report.floors = floor_before.zip(floor_after).map(|(before, after)| Floors { before, after });
    Ok(report)
}

/// Writes at least `bytes` to a topic, without measuring anything. Creates the topic if it does not exist.
pub fn fill(bootstrap: &str, topic: &TopicSpec, bytes: u64, progress: Progress) -> Result<(), FloodError> {
    let stream = Stream::default();
    send(bootstrap, topic, stream, bytes.div_ceil(stream.request_bytes()), progress)
}

/// The same for a number of requests, however long they take.
pub(crate) fn send(
    bootstrap: &str,
    topic: &TopicSpec,
    stream: Stream,
    requests: u64,
    progress: Progress,
) -> Result<(), FloodError> {
    ClusterClient::new(bootstrap)?.ensure_topic(topic, TOPIC_TIMEOUT)?;
    runtime()?.block_on(async {
        let (stop, stopped) = watch::channel(false);
        let stats = Arc::new(Mutex::new(StreamStats::new()));
        let leaders = leaders(bootstrap, None, &topic.name).await?;
        let mut connections = JoinSet::new();
        for connection_options in connection_options(&topic.name, stream, &leaders, None, &stats, &stopped)? {
            connections.spawn(connection::run(connection_options));
        }
        let bar = progress.stage("filling", Some(requests));
        let (mut most, mut moved) = (0, Instant::now());
        loop {
            let (responses, failed) = {
                let stats = stats.lock();
                (stats.requests, stats.error_code.filter(|_| stats.failed > 0))
            };
            if responses > most {
                (most, moved) = (responses, Instant::now());
            }
            // A new leader may refuse requests until it learns of its role, which others have announced
            // already. The next requests will succeed.
            let settling = |code| code == NOT_LEADER && moved.elapsed() < TOPIC_TIMEOUT;
            if let Some(code) = failed.filter(|code| !settling(*code)) {
                let source = io::Error::other(format!("the broker returned error {code}"));
                return Err(FloodError::Connection { operation: format!("filling {}", topic.name), source });
            }
            bar.set(responses);
            if responses >= requests {
                break;
            }
            tokio::select! {
                () = tokio::time::sleep(POLL_INTERVAL) => {}
                Some(ended) = connections.join_next() => return Err(ended_early(ended)),
            }
        }
        bar.finish();
        stop.send_replace(true);
        drain(&mut connections).await
    })
}

fn runtime() -> Result<tokio::runtime::Runtime, FloodError> {
    tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build()
        .map_err(|source| FloodError::Connection { operation: "starting the client".into(), source })
}

async fn flood(options: &FloodOptions, progress: &Progress) -> Result<FloodReport, FloodError> {
    let (stop, stopped) = watch::channel(false);
    let mut connections = JoinSet::new();
    let mut all_stats = Vec::new();
    let tls = options.tls.as_ref().map(|target| &target.client);
    let bootstrap = options.tls.as_ref().map_or(&options.bootstrap, |target| &target.bootstrap);
    let leaders = leaders(bootstrap, tls, &options.topic.name).await?;
    for stream in &options.streams {
        let stats = Arc::new(Mutex::new(StreamStats::new()));
        for connection_options in
            connection_options(&options.topic.name, *stream, &leaders, tls, &stats, &stopped)?
        {
            connections.spawn(connection::run(connection_options));
        }
        all_stats.push(stats);
    }
    drop(stopped);
    let stage = progress.timed_stage("flood", options.warmup + options.duration);
    watch_for(options.warmup, &all_stats, &mut connections, &stage).await?;
    let before = UsageSnapshot::take(&options.broker_pids)?;
    for stats in &all_stats {
        *stats.lock() = StreamStats::new();
    }
    let started = Instant::now();
    watch_for(options.duration, &all_stats, &mut connections, &stage).await?;
    let seconds = started.elapsed().as_secs_f64();
    let measured: Vec<StreamStats> =
        all_stats.iter().map(|stats| std::mem::replace(&mut *stats.lock(), StreamStats::new())).collect();
    let used = UsageSnapshot::take(&options.broker_pids)?.since(before);
    stage.finish();
    stop.send_replace(true);
    drain(&mut connections).await?;
    // Requests that failed after the measurement invalidate it too.
    let late: Vec<u64> = all_stats.iter().map(|stats| stats.lock().failed).collect();
    let streams = options.streams.iter().zip(measured).zip(late);
    let streams: Vec<StreamReport> =
        streams.map(|((stream, stats), late)| StreamReport::new(*stream, &stats, late, seconds)).collect();
    Ok(FloodReport::new(streams, seconds, used.client, used.brokers))
}

/// Asks the bootstrap brokers in turn for the leaders, until one responds.
async fn leaders(
    bootstrap: &str,
    tls: Option<&Arc<ClientConfig>>,
    topic: &str,
) -> Result<Vec<LeaderAddress>, FloodError> {
    let mut last = None;
    for address in bootstrap.split(',') {
        match fetch_leaders(address, tls, topic).await {
            Ok(leaders) => return Ok(leaders),
            Err(source) => last = Some(source),
        }
    }
    let source = last.unwrap_or_else(|| io::ErrorKind::InvalidInput.into());
    Err(FloodError::Connection { operation: format!("asking {bootstrap} for the leaders"), source })
}

async fn fetch_leaders(
    address: &str,
    tls: Option<&Arc<ClientConfig>>,
    topic: &str,
) -> io::Result<Vec<LeaderAddress>> {
    let socket = TcpStream::connect(address).await?;
    match tls {
        None => Connection::over(socket).leaders(topic).await,
        Some(tls) => {
            Connection::over(connection::encrypt(socket, Arc::clone(tls)).await?).leaders(topic).await
        }
    }
}

/// Distributes the connections over the brokers. Each connection writes in turn to all partitions that its
/// broker leads.
fn connection_options(
    topic: &str,
    stream: Stream,
    leaders: &[LeaderAddress],
    tls: Option<&Arc<ClientConfig>>,
    stats: &Arc<Mutex<StreamStats>>,
    stopped: &watch::Receiver<bool>,
) -> Result<Vec<ConnectionOptions>, FloodError> {
    let failed = |source| FloodError::Connection { operation: "encoding requests".into(), source };
    let records: Bytes = wire::records(stream.messages, stream.bytes, 1).map_err(failed)?;
    let mut led: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
    for one in leaders {
        let leader = one
            .leader
            .as_deref()
            .ok_or_else(|| failed(io::Error::other(format!("partition {} has no leader", one.partition))))?;
        led.entry(leader).or_default().push(one.partition);
    }
    let brokers: Vec<(&str, Vec<i32>)> = led.into_iter().collect();
    let one_connection = |number: u32| -> io::Result<ConnectionOptions> {
        let (address, mut partitions) = brokers[number as usize % brokers.len()].clone();
        // The connections of a broker keep their distance. Otherwise their batches would arrive as one large batch.
        let per_broker = (stream.connections as usize).div_ceil(brokers.len());
        let first = number as usize / brokers.len() * partitions.len() / per_broker;
        partitions.rotate_left(first);
        let at_once = partitions.len().min(stream.partitions as usize);
        let template = |partitions: &[i32]| ProduceTemplate::new(topic, partitions, &records);
        Ok(ConnectionOptions {
            address: address.to_owned(),
            tls: tls.cloned(),
            templates: partitions.chunks_exact(at_once).map(template).collect::<io::Result<_>>()?,
            stream,
            number,
            stats: Arc::clone(stats),
            stop: stopped.clone(),
        })
    };
    (0..stream.connections).map(one_connection).collect::<io::Result<_>>().map_err(failed)
}

/// Waits for the given time. Returns early only if a connection ends.
async fn watch_for(
    time: Duration,
    all_stats: &[Arc<Mutex<StreamStats>>],
    connections: &mut JoinSet<io::Result<()>>,
    stage: &crate::progress::TimedStage,
) -> Result<(), FloodError> {
    let until = tokio::time::Instant::now() + time;
    loop {
        tokio::select! {
            () = tokio::time::sleep_until(until) => return Ok(()),
            () = tokio::time::sleep(POLL_INTERVAL) => {}
            Some(ended) = connections.join_next() => return Err(ended_early(ended)),
        }
        let responses: u64 = all_stats.iter().map(|stats| stats.lock().requests).sum();
        stage.show(&format!("{responses} responses"));
    }
}

fn ended_early(ended: Result<io::Result<()>, tokio::task::JoinError>) -> FloodError {
    let source = match ended {
        Ok(Ok(())) => io::ErrorKind::UnexpectedEof.into(),
        Ok(Err(error)) => error,
        Err(panic) => std::panic::resume_unwind(panic.into_panic()),
    };
    FloodError::Connection { operation: "a connection ended too early".into(), source }
}

async fn drain(connections: &mut JoinSet<io::Result<()>>) -> Result<(), FloodError> {
    let all = async {
        while let Some(ended) = connections.join_next().await {
            if !matches!(ended, Ok(Ok(()))) {
                return Err(ended_early(ended));
            }
        }
        Ok(())
    };
    tokio::time::timeout(DRAIN_TIMEOUT, all).await.map_err(|_| FloodError::Undrained)?
}
