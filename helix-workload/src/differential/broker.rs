//! One of the two brokers, with its connections and the values saved from its responses.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr, TcpStream};
use std::ops::Range;
use std::time::{Duration, Instant};

use bytes::Bytes;
use kafka_protocol::messages::ApiVersionsRequest;
use socket2::{Domain, Socket, Type};

use super::case::{Case, Exchange, RequestError, call};
use super::mask::mask;
use super::value::Value;
use super::variables::Variables;
use crate::connection::BlockingConnection;

/// Longer than any request of the script may take.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long to repeat a request until its conditions hold.
const CONDITION_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// The result of a case.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Outcome {
    /// A response, comparable with the other broker's.
    Response(Value),
    /// The broker closed the connection.
    Closed,
    /// No response is due, and the connection is open.
    NoResponse,
    /// Without rights: the request needs a value of an earlier response, which was an error.
    NotSent,
    /// The exchange failed on a broker. This never equals another result.
    Failed(String),
}

/// One of the two brokers.
pub(super) struct Broker {
    address: String,
    /// The address of this machine to connect from, for a client without rights.
    source: Option<IpAddr>,
    connections: BTreeMap<String, BlockingConnection>,
    vars: Variables,
    sent_ms: Range<i64>,
    requests: i32,
}

impl Broker {
    /// Creates a session without connecting. `sent_ms` is the range of the timestamps that the script gives
    /// to records.
    pub(super) fn new(address: &str, sent_ms: Range<i64>) -> Self {
        Self {
            address: address.to_owned(),
            source: None,
            connections: BTreeMap::new(),
            vars: Variables::default(),
            sent_ms,
            requests: 0,
        }
    }

    /// From now on, connects from this address, which has no rights.
    pub(super) fn connect_from(&mut self, source: IpAddr) {
        self.source = Some(source);
        self.reconnect();
    }

    /// Closes all connections; the next cases open new ones.
    pub(super) fn reconnect(&mut self) {
        self.connections.clear();
    }

    /// Runs a case.
    pub(super) fn run(&mut self, case: &Case) -> Outcome {
        std::thread::sleep(case.pause);
        let started = Instant::now();
        loop {
            let outcome = self.run_once(case);
            let Outcome::Response(response) = outcome else { return outcome };
            // No condition holds for a client without rights.
            match unmet(case, &response).filter(|_| self.source.is_none()) {
                None => {
                    for (name, path) in &case.saved {
                        if let Some(value) = response.at(path) {
                            self.vars.save(name, value.clone());
                        }
                    }
                    return Outcome::Response(mask(response, &self.vars, &self.sent_ms));
                }
                Some(unmet) if started.elapsed() > CONDITION_TIMEOUT => {
                    return Outcome::Failed(format!("{unmet} after {CONDITION_TIMEOUT:?}"));
                }
                Some(_) => std::thread::sleep(POLL_INTERVAL),
            }
        }
    }

    fn run_once(&mut self, case: &Case) -> Outcome {
        if case.exchange != Exchange::ReceiveOnly
            && let Err(error) = self.send(case)
        {
            let is_expected = self.source.is_some() && matches!(error, RequestError::MissingVariable(_));
            return if is_expected { Outcome::NotSent } else { Outcome::Failed(error.to_string()) };
        }
        match case.exchange {
            Exchange::SendOnly => Outcome::NoResponse,
            Exchange::Call | Exchange::ReceiveOnly => self.receive_response(case),
            Exchange::NoResponse => self.check_silence(case),
        }
    }

    fn send(&mut self, case: &Case) -> Result<(), RequestError> {
        self.requests += 1;
        let bytes = case.request(&self.vars, self.requests)?;
        let connection = match self.connections.remove(&case.connection) {
            Some(open) if case.source.is_none() => open,
            _ => connect(&self.address, case.source.or(self.source))?,
        };
        let connection = self.connections.entry(case.connection.clone()).or_insert(connection);
        // A broker that closes the connection may do so before it has read the whole request, so only the
        // response counts.
        let _ = connection.send(&bytes);
        Ok(())
    }

    fn receive_response(&mut self, case: &Case) -> Outcome {
        match self.receive(case) {
            Ok(Some(bytes)) => match case.decode_response(bytes) {
                Ok(response) => Outcome::Response(response),
                Err(reason) => Outcome::Failed(reason),
            },
            Ok(None) => Outcome::Closed,
            Err(error) => Outcome::Failed(format!("no response: {error}")),
        }
    }

    /// Checks that the connection responds to the next request instead of to this one.
    fn check_silence(&mut self, case: &Case) -> Outcome {
        let probe = call("probe", 0, ApiVersionsRequest::default()).on(&case.connection);
        match self.run_once(&probe) {
            Outcome::Response(_) => Outcome::NoResponse,
            Outcome::Failed(_) => Outcome::Failed("an unexpected response".into()),
            other => other,
        }
    }

    /// Receives the next response; `None` if the broker closes the connection.
    fn receive(&mut self, case: &Case) -> io::Result<Option<Bytes>> {
        let Some(connection) = self.connections.get_mut(&case.connection) else {
            return Err(io::ErrorKind::NotConnected.into());
        };
        let received = connection.receive();
        if !matches!(received, Ok(Some(_))) {
            self.connections.remove(&case.connection);
        }
        received
    }
}

/// Describes the first condition that a response does not meet.
fn unmet(case: &Case, response: &Value) -> Option<String> {
    let has = |path: &str, value: &str| match response.at(path) {
        Some(Value::Text(text)) => text == value,
        Some(other) => other.to_string() == value,
        None => false,
    };
    if let Some((path, value)) = case.passing.iter().find(|(path, value)| has(path, value)) {
        return Some(format!("{path} is still {value}"));
    }
    let (path, wanted) = case.until.iter().find(|(path, wanted)| !has(path, wanted))?;
    Some(match response.at(path) {
        Some(found) => format!("{path} is {found} instead of {wanted}"),
        None => format!("{path} is missing"),
    })
}

fn connect(address: &str, source: Option<IpAddr>) -> io::Result<BlockingConnection> {
    let connection = match source {
        None => TcpStream::connect(address)?,
        Some(source) => {
            let address: SocketAddr = address.parse().map_err(io::Error::other)?;
            let socket = Socket::new(Domain::for_address(address), Type::STREAM, None)?;
            socket.bind(&SocketAddr::new(source, 0).into())?;
            socket.connect(&address.into())?;
            socket.into()
        }
    };
    BlockingConnection::over(connection, RESPONSE_TIMEOUT)
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::HeartbeatRequest;

    use super::*;

    #[test]
    fn unmet_conditions_are_described() {
        let case = call("case", 0, HeartbeatRequest::default()).until("a.state", "Stable").until("b", "0");
        let response = |text| Value::from_debug(text).unwrap();
        assert_eq!(unmet(&case, &response("{a: {state: \"Stable\"}, b: 0}")), None);
        assert_eq!(
            unmet(&case, &response("{a: {state: \"Dead\"}, b: 0}")).unwrap(),
            "a.state is \"Dead\" instead of Stable"
        );
        assert_eq!(unmet(&case, &response("{a: {state: \"Stable\"}}")).unwrap(), "b is missing");
    }

    #[test]
    fn a_passing_value_is_an_unmet_condition() {
        let case = call("case", 0, HeartbeatRequest::default()).repeat_while("error_code", "51");
        let response = |text| Value::from_debug(text).unwrap();
        assert_eq!(unmet(&case, &response("{error_code: 51}")).unwrap(), "error_code is still 51");
        assert_eq!(unmet(&case, &response("{error_code: 48}")), None);
    }
}
