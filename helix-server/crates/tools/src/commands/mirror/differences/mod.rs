//! Finds what differs between the clusters, for each kind that they hold, and how a standby follows it.

mod access;
mod brokers;
mod difference;
mod records;
pub(super) mod schemas;
mod settings;

pub(super) use self::difference::{Cure, Difference};
use super::caveats::Caveat;
use crate::mirror::access::{acls, quotas, users};
use crate::mirror::groups::offsets::{Groups, Purpose};
use crate::mirror::site::Sites;
use crate::mirror::standby::cluster_settings;
use crate::mirror::standby::holdings::Kind;
use crate::mirror::survey::Survey;
use crate::mirror::topics::listing::Listing;

pub(super) struct Comparison<'a> {
    /// Of the source, then of Helix.
    pub(super) listings: [&'a Listing; 2],
    pub(super) survey: &'a Survey,
    pub(super) groups: &'a Groups,
    pub(super) selects_group: &'a dyn Fn(&str) -> bool,
    pub(super) is_standby: bool,
    pub(super) purpose: Purpose,
    pub(super) caveats: &'a [Caveat],
}

impl Comparison<'_> {
    pub(super) async fn of(&self, kind: Kind, sites: &mut Sites) -> Result<Vec<Difference>, String> {
        let caveats = self.caveats.iter().filter(|it| it.kind == kind).map(Caveat::difference);
        Ok(caveats.chain(self.find(kind, sites).await?).collect())
    }

    /// Helix is read first, so a slow copier doesn't undo what a faster one has followed since.
    async fn find(&self, kind: Kind, sites: &mut Sites) -> Result<Vec<Difference>, String> {
        let [source, helix] = self.listings;
        Ok(match kind {
            Kind::Records => records::topics(self.listings, self.survey),
            Kind::Offsets => records::offsets(self.groups, self.is_standby),
            Kind::Schemas => schemas::differences(sites, self.listings).await?,
            Kind::Acls => {
                access::acls(acls::list(&mut sites.helix).await?, acls::list(&mut sites.source).await?)
            }
            Kind::Users => {
                let (here, there) =
                    (users::list(&mut sites.helix).await?, users::list(&mut sites.source).await?);
                // A promotion doesn't know which super user the copier is.
                access::users(&here, &there, &|is_own, credentials| {
                    if is_own {
                        sites.helix.settings.works_with(credentials)
                    } else {
                        self.purpose != Purpose::Promote
                    }
                })
            }
            Kind::Quotas => {
                let own =
                    users::list(&mut sites.helix).await?.logins.filter(|_| self.is_standby).map(|it| it.own);
                access::quotas(
                    &quotas::list(&mut sites.helix).await?,
                    &quotas::list(&mut sites.source).await?,
                    own.as_deref(),
                )
            }
            Kind::BrokerSettings => brokers::settings(sites, self.listings).await?,
            Kind::TopicSettings => {
                settings::of_topics(sites, self.listings, self.purpose != Purpose::Compare).await?
            }
            Kind::GroupSettings => settings::of_groups(
                &cluster_settings::of_groups(&mut sites.helix, helix, self.selects_group).await?,
                &cluster_settings::of_groups(&mut sites.source, source, self.selects_group).await?,
            ),
            Kind::Machines => brokers::machines(sites, self.listings).await?,
        })
    }

    /// What can't be compared counts as a difference.
    pub(super) async fn all(&self, sites: &mut Sites) -> Vec<(Kind, Difference)> {
        let mut all = Vec::new();
        for kind in Kind::ALL {
            let found = Box::pin(self.of(kind, sites))
                .await
                .unwrap_or_else(|error| vec![Difference::unknown(&error)]);
            all.extend(found.into_iter().map(|it| (kind, it)));
        }
        all
    }
}
