//! `mirror status`.

use std::time::Duration;

use clap::Args;
use tokio::time::{Instant, sleep};

use super::source::{Clusters, check_named};
use super::summary::{lag, left_out, seconds_left, summary, unpromoted};
use crate::commands::failure::Failure;
use crate::commands::output::{Output, warn};
use crate::commands::table::Table;
use crate::mirror::offsets::{GroupLine, Groups, Round};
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
}

fn is_behind(line: &Line) -> bool {
    line.state == State::Copying && line.lag().is_some_and(|lag| lag > 0)
}

impl StatusArgs {
    pub(super) async fn run(&self, clusters: &Clusters, output: &mut Output) -> Result<(), Failure> {
        let mut sites = clusters.sites_for(&self.topics)?;
        let listings = sites.listings().await?;
        let (earlier, since) = (survey(&mut sites, &listings).await, Instant::now());
        check_named(&self.topics, &earlier)?;
        let mut now = earlier.clone();
        if !self.groups && now.values().any(is_behind) {
            sleep(SAMPLE).await;
            now = survey(&mut sites, &listings).await;
        }
        let (elapsed, is_for_people) = (since.elapsed(), !self.groups && !output.is_json());
        if !self.groups {
            output.table(&partitions(&earlier, &now, elapsed))?;
        }
        if is_for_people {
            output.text(&format!("\n{}\n", summary(&now, lag(unpromoted(&earlier)), elapsed)))?;
        }
        let round = Round {
            source: listings.source()?,
            helix: &listings.helix,
            survey: &now,
            selects: &|_| true,
            copies: false,
        };
        left_out(round.source, round.helix, &now)
            .for_each(|(name, why)| warn(&format!("topic {name}: {why}")));
        let Groups { lines, errors } =
            if is_for_people || self.groups { round.run(&mut sites).await } else { Groups::default() };
        match groups(&lines) {
            table if self.groups => output.table(&table)?,
            table if !table.is_empty() => output.text(&format!("\n{table}"))?,
            _ => {}
        }
        Failure::because("some groups are missing", &errors)
    }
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
