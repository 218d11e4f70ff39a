//! `helix-server recover` shows an operator which groups of a running node wait for a leader, and can force
//! elections.
//!
//! The command sends its request over HTTP (`POST /admin/recover`). This file has the messages and the
//! command; the node's side is `node/recovery/force_election.rs`.

use std::fmt;
use std::io::{self, Write};
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};

use crate::ids::METADATA_GROUP;
use crate::ops::http::admin_client::NodeAddress;

/// The path of the request.
pub(crate) const RECOVER_PATH: &str = "/admin/recover";
/// How long the command waits for the elections that it has forced.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(15);
/// Time between two checks of these elections.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

const TAKEOVER_ADVICE: &str = "If a volume is only not mounted, mount it. Otherwise use `--force` on the node whose \
    log ends highest (term first, then index): its replica continues alone, and records that only other disks have are \
    lost, newer ones too. If all logs are empty, `--force --topic NAME` starts the partition again empty.";

/// The groups that a request is about.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Selection {
    /// Every group with a replica on the node.
    All,
    /// The cluster's metadata.
    Metadata,
    /// The partitions of a topic, or one of them.
    Topic {
        /// Its name.
        name: String,
        /// A single partition; `None` for all.
        partition: Option<i32>,
    },
}

/// A request to a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RecoverRequest {
    /// The groups.
    pub groups: Selection,
    /// Whether to force elections.
    pub force: bool,
}

/// The state of a group, as a node sees it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupReport {
    /// Its number.
    pub group: u64,
    /// Its topic and partition, or a description.
    pub name: String,
    /// The node of its leader, if that serves clients.
    pub led_by: Option<i32>,
    /// Number of its voters.
    pub voters: usize,
    /// How many of them have reported in this election whether they are sound.
    pub answered: usize,
    /// How many of these are sound.
    pub sound: usize,
    /// The state of this node's replica.
    pub replica: ReplicaState,
    /// The term of the last entry in this replica's log.
    pub last_term: u64,
    /// The index of that entry.
    pub last_index: u64,
    /// No election can make this replica the leader: disks were replaced, or it has no vote.
    #[serde(default)]
    pub needs_takeover: bool,
    /// The outcome, if the request was to force an election. Otherwise, why force would be refused.
    pub forced: Option<Forced>,
}

/// The state of a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ReplicaState {
    /// Its log has everything that it has acknowledged.
    Sound,
    /// Its log may lack acknowledged entries.
    Recovering,
    /// It is out of service, because an entry of its log is damaged, or its log directory is offline.
    AwaitsRepair,
    /// Its log is being reset; it continues with an empty one.
    BeginsAnew,
}

impl ReplicaState {
    /// Whether it takes part in elections.
    #[must_use]
    pub(crate) const fn in_service(self) -> bool {
        matches!(self, Self::Sound | Self::Recovering)
    }
}

impl fmt::Display for ReplicaState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Sound => "is sound",
            Self::Recovering => "is recovering",
            Self::AwaitsRepair => "is out of service: its log can't be read",
            Self::BeginsAnew => "is out of service: its log is being reset",
        })
    }
}

/// The outcome of forcing an election.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Forced {
    /// The election has begun.
    Begun,
    /// No election was forced, for this reason.
    Refused(String),
    /// This node's replica continues the group alone.
    TookOver,
    /// The same, with an empty log.
    StartedEmpty,
}

/// The response of a node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecoverResponse {
    /// The requested groups that have a replica on the node.
    pub groups: Vec<GroupReport>,
    /// One line for each requested partition that waits for a leader on other nodes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub elsewhere: Vec<String>,
}

impl GroupReport {
    pub const fn is_forced(&self) -> bool {
        !matches!(self.forced, None | Some(Forced::Refused(_)))
    }

    /// Whether it has no leader that serves clients.
    #[must_use]
    pub const fn waits(&self) -> bool {
        self.led_by.is_none()
    }

    /// Whether a takeover is refused, or would be.
    const fn is_left_alone(&self) -> bool {
        self.needs_takeover && self.is_refused()
    }

    const fn is_refused(&self) -> bool {
        matches!(self.forced, Some(Forced::Refused(_)))
    }
}

