//! `mirror status`.

use std::io;
use std::time::Duration;

use clap::Args;
use helix_platform::ordered::OrderBy;
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::caveats::{self, Caveat, Upstream};
use super::differences::Comparison;
use super::loss::LastKnown;
use super::source::{Clusters, check_named};
use super::summary::{lag, left_out, seconds_left, summary, unpromoted};
use crate::commands::failure::Failure;
use crate::commands::input::time::now_ms;
use crate::commands::output::table::Table;
use crate::commands::output::{Output, warn};
use crate::mirror::groups::offsets::{GroupLine, Groups, Purpose, Round};
use crate::mirror::records::age::{Age, seconds_between};
use crate::mirror::site::{Listings, Sites};
use crate::mirror::standby;
use crate::mirror::standby::guard::Guard;
use crate::mirror::survey::{Line, State, Survey, survey};

/// The time between the two surveys that give a rate.
const SAMPLE: Duration = Duration::from_secs(2);
const IDLE: &str = "nothing was copied just now: check that `mirror run` is running, and read its log";

#[derive(Debug, PartialEq, Eq, Args)]
pub(super) struct StatusArgs {
    /// The mirrors [default: all]
    #[arg(value_name = "TOPIC")]
    topics: Vec<String>,
    /// Show only the groups. Without it, --json shows only the partitions
    #[arg(long)]
    groups: bool,
    /// Show only what a failover would lose now: the age of the copy, and all that differs
    #[arg(long, conflicts_with_all = ["groups", "topics"])]
    loss: bool,
}

fn is_behind(line: &Line) -> bool {
    line.state == State::Copying && line.lag().is_some_and(|lag| lag > 0)
}

impl StatusArgs {
    pub(super) async fn run(&self, clusters: &Clusters, output: &mut Output) -> Result<(), Failure> {
        let mut sites = clusters.sites_for(&self.topics)?;
        let (asked_ms, listings) = (now_ms(), sites.listings().await?);
        let (mut guard, mut caveats, mut source_ms) = (Guard::default(), Vec::new(), None);
        if let Ok(source) = &listings.source {
            let upstream = Upstream::of(&mut sites.source, source, asked_ms).await;
            (source_ms, caveats) = (upstream.complete_ms, upstream.caveats);
            caveats.extend(caveats::of_login(&mut sites, source).await);
        }
        let (earlier, since) = (Box::pin(guard.survey(&mut sites, &listings, None)).await?, Instant::now());
        caveats.splice(..0, caveats::of_guard(&guard));
        check_named(&self.topics, &earlier)?;
        let mut now = earlier.clone();
        if !self.groups && now.values().any(is_behind) {
            sleep(SAMPLE).await;
            now = survey(&mut sites, &listings).await;
            guard.show_in(&mut now);
        }
        let (elapsed, is_for_people) = (since.elapsed(), !self.groups && !self.loss && !output.is_json());
        if !self.groups && !self.loss {
            output.table(&partitions(&earlier, &now, elapsed))?;
        }
        if is_for_people {
            output.text(&format!("\n{}\n", summary(&now, lag(unpromoted(&earlier)), elapsed)))?;
        }
        let (mut found, mut age) = (Groups::default(), Age::default());
        if let Ok(source) = &listings.source {
            left_out(source, &listings.helix, &now)
                .for_each(|(name, why)| warn(&format!("topic {name}: {why}")));
            [&earlier, &now].into_iter().for_each(|it| age.note(it, source, source_ms));
            if is_for_people || self.groups || self.loss {
                found = Round {
                    source,
                    helix: &listings.helix,
                    survey: &now,
                    selects: &|_| true,
                    purpose: Purpose::Compare,
                }
                .run(&mut sites, &mut guard)
                .await;
            }
            match groups(&found.lines) {
                table if self.groups => output.table(&table)?,
                table if is_for_people && !table.is_empty() => output.text(&format!("\n{table}"))?,
                _ => {}
            }
        }
        if self.loss || (is_for_people && self.topics.is_empty()) {
            output.text(if self.loss { "" } else { "\n" })?;
            Box::pin(show_loss(&mut sites, &listings, &now, &found, &age, &caveats, output)).await?;
        } else {
            caveats.iter().filter(|it| !it.is_expected).for_each(|it| warn(&it.warning()));
        }
        listings.source()?;
        Failure::because("some groups are missing", &found.errors)
    }
}

