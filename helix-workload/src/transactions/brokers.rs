//! One client's connections to a cluster, with the retries of a client library.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::io;
use std::time::Duration;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::{ApiKey, FindCoordinatorRequest};
use kafka_protocol::protocol::{Request, StrBytes};
use tokio::time::{Instant, sleep, timeout};

use super::error::RequestError;
use crate::connection::{Connection, FIND_COORDINATOR_VERSION, RESPONSE_TIMEOUT};
use crate::wire::{self, LeaderAddress};

/// The defaults of Kafka's Java client: `max.block.ms`, `retry.backoff.ms`, and its shorter wait while the
/// previous transaction is ending.
const RETRY_TIME: Duration = Duration::from_secs(60);
const BACKOFF: Duration = Duration::from_millis(100);
const CONCURRENT_TRANSACTIONS_BACKOFF: Duration = Duration::from_millis(20);

/// The key types of FindCoordinator.
const GROUP_KEY: i8 = 0;
pub(super) const TRANSACTION_KEY: i8 = 1;

/// The coordinator that a request is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Coordinator<'a> {
    /// That of this consumer group.
    Group(&'a str),
    /// That of this transactional id.
    Transaction(&'a str),
}

/// Connections to the brokers of a cluster. Producers may take turns in using them. A call may be cancelled:
/// that closes the connections with a request in flight.
pub struct Brokers {
    bootstrap: Vec<String>,
    /// The index of the broker to ask for leaders and coordinators.
    turn: usize,
    retry_time: Duration,
    response_timeout: Duration,
    /// By address. None has a request in flight.
    idle: HashMap<String, Connection>,
    /// By topic.
    leaders: HashMap<String, Vec<LeaderAddress>>,
    /// By key type: the last key and the address of its coordinator.
    coordinators: HashMap<i8, (String, String)>,
}

impl Brokers {
    /// Does not connect yet. `bootstrap` is `HOST:PORT,...`.
    pub fn new(bootstrap: &str) -> Self {
        Self {
            bootstrap: bootstrap.split(',').map(|address| address.trim().to_owned()).collect(),
            turn: 0,
            retry_time: RETRY_TIME,
            response_timeout: RESPONSE_TIMEOUT,
            idle: HashMap::new(),
            leaders: HashMap::new(),
            coordinators: HashMap::new(),
        }
    }

    /// Sets how long to wait for one response, and how long to retry a request.
    pub fn with_timeouts(self, response_timeout: Duration, retry_time: Duration) -> Self {
        Self { response_timeout, retry_time, ..self }
    }

    /// Sends a request to a coordinator until it succeeds or fails for good. `error_code` finds the error in a
    /// response.
    pub async fn call<R: Request>(
        &mut self,
        coordinator: Coordinator<'_>,
        version: i16,
        request: &R,
        error_code: impl Fn(&R::Response) -> i16,
    ) -> Result<R::Response, RequestError> {
        self.call_at(Some(coordinator), version, request, error_code).await
    }

    /// The same for a request that any broker can answer.
    pub(crate) async fn call_any<R: Request>(
        &mut self,
        version: i16,
        request: &R,
        error_code: impl Fn(&R::Response) -> i16,
    ) -> Result<R::Response, RequestError> {
        self.call_at(None, version, request, error_code).await
    }

    async fn call_at<R: Request>(
        &mut self,
        coordinator: Option<Coordinator<'_>>,
        version: i16,
        request: &R,
        error_code: impl Fn(&R::Response) -> i16,
    ) -> Result<R::Response, RequestError> {
        let mut retries = Retries::new(api_of::<R>(), self.retry_time);
        loop {
            let address = match coordinator {
                Some(coordinator) => self.coordinator(coordinator).await,
                None => Ok(self.next_bootstrap()),
            };
            let failure = match address {
                Ok(address) => match self.exchange(&address, version, request).await {
                    Ok(response) => match ResponseError::try_from_code(error_code(&response)) {
                        None => return Ok(response),
                        Some(error) => Failure::Refused(error),
                    },
                    Err(failure) => failure,
                },
                Err(failure) => failure,
            };
            if !failure.is_concurrent() {
                self.coordinators.clear();
            }
            retries.wait_after(failure).await?;
        }
    }

    /// Sends a request to each leader of the partitions, to all at once, until every partition has succeeded
    /// or one fails for good. `request` builds it for one leader's partitions. `outcomes` takes a response
    /// and returns its partitions with their error codes.
    pub(super) async fn call_leaders<R: Request>(
        &mut self,
        topic: &str,
        mut partitions: BTreeSet<i32>,
        version: i16,
        request: impl Fn(&[i32]) -> R,
        mut outcomes: impl FnMut(R::Response) -> Vec<(i32, i16)>,
    ) -> Result<(), RequestError> {
        let mut retries = Retries::new(api_of::<R>(), self.retry_time);
        while !partitions.is_empty() {
            let mut failures = Vec::new();
            let by_leader = self.by_leader(topic, &partitions).await.map_err(|error| failures.push(error));
            let mut in_flight = Vec::new();
            for (leader, led) in by_leader.unwrap_or_default() {
                in_flight.push((self.send(&leader, version, &[request(&led)]).await, leader));
            }
            for (connection, leader) in in_flight {
                let response = async { self.receive::<R>(&leader, connection?, version).await }.await;
                let codes = response.map(&mut outcomes).map_err(|failure| failures.push(failure));
                for (partition, code) in codes.unwrap_or_default() {
                    match ResponseError::try_from_code(code) {
                        None => drop(partitions.remove(&partition)),
                        Some(error) => failures.push(Failure::Refused(error)),
                    }
                }
            }
            if !partitions.is_empty() {
                let worst = failures.into_iter().max_by_key(|one| (one.is_final(), !one.is_concurrent()));
                let failure = worst.unwrap_or(Failure::Refused(ResponseError::LeaderNotAvailable));
                if !failure.is_concurrent() {
                    self.leaders.remove(topic);
                }
                retries.wait_after(failure).await?;
            }
        }
        Ok(())
    }

    /// Those of the partitions that have a leader, by its address.
    async fn by_leader(
        &mut self,
        topic: &str,
        partitions: &BTreeSet<i32>,
    ) -> Result<BTreeMap<String, Vec<i32>>, Failure> {
        if !self.leaders.contains_key(topic) {
            let response = self.ask_any(wire::METADATA_VERSION, &wire::topic_metadata(topic)).await?;
            self.leaders.insert(topic.to_owned(), wire::leaders_in(&response).map_err(Failure::not_sent)?);
        }
        let mut by_leader: BTreeMap<String, Vec<i32>> = BTreeMap::new();
        for one in self.leaders[topic].iter().filter(|one| partitions.contains(&one.partition)) {
            if let Some(leader) = &one.leader {
                by_leader.entry(leader.clone()).or_default().push(one.partition);
            }
        }
        Ok(by_leader)
    }

    async fn coordinator(&mut self, coordinator: Coordinator<'_>) -> Result<String, Failure> {
        let (key_type, key) = match coordinator {
            Coordinator::Group(group) => (GROUP_KEY, group),
            Coordinator::Transaction(id) => (TRANSACTION_KEY, id),
        };
        if let Some((_, address)) = self.coordinators.get(&key_type).filter(|(known, _)| known == key) {
            return Ok(address.clone());
        }
        let request = FindCoordinatorRequest::default().with_key(text(key)).with_key_type(key_type);
        let found = self.ask_any(FIND_COORDINATOR_VERSION, &request).await?;
        match ResponseError::try_from_code(found.error_code) {
            Some(error) if error.is_retriable() => Err(Failure::NotSent(format!("FindCoordinator: {error}"))),
            Some(error) => Err(Failure::Refused(error)),
            None => {
                let address = format!("{}:{}", found.host.as_str(), found.port);
                self.coordinators.insert(key_type, (key.to_owned(), address.clone()));
                Ok(address)
            }
        }
    }

    /// Another broker each time, because one that is cut off may keep giving an old response.
    fn next_bootstrap(&mut self) -> String {
        self.turn = (self.turn + 1) % self.bootstrap.len();
        self.bootstrap[self.turn].clone()
    }

    async fn ask_any<R: Request>(&mut self, version: i16, request: &R) -> Result<R::Response, Failure> {
        let address = self.next_bootstrap();
        self.exchange(&address, version, request).await.map_err(Failure::not_sent)
    }

    async fn exchange<R: Request>(
        &mut self,
        address: &str,
        version: i16,
        request: &R,
    ) -> Result<R::Response, Failure> {
        let connection = self.send(address, version, std::slice::from_ref(request)).await?;
        self.receive::<R>(address, connection, version).await
    }

    /// Sends all requests before it waits for the first response. Does not retry.
    pub(super) async fn pipeline<R: Request>(
        &mut self,
        address: &str,
        version: i16,
        requests: &[R],
    ) -> Result<Vec<R::Response>, Failure> {
        let (mut connection, mut responses) = (self.send(address, version, requests).await?, Vec::new());
        for _ in requests {
            responses.push(
                within(self.response_timeout, address, connection.receive(api_of::<R>(), version)).await?,
            );
        }
        self.idle.insert(address.to_owned(), connection);
        Ok(responses)
    }

    async fn send<R: Request>(
        &mut self,
        address: &str,
        version: i16,
        requests: &[R],
    ) -> Result<Connection, Failure> {
        let mut connection = match self.idle.remove(address) {
            Some(connection) => connection,
            None => Connection::open(address)
                .await
                .map_err(|error| Failure::NotSent(format!("{address}: {error}")))?,
        };
        let sending = connection.send(api_of::<R>(), version, requests);
        within(self.response_timeout, address, sending).await?;
        Ok(connection)
    }

    async fn receive<R: Request>(
        &mut self,
        address: &str,
        mut connection: Connection,
        version: i16,
    ) -> Result<R::Response, Failure> {
        let response =
            within(self.response_timeout, address, connection.receive(api_of::<R>(), version)).await?;
        self.idle.insert(address.to_owned(), connection);
        Ok(response)
    }
}

async fn within<T>(
    time_limit: Duration,
    address: &str,
    transfer: impl Future<Output = io::Result<T>>,
) -> Result<T, Failure> {
    let outcome = timeout(time_limit, transfer).await.unwrap_or_else(|elapsed| Err(elapsed.into()));
    outcome.map_err(|error| Failure::NoResponse(format!("{address}: {error}")))
}

fn api_of<R: Request>() -> ApiKey {
    ApiKey::try_from(R::KEY).expect("every request type has an API key")
}

pub(super) fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

/// One attempt failed.
#[derive(Debug, thiserror::Error)]
pub(super) enum Failure {
    #[error("{0}")]
    NotSent(String),
    #[error("no response from {0}")]
    NoResponse(String),
    #[error("the broker returned {0}")]
    Refused(ResponseError),
}

impl Failure {
    fn not_sent(reason: impl std::fmt::Display) -> Self {
        Self::NotSent(reason.to_string())
    }

    fn is_concurrent(&self) -> bool {
        matches!(self, Self::Refused(ResponseError::ConcurrentTransactions))
    }

    fn is_final(&self) -> bool {
        matches!(self, Self::Refused(error) if !error.is_retriable()) && !self.is_concurrent()
    }

    /// A broker that loses its leadership while it writes returns a retriable error, and its successor may
    /// keep the write.
    fn may_have_taken_effect(&self) -> bool {
        match self {
            Self::NotSent(_) => false,
            Self::NoResponse(_) | Self::Refused(ResponseError::UnknownServerError) => true,
            Self::Refused(error) => error.is_retriable(),
        }
    }
}

/// The attempts at one request.
struct Retries {
    api: ApiKey,
    deadline: Instant,
    in_doubt: bool,
}

impl Retries {
    fn new(api: ApiKey, retry_time: Duration) -> Self {
        Self { api, deadline: Instant::now() + retry_time, in_doubt: false }
    }

    /// Waits for the next attempt, or returns an error if there is none.
    async fn wait_after(&mut self, failure: Failure) -> Result<(), RequestError> {
        self.in_doubt |= failure.may_have_taken_effect();
        let (refusal, reason) = match failure {
            Failure::Refused(error) if failure.is_final() => (Some(error), failure.to_string()),
            _ if Instant::now() >= self.deadline => (None, format!("no time is left to retry: {failure}")),
            _ => {
                sleep(if failure.is_concurrent() { CONCURRENT_TRANSACTIONS_BACKOFF } else { BACKOFF }).await;
                return Ok(());
            }
        };
        Err(RequestError { api: self.api, refusal, in_doubt: self.in_doubt, reason })
    }
}
