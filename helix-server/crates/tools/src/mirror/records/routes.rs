//! Gives each pair of leaders a lane, so that a slow node holds up only its own partitions.

use std::collections::HashMap;
use std::convert::Infallible;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::{AbortHandle, abortable};
use futures_util::stream::FuturesUnordered;
use helix_platform::config::HostPort;
use tokio::time::{sleep, timeout};

use super::cursor::Route;
use super::lane::{Assignment, Inbox, Lane};
use crate::mirror::shared::Shared;
use crate::mirror::site::Sites;
use crate::mirror::topics::listing::Listing;

const INTERVAL: Duration = Duration::from_secs(5);
/// The least time between two listings.
const PAUSE: Duration = Duration::from_millis(500);
/// What all lanes fetch at a time. Memory holds it twice.
const FETCH_BYTES: usize = 32 << 20;
const MIN_LANE_BYTES: usize = 64 << 10;
const MAX_LANE_BYTES: usize = 3 << 20;

/// The leaders in the source and in Helix.
type Leaders = (HostPort, HostPort);

/// Copies records until it is dropped.
pub(crate) async fn copy(mut sites: Sites, shared: &Shared) -> Infallible {
    let (mut lanes, mut running) = (HashMap::<Leaders, (Inbox, AbortHandle)>::new(), FuturesUnordered::new());
    loop {
        let mut assignments = {
            let mut next = pin!(next_assignments(&mut sites, shared));
            loop {
                tokio::select! {
                    biased;
                    assignments = &mut next => break assignments,
                    Some(_) = running.next() => {}
                }
            }
        };
        lanes
            .extract_if(|leaders, _| !assignments.contains_key(leaders))
            .for_each(|(_, (_, lane))| lane.abort());
        shared.histories.borrow_mut().retain(|_, it| it.strong_count() > 0);
        let fetch_bytes =
            (FETCH_BYTES / assignments.len().max(1)).clamp(MIN_LANE_BYTES, MAX_LANE_BYTES) as i32;
        for (leaders, assignment) in assignments.drain() {
            let (inbox, _) = lanes.entry(leaders).or_insert_with_key(|(source, helix)| {
                let (lane, inbox) =
                    (Lane::new(sites.source.link(source), sites.helix.link(helix), shared), Inbox::default());
                let (lane, handle) = abortable(lane.run(Rc::clone(&inbox)));
                running.push(lane);
                (inbox, handle)
            });
            inbox.set(Some(Assignment { fetch_bytes, ..assignment }));
        }
    }
}

async fn next_assignments(sites: &mut Sites, shared: &Shared) -> HashMap<Leaders, Assignment> {
    loop {
        sleep(PAUSE).await;
        let _elapsed = timeout(INTERVAL, shared.outdated.notified()).await;
        let listed = sites.listings().await;
        match listed.and_then(|it| Ok(assign(it.source()?, &it.helix, shared))) {
            Ok(assignments) => return assignments,
            Err(error) => shared.report(error),
        }
    }
}

fn assign(source: &Listing, helix: &Listing, shared: &Shared) -> HashMap<Leaders, Assignment> {
    let mut assignments = HashMap::<_, Assignment>::new();
    for (name, original, mirror) in source.pairs(helix) {
        let Some(rules) = shared.rules.borrow().get(&mirror.id).copied() else { continue };
        for partition in mirror.partitions(name) {
            let Some((from, to)) = source.leader(&partition).zip(helix.leader(&partition)) else {
                shared.outdated.notify_one();
                continue;
            };
            let route = Route {
                partition,
                source_id: original.id,
                source_epoch: from.epoch,
                mirror_id: mirror.id,
                mirror_epoch: to.epoch,
            };
            let leaders = (source.nodes[&from.node].clone(), helix.nodes[&to.node].clone());
            assignments.entry(leaders).or_default().routes.push((route, rules));
        }
    }
    assignments
}
