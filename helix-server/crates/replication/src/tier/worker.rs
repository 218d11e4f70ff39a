//! Runs a task for each tiered replica on this node.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::future::{join, join3, join5};
use helix_platform::budget::Budget;
use helix_platform::config::topic::tier::Tiering;
use helix_platform::env::{Job, Task};
use helix_raft::GroupId;
use tokio::time::Instant;

use super::replica::{Replica, Shared};
use super::{RETRY_ROUNDS, Tier, attach, audit, describe, probe, pulse, trim, upload};
use crate::shard::Shards;
use crate::shard::repair::Repairs;

struct Running(Arc<Replica>, Task<()>);

impl Drop for Running {
    fn drop(&mut self) {
        self.1.abort();
    }
}

/// Runs until it is dropped.
pub async fn run(tier: Arc<Tier>, shards: Shards, repairs: Repairs) {
    if !tier.remote.exists() {
        return;
    }
    let config = tier.config.get();
    let shared = Arc::new(Shared {
        tier: Arc::clone(&tier),
        round: tier.round(),
        small_upload_bytes: Budget::new(config.tier_memory_bytes() / 8),
        upload_bytes: Budget::new(config.tier_memory_bytes()),
        throttle: (Instant::now(), 0).into(),
        checks: Budget::new(8),
        threads: Budget::new(shards.cores().max(2)),
        log: Default::default(),
        shards,
        repairs,
    });
    join5(
        follow(&shared),
        join(probe::run(&tier), pulse::run(&tier)),
        describe::run(&shared),
        attach::run(&shared),
        audit::run(&tier),
    )
    .await;
}

async fn follow(shared: &Arc<Shared>) {
    let (tier, mut running) = (&shared.tier, BTreeMap::new());
    for round in (0..2 * RETRY_ROUNDS).cycle() {
        let (dirs, config) = (Arc::clone(&tier.dirs), tier.config.get());
        let measuring = tier.env.spawn_blocking(move || dirs.measure_all(&config));
        tier.dirs.unless_failed(measuring).await;
        running = follow_topics(shared, running);
        if round == 0 {
            tier.partitions.all().iter().for_each(|view| tier.reader.retry_failed(view));
        }
        tier.reader.forget_unused();
        tokio::time::sleep(shared.round).await;
    }
}

/// A task ends with its replica, or with the settings that it began with.
fn follow_topics(shared: &Arc<Shared>, mut before: BTreeMap<GroupId, Running>) -> BTreeMap<GroupId, Running> {
    let (tier, mut running) = (&shared.tier, BTreeMap::new());
    let hosted = tier.hosted.get();
    for topic in hosted.topics() {
        let Some(config) = Tiering::of(&topic.configs, &tier.config.get()) else { continue };
        let views = hosted
            .of(topic)
            .filter_map(|(number, it)| Some((number as usize, tier.partitions.get(it.group)?)));
        for (number, view) in views.filter(|(_, view)| tier.why_idle(Some(config), view).is_none()) {
            let same = before
                .remove(&view.group)
                .filter(|it| Arc::ptr_eq(&it.0.view, &view) && it.0.config == config);
            running.insert(
                view.group,
                same.unwrap_or_else(|| {
                    let (shared, tier) = (Arc::clone(shared), Arc::clone(tier));
                    start(Replica { shared, tier, topic_id: topic.topic_id, number, view, config })
                }),
            );
        }
    }
    running
}

fn start(replica: Replica) -> Running {
    let (env, replica) = (replica.tier.env.clone(), Arc::new(replica));
    let task = env.start_restarting_job(Job::TieredReplica, Arc::clone(&replica), |replica| async move {
        join3(upload::run(&replica), trim::run(&replica), replica.guard_disk()).await;
    });
    Running(replica, task)
}
