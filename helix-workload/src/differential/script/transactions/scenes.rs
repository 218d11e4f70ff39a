//! The scenes of one API, and the states and impostors that they have in common.

use kafka_protocol::messages::ApiKey;

use super::super::super::case::Case;
use super::super::common::{Timestamps, create_topic, in_scene, then};
use super::transactor::{Claim, Outcome, Transactor};

/// The scenes for one version of an API.
pub(super) struct Scenes {
    /// What the transactors of all scenes have in common.
    pub(super) model: Transactor,
    pub(super) count: i32,
    pub(super) cases: Vec<Case>,
}

impl Scenes {
    pub(super) fn new(api: ApiKey, version: i16, times: &Timestamps) -> Self {
        Self::named("txn", api, version, times)
    }

    /// The names of the topic, the groups and the transactional ids begin with `prefix`.
    pub(super) fn named(prefix: &str, api: ApiKey, version: i16, times: &Timestamps) -> Self {
        let model = Transactor::new(&format!("{prefix}-{api:?}-{version}"), api, version, times);
        Self { model, count: 0, cases: Vec::new() }
    }

    /// Adds a scene.
    pub(super) fn add(&mut self, scene: &str, steps: impl FnOnce(&Transactor) -> Vec<Case>) {
        self.cases.extend(in_scene(scene, steps(&self.model.for_partition(self.count))));
        self.count += 1;
    }

    /// Adds a scene for each state. In it, the request is sent by every impostor and then by the producer.
    pub(super) fn in_every_state(&mut self, request: impl Fn(&Transactor) -> Case) {
        self.in_every_state_as("", request);
    }

    /// The same for one of several requests; `suffix` follows the name of the state.
    pub(super) fn in_every_state_as(&mut self, suffix: &str, request: impl Fn(&Transactor) -> Case) {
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

    pub(super) fn into_cases(self) -> Vec<Case> {
        let mut cases = create_topic(&self.model.topic, self.count, &[]);
        cases.extend(self.cases);
        cases
    }
}

pub(super) type Steps = fn(&Transactor) -> Vec<Case>;

/// The states of a transactional id, and the steps to each.
pub(super) const STATES: [(&str, Steps); 6] = [
    ("nothing begun", Transactor::started),
    ("open", Transactor::opened),
    ("committed", |producer| then(producer.opened(), producer.finish(Outcome::Commit))),
    ("aborted", |producer| then(producer.opened(), producer.finish(Outcome::Abort))),
    ("replaced", |producer| then(producer.opened(), [producer.successor().init()])),
    ("timed out", Transactor::timed_out),
];

pub(super) type Change = fn(&mut Claim);

/// Requests that name the producer wrongly.
pub(super) const IMPOSTORS: [(&str, Change); 6] = [
    ("an empty transactional id", |claim| claim.id = String::new()),
    ("an unknown transactional id", |claim| claim.id += "-unknown"),
    ("another producer id", |claim| claim.producer_id += 987_654),
    ("a far epoch", |claim| claim.epoch += 100),
    ("the first epoch", |claim| claim.epoch = 0),
    ("the previous epoch", |claim| claim.epoch -= 1),
];
