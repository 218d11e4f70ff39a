//! What a running copier knows about a failover. It keeps that in the destination, and lets a standby follow.

use std::collections::BTreeMap;
use std::time::Duration;

use helix_platform::ordered::OrderBy;
use tokio::time::Instant;

use super::caveats::{self, Caveat};
use super::differences::{Comparison, Cure, Difference};
use super::follow;
use super::summary::{lag, unpromoted};
use crate::commands::output::Change;
use crate::mirror::records::age::Age;
use crate::mirror::report::{self, Report, Scope};
use crate::mirror::site::{Site, Sites};
use crate::mirror::standby::guard::Guard;
use crate::mirror::standby::holdings::Kind;
use crate::mirror::survey::Survey;
use crate::mirror::topics::listing::Listing;

/// Between comparisons that only report.
const COMPARE_INTERVAL: Duration = Duration::from_secs(30);
/// A standby compares in each check, unless that takes more than this part of the time.
const PAUSE_PER_WORK: u32 = 20;
/// An unchanged report is stored again after this time.
const STORE_INTERVAL_MS: u64 = 60_000;
/// That of a standby also tells how far its source has come, and the age of further standbys.
const STANDBY_STORE_INTERVAL_MS: u64 = 15_000;
/// Between the checks of what the login may see, which the source logs as denials.
const LOGIN_INTERVAL: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(super) struct Watch {
    pub(super) age: Age,
    pub(super) guard: Guard,
    /// With the time of the next check.
    hidden: Option<(Vec<Caveat>, Instant)>,
    /// Each with the time of its next comparison.
    found: BTreeMap<Kind, (Vec<Difference>, Instant)>,
    /// What was followed since the command last took these.
    pub(super) changes: Vec<Change>,
    report: Option<Report>,
    stored: Option<Report>,
}

impl Watch {
    pub(super) fn differences(&self) -> impl Iterator<Item = (Kind, &Difference)> {
        self.found.iter().flat_map(|(kind, (all, _))| all.iter().map(|it| (*kind, it)))
    }

    /// Those of the login and of the guard.
    pub(super) async fn caveats(&mut self, sites: &mut Sites, source: &Listing) -> Vec<Caveat> {
        if self.hidden.as_ref().is_none_or(|(_, due)| *due <= Instant::now()) {
            self.hidden = Some((caveats::of_login(sites, source).await, Instant::now() + LOGIN_INTERVAL));
        }
        caveats::of_guard(&self.guard).chain(self.hidden.iter().flat_map(|(all, _)| all).cloned()).collect()
    }

    /// The next comparison covers everything.
    pub(super) fn hurry(&mut self) {
        self.found.values_mut().for_each(|(_, due)| *due = Instant::now());
    }

    pub(super) async fn compare(&mut self, sites: &mut Sites, comparison: &Comparison<'_>) {
        if !comparison.survey.is_empty() && unpromoted(comparison.survey).next().is_none() {
            return self.found.clear();
        }
        // Whether the ACLs are followed, once that is known. A new user must not get ahead of its denials.
        let mut has_acls = None;
        for kind in Kind::ALL {
            let begun = Instant::now();
            let (known, due) = self.found.entry(kind).or_insert((Vec::new(), begun));
            let is_due = match kind {
                Kind::Records | Kind::Offsets => true,
                Kind::Users => has_acls.is_some(),
                _ => *due <= begun,
            };
            if !is_due {
                continue;
            }
            let mut found = Box::pin(comparison.of(kind, sites)).await;
            *due = Instant::now()
                + if comparison.is_standby {
                    COMPARE_INTERVAL.min(begun.elapsed() * PAUSE_PER_WORK)
                } else {
                    COMPARE_INTERVAL
                };
            for it in found.iter_mut().flatten().filter(|_| has_acls == Some(false)) {
                it.cure.take_if(|it| matches!(it, Cure::User { is_new: true, .. }));
            }
            let left = match found {
                Ok(found) if comparison.is_standby => {
                    Box::pin(follow::cure(
                        sites,
                        comparison.listings,
                        &mut self.guard,
                        kind,
                        found,
                        &mut self.changes,
                    ))
                    .await
                }
                found => found,
            };
            // A failing source must not erase the last report.
            *known = left.unwrap_or_else(|error| {
                known.drain(..).filter(|it| !it.is_unknown()).chain([Difference::unknown(&error)]).collect()
            });
            if kind == Kind::Acls {
                has_acls = Some(known.iter().all(|it| it.cure.is_none() && !it.is_unknown()));
            }
        }
    }

    /// The source has answered at `checked_ms`.
    pub(super) fn note(&mut self, scope: Scope, survey: &Survey, checked_ms: i64) {
        // The kinds take turns, so that the many errors of a failing source push out nothing else.
        let mut ranked = Vec::from_iter(
            self.found
                .iter()
                .flat_map(|(kind, (all, _))| all.iter().enumerate().map(|(rank, it)| (rank, *kind, it))),
        );
        ranked.retain(|(_, kind, it)| {
            !it.is_expected || matches!(kind, Kind::Records | Kind::Offsets | Kind::Users)
        });
        ranked.order_by_key(|(rank, kind, it)| (it.is_expected, *rank, *kind));
        let differences = report::shortened(ranked.into_iter().map(|(_, kind, it)| it.line(kind)).collect());
        self.report = Some(Report {
            scope,
            checked_ms,
            complete_ms: self.age.complete_ms,
            lag: lag(unpromoted(survey)),
            differences,
            ..Report::default()
        });
    }

    /// `is_last` if no later report may come.
    pub(super) async fn store(
        &mut self,
        helix: &mut Site,
        listing: &Listing,
        is_last: bool,
    ) -> Result<(), String> {
        if let Some(report) = &mut self.report {
            (report.point, report.rollback) = (self.guard.point(), self.guard.rollback().cloned());
        }
        let has_mirror =
            |it: &&Report| listing.user_topics().any(|(_, topic)| topic.mirrors(&it.scope.cluster_id));
        let Some(report) = self.report.as_ref().filter(has_mirror) else { return Ok(()) };
        let interval_ms = if report.point.is_some() { STANDBY_STORE_INTERVAL_MS } else { STORE_INTERVAL_MS };
        let is_recent = |stored: &Report| {
            stored.checked_ms.abs_diff(report.checked_ms) < if is_last { 1 } else { interval_ms }
                && stored.point.is_some() == report.point.is_some()
                && stored.differences == report.differences
                && stored.complete_ms.is_some() == report.complete_ms.is_some()
        };
        if !self.stored.as_ref().is_some_and(is_recent) {
            let outcome =
                report::store(helix, listing, report, &|name| listing.topics.contains_key(name)).await;
            // Earlier releases refuse every report.
            self.stored = (outcome.is_ok() || !is_last).then(|| report.clone());
            outcome.map_err(|error| format!("can't leave a report for a forced promotion in {error}"))?;
        }
        Ok(())
    }
}
