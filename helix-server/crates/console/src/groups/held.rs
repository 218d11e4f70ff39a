//! Asks the leaders of a share group's topics which records its members hold.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::join_all;
use helix_broker::coordinator::node_call::Callee;
use helix_broker::coordinator::share::held::Held;
use helix_platform::ordered::CollectOrdered;
use tokio::time::timeout;

use crate::cluster::alarms::{Alarm, Level};
use crate::login::viewer::Viewer;

const PATIENCE: Duration = Duration::from_secs(2);

/// The user may see the group and the `topics`.
pub(super) async fn find(viewer: &Viewer, group: &str, topics: BTreeSet<String>) -> (Held, Vec<Alarm>) {
    let partitions =
        topics.iter().filter_map(|name| viewer.image.topic_named(name)).flat_map(|it| &it.partitions);
    let leaders = partitions.map(|it| viewer.broker().live_leader(it.group)).collect_set();
    let ask = async |node: Option<_>| match node? == viewer.node() {
        true => Some(viewer.services.shares.held(group, &topics)),
        false => {
            timeout(PATIENCE, Callee::new(viewer.broker(), node?).held(group, topics.clone())).await.ok()?
        }
    };
    let (parts, mut held, mut alarms) =
        (join_all(leaders.into_iter().map(ask)).await, Held::default(), Vec::new());
    if parts.iter().any(Option::is_none) {
        let advice = "Some leaders don't respond. Start the nodes that are down.".to_owned();
        alarms.push(Alarm::new(Level::Warning, "The list of open messages is partial".to_owned(), advice));
    }
    parts.into_iter().flatten().for_each(|part| held.add(part));
    let alarm = |reason| {
        Alarm::new(
            Level::Error,
            "Dead letters can't be written".to_owned(),
            format!("Their messages wait: {reason}."),
        )
    };
    alarms.extend(held.obstacles.iter().map(alarm));
    (held, alarms)
}
