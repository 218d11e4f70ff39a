//! Checks that partitions are writable: writes one small message to each, over plain connections, and retries
//! until all in-sync replicas have acknowledged it.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::Duration;

use bytes::Bytes;

use super::error::CompareError;
use crate::connection::BlockingConnection;
use crate::wait;
use crate::wire::{self, LeaderAddress};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// Longer than an election. A request that takes longer is sent again.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);
/// The largest number of partitions in one request, so that a slow partition delays few others.
const PER_REQUEST: usize = 500;

/// Partitions and their error codes.
type Outcomes = Vec<(i32, i16)>;

/// Writes to every partition of a topic until all of them have acknowledged. `addresses` are the nodes to ask
/// for the leaders.
pub(super) fn write_to_all(
    addresses: &[String],
    topic: &str,
    partitions: u32,
    deadline: Duration,
) -> Result<(), CompareError> {
    let records = wire::records(1, 16, 1).map_err(CompareError::io("encoding a record"))?;
    let mut outstanding: BTreeSet<i32> = (0..partitions as i32).collect();
    let mut turn = 0;
    wait::until(format!("{partitions} partitions of {topic} to be writable"), deadline, || {
        // Use another node each time, in case one does not respond.
        let address = &addresses[turn % addresses.len()];
        turn += 1;
        let led = fetch_leaders(address, topic).map_err(|error| format!("{address}: {error}"))?;
        let refused = write_round(&led, topic, &records, &mut outstanding);
        if outstanding.is_empty() {
            return Ok(());
        }
        Err(format!(
            "{} are not writable; {}",
            outstanding.len(),
            refused.unwrap_or_else(|| "no leader".into())
        ))
    })?;
    Ok(())
}

/// Writes to the outstanding partitions that have a leader, to all leaders at the same time. Returns the last
/// error.
fn write_round(
    led: &[LeaderAddress],
    topic: &str,
    records: &Bytes,
    outstanding: &mut BTreeSet<i32>,
) -> Option<String> {
    let mut by_leader: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
    for one in led.iter().filter(|one| outstanding.contains(&one.partition)) {
        if let Some(leader) = &one.leader {
            by_leader.entry(leader).or_default().push(one.partition);
        }
    }
    let responses: Vec<(String, io::Result<Outcomes>)> = std::thread::scope(|scope| {
        let threads: Vec<_> = by_leader
            .iter()
            .map(|(leader, partitions)| {
                (leader, scope.spawn(move || write_to_leader(leader, topic, partitions, records)))
            })
            .collect();
        threads
            .into_iter()
            .map(|(leader, thread)| match thread.join() {
                Ok(response) => ((*leader).to_owned(), response),
                Err(panic) => std::panic::resume_unwind(panic),
            })
            .collect()
    });
    let mut refused = None;
    for (leader, response) in responses {
        match response {
            Ok(outcomes) => {
                for (partition, code) in outcomes {
                    if code == 0 {
                        outstanding.remove(&partition);
                    } else {
                        refused = Some(format!("{leader} returned error {code} for partition {partition}"));
                    }
                }
            }
            Err(error) => refused = Some(format!("{leader}: {error}")),
        }
    }
    refused
}

fn write_to_leader(leader: &str, topic: &str, partitions: &[i32], records: &Bytes) -> io::Result<Outcomes> {
    let mut connection = BlockingConnection::open(leader, CONNECT_TIMEOUT, RESPONSE_TIMEOUT)?;
    let mut outcomes = Vec::new();
    for some in partitions.chunks(PER_REQUEST) {
        let response = connection.call(&wire::produce_request(topic, some, records)?)?;
        outcomes.extend(wire::produce_errors(response, 0)?);
    }
    Ok(outcomes)
}

pub(super) fn fetch_leaders(address: &str, topic: &str) -> io::Result<Vec<LeaderAddress>> {
    let mut connection = BlockingConnection::open(address, CONNECT_TIMEOUT, RESPONSE_TIMEOUT)?;
    wire::leaders(connection.call(&wire::metadata_request(topic)?)?)
}
