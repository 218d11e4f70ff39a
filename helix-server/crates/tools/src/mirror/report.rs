//! What a copier knew last. It keeps that in a hidden setting of one of its mirrors, where it outlives the
//! source and the copier.

use std::collections::BTreeMap;

use helix_platform::config::topic::{MIRROR, MIRROR_REPORT};
use helix_platform::ops::reports::mirror_fields::{tag_value, tagged};
use kafka_protocol::messages::DescribeConfigsRequest;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::shared::now_ms;
use super::site::Site;
use super::standby::point::Point;
use super::topics::listing::Listing;
use super::topics::{self, TOPICS_PER_REQUEST};
use crate::client::cluster::text;

/// For the differences. The metadata's log gets them every minute.
const MAX_TEXT_BYTES: usize = 4000;

/// It is stored as JSON, so that fields can be added.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Report {
    pub(crate) scope: Scope,
    /// When the source last answered.
    pub(crate) checked_ms: i64,
    /// The mirrors have all records that their sources had at this time.
    pub(crate) complete_ms: Option<i64>,
    pub(crate) lag: Option<i64>,
    pub(crate) differences: Vec<String>,
    /// How far the source of a standby has come.
    pub(crate) point: Option<Point>,
    /// Why it counts as having gone back.
    pub(crate) rollback: Option<String>,
    /// It has only the point, in case the mirror with the report is deleted while no copier runs.
    #[serde(default)]
    pub(crate) is_spare: bool,
}

/// The mirrors of a copier.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Scope {
    pub(crate) cluster_id: String,
    pub(crate) topics: Vec<String>,
    pub(crate) excluded: Vec<String>,
}

pub(crate) fn shortened(mut lines: Vec<String>) -> Vec<String> {
    let mut bytes = 0;
    let fitting = lines.iter().take_while(|line| {
        bytes += line.len();
        bytes <= MAX_TEXT_BYTES
    });
    let more = lines.split_off(fitting.count()).len();
    lines.extend((more > 0).then(|| format!("and {more} more")));
    lines
}

/// By the mirrors that hold them. Only a login that may copy sees any.
pub(crate) async fn load(helix: &mut Site, listing: &Listing) -> Result<BTreeMap<String, Report>, String> {
    let mut reports = load_with_spares(helix, listing).await?;
    reports.retain(|_, it| !it.is_spare);
    Ok(reports)
}

async fn load_with_spares(helix: &mut Site, listing: &Listing) -> Result<BTreeMap<String, Report>, String> {
    let (mirrors, mut reports) =
        (listing.all_topics().filter(|(_, it)| it.source.is_some()), BTreeMap::new());
    for some in Vec::from_iter(mirrors).chunks(TOPICS_PER_REQUEST) {
        let resources = some.iter().map(|(name, _)| topics::resource(name, Some(vec![text(MIRROR)])));
        let request = DescribeConfigsRequest::default()
            .with_resources(resources.collect())
            .with_unknown_tagged_fields(tagged(&()));
        for result in helix.any(&request, 4..=4).await?.results {
            let report = tag_value::<String>(&result.unknown_tagged_fields)
                .and_then(|it| serde_json::from_str(&it).ok());
            reports.extend(report.map(|it| (result.resource_name.to_string(), it)));
        }
    }
    Ok(reports)
}

/// The last one about this source, of any copier.
pub(super) async fn newest(
    helix: &mut Site,
    listing: &Listing,
    cluster_id: &str,
) -> Result<Option<Report>, String> {
    let reports = load_with_spares(helix, listing).await?.into_values();
    Ok(reports.filter(|it| it.scope.cluster_id == cluster_id).max_by_key(|it| it.checked_ms))
}

/// Changes only the point in a copier's report. Returns whether the copier has a mirror to hold it.
pub(super) async fn store_point(
    helix: &mut Site,
    listing: &Listing,
    scope: Scope,
    point: &Point,
) -> Result<bool, String> {
    if !listing.user_topics().any(|(_, it)| it.mirrors(&scope.cluster_id)) {
        return Ok(false);
    }
    let own = load(helix, listing)
        .await?
        .into_values()
        .filter(|it| it.scope == scope)
        .max_by_key(|it| it.checked_ms);
    let own = own.unwrap_or_else(|| Report { scope, checked_ms: now_ms(), ..Report::default() });
    let report = Report { point: Some(point.clone()), ..own };
    store(helix, listing, &report, &|name| listing.topics.contains_key(name)).await.map(|()| true)
}

/// Stores the report only if a mirror `may_hold` it.
pub(crate) async fn store(
    helix: &mut Site,
    listing: &Listing,
    report: &Report,
    may_hold: &dyn Fn(&str) -> bool,
) -> Result<(), String> {
    let stored = load_with_spares(helix, listing).await?;
    let mirrors =
        listing.all_topics().filter(|(name, it)| it.mirrors(&report.scope.cluster_id) && may_hold(name));
    let mirrors = Vec::from_iter(mirrors.map(|(name, mirror)| (name, mirror.id, stored.get(name))));
    // Its own place, then a free one, then that of the oldest other report.
    let rank = |held: Option<&Report>| {
        held.map_or((true, 0), |it| (it.scope != report.scope || it.is_spare, it.checked_ms))
    };
    let Some(&(name, id, _)) = mirrors.iter().min_by_key(|(.., held)| rank(*held)) else { return Ok(()) };
    write(helix, name, id, report).await?;

    let others = mirrors.iter().filter(|(other, ..)| *other != name);
    let spare =
        others.clone().find(|(.., held)| held.is_some_and(|it| it.is_spare && it.scope == report.scope));
    let Some(&(name, id, held)) = spare.or_else(|| others.clone().rfind(|(.., held)| held.is_none())) else {
        return Ok(());
    };
    let metadata = |it: &Report| it.point.as_ref().and_then(|point| point.metadata.clone());
    if held.and_then(metadata) == metadata(report) {
        return Ok(());
    }
    let (scope, point) = (report.scope.clone(), report.point.clone());
    write(helix, name, id, &Report { scope, point, is_spare: true, ..Report::default() }).await
}

async fn write(helix: &mut Site, mirror: &str, id: Uuid, report: &Report) -> Result<(), String> {
    let json = serde_json::to_string(report).expect("it is plain data");
    topics::alter(helix, mirror, id, vec![(MIRROR_REPORT, Some(&json))]).await
}
