//! The ACLs of a cluster, with the indexes that find those of a resource or of a user.
//!
//! Each change of the metadata makes a new table on a shard, while readers keep the old one. So tables share
//! all that a change leaves alone, and its cost doesn't follow the number of ACLs.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use rpds::{HashTrieMapSync, RedBlackTreeMapSync, RedBlackTreeSetSync};
use serde::{Deserialize, Serialize, Serializer};

use super::host::ANY_HOST;
use super::{ANY, ANY_USER, AccessRequest, Acl, PatternKind, Permission, ResourceKind};
use crate::security::principal::Principal;

/// What the ACLs say about a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// One allows it, and none denies it.
    Allowed,
    /// One denies it, or there are some for the resource and none allows it.
    Denied,
    /// There is none for the resource.
    NoAcl,
}

type AclSet = RedBlackTreeSetSync<Arc<Acl>>;

/// Some ACLs, by their principal. A resource such as `*` may have thousands of principals.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct ByPrincipal(RedBlackTreeMapSync<String, AclSet>);

impl ByPrincipal {
    fn iter(&self) -> impl Iterator<Item = &Acl> {
        self.0.values().flatten().map(Arc::as_ref)
    }

    /// The ACLs that name this user, or all users.
    fn of_user<'a>(&'a self, user: &'a Principal) -> impl Iterator<Item = &'a Acl> {
        let names = user.in_acls().chain([ANY_USER]);
        names.filter_map(|name| self.0.get(name)).flatten().map(Arc::as_ref)
    }

    fn insert(&mut self, acl: &Arc<Acl>) {
        match self.0.get_mut(&acl.principal) {
            Some(acls) => acls.insert_mut(Arc::clone(acl)),
            None => self.0.insert_mut(acl.principal.clone(), AclSet::from_iter([Arc::clone(acl)])),
        }
    }

    fn remove(&mut self, acl: &Acl) {
        let acls = self.0.get_mut(&acl.principal).expect("each ACL is in the indexes");
        acls.remove_mut(acl);
        if acls.is_empty() {
            self.0.remove_mut(&acl.principal);
        }
    }
}

type ByName = HashTrieMapSync<String, ByPrincipal>;

/// The ACLs for one kind of resource.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct OfKind {
    literal: ByName,
    prefixed: ByName,
    /// The lengths that prefixes have, in bytes, with the number of their ACLs.
    prefix_bytes: BTreeMap<usize, usize>,
    of_all_names: ByPrincipal,
}

impl OfKind {
    /// All ACLs for a resource. Looks up one name and one prefix of each length, however many ACLs there are.
    fn matching<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a ByPrincipal> {
        let literal = [name, ANY].into_iter().filter_map(|name| self.literal.get(name));
        let lengths = self.prefix_bytes.range(..=name.len()).map(|(bytes, _)| *bytes);
        let prefixed = lengths.filter_map(|bytes| self.prefixed.get(name.get(..bytes)?));
        literal.chain(prefixed)
    }

    fn by_name(&mut self, pattern: PatternKind) -> &mut ByName {
        match pattern {
            PatternKind::Literal => &mut self.literal,
            PatternKind::Prefixed => &mut self.prefixed,
        }
    }

    fn insert(&mut self, acl: &Arc<Acl>) {
        self.of_all_names.insert(acl);
        let by_name = self.by_name(acl.pattern);
        let mut named = by_name.get(&acl.name).cloned().unwrap_or_default();
        named.insert(acl);
        by_name.insert_mut(acl.name.clone(), named);
        if acl.pattern == PatternKind::Prefixed {
            *self.prefix_bytes.entry(acl.name.len()).or_default() += 1;
        }
    }

    fn remove(&mut self, acl: &Acl) {
        self.of_all_names.remove(acl);
        let by_name = self.by_name(acl.pattern);
        let named = by_name.get_mut(&acl.name).expect("each ACL is in the indexes");
        named.remove(acl);
        if named.0.is_empty() {
            by_name.remove_mut(&acl.name);
        }
        if acl.pattern == PatternKind::Prefixed {
            let count = self.prefix_bytes.get_mut(&acl.name.len()).expect("each prefix is counted");
            *count -= 1;
            if *count == 0 {
                self.prefix_bytes.remove(&acl.name.len());
            }
        }
    }
}

/// All ACLs of a cluster. They are stored as a sorted list.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(from = "BTreeSet<Acl>")]
pub struct AclTable {
    all: AclSet,
    by_kind: BTreeMap<ResourceKind, OfKind>,
}

impl From<BTreeSet<Acl>> for AclTable {
    fn from(all: BTreeSet<Acl>) -> Self {
        let mut table = Self::default();
        all.into_iter().for_each(|acl| table.insert(acl));
        table
    }
}

impl Serialize for AclTable {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(&self.all)
    }
}

fn is_shared<T>(one: Option<&T>, other: Option<&T>, is_same: fn(&T, &T) -> bool) -> bool {
    one.zip(other).map_or(one.is_none() && other.is_none(), |(one, other)| is_same(one, other))
}

