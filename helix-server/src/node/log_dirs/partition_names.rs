//! Keeps the names of this node's partitions in each of its log directories.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Weak};
use std::time::Duration;

use helix_broker::broker::Broker;
use helix_platform::durable::partition_names::{self, PartitionName};
use helix_replication::controller::image::ClusterImage;
use helix_replication::controller::image::hosted::HostedPartitions;
use helix_replication::log_dirs::LogDir;
use tracing::debug;

const INTERVAL: Duration = Duration::from_secs(1);

/// Runs until it is dropped.
pub(crate) async fn run(broker: Arc<Broker>) {
    // By directory, the image whose names it has.
    let mut stored = BTreeMap::<usize, Weak<ClusterImage>>::new();
    loop {
        let hosted = broker.hosted();
        let image = Arc::downgrade(&hosted.image);
        for dir in broker.dirs().online() {
            if stored.get(&dir.number).is_some_and(|known| known.ptr_eq(&image)) {
                continue;
            }
            let (own_dir, hosted) = (Arc::clone(dir), Arc::clone(&hosted));
            match dir.while_online(dir.env.spawn_blocking(move || update(&own_dir, &hosted))).await {
                Some(Ok(Ok(()))) => _ = stored.insert(dir.number, image.clone()),
                outcome => debug!(?outcome, "can't store the names of the partitions now"),
            }
        }
        tokio::time::sleep(INTERVAL).await;
    }
}

/// A directory names all partitions of the node, because they can move to it. A log that has outlived its
/// assignment keeps its name.
fn update(dir: &LogDir, hosted: &HostedPartitions) -> io::Result<()> {
    let before = partition_names::load(&*dir.root)?;
    let mut names = before.clone();
    names.retain(|group, _| dir.has_entries(*group));
    for topic in hosted.topics() {
        let (name, topic_id) = (Arc::<str>::from(topic.name.as_str()), topic.topic_id);
        for (partition, it) in hosted.of(topic) {
            names.insert(it.group, PartitionName { topic: Arc::clone(&name), topic_id, partition });
        }
    }
    if names == before { Ok(()) } else { partition_names::store(&*dir.root, &names) }
}
