//! `mirror access`.

use std::collections::BTreeSet;

use clap::Args;

use super::source::Clusters;
use crate::client::error::ClientError;
use crate::commands::acls::change;
use crate::commands::failure::Failure;
use crate::commands::output::{Change, Output, warn};
use crate::commands::users::users;
use crate::mirror::acls;
use crate::mirror::quotas::{self, Quota};
use crate::mirror::site::{Site, Sites};
use crate::security::acl::{Acl, Operation, Permission};
use crate::security::host;

#[derive(Debug, PartialEq, Eq, Args)]
pub(super) struct AccessArgs {
    /// Make the changes; without it, they are only shown
    #[arg(long)]
    execute: bool,
    /// Also remove the ACLs and quotas that the source lacks
    #[arg(long)]
    prune: bool,
}

impl AccessArgs {
    pub(super) async fn run(&self, clusters: &Clusters, output: &mut Output) -> Result<(), Failure> {
        let mut sites = clusters.sites_for(&[])?;
        sites.listings().await?.source?;
        // Everything is read first, so that a failed listing changes nothing.
        let (acls, quotas) = (self.acl_steps(&mut sites).await?, self.quota_steps(&mut sites).await?);
        let (there, here) = (user_names(&mut sites.source).await?, user_names(&mut sites.helix).await?);
        let mut changes = Vec::new();
        let outcome = self.apply(&mut sites.helix, &acls, &quotas, &mut changes).await;
        let last_line = if changes.is_empty() {
            "No ACL or quota needs a change.\n"
        } else if self.execute {
            ""
        } else {
            "Nothing was changed: add --execute.\n"
        };
        let missing = "missing; passwords can't be copied, so run `helix-server users set` unless helix.users.file has it";
        changes.extend(
            there
                .difference(&here)
                .map(|user| Change { name: format!("user {user}"), text: missing.to_owned() }),
        );
        output.changes(&changes)?;
        if !output.is_json() && outcome.is_ok() {
            output.text(last_line)?;
        }
        outcome
    }

    async fn acl_steps(&self, sites: &mut Sites) -> Result<Vec<(bool, Vec<Acl>)>, String> {
        let Some(there) = acls::list(&mut sites.source).await? else {
            warn("the source has no authorizer, so the ACLs of the destination stay as they are");
            return Ok(Vec::new());
        };
        let here = acls::list(&mut sites.helix).await?.or(there.is_empty().then(BTreeSet::new));
        let here = here.ok_or("the source has ACLs, but the destination has no authorizer: set authorizer.class.name on its nodes")?;
        for acl in there.iter().filter(|acl| host::never_matches(&acl.host).is_some()) {
            let text =
                format!("`{}` would never match: Helix knows only single addresses", change::shown(acl));
            match acl.permission {
                Permission::Deny => {
                    return Err(format!("{text}. Replace it in the source; nothing was changed"));
                }
                Permission::Allow => warn(&text),
            }
        }
        let denies_writes = |acl: &&Acl| {
            acl.permission == Permission::Deny && matches!(acl.operation, Operation::Write | Operation::All)
        };
        for acl in there.difference(&here).filter(denies_writes) {
            warn(&format!(
                "`{}` also denies writes in the destination: remove it there if it only fences the source",
                change::shown(acl)
            ));
        }
        Ok(acls::steps(&there, &here, self.prune))
    }

    async fn quota_steps(&self, sites: &mut Sites) -> Result<Vec<(Quota, Option<f64>)>, String> {
        let (there, mut here) =
            (quotas::list(&mut sites.source).await?, quotas::list(&mut sites.helix).await?);
        let differing = there.into_iter().filter(|(quota, value)| here.remove(quota) != Some(*value));
        let mut steps = Vec::from_iter(differing.map(|(quota, value)| (quota, Some(value))));
        steps.extend(here.into_keys().filter(|_| self.prune).map(|quota| (quota, None)));
        Ok(steps)
    }

    async fn apply(
        &self,
        helix: &mut Site,
        acls: &[(bool, Vec<Acl>)],
        quotas: &[(Quota, Option<f64>)],
        changes: &mut Vec<Change>,
    ) -> Result<(), Failure> {
        let (tense, mut refused) = (if self.execute { "" } else { "would be " }, Vec::new());
        // Before the ACLs, which may take this login's own rights.
        for (quota, value) in quotas {
            let text = value.map_or(format!("{tense}removed"), |value| format!("{tense}set to {value}"));
            match if self.execute { quotas::set(helix, quota, *value).await } else { Ok(()) } {
                Ok(()) => changes.push(Change { name: quota.to_string(), text }),
                Err(error) => refused.push(format!("{quota}: {error}")),
            }
        }
        for (adds, part) in
            acls.iter().flat_map(|(adds, all)| all.chunks(acls::PER_REQUEST).map(|part| (*adds, part)))
        {
            let planned = |acl| Change {
                name: change::shown(acl),
                text: format!("{tense}{}", if adds { "added" } else { "removed" }),
            };
            let (done, errors) = match (self.execute, adds) {
                (false, _) => (part.iter().map(planned).collect(), Vec::new()),
                (true, true) => change::add(part, helix.cluster().await?).await?,
                (true, false) => change::remove(part, helix.cluster().await?).await?,
            };
            changes.extend(done);
            Failure::because("stopped, so that no right widens; correct this and run it again", &errors)?;
        }
        Failure::because("some quotas were not copied", &refused)
    }
}

async fn user_names(site: &mut Site) -> Result<BTreeSet<String>, String> {
    match users(site.cluster().await?).await {
        Ok(users) => Ok(users.into_iter().map(|(name, ..)| name).collect()),
        // Kafka without ZooKeeper has had SCRAM only since 3.5.
        Err(ClientError::Usage(_)) => Ok(BTreeSet::new()),
        Err(error) => Err(site.side.says(error)),
    }
}
