//! A group and its members of the consumer protocol, whose requests are the steps of a scene.

use kafka_protocol::messages::consumer_group_heartbeat_request::TopicPartitions;
use kafka_protocol::messages::{
    ApiKey, ConsumerGroupDescribeRequest, ConsumerGroupHeartbeatRequest as Heartbeat,
};

use super::super::super::case::{Case, call, call_with};
use super::super::super::variables::{MissingVariable, Variables};
use super::super::common::{group, text, topic};
use super::super::membership::TIMEOUT_MS;

/// The epochs with which a member leaves: for good, or to return with its instance id.
pub(in super::super) const LEAVES: i32 = -1;
pub(super) const PAUSES: i32 = -2;
/// The partitions of a group's topic.
pub(super) const ALL: &[i32] = &[0, 1, 2];
/// Those that the first of two members keeps.
pub(super) const KEPT: &[i32] = &[0, 1];

#[derive(Debug, Clone)]
pub(in super::super) struct Group {
    pub(super) id: String,
    /// The topic that its members subscribe to.
    pub(super) topic: String,
    /// The API that is tested, and its version. Other APIs use their newest version.
    tested: (ApiKey, i16),
}

impl Group {
    pub(in super::super) fn new(id: &str, topic: &str, tested: (ApiKey, i16)) -> Self {
        Self { id: id.to_owned(), topic: topic.to_owned(), tested }
    }

    pub(super) fn version(&self, api: ApiKey) -> i16 {
        match api {
            _ if api == self.tested.0 => self.tested.1,
            // Later ones name topics by their ids.
            ApiKey::OffsetCommit | ApiKey::OffsetFetch => 9,
            _ => api.valid_versions().max,
        }
    }

    pub(in super::super) fn member(&self, id: &'static str) -> Member {
        Member { group: self.clone(), id, instance: None, owned: None }
    }

    pub(in super::super) fn describe(&self) -> Case {
        self.describe_with("describe", describe_request(&[&self.id]))
    }

    pub(super) fn describe_with(&self, what: &str, request: ConsumerGroupDescribeRequest) -> Case {
        call(what, self.version(ApiKey::ConsumerGroupDescribe), request)
    }

    /// `first` joins and has all partitions.
    pub(super) fn stable(&self) -> Vec<Case> {
        let first = self.member("first");
        vec![first.join(), first.owning(ALL).beat("acknowledges")]
    }

    /// Then `second` joins, and `first` is told to give up a partition.
    pub(super) fn revoking(&self) -> Vec<Case> {
        let mut cases = self.stable();
        cases.extend([self.member("second").join(), self.member("first").beat("is told to revoke")]);
        cases
    }

    /// Then the partition goes to `second`. The epoch of `first` has risen by one.
    pub(in super::super) fn shared(&self) -> Vec<Case> {
        let mut cases = self.revoking();
        cases.push(self.member("first").owning(KEPT).beat("has revoked"));
        cases.push(self.member("second").beat("gets the partition"));
        cases
    }

    /// The only member has left.
    pub(super) fn abandoned(&self) -> Vec<Case> {
        let mut cases = self.stable();
        cases.push(self.member("first").leave(LEAVES));
        cases
    }
}

pub(super) fn describe_request(ids: &[&str]) -> ConsumerGroupDescribeRequest {
    ConsumerGroupDescribeRequest::default().with_group_ids(ids.iter().map(|id| group(id)).collect())
}

#[derive(Debug, Clone)]
pub(in super::super) struct Member {
    pub(super) group: Group,
    pub(super) id: &'static str,
    instance: Option<&'static str>,
    /// The partitions that its heartbeats claim.
    owned: Option<&'static [i32]>,
}

impl Member {
    pub(super) fn with_instance(&self, instance: &'static str) -> Self {
        Self { instance: Some(instance), ..self.clone() }
    }

    pub(super) fn owning(&self, partitions: &'static [i32]) -> Self {
        Self { owned: Some(partitions), ..self.clone() }
    }

    fn epoch_variable(&self) -> String {
        format!("epoch of {} in {}", self.id, self.group.id)
    }

    pub(in super::super) fn epoch(&self, vars: &Variables) -> Result<i32, MissingVariable> {
        vars.number(&self.epoch_variable())
    }

    /// The member continues with the epoch of this response.
    pub(super) fn adopting(&self, case: Case) -> Case {
        case.save(&self.epoch_variable(), "member_epoch")
    }

    pub(in super::super) fn join(&self) -> Case {
        self.join_with("joins", |request| request)
    }

    pub(super) fn join_with(&self, what: &str, change: impl Fn(Heartbeat) -> Heartbeat + 'static) -> Case {
        let subscribed = topic(&self.group.topic);
        self.adopting(self.owning(&[]).step(what, move |request, _| {
            // The two `uniform` assignors may choose different partitions.
            let request = request.with_server_assignor(Some(text("range")));
            let request = request.with_rebalance_timeout_ms(TIMEOUT_MS);
            Ok(change(request.with_subscribed_topic_names(Some(vec![subscribed.clone()]))))
        }))
    }

    pub(super) fn beat(&self, what: &str) -> Case {
        self.beat_with(what, |request| request)
    }

    pub(super) fn beat_with(&self, what: &str, change: impl Fn(Heartbeat) -> Heartbeat + 'static) -> Case {
        self.adopting(self.attempt(what, change))
    }

    /// A heartbeat after which the member keeps its epoch.
    pub(super) fn attempt(&self, what: &str, change: impl Fn(Heartbeat) -> Heartbeat + 'static) -> Case {
        let this = self.clone();
        self.step(what, move |request, vars| Ok(change(request.with_member_epoch(this.epoch(vars)?))))
    }

    pub(in super::super) fn leave(&self, epoch: i32) -> Case {
        self.claim_epoch(if epoch == PAUSES { "pauses" } else { "leaves" }, epoch)
    }

    pub(super) fn claim_epoch(&self, what: &str, epoch: i32) -> Case {
        self.step(what, move |request, _| Ok(request.with_member_epoch(epoch)))
    }

    /// Joins with a pattern, and repeats a full heartbeat until it has partitions: Kafka matches later.
    pub(super) fn join_by_pattern(&self, pattern: &'static str) -> Vec<Case> {
        let subscribe = move |request: Heartbeat| {
            let request = request.with_subscribed_topic_names(Some(Vec::new()));
            request.with_subscribed_topic_regex(Some(text(pattern))).with_rebalance_timeout_ms(TIMEOUT_MS)
        };
        let matched = self.owning(&[]).beat_with("waits for the match", subscribe);
        let matched = matched.until("assignment.topic_partitions[0].partitions[0]", "0");
        vec![self.join_with("joins with a pattern", subscribe), matched]
    }

    fn step(
        &self,
        what: &str,
        complete: impl Fn(Heartbeat, &Variables) -> Result<Heartbeat, MissingVariable> + 'static,
    ) -> Case {
        let (this, version) = (self.clone(), self.group.version(ApiKey::ConsumerGroupHeartbeat));
        call_with(&format!("{} {what}", self.id), version, move |vars| {
            let id = vars.id(&format!("id of {}", this.group.topic))?;
            let claim = |numbers: &[i32]| match numbers {
                [] => Vec::new(),
                _ => vec![TopicPartitions::default().with_topic_id(id).with_partitions(numbers.to_vec())],
            };
            let request = Heartbeat::default()
                .with_group_id(group(&this.group.id))
                .with_member_id(text(this.id))
                .with_instance_id(this.instance.map(text))
                .with_topic_partitions(this.owned.map(claim));
            complete(request, vars)
        })
    }
}
