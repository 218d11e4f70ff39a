//! A member of a share group, whose requests are the steps of a scene.

use std::time::Duration;

use kafka_protocol::messages::{
    AlterShareGroupOffsetsRequest, ApiKey, DeleteGroupsRequest, DeleteShareGroupOffsetsRequest,
    DescribeShareGroupOffsetsRequest, ShareAcknowledgeRequest, ShareFetchRequest, ShareGroupDescribeRequest,
    ShareGroupHeartbeatRequest, alter_share_group_offsets_request as alter,
    delete_share_group_offsets_request as delete, describe_share_group_offsets_request as describe,
    share_acknowledge_request as acknowledge, share_fetch_request as fetch,
};

use super::super::super::case::{Case, call, call_with};
use super::super::common::{group, in_scene, text, then, topic, unknown_id};

/// Has one partition, with two batches of five records. Some clients lack rights on it.
pub(super) const JOBS: &str = "guarded-jobs";
/// The types of acknowledgements.
pub(super) const GAP: i8 = 0;
pub(super) const ACCEPT: i8 = 1;
pub(super) const RELEASE: i8 = 2;
pub(super) const REJECT: i8 = 3;
pub(super) const RENEW: i8 = 4;
/// The first version with acquire modes and renewals.
pub(super) const MODES_FROM: i16 = 2;