impl fmt::Display for GroupReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { group, name, voters, answered, sound, last_index, last_term, .. } = self;
        write!(f, "{name} (group {group}): ")?;
        match self.led_by {
            Some(node) => write!(f, "led by node {node}")?,
            None if self.is_left_alone() => f.write_str("waits for a leader")?,
            None if self.needs_takeover => {
                f.write_str(
                    "waits for a leader; since a disk was replaced or given up, no election can choose this node",
                )?;
            }
            None => {
                write!(
                    f,
                    "waits for a leader; of {voters} voters {answered} have answered, {sound} of them sound"
                )?;
            }
        }
        write!(f, "; this node's replica {}", self.replica)?;
        if self.needs_takeover && *last_index == 0 {
            f.write_str(", its log is empty")?;
        } else if self.replica.in_service() {
            write!(f, ", its log ends at term {last_term}, index {last_index}")?;
        }
        match &self.forced {
            None => Ok(()),
            Some(Forced::Begun) => f.write_str("; an election is forced"),
            Some(Forced::TookOver) => {
                f.write_str("; this replica takes over: what only the replaced disks have is LOST")
            }
            Some(Forced::StartedEmpty) => {
                f.write_str("; the partition starts again empty: all its records are LOST")
            }
            Some(Forced::Refused(reason)) => write!(f, "; no election is forced: {reason}"),
        }
    }
}

/// Runs `helix-server recover`, which reports on `out`. Asks the first node of `addresses` that is running.
/// Returns whether all groups have a leader in the end.
///
/// # Errors
/// If the request fails, or `out` can't be written.
pub fn run(addresses: &[NodeAddress], request: &RecoverRequest, out: &mut dyn Write) -> io::Result<bool> {
    let address = NodeAddress::first_reachable(addresses).ok_or(io::ErrorKind::InvalidInput)?;
    let response: RecoverResponse = address.request(RECOVER_PATH, request).map_err(io::Error::other)?;
    let is_shown = |report: &&GroupReport| report.waits() || request.groups != Selection::All;
    for report in response.groups.iter().filter(is_shown) {
        writeln!(out, "{report}")?;
    }
    for line in &response.elsewhere {
        writeln!(out, "{line}")?;
    }
    let waiting = response.groups.iter().filter(|report| report.waits()).count();
    if waiting == 0 {
        match response.groups.len() {
            0 => writeln!(out, "this node has no replica of these partitions")?,
            count => writeln!(out, "none of {count} group(s){} waits for a leader", here(&response))?,
        }
        return Ok(is_done(request, &response));
    }
    // A refusal has its own advice.

    let mut open = response.groups.iter().filter(|report| report.waits() && !report.is_refused()).peekable();
    if !request.force && open.peek().is_none() {
        return Ok(false);
    }
    if !request.force && open.any(|report| report.needs_takeover) {
        writeln!(out, "{TAKEOVER_ADVICE}")?;
        return Ok(false);
    }
    if !request.force {
        writeln!(
            out,
            "{waiting} of {} group(s) wait for a leader. First start the nodes that are down. \
             If a disk is lost for good, `--force` lets the \
             other replicas continue without it. Use it on the node whose log ends highest (term first, then \
             index). Records that only the missing disks have are lost.",
            response.groups.len()
        )?;
        return Ok(false);
    }
    await_leaders(address, request, response, out)
}

/// Waits until every group has a leader, for as long as an election may take. If an election could not be
/// forced because the replica was out of service, forces it once the replica is back.
#[expect(clippy::disallowed_methods, reason = "the command line has a process of its own")]
fn await_leaders(
    address: &NodeAddress,
    request: &RecoverRequest,
    mut forced: RecoverResponse,
    out: &mut dyn Write,
) -> io::Result<bool> {
    let status_request = RecoverRequest { force: false, ..request.clone() };
    let began = Instant::now();
    loop {
        let response: RecoverResponse =
            address.request(RECOVER_PATH, &status_request).map_err(io::Error::other)?;
        let waiting: Vec<_> = response.groups.iter().filter(|report| report.waits()).collect();
        if waiting.iter().any(|report| is_back(report, &forced)) {
            forced = address.request(RECOVER_PATH, request).map_err(io::Error::other)?;
        }
        if waiting.is_empty() {
            writeln!(out, "every group{} has a leader", here(&response))?;
            return Ok(is_done(request, &response));
        }
        let is_blocked =
            |report: &&GroupReport| report.group == METADATA_GROUP.0 && is_hopeless(report, &forced);
        if waiting.iter().any(is_blocked) || waiting.iter().all(|report| is_hopeless(report, &forced)) {
            writeln!(out, "{} group(s) still wait for a leader, for the reasons above", waiting.len())?;
            return Ok(false);
        }
        if waiting.iter().all(|report| needs_disk(report, &forced)) {
            for report in
                waiting.iter().map(|now| earlier(now, &forced).filter(|it| it.is_refused()).unwrap_or(now))
            {
                if let Some(Forced::Refused(reason)) = &report.forced {
                    writeln!(out, "{} still waits: {reason}", report.name)?;
                }
            }
            return Ok(false);
        }
        if began.elapsed() > ELECTION_TIMEOUT {
            for report in &waiting {
                writeln!(out, "still {report}")?;
            }
            writeln!(
                out,
                "{} group(s) still wait for a leader: too few of their voters are running, or \
                 another replica's log ends higher; if so, force the election there. If the metadata has no \
                 leader, force that first",
                waiting.len()
            )?;
            return Ok(false);
        }
        std::thread::sleep(CHECK_INTERVAL);
    }
}

