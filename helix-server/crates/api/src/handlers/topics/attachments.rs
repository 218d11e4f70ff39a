//! The history that `tier attach` sends with a topic in CreateTopics.

use helix_broker::broker::Broker;
use helix_broker::broker::topics::Attached;
use helix_platform::config::topic::MIRROR;
use helix_platform::ops::reports::tier::ATTACH_TAG;
use helix_platform::versioned;
use helix_replication::controller::image::attachments::{Attachment, Folder};
use helix_replication::controller::image::internal_topics::{GROUPS_TOPIC, SCHEMAS_TOPIC};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::create_topics_request::CreatableTopic;

use super::gaps;
use super::mirrors::ByCopier;
use crate::handlers::configs::invalid_request;
use crate::handlers::response::errors::ApiError;

const DENIED: ResponseError = ResponseError::ClusterAuthorizationFailed;

/// It opens any history in the store to readers, so it needs the rights of a copier.
pub(super) fn of(
    broker: &Broker,
    topic: &CreatableTopic,
    by_copier: ByCopier,
    is_alone: bool,
) -> Result<Option<Attached>, ApiError> {
    let Some(bytes) = topic.unknown_tagged_fields.get(&ATTACH_TAG) else { return Ok(None) };
    let malformed = || invalid_request("only `helix-server tier attach` gives a topic history");
    let by_copier = by_copier.map_err(|error| match error.code == DENIED.code() {
        true => ApiError::new(DENIED, "attaching tiered history needs the right Alter on the cluster"),
        false => error,
    })?;
    if !by_copier || !is_alone || [GROUPS_TOPIC, SCHEMAS_TOPIC].contains(&topic.name.as_str()) {
        return Err(malformed());
    }
    let history: Vec<Attachment> = versioned::decode(bytes).map_err(|_| malformed())?;
    let is_valid = history.len() == topic.num_partitions as usize && history.iter().all(Attachment::is_valid);
    let (image, own) = (broker.image(), broker.tier().remote.cluster);
    let may_be_deleted = |(it, _): (Folder, i64)| {
        it.cluster == own && !it.is_set_aside() && !image.forgotten_groups().contains(it.group)
    };
    if history.iter().flat_map(Attachment::described_origins).any(may_be_deleted) {
        return Err(invalid_request(
            "this cluster has written that history, and may be deleting it: attach it to another",
        ));
    }
    // A mirror gets its gaps with its promotion.
    let is_mirror = topic.configs.iter().any(|it| it.name.as_str() == MIRROR);
    let losses = gaps::losses(broker, &topic.unknown_tagged_fields, history.len())?.filter(|_| !is_mirror);
    let earlier = gaps::extents(broker, &topic.unknown_tagged_fields, history.len())?.unwrap_or_default();
    is_valid.then_some(Some(Attached { history, losses, earlier })).ok_or_else(malformed)
}

/// Where the history of each partition lies in the store, for the audit log. `None` if there is none.
pub(crate) fn origins(topic: &CreatableTopic) -> Option<String> {
    let history: Vec<Attachment> = versioned::decode(topic.unknown_tagged_fields.get(&ATTACH_TAG)?).ok()?;
    let origins = history.iter().enumerate().flat_map(|(partition, attachment)| {
        attachment.origins.iter().map(move |(Folder { cluster, group }, end)| {
            format!("partition {partition} from folder {} of cluster {cluster} up to offset {end}", group.0)
        })
    });
    Some(Vec::from_iter(origins).join(", "))
}

#[cfg(test)]
mod tests {
    use helix_platform::ids::GroupId;

    use super::*;

    #[test]
    fn the_audit_log_gets_the_origin_of_each_partition() {
        let cluster = "MkU3OEVBNTcwNTJENDM2Qg".parse().unwrap();
        let history = vec![
            Attachment::default(),
            Attachment::default().continued(Folder { cluster, group: GroupId(7) }, 90),
        ];
        let topic = CreatableTopic::default();
        assert_eq!(origins(&topic), None);
        assert_eq!(
            origins(&topic.with_unknown_tagged_field(ATTACH_TAG, versioned::encode(&history).into()))
                .unwrap(),
            "partition 1 from folder 7 of cluster MkU3OEVBNTcwNTJENDM2Qg up to offset 90"
        );
    }
}
