//! Keeps a standby from following a source that has gone back in time, because the standby may then have the
//! only copy of what was lost.
//!
//! Each change is read first, then permitted, then made. The point that the source has reached is kept in the
//! copier's report, and a stop in `helix.standby.of`, so both outlive the copier.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::point::{Point, Verdict};
use super::{Mark, evidence};
use crate::client::records::fetch_session::PartitionId;
use crate::mirror::report::{self, Scope};
use crate::mirror::shared::{Gate, History, Shared};
use crate::mirror::site::{Listings, Site, Sites};
use crate::mirror::standby;
use crate::mirror::survey::{Survey, stop_all, survey};
use crate::mirror::topics::listing::Listing;

/// A deposed leader steps down sooner.
const OLDER_TERM_PATIENCE: Duration = Duration::from_secs(10);
/// How long the lanes may take to compare the last batches.
const LANE_PATIENCE: Duration = Duration::from_secs(15);
const LANE_INTERVAL: Duration = Duration::from_millis(50);
const OLDER_TERM: &str = "its metadata has a leader of an earlier epoch";
const ONLY_LENGTH: &str =
    "it shows only the length of its metadata log, so stop the standby before you restore it from a copy";
/// What follows this is meant for the operator of this standby alone.
pub(crate) const ADVICE: &str = ". To keep what the source has lost";
const STOPPED: &str = "the source has gone back in time, so the standby no longer follows it";

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) enum Standing {
    #[default]
    Sound,
    /// Records and offsets are added. Nothing else changes.
    Unsure(String),
    /// The source seems to have gone back. Nothing changes.
    Suspect,
    /// It has, for this reason. Nothing changes until an operator decides.
    Stopped(String),
}

/// It permits everything unless the destination is a standby of the source.
#[derive(Default)]
pub(crate) struct Guard {
    /// Of a copier. Other commands store nothing.
    scope: Option<Scope>,
    mark: Option<Mark>,
    pub(crate) standing: Standing,
    /// Why a loss of metadata may go unnoticed.
    pub(crate) blindness: Option<String>,
    pub(crate) gate: Gate,
    known: Point,
    saved: Point,
    older_since: Option<Instant>,
    /// The mirrors that their lanes have not compared in time.
    overdue: BTreeSet<PartitionId>,
}

impl Guard {
    pub(crate) fn of_copier(scope: Scope) -> Self {
        Self { scope: Some(scope), gate: Gate::CLOSED, ..Self::default() }
    }

    /// Checks the source. No mirror counts as copying if that has gone back.
    pub(crate) async fn survey(
        &mut self,
        sites: &mut Sites,
        listings: &Listings,
        lanes: Option<&Shared>,
    ) -> Result<Survey, String> {
        self.recall(&mut sites.helix, listings).await?;
        let both = listings.source.as_ref().ok().map(|source| [source, &listings.helix]);
        let both = both.filter(|_| self.mark.is_some() && self.rollback().is_none());
        match (both, lanes) {
            (Some(both), Some(lanes)) => self.wait_for(lanes, both).await,
            _ => self.overdue.clear(),
        }
        let (begun, mut survey) = (Instant::now(), survey(sites, listings).await);
        if let Some(both) = both {
            let verdict = Box::pin(self.examine(sites, both, &survey, lanes)).await;
            self.conclude(verdict);
            match self.standing {
                Standing::Sound => self.gate = Gate::Checked { copies: Some(begun), deletions: Some(begun) },
                Standing::Unsure(_) => self.gate = Gate::Checked { copies: Some(begun), deletions: None },
                Standing::Suspect | Standing::Stopped(_) => {}
            }
        }
        self.keep_stop(&mut sites.helix).await;
        self.show_in(&mut survey);
        Ok(survey)
    }

    pub(crate) fn show_in(&self, survey: &mut Survey) {
        match self.standing {
            Standing::Sound | Standing::Unsure(_) => {}
            Standing::Suspect => stop_all(survey, &self.objection().unwrap_or_default()),
            Standing::Stopped(_) => stop_all(survey, STOPPED),
        }
    }

