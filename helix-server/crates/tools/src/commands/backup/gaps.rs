//! The gaps that a restore leaves after the saved records.

use std::cell::RefCell;
use std::collections::BTreeMap;

use helix_broker::recovery::gap_rules::{Known, MAX_GAP, Pace};
use helix_platform::ops::reports::losses::{Gaps, outside_gaps};
use helix_platform::ops::reports::mirror_fields::MAX_OFFSET;
use helix_platform::ops::reports::recovery_plan::Gap;
use helix_replication::controller::image::internal_topics::SCHEMAS_TOPIC;

use crate::backup::catalog::Catalog;
use crate::backup::choice::Choice;
use crate::backup::manifest::{Manifest, Topic};
use crate::commands::gaps;
use crate::commands::input::time::now_ms;
use crate::commands::output::{Change, warn};
use crate::mirror::site::Site;
use crate::mirror::topics::listing::Listing;

pub(super) struct GapPlan {
    wanted: Option<Gap>,
    /// An earlier round may be restored, but readers have got at least as far as this one.
    newest: Manifest,
    /// By the topics' new names.
    chosen: RefCell<BTreeMap<String, Gaps>>,
}

impl GapPlan {
    /// Raises the extents of the choices to all that the backup knows.
    pub(super) async fn of(
        wanted: Option<Gap>,
        catalog: &mut Catalog<'_>,
        choices: &mut [Choice],
    ) -> Result<Self, String> {
        let newest = catalog.newest().await?;
        for choice in choices {
            raise(choice, &newest);
            let (names, saved_ms) =
                ([choice.name.clone(), choice.saved_name.clone()], choice.topic.chain.saved_ms());
            for gone in
                newest.gone.iter().filter(|it| names.contains(&it.name) && Some(it.time_ms) >= saved_ms)
            {
                catalog.at(gone.time_ms).await?.inspect(|manifest| raise(choice, manifest));
            }
        }
        Ok(Self { wanted, newest, chosen: RefCell::default() })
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
        self.newest.topics.get(&choice.saved_name).filter(|it| it.id == choice.topic.id)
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
        // The manifests of 0.4.0 don't tell how far such a topic had got.
        if newest.is_some_and(|it| it.chain.is_held_up()) && extents.is_none() && wanted == Gap::default() {
            warn(&format!(
                "topic {} was saved only up to an open transaction. If readers had got beyond its gap, it needs --gap",
                choice.name
            ));
        }
        let unsaved = |index: usize| {
            let (extent, part) = (extents?.get(index)?, newest?.chain.parts.get(index)?);
            Some(outside_gaps(&extent.losses, part.end..extent.end))
        };
        let gap = |(index, mut known): (usize, Known)| {
            known.offsets.extend(choice.extents.get(index).map(|it| it.end));
            // The saved records say nothing of the pace after them.
            known.expected = known.expected.map(|it| it.max(unsaved(index).unwrap_or(0)));
            gaps::after(&known, wanted)
        };
        partitions.into_iter().enumerate().map(gap).collect()
    }
}

/// Takes the offsets of the chosen topic in another round, and of a later one with its name. An earlier
/// restore may have made that.
fn raise(choice: &mut Choice, manifest: &Manifest) {
    let same = manifest.topics.get(&choice.saved_name).filter(|it| it.id == choice.topic.id);
    for topic in same.into_iter().chain(manifest.topics.get(&choice.name)).chain([&choice.topic]) {
        for (index, extent) in choice.extents.iter_mut().enumerate() {
            let chains = topic.successor.iter().chain([&topic.chain]);
            let ends = chains.filter_map(|it| Some(it.parts.get(index)?.end));
            let end_in_cluster = manifest.extents.get(&topic.id).and_then(|all| Some(all.get(index)?.end));
            let commits = topic.offsets.values().filter_map(|it| Some(it.get(&(index as i32))?.0));
            let plausible = extent.end..=extent.end.saturating_add(MAX_GAP).min(MAX_OFFSET);
            let highest = ends.chain(end_in_cluster).chain(commits).filter(|it| plausible.contains(it)).max();
            extent.end = highest.unwrap_or(extent.end);
        }
    }
}
