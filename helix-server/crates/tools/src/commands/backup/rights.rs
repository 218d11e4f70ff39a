//! Adds the ACLs, quotas and users of a backup that a cluster lacks.

use helix_platform::security::login::users::IN_USERS_FILE;

use crate::commands::acls::change::{self, Spelling};
use crate::commands::failure::Failure;
use crate::commands::output::{Change, warn};
use crate::mirror::access::{Access, acls, quotas, users};
use crate::mirror::site::Site;

/// Denials come first, so an interruption widens no right.
pub(super) async fn restore_acls(
    site: &mut Site,
    saved: &Access,
    is_dry_run: bool,
    changes: &mut Vec<Change>,
) -> Result<(), Failure> {
    let here = Access::read(site).await?;
    let added = |name| added(name, is_dry_run);
    if saved.acls.is_some() && here.acls.is_none() {
        warn("the cluster has no authorizer, so the ACLs are not restored");
    }
    let idle = acls::ineffective(site, saved.acls.iter().flatten().filter(|_| here.acls.is_some())).await?;
    Failure::because(acls::NO_RANGES, idle.iter().map(change::shown))?;
    for (_, all) in
        saved.acls.iter().zip(&here.acls).flat_map(|(saved, here)| acls::steps(saved, here, false))
    {
        for some in all.chunks(acls::PER_REQUEST) {
            if !is_dry_run {
                Failure::of_all(&change::add(some, Spelling::Stored, site.cluster().await?).await?.1)?;
            }
            changes.extend(some.iter().map(change::shown).map(added));
        }
    }
    Ok(())
}

pub(super) async fn restore_users(
    site: &mut Site,
    saved: &Access,
    is_dry_run: bool,
    changes: &mut Vec<Change>,
) -> Result<(), Failure> {
    let here = users::list(site).await?;
    for (name, credentials) in saved.users.iter().filter(|(name, _)| !here.stored.contains_key(*name)) {
        if credentials.is_empty() {
            warn(&format!("the backup lacks the password of user {name}: run `helix-server users set`"));
            continue;
        }
        if !saved.has_current_credentials() {
            let fact =
                format!("the password of user {name} is from an earlier round, and may have changed since");
            // The backup of a cluster without an authorizer must be restorable into such a cluster.
            if !here.is_super {
                warn(&format!(
                    "{fact}. Only a member of super.users can restore it: run `helix-server users set`"
                ));
                continue;
            }
            warn(&format!("{fact}: if so, run `helix-server users set`"));
        }
        match if is_dry_run { Ok(()) } else { users::alter(site, name, credentials, &[]).await } {
            Ok(()) => changes.push(added(format!("user {name}"), is_dry_run)),
            Err(error) if error.contains(IN_USERS_FILE) => {
                warn(&format!("user {name} keeps the password in helix.users.file"));
            }
            Err(error) => return Err(format!("user {name}: {error}").into()),
        }
    }
    Ok(())
}

pub(super) async fn restore_quotas(
    site: &mut Site,
    saved: &Access,
    is_dry_run: bool,
    changes: &mut Vec<Change>,
) -> Result<(), Failure> {
    let here = quotas::list(site).await?;
    for (quota, value) in saved.quotas.iter().filter(|(quota, _)| !here.contains_key(quota)) {
        if !is_dry_run {
            quotas::set(site, quota, Some(*value)).await.map_err(|error| format!("{quota}: {error}"))?;
        }
        changes.push(added(quota.to_string(), is_dry_run));
    }
    Ok(())
}

pub(super) fn added(name: String, is_dry_run: bool) -> Change {
    Change { name, text: if is_dry_run { "would be added" } else { "added" }.to_owned() }
}