async fn show_loss(
    sites: &mut Sites,
    listings: &Listings,
    survey: &Survey,
    groups: &Groups,
    age: &Age,
    caveats: &[Caveat],
    output: &mut Output,
) -> io::Result<()> {
    let known = LastKnown::of(
        &mut sites.helix,
        &listings.helix,
        survey.keys().map(|(topic, _)| topic.clone()).collect(),
    )
    .await;
    let age_seconds = age.complete_ms.or(known.complete_ms()).map(|ms| seconds_between(ms, now_ms()));
    let Ok(source) = &listings.source else {
        return if output.is_json() {
            output.json(&json!({ "age_seconds": age_seconds, "last_known": known.lines() }))
        } else {
            output.text(&(known.lines().join("\n") + "\n"))
        };
    };
    let is_standby = standby::follows(&mut sites.helix, &source.cluster_id).await;
    let comparison = Comparison {
        listings: [source, &listings.helix],
        survey,
        groups,
        selects_group: &|_| true,
        is_standby,
        purpose: Purpose::Compare,
        caveats,
    };
    let (mut found, mut table) =
        (comparison.all(sites).await, Table::new(&["kind", "expected", "name", "difference"]));
    found.order_by_key(|(kind, it)| (it.is_expected, *kind));
    found.into_iter().for_each(|(kind, it)| {
        table.row([kind.word().into(), it.is_expected.into(), it.name.into(), it.text.into()]);
    });
    let behind = groups.lines.iter().filter(|it| it.behind > 0).count();
    if output.is_json() {
        return output.json(&json!({ "age_seconds": age_seconds, "lag": lag(unpromoted(survey)), "groups_behind": behind, "is_standby": is_standby, "differences": table.to_json() }));
    }
    let age = age_seconds.map_or("unknown".to_owned(), |it| format!("at most {it} s"));
    output.text(&format!("Age of the copy: {age}. Groups that would read records again: {behind}.\n"))?;
    if table.is_empty() { Ok(()) } else { output.text(&format!("\n{table}")) }
}

fn partitions(earlier: &Survey, now: &Survey, elapsed: Duration) -> Table {
    let mut table =
        Table::new(&["topic", "partition", "state", "end", "source_end", "lag", "seconds_left", "reason"]);
    let has_advanced = |key| earlier.get(key).is_none_or(|before| before.end != now[key].end);
    for (key, line) in now {
        let is_idle = is_behind(line) && earlier.get(key).is_some_and(is_behind) && !has_advanced(key);
        table.row([
            key.0.as_str().into(),
            key.1.into(),
            line.state.word().into(),
            line.end.into(),
            line.source.map(|source| source.end).into(),
            line.lag().into(),
            seconds_left(earlier.get(key).and_then(Line::lag), line.lag(), elapsed)
                .filter(|_| line.state == State::Copying)
                .into(),
            line.reason.as_deref().or(is_idle.then_some(IDLE)).into(),
        ]);
    }
    table
}

fn groups(lines: &[GroupLine]) -> Table {
    let mut table = Table::new(&["group", "in_source", "offsets", "equal", "behind", "moved"]);
    for GroupLine { listed, equal, behind, moved, .. } in lines {
        let found = [(behind, "behind"), (moved, "moved"), (equal, "equal")]
            .into_iter()
            .find(|(count, _)| **count > 0);
        let Some((_, word)) = found else { continue };
        let texts = [listed.group_id.as_str(), &listed.group_state, word].map(Into::into);
        table.row(texts.into_iter().chain([*equal, *behind, *moved].map(Into::into)));
    }
    table
}