/// Limits a sentence to this node if partitions wait on others.
const fn here(response: &RecoverResponse) -> &'static str {
    if response.elsewhere.is_empty() { "" } else { " on this node" }
}

/// Whether the request is fulfilled once all its groups on this node have leaders. `--all` means no others.
fn is_done(request: &RecoverRequest, response: &RecoverResponse) -> bool {
    response.elsewhere.is_empty() || request.groups == Selection::All
}

/// Whether a group's takeover was refused, so that waiting doesn't help.
fn is_hopeless(report: &GroupReport, forced: &RecoverResponse) -> bool {
    earlier(report, forced).is_some_and(GroupReport::is_left_alone)
}

/// Whether a group waits for an offline log directory, or for a node that may repair its corruption.
fn needs_disk(report: &GroupReport, forced: &RecoverResponse) -> bool {
    let before = earlier(report, forced);
    let was_refused = before.is_some_and(GroupReport::is_refused);
    // An only replica shows its advice until the forced election has ended.
    let is_elected = report.voters == 1
        && before.is_some_and(|it| it.forced == Some(Forced::Begun) && it.replica.in_service());
    report.is_refused()
        && !report.needs_takeover
        && (was_refused || (report.replica.in_service() && !is_elected))
}

/// The report on the same group in an earlier response. Responses list their groups in order.
fn earlier<'a>(report: &GroupReport, response: &'a RecoverResponse) -> Option<&'a GroupReport> {
    response.groups.get(response.groups.binary_search_by_key(&report.group, |other| other.group).ok()?)
}

/// Whether a replica is back in service that was not when the election was to be forced.
fn is_back(report: &GroupReport, forced: &RecoverResponse) -> bool {
    report.replica.in_service() && earlier(report, forced).is_none_or(|before| !before.replica.in_service())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn report() -> GroupReport {
        GroupReport {
            group: 17,
            name: "events-3".to_owned(),
            led_by: None,
            voters: 3,
            answered: 2,
            sound: 0,
            replica: ReplicaState::Recovering,
            last_term: 7,
            last_index: 1200,
            needs_takeover: false,
            forced: None,
        }
    }

    #[test]
    fn requests_and_responses_survive_encoding() {
        for groups in [
            Selection::All,
            Selection::Metadata,
            Selection::Topic { name: "t".to_owned(), partition: Some(3) },
            Selection::Topic { name: "t".to_owned(), partition: None },
        ] {
            let request = RecoverRequest { groups, force: true };
            let text = serde_json::to_string(&request).unwrap();
            assert_eq!(serde_json::from_str::<RecoverRequest>(&text).unwrap(), request, "{text}");
        }
        let forced = Some(Forced::Refused("it is led".to_owned()));
        let response =
            RecoverResponse { groups: vec![report(), GroupReport { forced, ..report() }], elsewhere: vec![] };
        let text = serde_json::to_string(&response).unwrap();
        assert_eq!(serde_json::from_str::<RecoverResponse>(&text).unwrap(), response, "{text}");
    }

    #[test]
    fn a_report_has_what_an_operator_needs_to_decide() {
        let text = report().to_string();
        assert_eq!(
            text,
            "events-3 (group 17): waits for a leader; of 3 voters 2 have answered, 0 of them sound; this \
             node's replica is recovering, its log ends at term 7, index 1200"
        );
        let led = GroupReport {
            led_by: Some(2),
            replica: ReplicaState::Sound,
            forced: Some(Forced::Begun),
            ..report()
        };
        assert!(!led.waits() && led.to_string().contains("led by node 2; this node's replica is sound"));
        let closed = GroupReport { replica: ReplicaState::AwaitsRepair, ..report() };
        let text = closed.to_string();
        assert!(closed.waits() && !text.contains("index") && text.contains("out of service"), "{text}");
    }
}