    /// Whether the metadata that was just read may be followed.
    pub(crate) async fn permit(&mut self, sites: &mut Sites, both: [&Listing; 2]) -> Result<(), String> {
        if self.mark.is_some() && self.standing == Standing::Sound {
            let verdict = Box::pin(self.examine_metadata(&mut sites.source, both[0])).await;
            self.conclude(verdict);
            self.keep_stop(&mut sites.helix).await;
        }
        self.objection().map_or(Ok(()), Err)?;
        // Before the change: the standby must hold nothing from beyond the stored point.
        if let Some(scope) = self.scope.as_ref().filter(|_| self.known.metadata != self.saved.metadata) {
            let scope = Scope { cluster_id: both[0].cluster_id.clone(), ..scope.clone() };
            // The copier's next report tries again, and warns.
            if Box::pin(report::store_point(&mut sites.helix, both[1], scope, &self.known)).await == Ok(true)
            {
                self.saved = self.known.clone();
            }
        }
        Ok(())
    }

    /// Whether the lower group offsets that were just read may be followed.
    pub(crate) async fn permit_rewind(
        &mut self,
        sites: &mut Sites,
        both: [&Listing; 2],
    ) -> Result<(), String> {
        if self.mark.is_some() && self.standing == Standing::Sound {
            let verdict =
                Box::pin(evidence::offsets(&mut sites.source, both[0], &mut self.known.offsets)).await;
            self.conclude(verdict);
            self.keep_stop(&mut sites.helix).await;
        }
        self.permit(sites, both).await
    }

    /// Why something is not followed now.
    pub(crate) fn objection(&self) -> Option<String> {
        Some(match &self.standing {
            Standing::Sound => return None,
            Standing::Unsure(reason) => format!("the standby follows only new records and offsets: {reason}"),
            Standing::Suspect => {
                format!("the standby waits, because the source may have gone back: {OLDER_TERM}")
            }
            Standing::Stopped(reason) => format!(
                "{STOPPED}: {reason}{ADVICE}, run `helix-server mirror promote --all --force`. To give that up, delete the mirrors that are ahead of the source, and run {} in the standby",
                self.mark.as_ref()?.resumption()
            ),
        })
    }

    pub(crate) fn rollback(&self) -> Option<&String> {
        if let Standing::Stopped(reason) = &self.standing { Some(reason) } else { None }
    }

    /// A stored stop replaces it, so that a standby that resumes takes the source as it is.
    pub(crate) fn point(&self) -> Option<Point> {
        self.mark.as_ref().filter(|it| !it.is_stopped).map(|_| self.known.clone())
    }

    /// Reads what the destination knows: whether it is a standby, and what earlier copiers have found.
    async fn recall(&mut self, helix: &mut Site, listings: &Listings) -> Result<(), String> {
        let is_known = |mark: &Mark| self.mark.as_ref().is_some_and(|it| it.cluster_id == mark.cluster_id);
        let mark = standby::mark_if_allowed(helix).await?.filter(|mark| {
            (is_known(mark) || listings.source.as_ref().is_ok_and(|it| it.cluster_id == mark.cluster_id))
                && (!mark.is_promoted
                    || listings.helix.all_topics().any(|(_, it)| it.mirrors(&mark.cluster_id)))
        });
        let Some(mark) = mark else {
            if listings.source.is_ok() {
                self.reset(Gate::Open);
            }
            return Ok(());
        };
        let was_stopped = self.mark.as_ref().is_some_and(|it| it.is_stopped);
        if !is_known(&mark) || (mark.is_stopped && self.rollback().is_none()) {
            let last = report::newest(helix, &listings.helix, &mark.cluster_id).await?.unwrap_or_default();
            self.reset(Gate::CLOSED);
            self.known = last.point.unwrap_or_default();
            if mark.is_stopped {
                let reason = last.rollback.unwrap_or_else(|| "the log of a copier has the reason".to_owned());
                self.standing = Standing::Stopped(reason);
            }
        } else if was_stopped && !mark.is_stopped {
            self.reset(Gate::CLOSED);
        }
        self.mark = Some(mark);
        Ok(())
    }