/// Acknowledgements: the first offset, the last one, and the types.
pub(super) type Batches = &'static [(i64, i64, &'static [i8])];
/// A name, and the steps for the first member of a new group.
pub(super) type Scene = (&'static str, fn(&Member) -> Vec<Case>);

pub(super) fn play(api: ApiKey, version: i16, scenes: &[Scene]) -> Vec<Case> {
    scenes.iter().flat_map(|(name, steps)| scene(api, version, name, steps)).collect()
}

pub(super) fn scene(
    api: ApiKey,
    version: i16,
    name: &str,
    steps: impl Fn(&Member) -> Vec<Case>,
) -> Vec<Case> {
    let first = Member {
        group: format!("guarded-share-{}-{version}-{}", api as i16, name.replace(' ', "-")),
        id: "first",
        tested: (api, version),
        partition: (JOBS, 0),
        max_records: 100,
        max_wait_ms: 50,
        mode: 0,
        renews: false,
        forgets: false,
    };
    in_scene(&format!("share group, {name}"), steps(&first))
}

#[derive(Debug, Clone)]
pub(super) struct Member {
    pub(super) group: String,
    pub(super) id: &'static str,
    /// The API that is tested, and its version. Other APIs use their first version.
    pub(super) tested: (ApiKey, i16),
    pub(super) partition: (&'static str, i32),
    pub(super) max_records: i32,
    max_wait_ms: i32,
    pub(super) mode: i8,
    pub(super) renews: bool,
    /// Whether a fetch removes the partition from the session.
    pub(super) forgets: bool,
}

impl Member {
    pub(super) fn with(&self, change: impl FnOnce(&mut Self)) -> Self {
        let mut changed = self.clone();
        change(&mut changed);
        changed
    }

    pub(super) fn named(&self, id: &'static str) -> Self {
        self.with(|it| it.id = id)
    }

    /// For a fetch that must return records: Kafka loads partitions and releases records in the background.
    pub(super) fn waiting(&self) -> Self {
        self.with(|it| it.max_wait_ms = 5_000)
    }

    /// Joins a group that starts at offset 0. Kafka assigns a partition at once only if it has a start.
    pub(super) fn joined(&self) -> Vec<Case> {
        vec![self.alter("start at 0", &[(JOBS, 0, 0)]), self.join()]
    }

    /// Then opens a session and acquires records.
    pub(super) fn holding(&self) -> Vec<Case> {
        then(self.joined(), [self.open()])
    }

    pub(super) fn open(&self) -> Case {
        self.waiting().fetch("opens a session", 0, &[])
    }

    /// If a fetch arrives while Kafka releases the records of a closed session, it waits its full time.
    pub(super) fn reopen(&self) -> Case {
        self.open().after(Duration::from_millis(100))
    }

    pub(super) fn join(&self) -> Case {
        self.beat("joins", Some(0), Some(&[JOBS]))
    }

    pub(super) fn leave(&self) -> Case {
        self.beat("leaves", Some(-1), None)
    }

    /// Without an `epoch`, the member sends the last one that it received.
    pub(super) fn beat(&self, what: &str, epoch: Option<i32>, topics: Option<&[&str]>) -> Case {
        let request = ShareGroupHeartbeatRequest::default()
            .with_group_id(group(&self.group))
            .with_member_id(text(self.id))
            .with_subscribed_topic_names(topics.map(|names| names.iter().map(|name| topic(name)).collect()));
        let variable = format!("epoch of {} in {}", self.id, self.group);
        let saved = variable.clone();
        let case = call_with(&format!("{} {what}", self.id), 1, move |vars| {
            Ok(request.clone().with_member_epoch(epoch.map_or_else(|| vars.number(&saved), Ok)?))
        });
        if matches!(epoch, None | Some(0)) { case.save(&variable, "member_epoch") } else { case }
    }

    /// Sends acknowledgements in a ShareFetch if that is tested, and otherwise in a ShareAcknowledge.
    pub(super) fn send(&self, what: &str, epoch: i32, batches: Batches) -> Case {
        if self.tested.0 == ApiKey::ShareFetch {
            // On Kafka, the fetch would race with the release of records.
            return self.with(|it| it.max_records = 0).fetch(what, epoch, batches);
        }
        let batches = batches.iter().map(|(first, last, types)| {
            let batch = acknowledge::AcknowledgementBatch::default().with_acknowledge_types(types.to_vec());
            batch.with_first_offset(*first).with_last_offset(*last)
        });
        let (this, (name, number)) = (self.clone(), self.partition);
        let partition = acknowledge::AcknowledgePartition::default().with_partition_index(number);
        let partitions = vec![partition.with_acknowledgement_batches(batches.collect())];
        let version = self.version(ApiKey::ShareAcknowledge);
        let case = call_with(&format!("{} {what}", self.id), version, move |vars| {
            let id = vars.id(&format!("id of {name}")).unwrap_or(unknown_id());
            let topic = acknowledge::AcknowledgeTopic::default().with_topic_id(id);
            Ok(ShareAcknowledgeRequest::default()
                .with_group_id(Some(group(&this.group)))
                .with_member_id(Some(text(this.id)))
                .with_share_session_epoch(epoch)
                .with_is_renew_ack(this.renews && version >= MODES_FROM)
                .with_topics(vec![topic.with_partitions(partitions.clone())]))
        });
        case.on(self.id)
    }

    pub(super) fn fetch(&self, what: &str, epoch: i32, batches: Batches) -> Case {
        let batches = batches.iter().map(|(first, last, types)| {
            let batch = fetch::AcknowledgementBatch::default().with_acknowledge_types(types.to_vec());
            batch.with_first_offset(*first).with_last_offset(*last)
        });
        let (this, (name, number)) = (self.clone(), self.partition);
        let partition = fetch::FetchPartition::default().with_partition_index(number);
        let partitions = vec![partition.with_acknowledgement_batches(batches.collect())];
        let version = self.version(ApiKey::ShareFetch);
        let case = call_with(&format!("{} {what}", self.id), version, move |vars| {
            let id = vars.id(&format!("id of {name}")).unwrap_or(unknown_id());
            let limit = |value| if this.max_records == 0 { 0 } else { value };
            let request = ShareFetchRequest::default()
                .with_group_id(Some(group(&this.group)))
                .with_member_id(Some(text(this.id)))
                .with_share_session_epoch(epoch)
                .with_is_renew_ack(this.renews && version >= MODES_FROM)
                .with_max_wait_ms(limit(this.max_wait_ms))
                .with_min_bytes(limit(1))
                .with_max_bytes(limit(1 << 20))
                .with_max_records(this.max_records)
                .with_share_acquire_mode(this.mode)
                .with_batch_size(limit(100));
            Ok(if this.forgets {
                let topic = fetch::ForgottenTopic::default().with_topic_id(id);
                request.with_forgotten_topics_data(vec![topic.with_partitions(vec![number])])
            } else {
                let topic = fetch::FetchTopic::default().with_topic_id(id);
                request.with_topics(vec![topic.with_partitions(partitions.clone())])
            })
        });
        case.on(self.id)
    }

    fn version(&self, api: ApiKey) -> i16 {
        if api == self.tested.0 { self.tested.1 } else { api.valid_versions().min }
    }

    pub(super) fn describe(&self) -> Case {
        describe_groups("describe", &[&self.group], false)
    }

    pub(super) fn delete_group(&self) -> Case {
        call(
            "delete the group",
            2,
            DeleteGroupsRequest::default().with_groups_names(vec![group(&self.group)]),
        )
    }

    pub(super) fn offsets(&self) -> Case {
        self.offsets_of("all offsets", None)
    }

    pub(super) fn offsets_of(&self, what: &str, partitions: Option<&[(&str, i32)]>) -> Case {
        let one = |(name, number): &(&str, i32)| {
            let wanted = describe::DescribeShareGroupOffsetsRequestTopic::default();
            wanted.with_topic_name(topic(name)).with_partitions(vec![*number])
        };
        let wanted = describe::DescribeShareGroupOffsetsRequestGroup::default()
            .with_group_id(group(&self.group))
            .with_topics(partitions.map(|all| all.iter().map(one).collect()));
        let request = DescribeShareGroupOffsetsRequest::default().with_groups(vec![wanted]);
        call(what, self.version(ApiKey::DescribeShareGroupOffsets), request)
    }

    pub(super) fn alter(&self, what: &str, starts: &[(&str, i32, i64)]) -> Case {
        let topics = starts.iter().map(|(name, number, offset)| {
            let start = alter::AlterShareGroupOffsetsRequestPartition::default().with_start_offset(*offset);
            let altered = alter::AlterShareGroupOffsetsRequestTopic::default().with_topic_name(topic(name));
            altered.with_partitions(vec![start.with_partition_index(*number)])
        });
        let request = AlterShareGroupOffsetsRequest::default().with_group_id(group(&self.group));
        call(what, 0, request.with_topics(topics.collect()))
    }

    pub(super) fn delete(&self, what: &str, names: &[&str]) -> Case {
        let one = |name| delete::DeleteShareGroupOffsetsRequestTopic::default().with_topic_name(topic(name));
        let request = DeleteShareGroupOffsetsRequest::default().with_group_id(group(&self.group));
        call(what, 0, request.with_topics(names.iter().copied().map(one).collect()))
    }
}

pub(super) fn describe_groups(what: &str, ids: &[&str], operations: bool) -> Case {
    let request = ShareGroupDescribeRequest::default().with_include_authorized_operations(operations);
    call(what, 1, request.with_group_ids(ids.iter().map(|id| group(id)).collect()))
}
