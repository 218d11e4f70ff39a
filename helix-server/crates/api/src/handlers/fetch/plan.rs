//! Finds the partitions of a fetch request on this node.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use helix_broker::broker::Broker;
use helix_broker::broker::fetch::sessions::{
    FetchContext, Parking, PartitionKey, PartitionSummary, RequestedPartition, SessionClaim, TopicKey,
};
use helix_broker::broker::via_store::steering;
use helix_platform::ids::NodeId;
use helix_platform::security::acl::Operation;
use helix_raft::GroupId;
use helix_replication::controller::image::{ClusterImage, TopicImage};
use helix_replication::partition::view::PartitionView;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{ApiKey, FetchRequest};
use tokio::time::Instant;
use uuid::Uuid;

use super::encode::{EpochEnd, FetchedPartition};
use super::reading_pace::ReadingPace;
use crate::handlers::access::rights::{Rights, RightsVersion};
use crate::handlers::context::Session;

/// First version that names topics by id (KIP-516).
const TOPIC_ID_VERSION: i16 = 13;
/// First version with sessions (KIP-227).
const SESSION_VERSION: i16 = 7;
/// How long a fetch waits for leaderships to be confirmed. Clients ask again for the rest.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(10);

/// The parts of a request that concern its session.
pub(super) struct SessionPart {
    pub(super) claim: SessionClaim,
    pub(super) requested: Vec<RequestedPartition>,
    pub(super) forgotten: Vec<PartitionKey>,
}

impl SessionPart {
    pub(super) fn of(request: FetchRequest, version: i16) -> Self {
        let by_id = version >= TOPIC_ID_VERSION;
        let key_of = |name, id| if by_id { TopicKey::Id(id) } else { TopicKey::Name(name) };
        let claim = if version >= SESSION_VERSION {
            SessionClaim { session_id: request.session_id, epoch: request.session_epoch, by_id }
        } else {
            SessionClaim::NONE
        };
        let mut requested = Vec::new();
        for topic in request.topics {
            let key = key_of(topic.topic, topic.topic_id);
            requested.extend(topic.partitions.into_iter().map(|partition| RequestedPartition {
                key: PartitionKey { topic: key.clone(), partition: partition.partition },
                known_as: None,
                current_leader_epoch: partition.current_leader_epoch,
                fetch_offset: partition.fetch_offset,
                max_bytes: partition.partition_max_bytes,
            }));
        }
        let mut forgotten = Vec::new();
        for topic in request.forgotten_topics_data {
            let key = key_of(topic.topic, topic.topic_id);
            forgotten.extend(
                topic.partitions.into_iter().map(|partition| PartitionKey { topic: key.clone(), partition }),
            );
        }
        Self { claim, requested, forgotten }
    }
}

/// The epoch of the last record that the client has of a partition, where it has sent one (KIP-595).
pub(super) fn last_fetched_epochs(
    broker: &Broker,
    request: &FetchRequest,
    version: i16,
) -> BTreeMap<GroupId, i32> {
    let mut epochs = BTreeMap::new();
    for topic in request.topics.iter().filter(|it| it.partitions.iter().any(|it| it.last_fetched_epoch >= 0))
    {
        let image = broker.image();
        let found = if version >= TOPIC_ID_VERSION {
            image.topic(topic.topic_id)
        } else {
            image.topic_named(&topic.topic)
        };
        epochs.extend(topic.partitions.iter().filter(|it| it.last_fetched_epoch >= 0).filter_map(|it| {
            let partition = found?.partitions.get(usize::try_from(it.partition).ok()?)?;
            Some((partition.group, it.last_fetched_epoch))
        }));
    }
    epochs
}

/// A requested partition.
pub(crate) struct PlannedPartition {
    pub(crate) requested: RequestedPartition,
    /// The partition's group, if the partition exists.
    pub(crate) group: Option<GroupId>,
    /// This node's replica, if it has one.
    pub(crate) view: Result<Arc<PartitionView>, ResponseError>,
    /// Where the client's log parts from this one, if it does.
    pub(crate) diverging: Option<EpochEnd>,
    /// A follower may serve it: the client has sent its rack, or this node stands in for the leader.
    pub(crate) may_follow: bool,
    /// The client has come back from a follower that could not read its records.
    pub(super) has_returned: bool,
}

impl PlannedPartition {
    pub(super) fn new(
        requested: &RequestedPartition,
        group: Option<GroupId>,
        view: Result<Arc<PartitionView>, ResponseError>,
    ) -> Self {
        Self {
            requested: requested.clone(),
            group,
            view,
            diverging: None,
            may_follow: false,
            has_returned: false,
        }
    }

