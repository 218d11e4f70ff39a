//! Makes a standby equal to its source.

use helix_platform::security::acl::{Acl, Operation, Permission};

use super::differences::{Cure, Difference};
use crate::commands::acls::change::{self, Spelling};
use crate::commands::output::{Change, warn};
use crate::mirror::access::{acls, quotas, users};
use crate::mirror::site::{Site, Sites};
use crate::mirror::standby::guard::Guard;
use crate::mirror::standby::holdings::Kind;
use crate::mirror::topics::listing::Listing;
use crate::mirror::{standby, topics};

/// No client reaches this quota.
const UNLIMITED: f64 = 1e12;
const WAITING: &str = "it waits until the ACLs that take rights away are followed";

/// Returns the differences that remain. Those that still have a cure say why it has failed.
pub(super) async fn cure(
    sites: &mut Sites,
    listings: [&Listing; 2],
    guard: &mut Guard,
    kind: Kind,
    found: Vec<Difference>,
    changes: &mut Vec<Change>,
) -> Result<Vec<Difference>, String> {
    let (curable, mut left): (Vec<_>, Vec<_>) = found.into_iter().partition(|it| it.cure.is_some());
    // After both clusters were read: nothing is taken from a source that has gone back, and nothing that was
    // changed after a promotion is undone.
    if curable.is_empty()
        || guard.permit(sites, listings).await.is_err()
        || standby::obstacle(sites, listings).await?.is_some()
    {
        return Ok(left.into_iter().chain(curable).collect());
    }
    let (mut outcomes, mut may_widen) = (Vec::new(), true);
    for some in curable
        .chunk_by(|one, next| step(one).is_some() && step(one) == step(next))
        .flat_map(|it| it.chunks(acls::PER_REQUEST))
    {
        let widens = step(&some[0]).map(|(adds, permission)| adds == (permission == Permission::Allow));
        let outcome = if widens == Some(true) && !may_widen {
            Err(WAITING.to_owned())
        } else {
            apply(&mut sites.helix, some).await
        };
        may_widen &= outcome.is_ok() || widens != Some(false);
        outcomes.extend(std::iter::repeat_n(outcome, some.len()));
    }
    for (difference, outcome) in curable.into_iter().zip(outcomes) {
        match outcome {
            Ok(()) => changes.push(Change {
                name: format!("{}: {}", kind.word(), difference.name),
                text: difference.cure.as_ref().map(done).unwrap_or_default(),
            }),
            Err(error) => left.push(difference.because(&error)),
        }
    }
    Ok(left)
}

fn acl_of(difference: &Difference) -> Option<(bool, &Acl)> {
    if let Some(Cure::Acl { adds, acl }) = &difference.cure { Some((*adds, acl)) } else { None }
}

fn step(difference: &Difference) -> Option<(bool, Permission)> {
    acl_of(difference).map(|(adds, acl)| (adds, acl.permission))
}

fn done(cure: &Cure) -> String {
    match cure {
        Cure::Acl { adds: true, .. } => "added".to_owned(),
        Cure::User { set, .. } if !set.is_empty() => "copied".to_owned(),
        Cure::Quota { value: Some(value), .. } => format!("set to {value}"),
        Cure::Setting { value: Some(value), .. } | Cure::TopicSetting { value: Some(value), .. } => {
            format!("set to {value}")
        }
        _ => "removed".to_owned(),
    }
}

/// One cure, or the ACLs of one step.
async fn apply(helix: &mut Site, some: &[Difference]) -> Result<(), String> {
    match &some[0].cure {
        None => Ok(()),
        Some(Cure::Acl { adds, .. }) => {
            alter_acls(helix, *adds, some.iter().filter_map(acl_of).map(|(_, acl)| acl.clone()).collect())
                .await
        }
        Some(Cure::User { set, removed, .. }) => users::alter(helix, &some[0].name, set, removed).await,
        Some(Cure::Quota { quota, value, exemption }) => {
            if let Some(exemption) = exemption {
                quotas::set(helix, exemption, Some(UNLIMITED)).await?;
            }
            quotas::set(helix, quota, *value).await
        }
        Some(Cure::Setting { of, name, value }) => helix
            .cluster()
            .await?
            .alter_configs(of, &[(name.clone(), value.clone())])
            .await
            .map_err(|error| error.to_string()),
        Some(Cure::TopicSetting { topic, id, name, value }) => {
            topics::alter(helix, topic, *id, vec![(name, value.as_deref())]).await
        }
    }
}

async fn alter_acls(helix: &mut Site, adds: bool, mut all: Vec<Acl>) -> Result<(), String> {
    let idle = acls::ineffective(helix, all.iter().filter(|_| adds)).await?;
    all.retain(|it| !idle.contains(it));
    let cluster = helix.cluster().await?;
    let outcome = if adds {
        change::add(&all, Spelling::Stored, cluster).await
    } else {
        change::remove(&all, Spelling::Stored, cluster).await
    };
    let refused =
        outcome.map_or_else(Some, |(_, errors)| errors.into_iter().next()).map(|error| error.to_string());
    all.iter()
        .filter(|it| adds && refused.is_none() && denies_writes(it))
        .for_each(|it| warn(&format!("`{}` also denies writes after a promotion", change::shown(it))));
    refused
        .or(idle.first().map(|it| {
            format!("`{}` would never match in the destination: {}", change::shown(it), acls::NO_RANGES)
        }))
        .map_or(Ok(()), Err)
}

/// Operators fence a source with such ACLs.
pub(super) fn denies_writes(acl: &Acl) -> bool {
    acl.permission == Permission::Deny && matches!(acl.operation, Operation::Write | Operation::All)
}