    fn reset(&mut self, gate: Gate) {
        *self = Self { scope: self.scope.take(), gate, ..Self::default() };
    }

    /// A mirror that stays uncompared holds the others up only once.
    async fn wait_for(&mut self, lanes: &Shared, [source, helix]: [&Listing; 2]) {
        let led = source.pairs(helix).flat_map(|(name, _, mirror)| {
            let led = mirror.partitions(name).filter(|it| source.leader(it).and(helix.leader(it)).is_some());
            led.map(|(_, index)| (mirror.id, index))
        });
        let (mut unknown, begun) = (BTreeSet::from_iter(led), Instant::now());
        loop {
            unknown.retain(|it| lanes.history(*it) == History::Unknown);
            if unknown.is_subset(&self.overdue) || begun.elapsed() > LANE_PATIENCE {
                return self.overdue = unknown;
            }
            sleep(LANE_INTERVAL).await;
        }
    }

    async fn examine(
        &mut self,
        sites: &mut Sites,
        both: [&Listing; 2],
        survey: &Survey,
        lanes: Option<&Shared>,
    ) -> Verdict {
        let (site, source) = (&mut sites.source, both[0]);
        if self.mark.as_ref().is_some_and(|it| it.cluster_id != source.cluster_id) {
            return Verdict::Unsure("another cluster has the address of the source".to_owned());
        }
        let metadata = self.examine_metadata(site, source).await;
        let records = evidence::records(site, both, survey, lanes).await;
        metadata.and(records).and(evidence::offsets(site, source, &mut self.known.offsets).await)
    }

    async fn examine_metadata(&mut self, site: &mut Site, source: &Listing) -> Verdict {
        self.blindness = None;
        match evidence::quorum(site, source, &self.known).await {
            Ok(quorum) => {
                self.blindness = quorum.lineage.is_none().then(|| ONLY_LENGTH.to_owned());
                self.known.note(quorum)
            }
            // Kafka with ZooKeeper never tells.
            Err(error) if self.known.metadata.is_none() => {
                self.blindness = Some(format!(
                    "a loss of its metadata would go unnoticed, because DescribeQuorum fails in {error}"
                ));
                Verdict::Sound
            }
            Err(error) => Verdict::Unsure(format!(
                "it can't check the metadata of {error}. That needs a controller, and the right Describe on the cluster"
            )),
        }
    }

    fn conclude(&mut self, verdict: Verdict) {
        let since = self.older_since.take().unwrap_or_else(Instant::now);
        self.standing = match verdict {
            Verdict::Sound => Standing::Sound,
            Verdict::Unsure(reason) => Standing::Unsure(reason),
            Verdict::OlderTerm if since.elapsed() < OLDER_TERM_PATIENCE => {
                self.older_since = Some(since);
                Standing::Suspect
            }
            Verdict::OlderTerm => Standing::Stopped(OLDER_TERM.to_owned()),
            Verdict::WentBack(reason) => Standing::Stopped(reason),
        };
        if matches!(self.standing, Standing::Suspect | Standing::Stopped(_)) {
            self.gate = Gate::CLOSED;
        }
    }

    /// Until this succeeds, the stored point makes the next copier look again.
    async fn keep_stop(&mut self, helix: &mut Site) {
        let is_due = self.scope.is_some() && self.rollback().is_some();
        if let Some(mark) = self.mark.as_mut().filter(|it| is_due && !it.is_stopped) {
            mark.is_stopped = Box::pin(standby::stop(helix, &mark.cluster_id)).await == Ok(true);
        }
    }
}