    /// The follower to which this node, if it leads, sends a client in `rack`.
    pub(super) fn follower_for(
        &self,
        broker: &Broker,
        rack: Option<&str>,
        is_remote: bool,
    ) -> Option<NodeId> {
        let view = self.view.as_ref().ok().filter(|it| it.leadership().serving && !self.has_returned)?;
        broker.preferred_follower(view.group, rack?, is_remote)
    }

    /// Whether the cluster has this partition, on any node.
    pub(super) fn exists(&self) -> bool {
        self.group.is_some()
    }
}

/// The partitions that a fetch looks at. Parked ones join when they have news.
pub(crate) struct FetchPlan<'a> {
    pub(crate) context: FetchContext,
    /// One for each partition of the context.
    pub(crate) planned: Vec<PlannedPartition>,
    pub(crate) broker: &'a Arc<Broker>,
    pub(crate) session: &'a Arc<Session>,
    pub(super) parking: Parking,
    pub(super) rights: RightsVersion,
    pub(super) pace: &'a ReadingPace,
    /// The request has a `client.rack`.
    pub(super) sends_rack: bool,
}

impl FetchPlan<'_> {
    /// Plans the partitions that have joined since the last call, and returns them.
    pub(super) async fn extend(&mut self) -> &[PlannedPartition] {
        let (broker, known, now) = (self.broker, self.planned.len(), Instant::now());
        self.context.wake(self.parking, now);
        if self.context.partitions.len() == known {
            return &[];
        }
        self.planned.extend(resolve(
            broker,
            &self.context.partitions[known..],
            Rights::of(broker, self.session).as_ref(),
        ));
        let joined = &mut self.planned[known..];
        broker.metrics().fetch_visited(joined.len());
        confirm_ends(broker, joined).await;
        let client_id = Some(&self.session.client_id).filter(|it| steering::names_rack(it));
        for one in &mut *joined {
            let (Ok(view), offset) = (&one.view, one.requested.fetch_offset) else { continue };
            view.consumers().note_fetch(self.parking.consumer, offset, now);
            let stands_in = |client_id: &String| {
                topic_of(&broker.image(), &one.requested)
                    .is_ok_and(|it| broker.stands_in(it, view, client_id))
            };
            one.may_follow = self.sends_rack || client_id.is_some_and(stands_in);
            one.has_returned =
                self.sends_rack && self.pace.redirects.lock().has_returned(view.group, offset, now);
        }
        joined
    }

    /// Compares the clients' last epochs with the logs that this node leads.
    pub(super) async fn check_epochs(&mut self, last_epochs: &BTreeMap<GroupId, i32>) {
        let (broker, deadline) = (self.broker, Instant::now() + CONFIRM_TIMEOUT);
        for one in &mut self.planned {
            let Ok(view) = &one.view else { continue };
            let Some(epoch) = last_epochs.get(&view.group).filter(|_| view.leadership().serving) else {
                continue;
            };
            let found = divergence(broker, view, *epoch, one.requested.fetch_offset);
            if found == Ok(None) {
                continue;
            }
            // The client will truncate its log, so this node must not be a deposed leader.
            let confirming = broker.confirm_leadership(view.group, view.leadership().epoch);
            match (tokio::time::timeout_at(deadline, confirming).await, found) {
                (Ok(true), Ok(diverging)) => one.diverging = diverging,
                (Ok(true), Err(error)) => one.view = Err(error),
                _ => one.view = Err(ResponseError::NotLeaderOrFollower),
            }
            // A session keeps no epochs, so the next request has to repeat them.
            broker.fetch_sessions().end(&mut self.context);
        }
    }

    /// Takes back what was read from topics that the client may no longer read. This comes after the last
    /// read, so no record that is newer than a revocation gets past it.
    pub(super) fn withhold_revoked(&self, partitions: &mut [FetchedPartition], read_committed: bool) {
        let Some(rights) = self.rights.newer(self.broker, self.session) else { return };
        let mut may_read = reading_check(Some(&rights), &rights.image);
        for (one, partition) in self.planned.iter().zip(partitions) {
            // The name of a deleted topic is no longer known for its id.
            let error = match topic_of(&rights.image, &one.requested) {
                _ if !one.exists() => continue,
                _ if !may_read(&one.requested) => ResponseError::TopicAuthorizationFailed,
                Err(error) => error,
                Ok(_) => continue,
            };
            self.broker.metrics().request_error(ApiKey::Fetch, error.code());
            *partition = FetchedPartition::new(one.requested.key.partition, read_committed);
            partition.error_code = error.code();
        }
    }

    /// Lets later fetches pass over the partitions for which this one has nothing.
    pub(super) fn park(&self, answered: &[PartitionSummary]) {
        let idle = self
            .planned
            .iter()
            .zip(answered)
            .filter(|(_, it)| !it.has_records && !it.failed && !it.redirected);
        self.context.park(idle.filter_map(|(one, _)| Some((&one.requested.key, one.view.as_deref().ok()?))));
    }
}

