//! Users and ACLs, which the cluster stores from level 3 on.

pub mod bans;

use std::sync::Arc;

use helix_platform::security::acl::{Acl, AclTable, Permission, host};
use helix_platform::security::login::scram::{ScramCredential, ScramHash};
use helix_platform::security::login::users::StoredUsers;
use serde::{Deserialize, Serialize};

/// Users and their rights. Images share them until they change.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Access {
    /// The users that were created through Kafka's API.
    pub users: Arc<StoredUsers>,
    /// The ACLs.
    pub acls: Arc<AclTable>,
}

/// A change of a user.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UserChange {
    /// The user.
    pub name: String,
    /// Credentials to remove. A user without any is gone.
    pub removed: Vec<ScramHash>,
    /// Credentials to add, or to replace.
    pub set: Vec<ScramCredential>,
}

/// A change of ACLs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AclChange {
    /// ACLs to remove, if they exist.
    pub removed: Vec<Acl>,
    /// ACLs to add.
    pub added: Vec<Acl>,
}

impl Access {
    pub(super) fn alter_user(&mut self, change: UserChange) {
        let UserChange { name, removed, mut set } = change;
        let users = Arc::make_mut(&mut self.users);
        let mut known = users.get(&name).cloned().unwrap_or_default();
        set.iter_mut().for_each(|new| new.succeed(&known));
        let is_replaced = |one: &ScramCredential| set.iter().any(|new| new.hash == one.hash);
        known.retain(|one| !removed.contains(&one.hash) && !is_replaced(one));
        known.extend(set);
        if known.is_empty() {
            users.remove_mut(&name);
        } else {
            users.insert_mut(name, known);
        }
    }

    /// From level 18 on, every denial for a range takes effect. So does an older ACL that is added again.
    pub(super) fn enforce_ranges(&mut self) {
        let ranges =
            Vec::from_iter(self.acls.iter().filter(|it| host::range(host::as_given(&it.host)).is_some()));
        let is_due = |it: &&&Acl| {
            host::range(&it.host).is_some()
                && (it.permission == Permission::Deny
                    || ranges.binary_search(&&Acl::clone(it).in_force()).is_ok())
        };
        let removed = Vec::from_iter(ranges.iter().filter(is_due).map(|it| Acl::clone(it)));
        if !removed.is_empty() {
            self.alter_acls(&AclChange {
                added: removed.iter().cloned().map(Acl::in_force).collect(),
                removed,
            });
        }
    }

    pub(super) fn alter_acls(&mut self, change: &AclChange) {
        self.acls = Arc::new(self.acls.changed(&change.removed, &change.added));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_user_without_credentials_is_gone() {
        let mut access = Access::default();
        let credential = |hash, salt| ScramCredential::of_password(hash, "p", vec![salt; 24], 4096);
        let mut change = |removed: &[ScramHash], set: &[ScramCredential]| {
            let change = UserChange { name: "alice".into(), removed: removed.into(), set: set.into() };
            access.alter_user(change);
            access.users.get("alice").map(Vec::len)
        };
        let [weak, strong] = ScramHash::ALL;
        assert_eq!(change(&[], &[credential(weak, 1), credential(strong, 1)]), Some(2));
        assert_eq!(change(&[], &[credential(weak, 2)]), Some(2));
        assert_eq!(change(&[weak], &[]), Some(1));
        assert_eq!(change(&[strong, weak], &[]), None);
    }
}
