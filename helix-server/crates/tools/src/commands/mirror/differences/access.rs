//! Differences in ACLs, users and quotas. No cure locks the copier out. Pure.

use std::collections::{BTreeMap, BTreeSet};

use helix_platform::security::acl::Acl;
use helix_platform::security::login::scram::ScramCredential;

use super::difference::{Cure, Difference, unequal};
use crate::commands::acls::change::shown;
use crate::mirror::access::acls::steps;
use crate::mirror::access::quotas::Quota;
use crate::mirror::access::users::Users;

const ONLY_THERE: &str = "only the source has it";
const ONLY_HERE: &str = "only the destination has it";

/// In the order in which they are cured.
pub(super) fn acls(here: Option<BTreeSet<Acl>>, there: Option<BTreeSet<Acl>>) -> Vec<Difference> {
    let one = |adds, acl| {
        Difference::new(shown(&acl), if adds { ONLY_THERE } else { ONLY_HERE })
            .cured_by(Cure::Acl { adds, acl })
    };
    match (here, there) {
        (Some(here), Some(there)) => steps(&there, &here, true)
            .into_iter()
            .flat_map(|(adds, all)| all.into_iter().map(move |acl| one(adds, acl)))
            .collect(),
        (None, Some(_)) => vec![Difference::new("the authorizer", ONLY_THERE)],
        (Some(_), None) => vec![Difference::new("the authorizer", ONLY_HERE)],
        (None, None) => Vec::new(),
    }
}

pub(super) type Works<'a> = &'a dyn Fn(bool, &[ScramCredential]) -> bool;

/// `works` tells whether the copier could log in after a change of its own user (`true`), or of another super
/// user.
pub(super) fn users(here: &Users, there: &Users, works: Works<'_>) -> Vec<Difference> {
    let files = [here, there].into_iter().flat_map(|it| &it.logins).flat_map(|it| it.in_file.keys());
    let names = BTreeSet::from_iter(here.stored.keys().chain(there.stored.keys()).chain(files));
    let mut found = Vec::from_iter(names.into_iter().filter_map(|name| user(name, here, there, works)));
    let is_hidden = |(name, keys): (&String, &Vec<ScramCredential>)| match here.stored.get(name) {
        Some(own) => own.is_empty() || keys.is_empty(),
        // Kafka reveals no password to anybody, so its users are only reported.
        None => there.logins.is_some() && (keys.is_empty() || !here.is_super),
    };
    if there.stored.iter().any(is_hidden) {
        found.push(match there.logins {
            Some(_) => Difference::unknown(
                "only a member of super.users in both clusters can compare and copy passwords, so both need an authorizer",
            ),
            None => Difference::unknown("the source reveals no passwords: change each in both clusters")
                .expected(true),
        });
    }
    found
}

fn user(name: &String, here: &Users, there: &Users, works: Works<'_>) -> Option<Difference> {
    let lines = [here, there].map(|it| it.logins.as_ref()?.in_file.get(name));
    let (old, new) = (here.stored.get(name), there.stored.get(name));
    let (is_own, is_super) =
        here.logins.as_ref().map_or((false, false), |it| (it.own == *name, it.supers.contains(name)));
    let found = |text: &str| Difference::new(name, text);
    let cure = |set: &[ScramCredential]| {
        let removed =
            old.into_iter().flatten().map(|it| it.hash).filter(|hash| set.iter().all(|it| it.hash != *hash));
        (here.is_super && there.is_super && old.is_none_or(|it| !it.is_empty())).then(|| Cure::User {
            set: set.to_vec(),
            removed: removed.collect(),
            is_new: old.is_none(),
        })
    };
    Some(match (lines, old, new) {
        ([Some(here), Some(there)], ..) if here == there => return None,
        ([None, Some(_)], None, _) if here.is_super && here.logins.is_some() => {
            found("only the source's helix.users.file has it: copy its line")
        }
        ([_, None], _, None) if is_own => return None,
        ([Some(_), None], _, None) => {
            found("only the destination's helix.users.file has it").expected(!there.is_super)
        }
        ([Some(_), _] | [_, Some(_)], ..) => {
            found("the password may differ, because helix.users.file is not copied").expected(is_own)
        }
        (_, _, None) if is_super => found(ONLY_HERE).because("a super user is never deleted"),
        // A Kafka without any such users has other mechanisms.
        (_, _, None) => found(ONLY_HERE)
            .expected(there.logins.is_none() && !there.is_super && there.stored.is_empty())
            .cured_by(cure(&[])),
        _ if is_super
            && there.is_super
            && there.logins.as_ref().is_some_and(|it| !it.supers.contains(name)) =>
        {
            found("it is not copied, because only the destination has it in super.users")
        }
        (_, None, Some(new)) if new.is_empty() => {
            found(ONLY_THERE).because("its password can't be read: run `helix-server users set`")
        }
        (_, None, Some(new)) => found(ONLY_THERE).cured_by(cure(new)),
        (_, Some(old), Some(new))
            if old.is_empty()
                || new.is_empty()
                || (old.len() == new.len() && old.iter().all(|it| new.contains(it))) =>
        {
            return None;
        }
        (.., Some(new)) if (is_own || is_super) && !works(is_own, new) => {
            found("the password differs, and stays because the copier may use it")
        }
        (.., Some(new)) => found("the password differs, or was set separately").cured_by(cure(new)),
    })
}

/// `copier` is the user who follows them.
pub(super) fn quotas(
    here: &BTreeMap<Quota, f64>,
    there: &BTreeMap<Quota, f64>,
    copier: Option<&str>,
) -> Vec<Difference> {
    let one = |(quota, old, new): (&Quota, _, Option<&f64>)| {
        let exemption = copier
            .filter(|_| new.is_some())
            .and_then(|user| quota.exemption(user))
            .filter(|it| !here.contains_key(it));
        let cure = (!quota.is_of_copier()).then(|| Cure::Quota {
            quota: quota.clone(),
            value: new.copied(),
            exemption,
        });
        Difference::of_values(quota, old, new).expected(cure.is_none()).cured_by(cure)
    };
    unequal(here, there).map(one).collect()
}
