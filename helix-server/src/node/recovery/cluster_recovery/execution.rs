//! Carries out a plan in rounds. Each round plans anew, and takes only steps whose loss the operator has
//! accepted. So it can end after any step, and another plan continues from there.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::join_all;
use helix_api::handlers::Services;
use helix_broker::broker::Broker;
use helix_broker::coordinator::node_call::Callee;
use helix_broker::recovery::plan::{self, Patience};
use helix_broker::recovery::{self, gaps};
use helix_platform::ids::NodeId;
use helix_platform::ops::reports::force_election::Forced;
use helix_platform::ops::reports::recovery_plan::{Choice, CopyState, Gap, GroupPlan, Loss, Plan, Progress};
use helix_raft::{GroupId, planted};
use tokio::time::{Instant, timeout};
use tracing::warn;

use super::lost_nodes;
use crate::node::recovery::force_election;

/// The time that a group gets to elect its leader, by itself or after a step.
const ELECTION_TIME: Duration = Duration::from_secs(8);
const FORCE_TIMEOUT: Duration = Duration::from_secs(12);
const GROUPS_PER_NODE_AND_ROUND: usize = 2000;
/// The longest that partitions wait for the offsets of their groups.
const GROUPS_TIME: Duration = Duration::from_secs(20);
const UNKNOWN_GROUPS: &str = "some coordinators have not responded, so gaps were chosen without their groups' offsets. \
    Afterwards, move back any group that is beyond the end of a partition";
const MAX_REFUSALS: usize = 5;

pub(super) struct Execution {
    pub(super) plan_id: u64,
    lost: BTreeSet<NodeId>,
    shown: BTreeMap<GroupId, Loss>,
    /// The groups whose shown loss the confirmation has named.
    confirmed: BTreeSet<GroupId>,
    /// The choice for each group, and when it may be forced next.
    due: BTreeMap<GroupId, (Choice, Instant)>,
    gap: Gap,
    /// The groups whose losses are on record, each with its loss.
    recorded: BTreeMap<GroupId, Loss>,
    /// Set once partitions have begun to wait for the offsets of their groups.
    groups_due: Option<Instant>,
}

impl Execution {
    pub(super) fn of(plan: &Plan, gap: Gap) -> Self {
        let shown = plan.groups().map(|it| (it.group, it.loss.clone())).collect();
        let confirmed = plan.ready_groups().map(|it| it.group).collect();
        let (due, recorded) = Default::default();
        Self {
            plan_id: plan.id,
            lost: plan.lost.clone(),
            shown,
            confirmed,
            due,
            gap,
            recorded,
            groups_due: None,
        }
    }

    pub(super) async fn round(&mut self, services: &Services) -> Result<Progress, String> {
        let broker = &*services.broker;
        let mut plan = plan::make(broker, &self.lost, Patience::Long).await;
        if let Some(refusal) = plan.refusal().filter(|_| !planted("heard-node-is-lost")) {
            return Err(refusal);
        }
        let mut progress = self.progress(&plan);
        if plan.is_early || progress.unannounced > 0 {
            return Ok(progress);
        }
        let awaits_groups = plan.metadata.is_none() && self.awaits_groups(services, &mut plan).await;
        // All other steps are entries of the metadata.
        let groups = match &plan.metadata {
            Some(metadata) => std::slice::from_ref(metadata),
            None => {
                // The plan may have come from older metadata, so the operator may yet refuse.
                if plan.partitions.iter().all(|it| self.was_shown(it)) {
                    progress.remarks.extend(match plan.cancelled_drains.first() {
                        None => lost_nodes::replace(broker, &plan).await.err(),
                        Some(node) => Some(lost_nodes::cancel_drain(broker, *node).await),
                    });
                }
                &plan.partitions
            }
        };
        let ready = Vec::from_iter(groups.iter().filter(|it| !awaits_groups || it.continues_at.is_none()));
        let known = BTreeSet::from_iter(self.recorded.keys().copied());
        progress.remarks.extend(self.force(broker, &ready).await);
        let is_new = |it: &&&GroupPlan| !known.contains(&it.group) && self.recorded.contains_key(&it.group);
        progress.recorded.extend(
            ready.iter().filter(is_new).filter(|it| it.continues_at.is_some()).map(|it| (*it).clone()),
        );
        progress
            .remarks
            .extend((plan.lacks_groups && !progress.recorded.is_empty()).then(|| UNKNOWN_GROUPS.to_owned()));
        Ok(progress)
    }

    /// Adds the gaps. Returns whether they may still grow, because coordinators of groups have yet to return.
    async fn awaits_groups(&mut self, services: &Services, plan: &mut Plan) -> bool {
        gaps::add_to(plan, services.readings(), self.gap).await;
        plan.lacks_groups
            && Instant::now() < *self.groups_due.get_or_insert_with(|| Instant::now() + GROUPS_TIME)
    }

    fn progress(&self, plan: &Plan) -> Progress {
        // Until the metadata has a leader, the partitions are only as it once was.
        let current = || plan.groups().take(if plan.metadata.is_some() { 1 } else { usize::MAX });
        let is_blocked =
            |it: &&GroupPlan| it.copies.iter().any(|copy| needs_operator(copy.state)) && !it.steps.is_empty();
        let blocked = current().filter(is_blocked).count();
        Progress {
            offline: plan.groups().count(),
            blocked: if plan.metadata.is_some() && blocked > 0 { plan.groups().count() } else { blocked },
            unannounced: current().filter(|it| it.steps.is_empty() && !self.is_accepted(it)).count(),
            is_metadata_offline: plan.metadata.is_some(),
            reassigning: plan.reassigned,
            lost: plan.lost.clone(),
            remarks: plan.blocking_steps(),
            recorded: Vec::new(),
            finishes_itself: plan.finishes_itself,
            is_holding: plan.is_holding,
        }
    }

