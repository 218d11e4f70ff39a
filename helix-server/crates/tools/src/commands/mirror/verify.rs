//! `mirror verify`.

use std::collections::BTreeMap;
use std::ops::Range;

use clap::Args;

use super::caveats;
use super::source::{Clusters, check_named};
use crate::client::topics::TopicPartition;
use crate::commands::failure::Failure;
use crate::commands::output::progress::StatusLine;
use crate::commands::output::table::Table;
use crate::commands::output::{Output, warn};
use crate::mirror::records::verify::{Reader, Verifier};
use crate::mirror::site::Sites;
use crate::mirror::standby::holdings::Kind;
use crate::mirror::survey::{Line, State, Survey, survey};
use crate::mirror::topics::settings::compacts;
use crate::mirror::topics::{self, TOPICS_PER_REQUEST, Wanted};
use crate::mirror::{report, standby};

const RECORDS_PER_UPDATE: u64 = 50_000;

#[derive(Debug, PartialEq, Eq, Args)]
pub(super) struct VerifyArgs {
    /// The mirrors [default: all]
    #[arg(value_name = "TOPIC")]
    topics: Vec<String>,
}

impl VerifyArgs {
    pub(super) async fn run(&self, clusters: &Clusters, output: &mut Output) -> Result<(), Failure> {
        let mut sites = clusters.sites_for(&self.topics)?;
        let listings = sites.listings().await?;
        let survey = survey(&mut sites, &listings).await;
        let source = listings.source?;
        check_named(&self.topics, &survey)?;
        if survey.is_empty() {
            return Err(Failure::new(
                "there is no mirror of this source: `helix-server mirror run` creates them",
            ));
        }
        let hidden = caveats::of_login(&mut sites, &source).await;
        let matters = |kind| kind == Kind::Schemas || (kind == Kind::Records && self.topics.is_empty());
        hidden.iter().filter(|it| matters(it.kind)).for_each(|it| warn(&it.warning()));
        let unmirrored = source.user_topics().filter(|(name, _)| !survey.contains_key(&((*name).clone(), 0)));
        let mut unmirrored = report::shortened(
            unmirrored.map(|(name, _)| format!("topic {name} of the source has no mirror")).collect(),
        );
        // After a failover, the source is about to be deleted.
        if unmirrored.is_empty()
            || !standby::mark(&mut sites.helix).await.is_ok_and(|it| it.is_some_and(|it| it.is_promoted))
        {
            unmirrored.drain(..).for_each(|it| warn(&it));
        }
        let compacted = compacted(&mut sites, &survey).await?;
        let (mut shown, mut count) = (StatusLine::new(), 0_u64);
        let mut progress = |partition: &TopicPartition, offset| {
            count += 1;
            if count.is_multiple_of(RECORDS_PER_UPDATE) {
                let (place, end) =
                    (survey.range(..=partition).count(), survey[partition].end.unwrap_or_default());
                shown.show(&format!(
                    "partition {place} of {}: {}-{} at offset {offset} of {end}",
                    survey.len(),
                    partition.0,
                    partition.1
                ));
            }
        };
        let readers = [Reader::new(&mut sites.source, source), Reader::new(&mut sites.helix, listings.helix)];
        let mut verifier = Verifier { readers, progress: &mut progress };
        let (mut table, mut faults) =
            (Table::new(&["topic", "partition", "records", "end", "lag", "result"]), Vec::new());
        for (partition @ (topic, index), line) in &survey {
            let outcome =
                async { verifier.verify(partition, offsets(line)?, compacted[topic].clone()?).await }.await;
            let fault =
                outcome.as_ref().err().or(line.reason.as_ref().filter(|_| line.state == State::Promoted));
            faults.extend(fault.map(|fault| format!("{topic}-{index}: {fault}")));
            table.row([
                topic.as_str().into(),
                (*index).into(),
                outcome.as_ref().ok().copied().into(),
                line.end.into(),
                line.lag().into(),
                fault.map_or("equal", String::as_str).into(),
            ]);
        }
        drop(shown);
        output.table(&table)?;
        Failure::because(
            &format!("{} of {} partitions differ or can't be read, first", faults.len(), survey.len()),
            faults.first(),
        )
        .inspect_err(|_| unmirrored.iter().for_each(|it| warn(it)))?;
        Failure::because("only the source has some records", &unmirrored)
    }
}

/// What both sides must have.
fn offsets(line: &Line) -> Result<Range<i64>, String> {
    let Line { source: Some(source), start: Some(start), end: Some(end), .. } = *line else {
        return Err(line.reason.clone().unwrap_or_else(|| "the source does not tell its offsets".to_owned()));
    };
    if source.end < end {
        return Err(format!("offset {}: the source ends there, before the mirror", source.end));
    }
    if source.start < start && line.state != State::Promoted {
        return Err(format!("offset {}: the mirror begins only at {start}", source.start));
    }
    if source.start > end && line.state == State::Stopped {
        return Err(line.reason.clone().unwrap_or_default());
    }
    Ok(start.max(source.start)..end)
}

/// Whether either cluster compacts each topic.
async fn compacted(
    sites: &mut Sites,
    survey: &Survey,
) -> Result<BTreeMap<String, Result<bool, String>>, String> {
    let (mut names, mut found) = (Vec::from_iter(survey.keys().map(|(topic, _)| topic)), BTreeMap::new());
    names.dedup();
    for names in names.chunks(TOPICS_PER_REQUEST) {
        let there = topics::configs(&mut sites.source, names, Wanted::Copied).await?;
        let here = topics::configs(&mut sites.helix, names, Wanted::Copied).await?;
        let either =
            there.into_iter().zip(here).map(|(there, here)| Ok(compacts(&there?) || compacts(&here?)));
        found.extend(names.iter().map(|name| (*name).clone()).zip(either));
    }
    Ok(found)
}
