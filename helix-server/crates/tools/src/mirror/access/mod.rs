//! Users, ACLs and quotas as data.

pub(crate) mod acls;
pub(crate) mod quotas;
pub(crate) mod users;

use std::collections::{BTreeMap, BTreeSet};

use helix_platform::security::acl::Acl;
use helix_platform::security::login::scram::ScramCredential;
use serde::{Deserialize, Serialize};

use self::quotas::Quota;
use self::users::Users;
use super::site::Site;

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Access {
    /// Only a super user who has logged in gets the credentials.
    pub(crate) users: BTreeMap<String, Vec<ScramCredential>>,
    /// `None` without an authorizer.
    pub(crate) acls: Option<BTreeSet<Acl>>,
    pub(crate) quotas: BTreeMap<Quota, f64>,
}

impl Access {
    /// With an authorizer it needs a super user, because hidden topics would look deleted.
    pub(crate) async fn read(site: &mut Site) -> Result<Self, String> {
        let (response, acls) = (site.any(&users::request(), 0..=0).await?, acls::list(site).await);
        let users = Users::of(&response);
        if !users.is_super && (response.error_code != 0 || matches!(acls, Ok(Some(_)))) {
            return Err(site.side.says("it has an authorizer: log in as a member of super.users, and upgrade nodes of earlier releases"));
        }
        site.side.check(response.error_code, None)?;
        Ok(Self { users: users.stored, acls: acls?, quotas: quotas::list(site).await? })
    }

    /// Whether the credentials were read together with the rest. A cluster without an authorizer reveals
    /// none.
    pub(crate) const fn has_current_credentials(&self) -> bool {
        self.acls.is_some()
    }

    /// Gives the users whose credentials were not revealed those of an earlier reading.
    pub(crate) fn with_credentials_of(mut self, earlier: &Self) -> Self {
        for (name, credentials) in self.users.iter_mut().filter(|(_, it)| it.is_empty()) {
            *credentials = earlier.users.get(name).cloned().unwrap_or_default();
        }
        self
    }
}
