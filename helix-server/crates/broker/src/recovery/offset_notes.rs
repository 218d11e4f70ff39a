//! Tells the metadata what only leaders know, and what a recovery or a count of records needs.

use std::ops::Range;
use std::time::Duration;

use helix_platform::ids::GroupId;
use helix_replication::controller::commands::Command;
use helix_replication::controller::recovery::PartitionId;

use super::gap_rules;
use crate::broker::Broker;

const INTERVAL: Duration = Duration::from_secs(1);

/// Runs until the task is aborted. What the metadata doesn't take is sent again.
pub async fn run(broker: &Broker) {
    loop {
        tokio::time::sleep(INTERVAL).await;
        let _is_repeated = broker.submit_in_parts(&far_ends(broker), Command::Reached).await;
        for gap in late_gaps(broker) {
            let _is_repeated =
                broker.submit_in_parts(&[gap], |it| Command::GapBegan(it[0].0, it[0].1.clone())).await;
        }
    }
}

/// The ends of the led partitions that have got far beyond what the metadata knows.
fn far_ends(broker: &Broker) -> Vec<(PartitionId, i64)> {
    let (image, mut views) = (broker.image(), broker.parts.partitions.all());
    views.retain(|view| {
        view.leadership().serving
            && gap_rules::is_news(view.high_watermark(), image.recoveries().reached(view.group))
    });
    views.iter().filter_map(|view| Some((id_of(broker, view.group)?, view.high_watermark()))).collect()
}

/// The gaps that have begun later than planned, because records arrived meanwhile.
fn late_gaps(broker: &Broker) -> Vec<(PartitionId, Range<i64>)> {
    let image = broker.image();
    let late = |group| {
        let planned = &image.recoveries().losses_of(group).last()?.gap;
        let left = broker.parts.partitions.get(group)?.left_gap().clone();
        (planned.end == left.end && planned.start < left.start).then_some((id_of(broker, group)?, left))
    };
    image.recoveries().groups_with_losses().filter_map(late).collect()
}

fn id_of(broker: &Broker, group: GroupId) -> Option<PartitionId> {
    broker.hosted().find(group).map(|(topic, number, _)| (topic.topic_id, number.cast_unsigned()))
}