/// The end of the last epoch that both logs have, if the client has records that this log lacks.
pub(crate) fn divergence(
    broker: &Broker,
    view: &PartitionView,
    last_epoch: i32,
    offset: i64,
) -> Result<Option<EpochEnd>, ResponseError> {
    let numbering = broker.image().epoch_numbering(view.group);
    let found = view.epochs().end_offset_for(last_epoch, view.log_end(), numbering);
    let (epoch, end_offset) =
        found.filter(|_| offset >= view.log_start()).ok_or(ResponseError::OffsetOutOfRange)?;
    Ok((epoch < last_epoch || end_offset < offset).then_some(EpochEnd { epoch, end_offset }))
}

/// A leader that was paused or cut off a moment ago may not know of its successor. If it reported an offset
/// from the successor's log as out of range, the consumer would reset its position. So it asks its followers
/// first.
async fn confirm_ends(broker: &Broker, planned: &mut [PlannedPartition]) {
    let deadline = Instant::now() + CONFIRM_TIMEOUT;
    for one in planned {
        let Ok(view) = &one.view else { continue };
        if one.requested.fetch_offset > view.log_end() && view.leadership().serving && view.quorum_contact() {
            let confirming = broker.confirm_leadership(view.group, view.leadership().epoch);
            if tokio::time::timeout_at(deadline, confirming).await != Ok(true) {
                one.view = Err(ResponseError::NotLeaderOrFollower);
            }
        }
    }
}

/// Looks up the requested partitions. A session names them only once, so the client's rights are checked here,
/// for each fetch.
fn resolve(
    broker: &Broker,
    partitions: &[RequestedPartition],
    rights: Option<&Rights>,
) -> Vec<PlannedPartition> {
    let image = broker.image();
    let mut may_read = reading_check(rights, &image);
    let plan = |requested| {
        if may_read(requested) { resolve_one(broker, &image, requested) } else { denied(requested) }
    };
    partitions.iter().map(plan).collect()
}

/// Remembers its last decision, because the partitions of a topic mostly follow each other.
fn reading_check<'a>(
    rights: Option<&'a Rights>,
    image: &'a ClusterImage,
) -> impl FnMut(&'a RequestedPartition) -> bool {
    let mut last: Option<(&TopicKey, bool)> = None;
    move |requested| {
        let topic = &requested.key.topic;
        let is_allowed = match last {
            Some((same, is_allowed)) if same.is_same(topic) => is_allowed,
            _ => rights.is_none_or(|rights| may_read(rights, image, requested)),
        };
        last = Some((topic, is_allowed));
        is_allowed
    }
}

fn may_read(rights: &Rights, image: &ClusterImage, requested: &RequestedPartition) -> bool {
    match (&requested.key.topic, topic_of(image, requested)) {
        (_, Ok(topic)) => rights.topic(Operation::Read, &topic.name),
        (TopicKey::Name(name), Err(_)) => rights.topic(Operation::Read, name),
        // Nothing is known of this id, so the error tells nothing.
        (TopicKey::Id(_), Err(_)) => true,
    }
}

fn denied(requested: &RequestedPartition) -> PlannedPartition {
    PlannedPartition::new(requested, None, Err(ResponseError::TopicAuthorizationFailed))
}

fn resolve_one(broker: &Broker, image: &ClusterImage, requested: &RequestedPartition) -> PlannedPartition {
    let number = requested.key.partition;
    let (group, view) = match topic_of(image, requested) {
        Err(error) => (None, Err(error)),
        Ok(topic) => {
            let partition = usize::try_from(number).ok().and_then(|number| topic.partitions.get(number));
            let view = broker.view_of(topic, number, requested.current_leader_epoch);
            (partition.map(|partition| partition.group), view)
        }
    };
    PlannedPartition::new(requested, group, view)
}

/// Finds the topic of a partition. A session remembers the name that a topic id had: if the id is gone, the
/// error tells whether the name now has another id or is gone too.
pub(crate) fn topic_of<'a>(
    image: &'a ClusterImage,
    requested: &RequestedPartition,
) -> Result<&'a Arc<TopicImage>, ResponseError> {
    match &requested.key.topic {
        TopicKey::Name(name) => image.topic_named(name).ok_or(ResponseError::UnknownTopicOrPartition),
        TopicKey::Id(topic_id) => image.topic(*topic_id).ok_or_else(|| match &requested.known_as {
            None => ResponseError::UnknownTopicId,
            Some(name) if image.topic_named(name).is_some() => ResponseError::InconsistentTopicId,
            Some(_) => ResponseError::UnknownTopicOrPartition,
        }),
    }
}

/// The name that a topic id has now.
pub(super) fn name_of(broker: &Broker, topic_id: Uuid) -> Option<String> {
    broker.image().topic(topic_id).map(|topic| topic.name.clone())
}
