//! Differences in topics and offsets, other than a lag. Pure.

use super::difference::Difference;
use crate::commands::mirror::summary::{first_reasons, left_out};
use crate::mirror::groups::offsets::{GroupLine, Groups};
use crate::mirror::survey::{State, Survey};
use crate::mirror::topics::listing::Listing;

const OWN_COMMIT: &str = "a client has committed in the destination, so the group no longer follows the source; \
    if that was a drill, run `helix-server groups delete` for it there";

pub(super) fn topics([source, helix]: [&Listing; 2], survey: &Survey) -> Vec<Difference> {
    let troubled = first_reasons(survey, |line| line.state != State::Blocked)
        .into_iter()
        .map(|((topic, index), reason)| Difference::new(format!("{topic}-{index}"), reason));
    let taken = left_out(source, helix, survey).map(|(name, why)| Difference::new(name, why));
    let missing = source.all_topics().filter(|(name, _)| helix.any_named(name).is_none());
    let missing = missing.map(|(name, _)| {
        Difference::new(name, "the topic has no mirror").expected(source.unselected.contains_key(name))
    });
    troubled.chain(taken).chain(missing).collect()
}

pub(super) fn offsets(groups: &Groups, is_standby: bool) -> Vec<Difference> {
    let of_group = |line: &GroupLine| {
        let (name, state) = (format!("group {}", &**line.listed.group_id), line.listed.group_state.as_str());
        // In a migration, groups move for good.
        let is_in_use = line.repeats || !["Empty", "Dead"].contains(&state);
        if (is_standby && line.moved + line.own > 0) || (is_in_use && line.moved > 0) {
            return Some(Difference::new(name, OWN_COMMIT).expected(state == "Dead"));
        }
        (line.stale > 0).then(|| {
            Difference::new(name, "it keeps offsets that the source has deleted, until they expire")
                .expected(true)
        })
    };
    groups
        .lines
        .iter()
        .filter_map(of_group)
        .chain(groups.errors.iter().map(|it| Difference::unknown(it)))
        .collect()
}
