//! Share groups (KIP-932). The cases come in scenes, each with its own group.

mod groups;
mod records;
mod steps;

use kafka_protocol::messages::ApiKey::{
    self, AlterShareGroupOffsets as Alter, DeleteShareGroupOffsets as Delete,
    DescribeShareGroupOffsets as Offsets, ShareAcknowledge, ShareFetch, ShareGroupDescribe,
    ShareGroupHeartbeat,
};

use super::super::case::Case;
use super::api::{Api, api};
use super::common::{Timestamps, create_topic, then};
use super::consumers::rights::CLIENTS;
use super::produce::write_records;
use steps::{JOBS, play, scene};

/// The APIs of share groups, in the order in which they are tested.
pub(in super::super) const APIS: &[Api] = &[
    // This comes first, while there is little to list, and no session can have timed out.
    api(ShareGroupDescribe, |version, _| play(ShareGroupDescribe, version, groups::DESCRIPTIONS)),
    api(ShareGroupHeartbeat, |version, _| play(ShareGroupHeartbeat, version, groups::HEARTBEATS)),
    api(ShareFetch, records::fetch),
    api(ShareAcknowledge, records::acknowledge),
    api(Offsets, |version, _| play(Offsets, version, groups::OFFSETS)),
    api(Alter, |version, _| play(Alter, version, groups::ALTERATIONS)),
    api(Delete, |version, _| play(Delete, version, groups::DELETIONS)),
];

/// The same for clients that lack rights.
pub(in super::super) const RIGHTS: &[Api] = &[
    api(ShareGroupDescribe, |version, _| for_each_client(ShareGroupDescribe, version)),
    api(ShareGroupHeartbeat, |version, _| for_each_client(ShareGroupHeartbeat, version)),
    api(ShareFetch, |version, _| for_each_client(ShareFetch, version)),
    api(ShareAcknowledge, |version, _| for_each_client(ShareAcknowledge, version)),
    api(Offsets, |version, _| for_each_client(Offsets, version)),
    api(Alter, |version, _| for_each_client(Alter, version)),
    api(Delete, |version, _| for_each_client(Delete, version)),
];

/// Creates the topic that the groups read.
pub(in super::super) fn prepare(times: &Timestamps) -> Vec<Case> {
    then(create_topic(JOBS, 1, &[]), ["five jobs", "five more"].map(|it| write_records(it, JOBS, 0, times)))
}

fn for_each_client(key: ApiKey, version: i16) -> Vec<Case> {
    let cases = CLIENTS.each().filter(|(lack, _)| !lack.contains("Configs")).flat_map(|(lack, client)| {
        scene(key, version, &format!("without {lack}"), |me| {
            let (prepared, steps) = groups::guarded_steps(me);
            then(prepared, steps.into_iter().map(|case| case.sent_from(client)))
        })
    });
    cases.collect()
}
