//! Finds the history of a tiered partition before an operator forces it, so that it reuses none of those
//! offsets.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use helix_raft::GroupId;
use tokio::time::{Instant, timeout, timeout_at};

use super::{GROUPS_PER_MESSAGE, RECORD_TIMEOUT};
use crate::broker::Broker;
use crate::controller::attachments::Attachment;
use crate::controller::hosted::Named;
use crate::controller::image::{PartitionImage, TopicImage};
use crate::controller::later_commands::Command;
use crate::entry::ToWal;
use crate::recovery::history::{
    DELETE_ON_DISABLE, Found, HistoryError, described_groups, find, may_have_some,
};

/// The command waits for the answer. It can be repeated for the rest.
const TIMEOUT: Duration = Duration::from_secs(10);
/// No failure of the store holds up other topics for longer.
const LISTING_TIMEOUT: Duration = Duration::from_secs(2);
const AT_ONCE: usize = 32;

/// A replica on this node whose log may end before the history.
struct Candidate<'a> {
    topic: &'a TopicImage,
    partition: &'a PartitionImage,
    is_tiered: bool,
    log_end: i64,
}

impl<'a> Candidate<'a> {
    /// A log may have had history whatever its topic's settings say now.
    fn of(broker: &Broker, (topic, _, partition): Named<'a>, described: &BTreeSet<GroupId>) -> Option<Self> {
        let (is_tiered, log_end) = (may_have_some(&topic.configs), log_end(broker, partition.group));
        let may_have_history = is_tiered || log_end == 0 || described.contains(&partition.group);
        may_have_history.then_some(Self { topic, partition, is_tiered, log_end })
    }
}

/// The offset after the last record that this node has stored of a partition.
pub(in crate::node) fn log_end(broker: &Broker, group: GroupId) -> i64 {
    broker.dirs().of_group(group).wal.bounds(group.to_wal()).map_or(0, |log| log.next_offset.0 as i64)
}

/// Records in the metadata which of these groups have history beyond their logs here. Whichever replica leads
/// next then continues after it. Returns the groups that must not be forced, with the reason.
pub(in crate::node) async fn attach(broker: &Broker, groups: &BTreeSet<GroupId>) -> Vec<(GroupId, String)> {
    let hosted = broker.hosted();
    let named = Vec::from_iter(groups.iter().filter_map(|group| hosted.find(*group)));
    if named.is_empty() {
        return Vec::new();
    }
    let (deadline, mut found, mut refused) = (Instant::now() + TIMEOUT, Vec::new(), Vec::new());
    let listing = timeout(LISTING_TIMEOUT, described_groups(broker)).await;
    let described = listing.ok().and_then(Result::ok).unwrap_or_default();
    let candidates = named.into_iter().filter_map(|it| Candidate::of(broker, it, &described));
    let searches = Vec::from_iter(candidates.map(|it| search(broker, it, deadline)));
    for (Candidate { partition, is_tiered, log_end, .. }, outcome) in
        stream::iter(searches).buffered(AT_ONCE).collect::<Vec<_>>().await
    {
        let group = partition.group;
        match outcome {
            Ok(history) => found.extend(history.filter(|it| it.offsets.end > log_end).map(|it| (group, it.attachment))),
            // This replica reaches as far, so it reuses none of those offsets.
            Err(HistoryError::NotDescribed { end }) if end <= log_end => {}
            Err(why) if is_tiered => refused.push((group, format!("the store may have its history, but {why}. Run this again later. To give the history up, first set \
                     remote.storage.enable=false and {DELETE_ON_DISABLE}=true"))),
            // No failure of the store holds up other topics.
            Err(_) if log_end > 0 => {}
            Err(_) => found.extend(broker.image().attachments().get(&group).map(|_| (group, Attachment::default()))),
        }
    }
    for part in found.chunks(GROUPS_PER_MESSAGE) {
        if let Err(error) = broker
            .controller()
            .submit_any(Command::Attach(part.to_vec()), Instant::now() + RECORD_TIMEOUT)
            .await
        {
            refused.extend(part.iter().map(|(group, _)| (*group, error.to_string())));
        }
    }
    refused
}

async fn search<'a>(
    broker: &Broker,
    candidate: Candidate<'a>,
    deadline: Instant,
) -> (Candidate<'a>, Result<Option<Found>, HistoryError>) {
    let outcome = timeout_at(deadline, find(broker, candidate.topic, candidate.partition)).await;
    (candidate, outcome.unwrap_or(Err(HistoryError::Unavailable("the store is slow".to_owned()))))
}
