//! A survey in a few words. Pure.

use std::time::Duration;

use crate::client::topics::TopicPartition;
use crate::commands::output::counted;
use crate::mirror::survey::{Line, State, Survey};
use crate::mirror::topics::listing::Listing;

const TAKEN: &str = "the destination has another topic of this name: check --source and --bootstrap, or add \
    --exclude-topics to `mirror run`; delete it only if you don't need its records";
const FOREIGN: &str = "it mirrors another cluster than --source: if that is lost, promote it with --force; \
    otherwise add --exclude-topics to `mirror run`";

/// Topics that one might take for mirrors of this source, and why they are none.
pub(super) fn left_out<'a>(
    source: &Listing,
    helix: &'a Listing,
    survey: &Survey,
) -> impl Iterator<Item = (&'a String, &'static str)> {
    let others = helix.user_topics().filter(|(name, _)| !survey.contains_key(&((*name).clone(), 0)));
    others.filter_map(|(name, topic)| match topic.source {
        Some(_) => Some((name, FOREIGN)),
        None => source.topics.contains_key(name).then_some((name, TAKEN)),
    })
}

pub(super) fn count(survey: &Survey, state: State) -> usize {
    survey.values().filter(|line| line.state == state).count()
}

/// The offsets that these partitions lack; `None` unless that is known of all.
pub(super) fn lag<'a>(mut lines: impl Iterator<Item = &'a Line>) -> Option<i64> {
    lines.try_fold(0, |sum: i64, line| Some(sum.saturating_add(line.lag()?)))
}

pub(super) fn unpromoted(survey: &Survey) -> impl Iterator<Item = &Line> {
    survey.values().filter(|line| line.state != State::Promoted)
}

/// `None` unless the lag has fallen.
pub(super) fn seconds_left(before: Option<i64>, now: Option<i64>, elapsed: Duration) -> Option<u64> {
    let (before, now) = before.zip(now).filter(|(before, now)| before > now || *now == 0)?;
    Some((elapsed.as_secs_f64() * now as f64 / (before - now).max(1) as f64).ceil() as u64)
}

/// `earlier` is the lag that was seen some time ago.
pub(super) fn summary(survey: &Survey, earlier: Option<i64>, elapsed: Duration) -> String {
    let states = State::ALL
        .into_iter()
        .map(|state| (count(survey, state), state.word()))
        .filter(|(count, _)| *count > 0);
    let mut parts =
        Vec::from_iter(states.map(|(count, word)| format!("{} {word}", counted(count, "partition"))));
    let total: f64 =
        unpromoted(survey).filter_map(|line| line.source_offsets_from(0)).map(|it| it as f64).sum();
    match lag(unpromoted(survey)) {
        _ if survey.is_empty() => return "no mirrors".to_owned(),
        _ if unpromoted(survey).next().is_none() => {}
        None => parts.push("lag unknown".to_owned()),
        Some(0) => parts.push("no lag".to_owned()),
        Some(lag) => {
            parts.push(format!(
                "{}% copied, {} behind",
                (100.0 * (1.0 - lag as f64 / total)) as u8,
                counted(lag, "offset")
            ));
            parts.extend(seconds_left(earlier, Some(lag), elapsed).map(|seconds| match seconds {
                0..120 => format!("about {seconds} s left"),
                120..7200 => format!("about {} min left", seconds / 60),
                _ => format!("about {} h left", seconds / 3600),
            }));
        }
    }
    parts.join(", ")
}

/// The reasons of the partitions that `matters` selects: the first of each topic.
pub(super) fn first_reasons(
    survey: &Survey,
    matters: impl Fn(&Line) -> bool,
) -> Vec<(&TopicPartition, &String)> {
    let mut found = Vec::from_iter(
        survey
            .iter()
            .filter(|(_, line)| matters(line))
            .filter_map(|(key, line)| Some((key, line.reason.as_ref()?))),
    );
    found.dedup_by_key(|((topic, _), _)| topic.clone());
    found
}

pub(super) fn reasons(survey: &Survey, matters: impl Fn(&Line) -> bool) -> Vec<String> {
    first_reasons(survey, matters)
        .into_iter()
        .map(|((topic, index), reason)| format!("{topic}-{index}: {reason}"))
        .collect()
}
