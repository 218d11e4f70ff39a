//! Finds out before a restore whether the disks can take it.

use helix_platform::config::topic::tier::STORE;
use helix_platform::ops::reports::moves::DEVICE_TAG;
use helix_platform::ordered::{CollectOrdered, OrderBy};
use helix_platform::store::Store;
use kafka_protocol::messages::DescribeLogDirsRequest;

use crate::backup::choice::Choice;
use crate::backup::replay;
use crate::client::configs::Resource;
use crate::commands::failure::Failure;
use crate::commands::output::warn;
use crate::mirror::lookups::{Lookup, Reports};
use crate::mirror::site::Site;
use crate::mirror::topics::listing::Listing;

/// The rest of a disk's free space is for its reserve, and for the other topics.
const USABLE_PERCENT: u64 = 80;

/// A topic that lacks records.
pub(super) struct Demand<'a> {
    pub(super) choice: &'a Choice,
    pub(super) replicas: usize,
    pub(super) is_tiered: bool,
}

pub(super) async fn check(
    site: &mut Site,
    listing: &Listing,
    store: &Store,
    mut demands: Vec<Demand<'_>>,
) -> Result<(), Failure> {
    if let Some(tiered) = demands.iter().find(|it| it.is_tiered) {
        match node_without_store(site, listing).await? {
            Some(node) => warn(&format!(
                "topic {} is tiered, but node {node} has no --remote-store",
                tiered.choice.name
            )),
            None => demands.retain(|it| !it.is_tiered),
        }
    }
    let rooms = rooms(site, listing).await?;
    // Chains also have records that were deleted since, or are restored already.
    if demands.iter().map(|it| it.choice.topic.chain.bytes).sum::<u64>()
        <= rooms.iter().copied().min().unwrap_or(0)
    {
        return Ok(());
    }
    let mut partitions = Vec::new();
    for Demand { choice, replicas, .. } in demands {
        let sizes =
            replay::measure(store, &choice.topic.chain, &restored_ends(site, listing, choice).await).await?;
        partitions.extend(sizes.into_iter().map(|bytes| (bytes, replicas)));
    }
    let needed_mib = partitions.iter().map(|(bytes, replicas)| bytes * *replicas as u64).sum::<u64>() >> 20;
    let rooms_mib = Vec::from_iter(rooms.iter().map(|bytes| (bytes >> 20).to_string())).join(" + ");
    if fits(partitions, &rooms) {
        return Ok(());
    }
    Err(format!("nothing was changed: the replicas need {needed_mib} MiB, spread evenly, and the disks can take {rooms_mib} MiB. \
         Add space, tier topics, or choose fewer with --topic; --skip-space-check tries anyway").into())
}

/// Each partition has its bytes and its number of replicas. Nodes get equal shares, whatever their disks are.
fn fits(mut partitions: Vec<(u64, usize)>, rooms: &[u64]) -> bool {
    let mut nodes = Vec::from_iter(rooms.iter().map(|room| (0, *room)));
    partitions.order_by_key(|(bytes, _)| u64::MAX - bytes);
    for (bytes, replicas) in partitions {
        nodes.order_by_key(|it| *it);
        nodes.iter_mut().take(replicas).for_each(|(used, _)| *used += bytes);
    }
    nodes.iter().all(|(used, room)| used <= room)
}

async fn restored_ends(site: &mut Site, listing: &Listing, choice: &Choice) -> Vec<i64> {
    let partitions =
        Vec::from_iter((0..choice.topic.chain.parts.len() as i32).map(|index| (choice.name.clone(), index)));
    let reports = Reports.at(site, listing, &partitions).await;
    partitions.iter().map(|it| reports.of(it).map_or(0, |report| report.end)).collect()
}

async fn node_without_store(site: &mut Site, listing: &Listing) -> Result<Option<i32>, Failure> {
    for node in listing.nodes.keys() {
        let configs = site.cluster().await?.configs(&Resource::Broker(*node)).await?;
        if !configs
            .iter()
            .any(|it| it.name == STORE && it.value.as_ref().is_some_and(|url| url.contains("://")))
        {
            return Ok(Some(*node));
        }
    }
    Ok(None)
}

async fn rooms(site: &mut Site, listing: &Listing) -> Result<Vec<u64>, String> {
    let requests = listing.nodes.keys().map(|node| {
        (
            *node,
            DescribeLogDirsRequest::default()
                .with_topics(Some(Vec::new()))
                .with_unknown_tagged_field(DEVICE_TAG, Default::default()),
        )
    });
    let mut rooms = Vec::new();
    for (node, response) in site.each(requests.collect_map(), 4..=4).await {
        let dirs = response.iter().flat_map(|it| &it.results);
        let disks = dirs.filter_map(|it| {
            Some((it.unknown_tagged_fields.get(&DEVICE_TAG), u64::try_from(it.usable_bytes).ok()?))
        });
        let free = disks.collect_map().into_values().reduce(u64::saturating_add);
        let unknown = || {
            format!(
                "the free space of node {node} is unknown: check the node and your rights, or add --skip-space-check"
            )
        };
        rooms.push(free.ok_or_else(unknown)? / 100 * USABLE_PERCENT);
    }
    Ok(rooms)
}

#[test]
fn each_disk_must_take_its_share_of_whole_replicas() {
    assert!(fits(vec![(5, 2); 3], &[10, 10, 10]));
    assert!(!fits(vec![(5, 3); 3], &[10, 10, 10]));
    assert!(!fits(vec![(11, 1)], &[10, 10, 10]));
    assert!(!fits(vec![(5, 2); 3], &[100, 100, 9]));
}
