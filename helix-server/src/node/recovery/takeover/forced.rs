//! Takes groups over at an operator's request, after asking every other replica what it holds.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use helix_broker::broker::Broker;
use helix_broker::recovery::history::Listing;
use helix_platform::ids::{METADATA_GROUP, NodeId};
use helix_platform::ops::reports::force_election::Forced;
use helix_raft::{GroupId, Index, ReplicaId, Takeover, Term, planted};
use helix_replication::controller::image::{ClusterImage, ReplicaAssignment};
use helix_replication::controller::recovery::takeover_rules::{
    Answer, Standing, TakeoverError, check_forced, check_vote_unused, next_term,
};
use tokio::time::Instant;
use tracing::warn;

use super::{GROUPS_PER_MESSAGE, Hosted, record};

/// How long the other nodes may take to answer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);

type Standings = BTreeMap<(NodeId, GroupId), Standing>;

/// The operator's request on this node.
pub(in crate::node) struct Request<'a> {
    pub(in crate::node) broker: &'a Broker,
    pub(in crate::node) image: &'a ClusterImage,
    pub(in crate::node) me: ReplicaId,
}

impl Request<'_> {
    /// Takes over these partitions, whose replicas here can't be elected.
    pub(in crate::node) async fn take_over(
        &self,
        partitions: &[(GroupId, &Hosted, Standing)],
        may_be_empty: bool,
    ) -> Vec<(GroupId, Forced)> {
        let standings = self.ask(partitions.iter().map(|(group, it, _)| (*group, &it.replicas[..]))).await;
        let (mut outcomes, mut decided) = (Vec::new(), Vec::new());
        for (group, partition, own) in partitions {
            match self.decide(*group, &partition.replicas, own, &standings, may_be_empty) {
                Ok(takeover) => decided.push((*group, *partition, takeover, own.last.1 == Index::ZERO)),
                Err(refused) => outcomes.push((*group, Forced::Refused(refused.to_string()))),
            }
        }
        let proposed = Vec::from_iter(
            decided
                .iter()
                .map(|(group, it, takeover, _)| it.propose(self.image.last_vote(*group), *takeover)),
        );
        let failure = record(self.broker, &proposed).await.err().map(|error| error.to_string());
        let image = self.broker.image();
        for (group, Hosted { name, .. }, takeover, is_empty) in decided {
            let is_empty = is_empty && !image.attachments().contains_key(&group);
            let outcome = if image.takeovers().of(group) == Some(takeover) {
                warn!(
                    partition = name,
                    is_empty, "an operator forces a takeover: records that only replaced disks have are lost"
                );
                if is_empty { Forced::StartedEmpty } else { Forced::TookOver }
            } else {
                Forced::Refused(
                    failure.clone().unwrap_or_else(|| "its replicas have just changed: try again".to_owned()),
                )
            };
            outcomes.push((group, outcome));
        }
        outcomes
    }

    /// Takes over the metadata group. `disks` are those with which the nodes run.
    pub(in crate::node) async fn take_over_metadata(
        &self,
        disks: &[ReplicaAssignment],
        own: &Standing,
    ) -> Forced {
        let known_to_store = self.term_known_to_store().await;
        let standings = self.ask([(METADATA_GROUP, disks)].into_iter()).await;
        let decided = self.decide(METADATA_GROUP, disks, own, &standings, false);
        match decided.and_then(|it| Ok(Takeover { term: it.term.max(next_term(known_to_store)?), ..it })) {
            Ok(takeover) => {
                warn!(
                    "an operator forces a takeover of the metadata: changes that only replaced disks have are lost"
                );
                self.broker.parts.shards.take_over_metadata(takeover);
                Forced::TookOver
            }
            Err(refused) => Forced::Refused(refused.to_string()),
        }
    }

    /// An earlier recovery, from a disk that is lost too, may have left history under the next group ids.
    async fn term_known_to_store(&self) -> Option<Term> {
        let listing = Listing::read(self.broker, false, Instant::now() + ANSWER_TIMEOUT).await;
        let terms = listing.described.iter().filter_map(|group| self.image.term_that_gave(*group));
        terms.max().filter(|_| !planted("second-recovery-repeats-ids"))
    }

    fn decide(
        &self,
        group: GroupId,
        replicas: &[ReplicaAssignment],
        own: &Standing,
        standings: &Standings,
        may_be_empty: bool,
    ) -> Result<Takeover, TakeoverError> {
        let answer = |&ReplicaAssignment { node, replica }: &ReplicaAssignment| Answer {
            node,
            replica,
            standing: standings.get(&(node, group)).cloned(),
        };
        let last = self.image.takeovers().of(group);
        let answers: Vec<Answer> = replicas.iter().map(answer).collect();
        let known = check_forced(own, &answers, last, may_be_empty)?;
        let arbiter = self.image.arbiter();
        let vote = arbiter.vote_in(group).filter(|_| !arbiter.suspended().contains(&group));
        // Among more replicas, this one may never use its vote.
        check_vote_unused(vote.filter(|it| it.replica != self.me || replicas.len() <= 2), &answers)?;
        // The term of a sole voter on a lost disk has grown by one with each start.
        let starts = self.image.disks().map(|(_, incarnation)| incarnation.0).max().unwrap_or(0);
        let of_lost_disks = Term(last.map_or(0, |last| last.term.0).saturating_add(starts));
        Ok(Takeover {
            term: next_term(known.into_iter().chain([of_lost_disks]))?,
            replica: self.me,
            forced: true,
        })
    }

    /// Asks the nodes of these replicas, this one included.
    async fn ask<'a>(&self, groups: impl Iterator<Item = (GroupId, &'a [ReplicaAssignment])>) -> Standings {
        let mut by_node: BTreeMap<NodeId, Vec<GroupId>> = BTreeMap::new();
        for (group, replicas) in groups {
            replicas.iter().for_each(|place| by_node.entry(place.node).or_default().push(group));
        }
        let (requests, until) = (&self.broker.parts.leader_requests, Instant::now() + ANSWER_TIMEOUT);
        let mut questions = Vec::new();
        for (&node, groups) in &by_node {
            for part in groups.chunks(GROUPS_PER_MESSAGE) {
                questions.push(async move { (node, requests.standings(node, part.to_vec(), until).await) });
            }
        }
        let mut standings = Standings::new();
        for (node, found) in join_all(questions).await {
            standings.extend(found.into_iter().map(|(group, standing)| ((node, group), standing)));
        }
        standings
    }
}
