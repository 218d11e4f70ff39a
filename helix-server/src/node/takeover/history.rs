//! Finds the history of a tiered partition before an operator forces it, so that it reuses none of those
//! offsets.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use helix_raft::GroupId;
use tokio::time::{Instant, timeout_at};

use super::{GROUPS_PER_MESSAGE, RECORD_TIMEOUT};
use crate::broker::Broker;
use crate::controller::attachments::Attachment;
use crate::controller::later_commands::Command;
use crate::entry::ToWal;
use crate::recovery::history::{DELETE_ON_DISABLE, HistoryError, find, may_have_some};

/// The command waits for the answer. It can be repeated for the rest.
const TIMEOUT: Duration = Duration::from_secs(10);
const AT_ONCE: usize = 32;

/// A replica on this node whose log may end before the history.
struct Candidate {
    group: GroupId,
    is_tiered: bool,
    log_end: i64,
}

impl Candidate {
    /// An empty log may have had history whatever its topic's settings say now.
    fn of(broker: &Broker, group: GroupId) -> Option<Self> {
        let is_tiered = may_have_some(&broker.hosted().find(group)?.0.configs);
        let log_end = log_end(broker, group);
        (is_tiered || log_end == 0).then_some(Self { group, is_tiered, log_end })
    }
}

/// The offset after the last record that this node has stored of a partition.
pub(in crate::node) fn log_end(broker: &Broker, group: GroupId) -> i64 {
    broker.dirs().of_group(group).wal.bounds(group.to_wal()).map_or(0, |log| log.next_offset.0 as i64)
}

/// Records in the metadata which of these groups have history beyond their logs here. Whichever replica leads
/// next then continues after it. Returns the groups that must not be forced, with the reason.
pub(in crate::node) async fn attach(broker: &Broker, groups: &BTreeSet<GroupId>) -> Vec<(GroupId, String)> {
    let (deadline, mut found, mut refused) = (Instant::now() + TIMEOUT, Vec::new(), Vec::new());
    let candidates = Vec::from_iter(groups.iter().filter_map(|group| Candidate::of(broker, *group)));
    let search = |it: Candidate| async move {
        let outcome = timeout_at(deadline, find(broker, it.group)).await;
        (it, outcome.unwrap_or(Err(HistoryError::Unavailable("the store is slow".to_owned()))))
    };
    for (Candidate { group, is_tiered, log_end }, outcome) in
        stream::iter(candidates).map(search).buffered(AT_ONCE).collect::<Vec<_>>().await
    {
        match outcome {
            Ok(history) => found.extend(history.filter(|it| it.offsets.end > log_end).map(|it| (group, it.attachment))),
            // This replica reaches as far, so it reuses none of those offsets.
            Err(HistoryError::NotDescribed { end }) if end <= log_end => {}
            Err(why) if is_tiered => refused.push((group, format!("the store may have its history, but {why}. Run this again later. To give the history up, first set \
                     remote.storage.enable=false and {DELETE_ON_DISABLE}=true"))),
            // No failure of the store holds up other topics.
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
