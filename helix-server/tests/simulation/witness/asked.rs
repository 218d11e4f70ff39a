//! The numbers of replicas that an operator has asked for.

use std::collections::BTreeMap;

use helix_raft::GroupId;
use helix_replication::controller::image::PartitionImage;
use parking_lot::Mutex;

/// One request. Without a number, it cancels.
pub(crate) struct Request {
    pub(crate) replicas: Option<usize>,
    /// The partition for which it has certainly been accepted. Otherwise it may take effect at any time.
    pub(crate) accepted_for: Option<GroupId>,
}

/// The requests by topic and partition, the oldest first.
#[derive(Default)]
pub(crate) struct Asked(pub(crate) Mutex<BTreeMap<(String, usize), Vec<Request>>>);

impl Asked {
    pub(crate) fn least_ever(&self, name: &(String, usize), partition: &PartitionImage) -> usize {
        let all = self.0.lock();
        let asked = all.get(name).into_iter().flatten().filter_map(|it| it.replicas);
        asked.fold(partition.founders.len(), usize::min)
    }

    pub(crate) fn least(&self, name: &(String, usize), partition: &PartitionImage) -> usize {
        let (least_ever, all) = (self.least_ever(name, partition), self.0.lock());
        let all = all.get(name).map_or(&[][..], Vec::as_slice);
        let is_certain = |request: &&Request| request.accepted_for == Some(partition.group);
        let last = all.iter().rfind(is_certain).and_then(|it| it.replicas).unwrap_or(least_ever);
        all.iter()
            .filter(|it| !is_certain(it))
            .map(|it| it.replicas.unwrap_or(least_ever))
            .fold(last, usize::min)
    }
}
