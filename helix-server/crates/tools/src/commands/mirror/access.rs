//! `mirror access`.

use std::collections::BTreeSet;

use clap::Args;
use helix_platform::security::acl::{Acl, Permission, ResourceKind, host};

use super::follow::denies_writes;
use super::source::Clusters;
use crate::commands::acls::change::{self, Spelling};
use crate::commands::failure::Failure;
use crate::commands::output::{Change, Output, warn};
use crate::mirror::access::quotas::{self, Quota};
use crate::mirror::access::{acls, users};
use crate::mirror::site::{Site, Sites};
use crate::mirror::standby::guard::Guard;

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
        let listings = sites.listings().await?;
        listings.source.as_ref().map_err(String::clone)?;
        if self.execute {
            let mut guard = Guard::default();
            Box::pin(guard.survey(&mut sites, &listings, None)).await?;
            guard.rollback().and(guard.objection()).map_or(Ok(()), Err)?;
        }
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
        if let Some(acl) = acls::ineffective(&mut sites.helix, &there).await?.first() {
            return Err(format!(
                "`{}` would never match, because {}. Nothing was changed",
                change::shown(acl),
                acls::NO_RANGES
            ));
        }
        for (acl, reason) in there.iter().filter_map(|acl| Some((acl, host::never_matches(&acl.host)?))) {
            let text = format!("`{}` would never match: {reason}", change::shown(acl));
            match acl.permission {
                Permission::Deny => {
                    return Err(format!("{text}. Replace it in the source; nothing was changed"));
                }
                Permission::Allow => warn(&text),
            }
        }

        for acl in there.difference(&here).filter(|it| denies_writes(it)) {
            warn(&format!(
                "`{}` also denies writes in the destination: remove it there if it only fences the source",
                change::shown(acl)
            ));
        }
        let mut steps = acls::steps(&there, &here, self.prune);
        keep_own_rights(&mut sites.helix, &mut steps).await.map(|()| steps)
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
                (true, true) => change::add(part, Spelling::Stored, helix.cluster().await?).await?,
                (true, false) => change::remove(part, Spelling::Stored, helix.cluster().await?).await?,
            };
            changes.extend(done);
            Failure::because("stopped, so that no right widens; correct this and run it again", &errors)?;
        }
        Failure::because("some quotas were not copied", &refused)
    }
}

async fn user_names(site: &mut Site) -> Result<BTreeSet<String>, String> {
    Ok(users::list(site).await?.stored.into_keys().collect())
}

/// Takes the steps out that would remove the rights of this login.
async fn keep_own_rights(helix: &mut Site, steps: &mut [(bool, Vec<Acl>)]) -> Result<(), String> {
    let users = users::list(helix).await?;
    let Some(logins) = users.logins.filter(|_| !users.is_super) else { return Ok(()) };
    let is_own = |acl: &mut Acl| {
        acl.permission == Permission::Allow
            && (acl.principal == format!("User:{}", logins.own)
                || (acl.principal == "User:*" && acl.kind == ResourceKind::Cluster))
    };
    for acl in steps.iter_mut().filter(|(adds, _)| !adds).flat_map(|(_, all)| all.extract_if(.., is_own)) {
        warn(&format!(
            "`{}` stays, because this login may need it: prune as a super user to remove it",
            change::shown(&acl)
        ));
    }
    Ok(())
}
