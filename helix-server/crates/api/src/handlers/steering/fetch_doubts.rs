//! A steered client takes a follower for the leader, and believes what it says. So the follower asks the leader
//! about a position that its own log doesn't have. Otherwise the client might go back, or wait for ever.

use std::collections::BTreeMap;

use futures_util::future::join_all;
use helix_broker::broker::Broker;
use helix_platform::ids::NodeId;
use helix_raft::{GroupId, planted};
use helix_replication::partition::view::PartitionView;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::FetchRequest;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::fetch_response::PartitionData;

use super::forwarding::ask_leader;
use crate::handlers::fetch::encode::EpochEnd;
use crate::handlers::fetch::plan::{FetchPlan, PlannedPartition, divergence, topic_of};

/// It has topic ids, and the epoch of the client's last record.
const VERSION: i16 = 13;

/// What to ask one leader: the places of partitions in the plan, and a topic for each.
type Questions = (Vec<usize>, Vec<FetchTopic>);

/// Takes over the errors and diverging epochs that the leaders find. If they find none, this node is behind.
pub(crate) async fn settle(plan: &mut FetchPlan<'_>, last_epochs: &BTreeMap<GroupId, i32>) {
    let (broker, session) = (&**plan.broker, &**plan.session);
    let ask = |(leader, (places, topics)): (Option<NodeId>, Questions)| async move {
        let request = FetchRequest::default().with_max_bytes(0).with_topics(topics);
        (places, ask_leader(broker, session, leader, VERSION, &request).await)
    };
    for (places, response) in join_all(questions(plan, last_epochs).into_iter().map(ask)).await {
        let mut answers = response.into_iter().flat_map(|it| it.responses).flat_map(|it| it.partitions);
        for place in places {
            let one = &mut plan.planned[place];
            match verdict(answers.next().filter(|it| it.partition_index == one.requested.key.partition)) {
                Ok(None) => continue,
                Ok(diverging) => one.diverging = diverging,
                Err(error) => one.view = Err(error),
            }
            // A session keeps no epochs, so the next request has to repeat them.
            if one.group.is_some_and(|group| last_epochs.contains_key(&group)) {
                broker.fetch_sessions().end(&mut plan.context);
            }
        }
    }
}

fn questions(
    plan: &FetchPlan<'_>,
    last_epochs: &BTreeMap<GroupId, i32>,
) -> BTreeMap<Option<NodeId>, Questions> {
    let (broker, image, mut all) = (plan.broker, plan.broker.image(), BTreeMap::<_, Questions>::new());
    for (place, one) in plan.planned.iter().enumerate() {
        let (Ok(view), requested) = (&one.view, &one.requested) else { continue };
        let last_epoch = last_epochs.get(&view.group).copied();
        if view.leadership().serving || !one.may_follow || !is_in_doubt(broker, one, view, last_epoch) {
            continue;
        }
        let partition = FetchPartition::default()
            .with_partition(requested.key.partition)
            .with_current_leader_epoch(requested.current_leader_epoch)
            .with_fetch_offset(requested.fetch_offset)
            .with_last_fetched_epoch(last_epoch.unwrap_or(-1));
        let topic_id = topic_of(&image, requested).map(|it| it.topic_id).unwrap_or_default();
        let (places, topics) = all.entry(broker.live_leader(view.group)).or_default();
        places.push(place);
        topics.push(FetchTopic::default().with_topic_id(topic_id).with_partitions(vec![partition]));
    }
    all
}

/// A client at the end of the log is not in doubt, so it costs the leader nothing.
fn is_in_doubt(
    broker: &Broker,
    one: &PlannedPartition,
    view: &PartitionView,
    last_epoch: Option<i32>,
) -> bool {
    let offset = one.requested.fetch_offset;
    // The epochs cover only what is committed.
    let may_diverge =
        |epoch| offset > view.high_watermark() || divergence(broker, view, epoch, offset) != Ok(None);
    let is_outside = !(view.log_start()..=view.log_end()).contains(&offset);
    (is_outside || last_epoch.is_some_and(may_diverge)) && !planted("follower-answers-ends")
}

fn verdict(answer: Option<PartitionData>) -> Result<Option<EpochEnd>, ResponseError> {
    let answer = answer.ok_or(ResponseError::NotLeaderOrFollower)?;
    let end = EpochEnd { epoch: answer.diverging_epoch.epoch, end_offset: answer.diverging_epoch.end_offset };
    ResponseError::try_from_code(answer.error_code).map_or(Ok((end.end_offset >= 0).then_some(end)), Err)
}
