//! Finds the history of a tiered partition before an operator forces it, so that it reuses none of those
//! offsets.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use helix_broker::broker::Broker;
use helix_broker::recovery::history::{Found, HistoryError, Listing, find};
use helix_platform::config::topic::tier::{ENABLE, RECOVER_WITHOUT_HISTORY};
use helix_platform::entry::ToWal;
use helix_raft::{GroupId, planted};
use helix_replication::controller::commands::Command;
use helix_replication::controller::image::attachments::Attachment;
use helix_replication::controller::image::hosted::Named;
use helix_replication::controller::image::{PartitionImage, TopicImage};
use tokio::time::{Instant, timeout_at};

use super::{GROUPS_PER_MESSAGE, RECORD_TIMEOUT, retention};

/// The command waits for the answer. It can be repeated for the rest.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Unless settings may be lost, no failure of the store holds up other topics for longer.
const LISTING_TIMEOUT: Duration = Duration::from_secs(2);
const AT_ONCE: usize = 32;

/// A replica on this node whose log may end before the history.
struct Candidate<'a> {
    topic: &'a TopicImage,
    partition: &'a PartitionImage,
    waits_for_store: bool,
    log_end: i64,
}

type Searched<'a> = (Candidate<'a>, Result<Option<Found>, HistoryError>);

impl<'a> Candidate<'a> {
    /// A log may have had history whatever its topic's settings say now.
    fn of(broker: &Broker, (topic, _, partition): Named<'a>, listing: &Listing) -> Option<Self> {
        let group = partition.group;
        let (waits_for_store, log_end) = (listing.waits_for_store(topic, group), log_end(broker, group));
        let may_have_history = log_end == 0 || listing.may_have_history(topic, group);
        may_have_history.then_some(Self { topic, partition, waits_for_store, log_end })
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
    let may_have_lost_settings = broker.image().was_taken_over();
    let listing = Listing::read(broker, may_have_lost_settings, Instant::now() + LISTING_TIMEOUT).await;
    let candidates = named.into_iter().filter_map(|it| Candidate::of(broker, it, &listing));
    let searches = Vec::from_iter(candidates.map(|it| search(broker, it, deadline)));
    let mut outcomes = stream::iter(searches).buffered(AT_ONCE).collect::<Vec<_>>().await;
    if may_have_lost_settings && !planted("lost-retention-deletes") {
        restore_retention(broker, &mut outcomes).await;
    }
    for (Candidate { partition, waits_for_store, log_end, .. }, outcome) in outcomes {
        let group = partition.group;
        match outcome {
            Ok(history) => found.extend(history.filter(|it| it.offsets.end > log_end).map(|it| (group, it.attachment))),
            // This replica reaches as far, so it reuses none of those offsets.
            Err(HistoryError::NotDescribed { end }) if end <= log_end => {}
            Err(why) if waits_for_store => refused.push((group, format!("the store may have its history, but {why}. Run this again later. To continue without the history, first set \
                     {ENABLE}=false and {RECOVER_WITHOUT_HISTORY}=true"))),
            // No failure of the store holds up other topics.
            Err(_) if log_end > 0 => {}
            Err(_) => found.extend(broker.image().attachments().get(&group).map(|_| (group, Attachment::default()))),
        }
    }
    for part in found.chunks(GROUPS_PER_MESSAGE) {
        if let Err(error) = broker
            .controller()
            .submit_until(Command::Attach(part.to_vec()), Instant::now() + RECORD_TIMEOUT)
            .await
        {
            refused.extend(part.iter().map(|(group, _)| (*group, error.to_string())));
        }
    }
    refused
}

/// A partition whose retention can't be restored must wait, as one whose history is unknown.
async fn restore_retention(broker: &Broker, outcomes: &mut [Searched<'_>]) {
    let mut failure = None;
    for (Candidate { topic, .. }, outcome) in outcomes {
        let Ok(Some(found)) = outcome else { continue };
        let image = broker.image();
        // An earlier partition may have restored it.
        let current = image.topic_named(&topic.name).filter(|it| it.topic_id == topic.topic_id);
        if let Some(current) = current.filter(|_| failure.is_none()) {
            failure = retention::restore(broker, current, &found.configs).await.err();
        }
        if let Some(error) = &failure {
            *outcome = Err(HistoryError::Unavailable(format!("its retention can't be restored ({error})")));
        }
    }
}

async fn search<'a>(broker: &Broker, candidate: Candidate<'a>, deadline: Instant) -> Searched<'a> {
    let outcome = timeout_at(deadline, find(broker, candidate.topic, candidate.partition)).await;
    (candidate, outcome.unwrap_or(Err(HistoryError::Unavailable("the store is slow".to_owned()))))
}
