//! Transactions. The cases come in scenes: each has its own transactional id, group and partition, so that a
//! difference in one does not spread to the others.

mod coordinator;
mod inspection;
mod offsets;
mod reads;
pub(super) mod rights;
mod transactor;
mod writes;

use kafka_protocol::messages::{ApiKey, FindCoordinatorRequest};

use super::super::case::{Case, call};
use super::common::{Timestamps, await_leaders, create_topic, in_scene, text, then};
use super::groups::TRANSACTION;
use super::{Api, api};
use transactor::{Claim, Outcome, Transactor, init_request};

/// The APIs in transactions, in the order in which they are tested.
pub(in super::super) const APIS: &[Api] = &[
    // This comes first, while there are few transactions to list.
    api(ApiKey::ListTransactions, inspection::list_transactions),
    api(ApiKey::DescribeTransactions, inspection::describe_transactions),
    api(ApiKey::DescribeProducers, inspection::describe_producers),
    api(ApiKey::InitProducerId, coordinator::init_producer_id),
    api(ApiKey::AddPartitionsToTxn, coordinator::add_partitions_to_txn),
    api(ApiKey::AddOffsetsToTxn, coordinator::add_offsets_to_txn),
    api(ApiKey::EndTxn, coordinator::end_txn),
    api(ApiKey::TxnOffsetCommit, offsets::txn_offset_commit),
    api(ApiKey::OffsetFetch, offsets::offset_fetch),
    Api { key: ApiKey::Produce, first: 3, cases: writes::produce },
    api(ApiKey::WriteTxnMarkers, writes::write_txn_markers),
    api(ApiKey::Fetch, reads::fetch),
    api(ApiKey::ListOffsets, reads::list_offsets),
];

/// Creates the topic of the transactions, and waits for the coordinators of its two partitions.
pub(super) fn before_all() -> Vec<Case> {
    let find = FindCoordinatorRequest::default().with_key(text("any")).with_key_type(TRANSACTION);
    // These ids hash to different partitions.
    let loaded =
        |id| call(&format!("until {id} has a producer"), 0, init_request(id)).until("error_code", "0");
    vec![
        call("until transactions have a coordinator", 2, find).until("error_code", "0"),
        await_leaders("__transaction_state", 2),
        loaded("a"),
        loaded("b"),
    ]
}

/// The scenes for one version of an API.
struct Scenes {
    /// What the transactors of all scenes have in common.
    model: Transactor,
    count: i32,
    cases: Vec<Case>,
}

impl Scenes {
    fn new(api: ApiKey, version: i16, times: &Timestamps) -> Self {
        Self::named("txn", api, version, times)
    }

    /// The names of the topic, the groups and the transactional ids begin with `prefix`.
    fn named(prefix: &str, api: ApiKey, version: i16, times: &Timestamps) -> Self {
        let model = Transactor::new(&format!("{prefix}-{api:?}-{version}"), api, version, times);
        Self { model, count: 0, cases: Vec::new() }
    }

    /// Adds a scene.
    fn add(&mut self, scene: &str, steps: impl FnOnce(&Transactor) -> Vec<Case>) {
        self.cases.extend(in_scene(scene, steps(&self.model.for_partition(self.count))));
        self.count += 1;
    }

    /// Adds a scene for each state. In it, the request is sent by every impostor and then by the producer.
    fn in_every_state(&mut self, request: impl Fn(&Transactor) -> Case) {
        self.in_every_state_as("", request);
    }

    /// The same for one of several requests; `suffix` follows the name of the state.
    fn in_every_state_as(&mut self, suffix: &str, request: impl Fn(&Transactor) -> Case) {
        for (state, reach) in STATES {
            self.add(&format!("{state}{suffix}"), |producer| {
                let mut cases = reach(producer);
                cases.extend(IMPOSTORS.map(|(what, change)| request(&producer.claiming(what, change))));
                cases.push(request(producer));
                cases.push(producer.describe());
                cases
            });
        }
    }

    fn into_cases(self) -> Vec<Case> {
        let mut cases = create_topic(&self.model.topic, self.count, &[]);
        cases.extend(self.cases);
        cases
    }
}

type Steps = fn(&Transactor) -> Vec<Case>;

/// The states of a transactional id, and the steps to each.
const STATES: [(&str, Steps); 6] = [
    ("nothing begun", Transactor::started),
    ("open", Transactor::opened),
    ("committed", |producer| then(producer.opened(), producer.finish(Outcome::Commit))),
    ("aborted", |producer| then(producer.opened(), producer.finish(Outcome::Abort))),
    ("replaced", |producer| then(producer.opened(), [producer.successor().init()])),
    ("timed out", Transactor::timed_out),
];

type Change = fn(&mut Claim);

/// Requests that name the producer wrongly.
const IMPOSTORS: [(&str, Change); 6] = [
    ("an empty transactional id", |claim| claim.id = String::new()),
    ("an unknown transactional id", |claim| claim.id += "-unknown"),
    ("another producer id", |claim| claim.producer_id += 987_654),
    ("a far epoch", |claim| claim.epoch += 100),
    ("the first epoch", |claim| claim.epoch = 0),
    ("the previous epoch", |claim| claim.epoch -= 1),
];
