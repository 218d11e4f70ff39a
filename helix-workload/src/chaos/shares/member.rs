//! A member of the share group. It sends heartbeats, and keeps a session with each leader of its partitions.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::messages::ShareGroupHeartbeatRequest;
use kafka_protocol::messages::share_group_heartbeat_response::TopicPartitions;
use kafka_protocol::protocol::StrBytes;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use tokio::task::JoinHandle;

use super::session::{self, Source};
use super::shared::{GROUP, Outcome, Shared, TOPIC, VERSION, group_id};
use crate::transactions::{Brokers, Coordinator};
use crate::wire;

const INTERVAL: Duration = Duration::from_millis(500);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);

struct Member {
    id: StrBytes,
    epoch: i32,
    assigned: TopicPartitions,
    brokers: Brokers,
}

pub(super) async fn run(shared: Arc<Shared>, number: u32, seed: u64) {
    let mut member = Member {
        id: format!("member-{number}").into(),
        epoch: 0,
        assigned: TopicPartitions::default(),
        brokers: Brokers::new(&shared.bootstrap).with_timeouts(RESPONSE_TIMEOUT, Duration::ZERO),
    };
    let mut random = SmallRng::seed_from_u64(seed);
    let mut sessions: BTreeMap<Source, JoinHandle<Option<()>>> = BTreeMap::new();
    loop {
        shared.note(member.heartbeat().await);
        if let Some(sources) = shared.note(member.sources().await) {
            for (source, task) in std::mem::take(&mut sessions) {
                if sources.contains(&source) && !task.is_finished() {
                    sessions.insert(source, task);
                } else {
                    task.abort();
                }
            }
            for source in sources {
                let (shared, id, seed) = (Arc::clone(&shared), member.id.clone(), random.random());
                sessions.entry(source.clone()).or_insert_with(|| {
                    tokio::spawn(async move { shared.note(session::run(&shared, id, source, seed).await) })
                });
            }
        }
        tokio::time::sleep(INTERVAL).await;
    }
}

impl Member {
    /// After an error, the member keeps its partitions and joins again.
    async fn heartbeat(&mut self) -> Outcome {
        let epoch = std::mem::take(&mut self.epoch);
        let request = ShareGroupHeartbeatRequest::default()
            .with_group_id(group_id())
            .with_member_id(self.id.clone())
            .with_member_epoch(epoch)
            .with_subscribed_topic_names((epoch == 0).then(|| vec![wire::topic_name(TOPIC)]));
        let coordinator = Coordinator::Group(GROUP);
        let response = self.brokers.call(coordinator, VERSION, &request, |it| it.error_code).await?;
        self.epoch = response.member_epoch;
        if let Some(mut assignment) = response.assignment {
            self.assigned = assignment.topic_partitions.pop().unwrap_or_default();
        }
        Ok(())
    }

    /// Asks the brokers in turn, so the member also fetches from former leaders.
    async fn sources(&mut self) -> Outcome<Vec<Source>> {
        let request = wire::topic_metadata(TOPIC);
        let metadata = self.brokers.call_any(wire::METADATA_VERSION, &request, |_| 0).await?;
        let mut led: BTreeMap<String, Vec<i32>> = BTreeMap::new();
        for one in wire::leaders_in(&metadata)? {
            if let Some(leader) = one.leader.filter(|_| self.assigned.partitions.contains(&one.partition)) {
                led.entry(leader).or_default().push(one.partition);
            }
        }
        led.values_mut().for_each(|partitions| partitions.sort_unstable());
        let topic = self.assigned.topic_id;
        Ok(led.into_iter().map(|(leader, partitions)| Source { leader, topic, partitions }).collect())
    }
}
