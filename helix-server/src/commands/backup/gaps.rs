//! The gaps that a restore leaves after the saved records.

use std::cell::RefCell;
use std::collections::BTreeMap;

use crate::backup::catalog::Catalog;
use crate::backup::choice::Choice;
use crate::backup::manifest::{Manifest, Topic};
use crate::commands::gaps;
use crate::commands::output::{Change, warn};
use crate::commands::time::now_ms;
use crate::controller::internal_topics::SCHEMAS_TOPIC;
use crate::mirror::listing::Listing;
use crate::mirror::site::Site;
use crate::ops::losses::Gaps;
use crate::ops::recovery_plan::Gap;
use crate::recovery::gap_rules::{Known, Pace};

pub(super) struct GapPlan {
    wanted: Option<Gap>,
    /// An earlier round may be restored, but readers have got at least as far as this one.
    newest: Manifest,
    /// By the topics' new names.
    chosen: RefCell<BTreeMap<String, Gaps>>,
}

impl GapPlan {
    pub(super) async fn of(wanted: Option<Gap>, catalog: &mut Catalog<'_>) -> Result<Self, String> {
        Ok(Self { wanted, newest: catalog.newest().await?, chosen: RefCell::default() })
    }

    /// Chooses the gaps for a mirror that has all its records.
    pub(super) async fn after(
        &self,
        site: &mut Site,
        listing: &Listing,
        choice: &Choice,
    ) -> Result<BTreeMap<String, Gaps>, String> {
        let mut all = BTreeMap::new();
        let Some(wanted) = self.wanted_for(choice) else { return Ok(all) };
        for (name, known) in gaps::of_mirrors(
            site,
            listing,
            &[&choice.name],
            choice.topic.chain.saved_ms(),
            self.heard_ms(choice),
        )
        .await
        {
            all.insert(name, self.gaps(choice, known?, wanted));
        }
        // The manifests of 0.4.0 don't tell how far such a topic had got.
        let is_end_unknown =
            choice.topic.chain.is_held_up() && !self.newest.extents.contains_key(&choice.topic.id);
        if is_end_unknown && wanted == Gap::default() {
            warn(&format!(
                "topic {} was saved only up to an open transaction. If readers had got beyond its gap, delete it, and \
                 restore it with --gap",
                choice.name
            ));
        }
        self.chosen.borrow_mut().extend(all.clone());
        Ok(all)
    }

    pub(super) fn left(&self, choice: &Choice) -> Option<Change> {
        let text = gaps::describe(self.chosen.borrow().get(&choice.name)?)?;
        Some(Change { name: format!("topic {}", choice.name), text })
    }

    /// Only the records tell the pace, and a dry run reads none.
    pub(super) fn preview(&self, choice: &Choice) -> Option<Change> {
        let chain = &choice.topic.chain;
        let expected =
            self.heard_ms(choice).map(|ms| Pace { age_ms: now_ms() - ms, ..Pace::default() }.expected());
        let known = chain.parts.iter().map(|part| Known { from: part.end, expected, ..Known::default() });
        let text = gaps::describe(&self.gaps(choice, known.collect(), self.wanted_for(choice)?))?;
        Some(Change {
            name: format!("topic {}", choice.name),
            text: format!("{text}. A high pace widens that"),
        })
    }

    fn newest_of(&self, choice: &Choice) -> Option<&Topic> {
        self.newest.topics.values().find(|it| it.id == choice.topic.id)
    }

    /// The same for every round, so that a later restore continues higher whichever it chooses.
    fn heard_ms(&self, choice: &Choice) -> Option<i64> {
        self.newest_of(choice).unwrap_or(&choice.topic).chain.saved_ms()
    }

    /// Only the registry reads its topic.
    fn wanted_for(&self, choice: &Choice) -> Option<Gap> {
        self.wanted.filter(|_| choice.name != SCHEMAS_TOPIC)
    }

    fn gaps(&self, choice: &Choice, partitions: Vec<Known>, wanted: Gap) -> Gaps {
        let (newest, extents) = (self.newest_of(choice), self.newest.extents.get(&choice.topic.id));
        let gap = |(index, mut known): (i32, Known)| {
            for topic in newest.into_iter().chain([&choice.topic]) {
                let chains = topic.successor.iter().chain([&topic.chain]);
                known.offsets.extend(chains.filter_map(|it| Some(it.parts.get(index as usize)?.end)));
                known.offsets.extend(topic.offsets.values().filter_map(|it| Some(it.get(&index)?.0)));
            }
            if let Some(extent) = extents.and_then(|it| it.get(index as usize)) {
                known.offsets.push(extent.end);
                // The saved records say nothing of the pace after them.
                let unsaved = newest
                    .and_then(|it| it.chain.parts.get(index as usize))
                    .map_or(0, |it| extent.records_after(it.end));
                known.expected = known.expected.map(|it| it.max(unsaved));
            }
            gaps::after(&known, wanted)
        };
        (0..).zip(partitions).map(gap).collect()
    }
}