impl AclTable {
    /// All ACLs, in the order of their resources.
    pub fn iter(&self) -> impl Iterator<Item = &Acl> {
        self.all.iter().map(Arc::as_ref)
    }

    pub fn len(&self) -> usize {
        self.all.size()
    }

    pub fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    /// These ACLs without `removed` and with `added`.
    #[must_use]
    pub fn changed(&self, removed: &[Acl], added: &[Acl]) -> Self {
        let mut table = self.clone();
        removed.iter().for_each(|acl| table.remove(acl));
        added.iter().for_each(|acl| table.insert(acl.clone()));
        table
    }

    fn insert(&mut self, acl: Acl) {
        if self.all.contains(&acl) {
            return;
        }
        let acl = Arc::new(acl);
        self.by_kind.entry(acl.kind).or_default().insert(&acl);
        self.all.insert_mut(acl);
    }

    fn remove(&mut self, acl: &Acl) {
        if !self.all.remove_mut(acl) {
            return;
        }
        let of_kind = self.by_kind.get_mut(&acl.kind).expect("each ACL is in the indexes");
        of_kind.remove(acl);
        if of_kind.of_all_names.0.is_empty() {
            self.by_kind.remove(&acl.kind);
        }
    }

    /// The ACLs for a resource, whatever their user and operation.
    pub(super) fn of_resource<'a>(
        &'a self,
        kind: ResourceKind,
        name: &'a str,
    ) -> impl Iterator<Item = &'a Acl> {
        let matching = self.by_kind.get(&kind).into_iter().flat_map(|of_kind| of_kind.matching(name));
        matching.flat_map(ByPrincipal::iter)
    }

    /// Whether the ACLs for this kind of resource are certain to be those of another table: all, or those that
    /// name the user. It compares what the tables share, so it may miss that they are equal.
    pub(super) fn shares_with(&self, other: &Self, kind: ResourceKind, user: Option<&Principal>) -> bool {
        let [own, others] = [self, other].map(|table| table.by_kind.get(&kind).map(|it| &it.of_all_names.0));
        let Some(user) = user else { return is_shared(own, others, RedBlackTreeMapSync::ptr_eq) };
        user.in_acls().chain([ANY_USER]).all(|name| {
            let [own, others] = [own, others].map(|by_principal| by_principal?.get(name));
            is_shared(own, others, AclSet::ptr_eq)
        })
    }

    /// Whether any of the user's ACLs for this kind of resource is for certain hosts.
    pub(super) fn names_hosts(&self, kind: ResourceKind, user: &Principal) -> bool {
        let mut acls = self.by_kind.get(&kind).into_iter().flat_map(|it| it.of_all_names.of_user(user));
        acls.any(|acl| acl.host != ANY_HOST)
    }

    /// What the ACLs say about a request.
    #[must_use]
    pub(crate) fn judge(&self, request: &AccessRequest<'_>) -> Verdict {
        let Some(of_kind) = self.by_kind.get(&request.kind) else { return Verdict::NoAcl };
        let mut verdict = Verdict::NoAcl;
        for acls in of_kind.matching(request.name) {
            if verdict == Verdict::NoAcl {
                verdict = Verdict::Denied;
            }
            for acl in acls.of_user(request.principal).filter(|acl| acl.is_about(request)) {
                match acl.permission {
                    Permission::Deny => return Verdict::Denied,
                    Permission::Allow => verdict = Verdict::Allowed,
                }
            }
        }
        verdict
    }

    /// Whether the client may do this with any resource of the kind. The name in the request does not count.
    #[must_use]
    pub(crate) fn allows_any(&self, request: &AccessRequest<'_>) -> bool {
        let Some(of_kind) = self.by_kind.get(&request.kind) else { return false };
        let applying = of_kind.of_all_names.of_user(request.principal).filter(|acl| acl.is_about(request));
        let (allowing, denying): (Vec<&Acl>, Vec<&Acl>) =
            applying.partition(|acl| acl.permission == Permission::Allow);
        // An ACL counts unless another one denies everything that it allows.
        allowing.iter().any(|acl| {
            !denying.iter().any(|deny| match deny.pattern {
                PatternKind::Literal => {
                    deny.name == ANY || acl.pattern == PatternKind::Literal && deny.name == acl.name
                }
                PatternKind::Prefixed => acl.name != ANY && acl.name.starts_with(&deny.name),
            })
        })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::security::acl::Operation;
    use crate::versioned;

    fn acl(
        name: &str,
        pattern: PatternKind,
        principal: &str,
        operation: Operation,
        permission: Permission,
    ) -> Acl {
        let (name, principal) = (name.to_owned(), principal.to_owned());
        Acl {
            kind: ResourceKind::Topic,
            pattern,
            name,
            principal,
            host: ANY.to_owned(),
            operation,
            permission,
        }
    }

    fn request<'a>(principal: &'a Principal, operation: Operation, name: &'a str) -> AccessRequest<'a> {
        AccessRequest { principal, host: "10.0.0.1", operation, kind: ResourceKind::Topic, name }
    }

    fn table(acls: &[Acl]) -> AclTable {
        AclTable::default().changed(&[], acls)
    }

    #[test]
    fn denials_win_and_reading_includes_describing() {
        use Operation::{AlterConfigs, Describe, DescribeConfigs, Read, Write};
        use Permission::{Allow, Deny};
        let alice = Principal::user("alice");
        let acls = table(&[
            acl("orders", PatternKind::Literal, "User:alice", Read, Allow),
            acl("ord", PatternKind::Prefixed, "User:*", Write, Allow),
            acl("orders.eu", PatternKind::Literal, "User:alice", Write, Deny),
            acl("orders", PatternKind::Literal, "User:alice", AlterConfigs, Allow),
        ]);
        let judge = |operation, name| acls.judge(&request(&alice, operation, name));
        assert_eq!(judge(Read, "orders"), Verdict::Allowed);
        assert_eq!(judge(Describe, "orders"), Verdict::Allowed);
        assert_eq!(judge(DescribeConfigs, "orders"), Verdict::Allowed);
        assert_eq!(judge(Write, "orders"), Verdict::Allowed, "by its prefix");
        assert_eq!(judge(Write, "orders.eu"), Verdict::Denied);
        assert_eq!(judge(Describe, "orders.eu"), Verdict::Allowed, "denying an operation denies no other");
        assert_eq!(judge(Read, "order"), Verdict::Denied);
        assert_eq!(judge(Read, "invoices"), Verdict::NoAcl);
        let bob = Principal::user("bob");
        assert_eq!(acls.judge(&request(&bob, Read, "orders")), Verdict::Denied);
    }

    #[test]
    fn a_right_for_any_topic_is_found_unless_it_is_denied() {
        use Permission::{Allow, Deny};
        let alice = Principal::user("alice");
        let allows = |acls: &[Acl]| table(acls).allows_any(&request(&alice, Operation::Write, ""));
        let one = acl("a.b", PatternKind::Literal, "User:alice", Operation::Write, Allow);
        assert!(allows(std::slice::from_ref(&one)));
        assert!(!allows(&[one.clone(), acl("a", PatternKind::Prefixed, "User:*", Operation::All, Deny)]));
        assert!(!allows(&[one.clone(), acl("*", PatternKind::Literal, "User:*", Operation::Write, Deny)]));
        assert!(allows(&[one.clone(), acl("a", PatternKind::Literal, "User:*", Operation::Write, Deny)]));
        assert!(!allows(&[Acl { principal: "User:bob".to_owned(), ..one }]));
    }

    fn any_acl() -> impl Strategy<Value = Acl> {
        let operation = prop::sample::select(vec![Operation::All, Operation::Read, Operation::Describe]);
        let pattern = prop::sample::select(vec![PatternKind::Literal, PatternKind::Prefixed]);
        let permission = prop::sample::select(vec![Permission::Allow, Permission::Deny]);
        ("[ab]{1,3}|\\*", pattern, "User:(a|b|\\*)", operation, permission).prop_map(
            |(name, pattern, principal, operation, permission)| {
                acl(&name, pattern, &principal, operation, permission)
            },
        )
    }

    proptest! {
        #[test]
        fn changes_lead_to_the_table_of_their_result(
            first in prop::collection::vec(any_acl(), 0..24),
            absent in prop::collection::vec(any_acl(), 0..4),
            added in prop::collection::vec(any_acl(), 0..8),
        ) {
            let removed = Vec::from_iter(first.iter().step_by(2).cloned().chain(absent));
            let mut expected = BTreeSet::from_iter(first.iter().filter(|it| !removed.contains(it)).cloned());
            expected.extend(added.iter().cloned());
            let before = table(&first);
            let changed = before.changed(&removed, &added);
            prop_assert_eq!(&changed, &AclTable::from(expected.clone()));
            prop_assert_eq!(versioned::encode(&changed), versioned::encode(&expected));
            prop_assert_eq!(before, table(&first), "an earlier image keeps its ACLs");
        }

        /// The table finds the same ACLs as a look at each of them.
        #[test]
        fn the_index_changes_no_verdict(acls in prop::collection::vec(any_acl(), 0..12), name in "[ab]{1,4}") {
            let alice = Principal::user("a");
            for operation in [Operation::Read, Operation::Describe] {
                let request = request(&alice, operation, &name);
                let matching: Vec<&Acl> = acls.iter().filter(|acl| match acl.pattern {
                    PatternKind::Literal => acl.name == ANY || acl.name == name,
                    PatternKind::Prefixed => name.starts_with(&acl.name),
                }).collect();
                let about = |permission| matching.iter().any(|acl| acl.permission == permission && acl.is_about(&request));
                let expected = match () {
                    () if matching.is_empty() => Verdict::NoAcl,
                    () if about(Permission::Deny) || !about(Permission::Allow) => Verdict::Denied,
                    () => Verdict::Allowed,
                };
                prop_assert_eq!(table(&acls).judge(&request), expected);
            }
        }
    }
}
