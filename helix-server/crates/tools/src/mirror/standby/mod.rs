//! Whether a cluster follows all of its source. The cluster keeps that in a setting, so that no copier undoes
//! changes after a failover, or follows another cluster at the same address.

pub(crate) mod cluster_settings;
mod evidence;
pub(crate) mod guard;
pub(crate) mod holdings;
pub(super) mod point;
pub(crate) mod schemas;

use helix_platform::config::topic::tier::STANDBY_OF;
use helix_replication::controller::image::internal_topics::GROUPS_TOPIC;

use super::access::{acls, users};
use super::site::{Site, Sites};
use super::topics::listing::Listing;
use super::topics::settings::Values;
use crate::client::configs::Resource;

const STOPPED: &str = ":stopped";
const PROMOTED: &str = ":promoted";
const ENDED: &str = "the standby is promoted, so it follows no new topics, users, ACLs, quotas or settings: stop this copier once no mirror is left";
const REBUILT: &str = "the source has none of the mirrored topics any more, so nothing else is followed: promote the standby, or delete its mirrors";

pub(crate) struct Mark {
    pub(crate) cluster_id: String,
    /// The source has gone back in time. It still concerns the mirrors that a promotion leaves.
    pub(super) is_stopped: bool,
    pub(crate) is_promoted: bool,
}

impl Mark {
    fn of(settings: &Values) -> Option<Self> {
        let value = settings.get(STANDBY_OF).filter(|it| !it.is_empty())?;
        let rest = value.trim_end_matches(PROMOTED);
        Some(Self {
            cluster_id: rest.trim_end_matches(STOPPED).to_owned(),
            is_stopped: rest.ends_with(STOPPED),
            is_promoted: value.ends_with(PROMOTED),
        })
    }

    fn value(&self) -> String {
        let [stopped, promoted] = [(self.is_stopped, STOPPED), (self.is_promoted, PROMOTED)]
            .map(|(is, word)| if is { word } else { "" });
        format!("{}{stopped}{promoted}", self.cluster_id)
    }

    /// The command that ends a stop.
    pub(super) fn resumption(&self) -> String {
        setting(&Self { cluster_id: self.cluster_id.clone(), is_stopped: false, ..*self }.value())
    }
}

pub(crate) async fn mark(helix: &mut Site) -> Result<Option<Mark>, String> {
    Ok(Mark::of(&cluster_settings::of_cluster(helix).await?))
}

pub(super) async fn mark_if_allowed(helix: &mut Site) -> Result<Option<Mark>, String> {
    Ok(Mark::of(&cluster_settings::of_cluster_if_allowed(helix).await?))
}

pub(crate) async fn follows(helix: &mut Site, cluster_id: &str) -> bool {
    mark(helix).await.ok().flatten().is_some_and(|it| it.cluster_id == cluster_id && !it.is_promoted)
}

async fn set(helix: &mut Site, value: String) -> Result<(), String> {
    let outcome = helix
        .cluster()
        .await?
        .alter_configs(&Resource::AllBrokers, &[(STANDBY_OF.to_owned(), Some(value))])
        .await;
    outcome.map_err(|error| helix.side.says(error))
}

pub(crate) async fn end(helix: &mut Site, cluster_id: &str) -> Result<(), String> {
    let is_stopped = mark(helix).await?.is_some_and(|it| it.is_stopped);
    set(helix, Mark { cluster_id: cluster_id.to_owned(), is_stopped, is_promoted: true }.value()).await
}

/// Returns whether the destination shows the stop.
pub(super) async fn stop(helix: &mut Site, cluster_id: &str) -> Result<bool, String> {
    if let Some(mark) = mark(helix).await?.filter(|it| it.cluster_id == cluster_id) {
        set(helix, Mark { is_stopped: true, ..mark }.value()).await?;
    }
    Ok(mark(helix).await?.is_some_and(|it| it.is_stopped))
}

fn setting(value: &str) -> String {
    format!("`helix-server configs set --broker all {STANDBY_OF}={value}`")
}

fn command(source: &Listing) -> String {
    setting(&source.cluster_id)
}

fn other_source(mark: &Mark, source: &Listing) -> String {
    format!(
        "the destination is the standby of cluster {}, but --source is cluster {}: check --source and --bootstrap. If the old cluster is lost, the standby has its only copy: run `helix-server mirror promote --all --force`. Only an empty destination follows the new one, after {}",
        mark.cluster_id,
        source.cluster_id,
        command(source)
    )
}

/// No ACL can lock a super user out.
pub(crate) async fn check_login(helix: &mut Site) -> Result<(), String> {
    let advice =
        "--standby needs a member of super.users in the destination, whom no copied ACL can lock out";
    let users = users::list(helix).await.map_err(|error| format!("{error}; {advice}"))?;
    match users.logins {
        None => Err("the destination's release has no --standby: upgrade its nodes".to_owned()),
        Some(_) if !users.is_super && acls::list(helix).await?.is_some() => Err(advice.to_owned()),
        Some(_) => Ok(()),
    }
}

/// Makes the destination a standby, unless it looks like a cluster in use.
pub(crate) async fn begin(
    sites: &mut Sites,
    [source, helix]: [&Listing; 2],
    is_dry_run: bool,
) -> Result<(), String> {
    check_login(&mut sites.helix).await?;
    if source.all_topics().any(|(_, it)| helix.feeds(it))
        || follows(&mut sites.source, &helix.cluster_id).await
    {
        return Err("the source mirrors the destination: swap --source and --bootstrap".to_owned());
    }
    match (mark(&mut sites.helix).await?, helix.all_topics().find(|(_, it)| !source.feeds(it))) {
        (Some(mark), _) if mark.cluster_id != source.cluster_id => Err(other_source(&mark, source)),
        (None, Some((name, _))) => Err(format!(
            "the destination has topics of its own, such as {name}, and --standby would replace its users, ACLs and settings: check --source and --bootstrap. To agree, run {} there",
            command(source)
        )),
        (None, None) if !is_dry_run => set(&mut sites.helix, source.cluster_id.clone()).await,
        _ => Ok(()),
    }
}

/// Why the standby must not follow now. It asks the source again, which may have been replaced since its
/// listing.
pub(crate) async fn obstacle(
    sites: &mut Sites,
    [source, helix]: [&Listing; 2],
) -> Result<Option<String>, String> {
    let now = sites.source.listing_of(Some(GROUPS_TOPIC)).await?;
    // Clusters with a configured id get it again when they are rebuilt.
    let is_rebuilt = helix.all_topics().any(|(_, it)| source.feeds(it))
        && helix.all_topics().all(|(name, it)| source.original(name, it).is_err());
    Ok(match mark(&mut sites.helix).await? {
        None => Some(format!(
            "{STANDBY_OF} is unset, so the destination is no standby: run {} there",
            command(source)
        )),
        Some(mark) if mark.is_promoted => Some(ENDED.to_owned()),
        Some(mark) if mark.is_stopped => Some("the standby has stopped following its source".to_owned()),
        Some(mark) => [source, &now]
            .into_iter()
            .find(|it| it.cluster_id != mark.cluster_id)
            .map(|it| other_source(&mark, it))
            .or(is_rebuilt.then(|| REBUILT.to_owned())),
    })
}
