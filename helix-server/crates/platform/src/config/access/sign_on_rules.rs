//! What follows from the settings of the console's single sign-on, and how they must fit together.

use aws_lc_rs::digest::{SHA256, digest};

use crate::config::properties::{BrokerConfig, PROPERTIES};
use crate::{text_file, versioned};

const PREFIX: &str = "helix.console.oidc.";

impl BrokerConfig {
    pub const fn has_sign_on(&self) -> bool {
        self.oidc_issuer.is_some()
    }

    /// Whether only some of the provider's users are admitted.
    pub(crate) const fn has_sign_on_list(&self) -> bool {
        !self.oidc_allowed_users.is_empty() || !self.oidc_allowed_groups.is_empty()
    }

    /// Whether the groups of this user can matter.
    pub(crate) fn needs_groups_of(&self, user: &str) -> bool {
        self.oidc_group_acls
            || !self.oidc_allowed_groups.is_empty() && !self.oidc_allowed_users.contains(user)
    }

    /// A hash of the settings that give the names in a session their meaning.
    pub(crate) fn sign_on_meaning(&self) -> [u8; 32] {
        let issuer = self.oidc_issuer.as_ref().map(|it| &it.text);
        let all = (
            issuer,
            &self.oidc_client_id,
            &self.oidc_user_claim,
            &self.oidc_groups_claim,
            self.oidc_group_acls,
        );
        digest(&SHA256, &versioned::encode(&all)).as_ref().try_into().expect("SHA-256 has 32 bytes")
    }

    /// The secret is read for each sign-in, so a new one needs no restart.
    pub(crate) fn read_sign_on_secret(&self) -> Result<Option<String>, String> {
        let Some(path) = &self.oidc_secret_file else { return Ok(None) };
        let place = format!("helix.console.oidc.client.secret.file {}", path.display());
        match text_file::read(path) {
            Ok(text) if text.trim().is_empty() => Err(format!("{place} is empty")),
            Ok(text) => Ok(Some(text.trim().to_owned())),
            Err(error) => Err(format!("can't read {place}: {error}")),
        }
    }

    fn has_sign_on_property(&self) -> bool {
        let defaults = Self::default();
        PROPERTIES.iter().any(|it| it.name.starts_with(PREFIX) && it.show(self) != it.show(&defaults))
    }

    pub(crate) fn check_sign_on(&self) -> Result<(), String> {
        let has_authorizer = self.authorizer.is_on();
        let denies_strangers = has_authorizer && !self.allow_everyone_if_no_acl_found;
        let problem = match self {
            Self { oidc_issuer: None, .. } if !self.has_sign_on_property() => return Ok(()),
            Self { oidc_issuer: None, .. } => {
                "helix.console.oidc.* has no effect without helix.console.oidc.issuer: set that too"
            }
            _ if self.oidc_client_id.is_empty() => "single sign-on needs helix.console.oidc.client.id",
            Self { oidc_console_url: None, .. } => {
                "single sign-on needs helix.console.oidc.console.url: the address that people open, such as \
                 https://kafka.example"
            }
            Self { oidc_console_url: Some(address), .. } if address.url.path() != "/" => {
                "the console can't be served below a path: leave it out of helix.console.oidc.console.url"
            }
            _ if self.oidc_user_claim.is_empty() || self.oidc_groups_claim.is_empty() => {
                "helix.console.oidc.user.claim and helix.console.oidc.groups.claim can't be empty"
            }
            _ if self.oidc_group_acls && !has_authorizer => {
                "helix.console.oidc.group.acls has no effect without authorizer.class.name: set both or none"
            }
            _ if !self.has_sign_on_list() && !denies_strangers => {
                "everyone with an account at the identity provider could read all topics: set \
                 helix.console.oidc.allowed.users or helix.console.oidc.allowed.groups, or use an authorizer \
                 without allow.everyone.if.no.acl.found"
            }
            _ => return self.read_sign_on_secret().map(drop),
        };
        Err(problem.to_owned())
    }
}
