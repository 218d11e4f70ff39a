//! The records that have reached the limit of deliveries. The log names all, and the node remembers the last.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;
use std::sync::Arc;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::broker::Broker;
use crate::coordinator::transactions::state::Member;

const MAX_GROUPS: usize = 200;
pub const RUNS_PER_GROUP: usize = 100;

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct ArchivedRun {
    topic: String,
    partition: i32,
    first: i64,
    last: i64,
    pub time_ms: i64,
}

/// By group, the newest first.
#[derive(Default)]
pub struct Archived(Mutex<BTreeMap<Arc<str>, VecDeque<ArchivedRun>>>);

impl Archived {
    pub(super) fn note(
        &self,
        broker: &Broker,
        group: &Arc<str>,
        Member { topic, partition, .. }: &Member,
        runs: &[Range<i64>],
    ) {
        let mut all = self.0.lock();
        let kept = all.entry(Arc::clone(group)).or_default();
        for run in runs {
            for offset in run.clone() {
                broker.metrics().delivery_limit_reached(group, topic);
                tracing::warn!(
                    group = format!("{group:.255}"),
                    topic,
                    partition,
                    offset,
                    "a record has reached share.delivery.count.limit"
                );
            }
            kept.push_front(ArchivedRun {
                topic: topic.clone(),
                partition: *partition,
                first: run.start,
                last: run.end - 1,
                time_ms: broker.env().unix_ms(),
            });
        }
        kept.truncate(RUNS_PER_GROUP);
        if all.len() > MAX_GROUPS
            && let Some(oldest) =
                all.iter().min_by_key(|(_, it)| it.front().map(|it| it.time_ms)).map(|(id, _)| Arc::clone(id))
        {
            all.remove(&oldest);
        }
    }

    pub fn of(&self, group: &str, topics: &BTreeSet<String>) -> Vec<ArchivedRun> {
        self.0
            .lock()
            .get(group)
            .into_iter()
            .flatten()
            .filter(|it| topics.contains(&it.topic))
            .cloned()
            .collect()
    }
}
