//! Finds the attached folders that also have history which this cluster has not attached.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures_util::{StreamExt, TryStreamExt, stream};
use helix_broker::broker::Broker;
use helix_platform::ids::{ClusterId, GroupId};
use helix_platform::store::StoreError;
use helix_replication::controller::image::attachments::Folder;
use helix_replication::tier::description::{Description, Version};
use helix_replication::tier::remote::Remote;

use super::AT_ONCE;
use super::folders::Kept;

/// The folders of another cluster in which nothing may be deleted.
pub(super) async fn with_other_history(
    broker: &Broker,
    cluster: ClusterId,
    described: &BTreeMap<GroupId, Vec<Version>>,
) -> Result<BTreeSet<GroupId>, StoreError> {
    let (remote, image, kept) = (&broker.tier().remote, broker.image(), Kept::read(broker).await?);
    let all = || image.attachments().values();
    let origins =
        Vec::from_iter(all().flat_map(|it| it.described_origins()).filter(|it| it.0.cluster == cluster));
    let attached = BTreeSet::from_iter(origins.iter().map(|(folder, _)| folder.group));
    // These hold segments that were set aside, so a description there is of another history.
    let mut groups = BTreeSet::from_iter(
        all()
            .flat_map(|it| it.folders())
            .filter(|it| it.cluster == cluster && !attached.contains(&it.group))
            .map(|it| it.group)
            .filter(|group| described.contains_key(group)),
    );
    let mut checks = Vec::new();
    for (folder, end) in origins {
        let Some(&newest) = described.get(&folder.group).and_then(|all| all.iter().max()) else { continue };
        if !folder.is_set_aside() && kept.0.iter().any(|it| it.may_be((folder, end))) {
            groups.insert(folder.group);
        } else {
            checks.push(if_grown(remote, folder, newest, end));
        }
    }
    let grown: Vec<_> = stream::iter(checks).buffered(AT_ONCE).try_collect().await?;
    groups.extend(grown.into_iter().flatten());
    Ok(groups)
}

/// The folder, if it may describe more than was attached. Nobody has deleted those records.
async fn if_grown(
    remote: &Arc<Remote>,
    folder: Folder,
    newest: Version,
    end: i64,
) -> Result<Option<GroupId>, StoreError> {
    match remote.call(move |store| async move { Description::read(&store, folder, newest).await }).await {
        Err(failed @ StoreError::Failed(_)) => Err(failed),
        found => Ok(found.ok().is_none_or(|it| it.attachment.end() > end).then_some(folder.group)),
    }
}
