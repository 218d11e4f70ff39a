//! Up to which time the mirrors have all records. It needs no timestamps, which producers choose. Pure.

use std::collections::BTreeSet;

use helix_platform::ordered::CollectOrdered;
use uuid::Uuid;

use crate::client::topics::TopicPartition;
use crate::mirror::survey::{State, Survey};
use crate::mirror::topics::listing::Listing;

/// Ends of the source, and up to which time they include all records.
type Goal = (Option<i64>, Vec<(TopicPartition, i64)>);

#[derive(Default)]
pub(crate) struct Age {
    goal: Option<Goal>,
    /// Of the last listings; those of the source once there was one.
    mirror_ids: BTreeSet<Uuid>,
    source_ids: Option<BTreeSet<Uuid>>,
    /// The mirrors have all records that their sources had at this time.
    pub(crate) complete_ms: Option<i64>,
}

impl Age {
    /// What an earlier copier has found out about these mirrors.
    pub(crate) fn known(complete_ms: Option<i64>, helix: &Listing) -> Self {
        Self { complete_ms, mirror_ids: ids(helix), ..Self::default() }
    }

    /// A new mirror of an old topic lacks old records.
    pub(crate) fn note_mirrors(&mut self, source: &Listing, helix: &Listing) {
        let is_old = |id| self.source_ids.as_ref().is_none_or(|all| all.contains(id));
        if source
            .pairs(helix)
            .any(|(_, original, mirror)| !self.mirror_ids.contains(&mirror.id) && is_old(&original.id))
        {
            (self.complete_ms, self.goal) = (None, None);
        }
        (self.mirror_ids, self.source_ids) = (ids(helix), Some(ids(source)));
    }

    /// When the survey began, the source had all records up to `source_ms`.
    pub(crate) fn note(&mut self, survey: &Survey, source: &Listing, source_ms: Option<i64>) {
        let line = |key: &TopicPartition| {
            survey.get(key).filter(|it| it.state != State::Promoted && source.topics.contains_key(&key.0))
        };
        let ends = survey.keys().filter_map(|key| {
            line(key).map(|it| Some((key.clone(), it.source.filter(|_| it.has_same_history)?.end)))
        });
        let new = ends.collect::<Option<Vec<_>>>().filter(|it| !it.is_empty()).map(|ends| (source_ms, ends));
        for (time_ms, mut ends) in self.goal.take().into_iter().chain(new) {
            ends.retain(|(key, end)| line(key).is_some_and(|it| it.end < Some(*end)));
            if ends.is_empty() {
                (self.complete_ms, self.goal) = (time_ms, None);
            } else {
                self.goal.get_or_insert((time_ms, ends));
            }
        }
    }
}

fn ids(listing: &Listing) -> BTreeSet<Uuid> {
    listing.user_topics().map(|(_, it)| it.id).collect_set()
}

/// Rounded up.
pub(crate) fn seconds_between(earlier_ms: i64, now_ms: i64) -> i64 {
    now_ms.saturating_sub(earlier_ms).max(0).saturating_add(999) / 1000
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::MetadataResponse;
    use kafka_protocol::messages::metadata_response::MetadataResponseTopic;

    use super::*;
    use crate::client::cluster::topic_name;
    use crate::mirror::survey::{Line, SourceBounds};

    #[test]
    fn a_new_mirror_makes_the_age_unknown_unless_its_source_is_new_too() {
        let listing = |ids: &[u128]| {
            let topics = ids.iter().enumerate().map(|(at, id)| {
                MetadataResponseTopic::default()
                    .with_name(Some(topic_name(&at.to_string())))
                    .with_topic_id(Uuid::from_u128(*id))
            });
            Listing::of(&MetadataResponse::default().with_topics(topics.collect()))
        };
        let mut age = Age::known(Some(7), &listing(&[11]));
        for (there, here, expected) in
            [(&[1][..], &[11][..], Some(7)), (&[1, 2], &[11, 12], Some(7)), (&[1, 2], &[11, 13], None)]
        {
            let (source, mut helix) = (listing(there), listing(here));
            helix.topics.iter_mut().for_each(|(name, it)| it.source = Some(source.pin(&source.topics[name])));
            age.note_mirrors(&source, &helix);
            assert_eq!(age.complete_ms, expected);
        }
    }

    #[test]
    fn a_copy_is_as_old_as_the_last_end_that_it_has_reached() {
        let topic = MetadataResponseTopic::default().with_name(Some(topic_name("t")));
        let (listing, mut age) =
            (Listing::of(&MetadataResponse::default().with_topics(vec![topic])), Age::default());
        let steps = [
            (0, Some(10), None),
            (9, Some(20), None),
            (10, Some(30), Some(1)),
            (10, None, Some(1)),
            (35, Some(40), Some(3)),
            (40, Some(40), Some(6)),
            (40, None, Some(6)),
        ];
        for (time_ms, (end, source_end, expected)) in (1..).zip(steps) {
            let source = source_end.map(|end| SourceBounds { start: 0, stable_end: end, end });
            let line = Line { end: Some(end), source, has_same_history: true, ..Line::default() };
            age.note(
                &[(("t".to_owned(), 0), line), (("deleted".to_owned(), 0), Line::default())].into(),
                &listing,
                Some(time_ms),
            );
            assert_eq!(age.complete_ms, expected, "at {time_ms}");
        }
    }
}