    fn was_shown(&self, group: &GroupPlan) -> bool {
        !group.needs_consent() || self.shown.get(&group.group).is_some_and(|loss| loss.covers(&group.loss))
    }

    fn is_accepted(&self, group: &GroupPlan) -> bool {
        !group.needs_consent() || (self.confirmed.contains(&group.group) && self.was_shown(group))
    }

    /// Returns the first refusals.
    async fn force(&mut self, broker: &Broker, groups: &[&GroupPlan]) -> Vec<String> {
        let due = self.take_due(groups);
        let is_new = |it: &&GroupPlan| self.recorded.get(&it.group) != Some(&it.loss);
        let new = Vec::from_iter(due.iter().copied().filter(is_new));
        let earlier = match gaps::record(broker, &new).await {
            Ok(earlier) => earlier,
            Err(error) => return vec![format!("can't record the losses: {error}")],
        };
        self.recorded.extend(new.iter().map(|it| (it.group, it.loss.clone())));
        let (mut refusals, mut refused) = (allow_votes(broker, &due).await, BTreeSet::new());
        let by_node = by_node(due.iter().filter_map(|it| Some((it.choice.node()?, it.group))));
        let force = async |(node, groups): (NodeId, Vec<GroupId>)| {
            warn!(%node, groups = groups.len(), lost = ?self.lost, "an operator recovers the cluster");
            let outcome = match node == broker.node() {
                true => timeout(FORCE_TIMEOUT, force_election::for_plan(broker, groups, self.lost.clone()))
                    .await
                    .ok(),
                false => Callee::new(broker, node).force(groups, self.lost.clone(), FORCE_TIMEOUT).await,
            };
            (node, outcome.unwrap_or_else(|| Err("it has not responded".to_owned())))
        };
        let outcomes = join_all(Vec::from_iter(by_node.into_iter().map(force))).await;
        let names = BTreeMap::from_iter(due.iter().map(|it| (it.group, it)));
        for (node, outcome) in outcomes {
            refusals.extend(outcome.as_ref().err().map(|reason| format!("node {node}: {reason}")));
            for (group, forced) in outcome.unwrap_or_default() {
                if let (Forced::Refused(reason), Some(plan)) = (forced, names.get(&group)) {
                    refusals.push(format!("{} on node {node}: {reason}", plan.name()));
                    refused.insert(group);
                }
            }
        }
        for group in earlier.groups().filter(|it| refused.contains(it)) {
            self.recorded.remove(&group);
        }
        earlier.restore(broker, &refused).await;
        refusals.truncate(MAX_REFUSALS);
        refusals
    }

    /// The groups to force in this round.
    fn take_due<'a>(&mut self, groups: &[&'a GroupPlan]) -> Vec<&'a GroupPlan> {
        let (mut taken, mut counts, now) = (Vec::new(), BTreeMap::<NodeId, usize>::new(), Instant::now());
        for &group in groups {
            let is_ready = group.steps.is_empty() && self.is_accepted(group);
            let is_ready =
                is_ready && !(matches!(group.choice, Choice::Empty(_)) && planted("empty-stays-offline"));
            let Some(node) = group.choice.node().filter(|_| is_ready) else { continue };
            let is_election = matches!(group.choice, Choice::Election(_));
            let first = (group.choice, if is_election { now + ELECTION_TIME } else { now });
            let due = self
                .due
                .entry(group.group)
                .and_modify(|it| *it = if it.0 == group.choice { *it } else { first });
            let (_, at) = due.or_insert(first);
            let count = counts.entry(node).or_default();
            if *at <= now && *count < GROUPS_PER_NODE_AND_ROUND {
                *at = now + ELECTION_TIME;
                *count += 1;
                taken.push(group);
            }
        }
        taken
    }
}

const fn needs_operator(state: CopyState) -> bool {
    matches!(state, CopyState::Down | CopyState::Offline)
}

/// After corruption, one of two replicas votes only on the operator's word. Returns the refusals.
async fn allow_votes(broker: &Broker, groups: &[&GroupPlan]) -> Vec<String> {
    let allow = async |(node, groups): (NodeId, Vec<GroupId>)| {
        if node == broker.node() {
            recovery::allow_votes(broker, &groups);
            return None;
        }
        let refusal = Callee::new(broker, node).allow_votes(groups).await?.err()?;
        Some(format!("node {node}: {refusal}"))
    };
    let voters = groups.iter().flat_map(|it| it.recovering_voters().map(|node| (node, it.group)));
    let voters = voters.filter(|_| !planted("damaged-voter-waits"));
    join_all(Vec::from_iter(by_node(voters).into_iter().map(allow))).await.into_iter().flatten().collect()
}

fn by_node(groups: impl Iterator<Item = (NodeId, GroupId)>) -> BTreeMap<NodeId, Vec<GroupId>> {
    let mut all = BTreeMap::<NodeId, Vec<GroupId>>::new();
    groups.for_each(|(node, group)| all.entry(node).or_default().push(group));
    all
}
