//! Finds the changes that could ban an address or lift a ban. Pure.

use helix_platform::config::access::classes::{self, HAS_BANS, OF_ADDRESSES};
use helix_platform::security::quota::{QuotaEntity, QuotaKey, Rate};

use crate::controller::commands::{BaseCommand, CommandError, CommandResult, ConfigOperation, ConfigSubject};
use crate::controller::image::ClusterImage;

/// Whether a command changes a limit for addresses, whatever its value.
pub fn limits_addresses(command: &BaseCommand) -> bool {
    match command {
        BaseCommand::AlterConfigs(change) => {
            !matches!(change.subject, ConfigSubject::Topic(_))
                && OF_ADDRESSES.iter().any(|name| change.values.contains_key(*name))
        }
        BaseCommand::AlterQuotas(change) => change.entity.ip.is_some(),
        _ => false,
    }
}

impl ClusterImage {
    /// Whether the command changes limits for addresses of which one is 0, before or after it. Limits
    /// override each other, so any of them may then decide who gets in.
    pub fn touches_bans(&self, command: &BaseCommand) -> bool {
        match command {
            _ if !limits_addresses(command) => false,
            BaseCommand::AlterConfigs(change) => {
                let bans = |(name, operation): (&String, &ConfigOperation)| matches!(operation, ConfigOperation::Set(value) if classes::is_ban(name, value));
                self.has_banning_setting() || change.values.iter().any(bans)
            }
            BaseCommand::AlterQuotas(change) => {
                let bans = |entity: &QuotaEntity, rate: Option<&Rate>| {
                    entity.ip.is_some() && rate.is_some_and(|it| it.allows_no_connection())
                };
                bans(&change.entity, change.values.get(&QuotaKey::Connections).and_then(Option::as_ref))
                    || self
                        .quotas
                        .iter()
                        .any(|(entity, values)| bans(entity, values.get(&QuotaKey::Connections)))
            }
            _ => false,
        }
    }

    fn has_banning_setting(&self) -> bool {
        self.settings.values().any(|it| it.declared.compared.contains_key(HAS_BANS))
            || self.broker_configs.values().flatten().any(|(name, value)| classes::is_ban(name, value))
    }

    /// The node that has checked the client's rights may not have known of the newest ban.
    pub(crate) fn apply_unless_it_touches_bans(&mut self, command: BaseCommand) -> CommandResult {
        if self.touches_bans(&command) {
            return Err(CommandError::TouchesBans);
        }
        self.apply(command)
    }
}

#[test]
fn a_change_that_was_checked_before_a_ban_does_not_lift_it() {
    let change = |operation| {
        let values = [("max.connections.per.ip.overrides".to_owned(), operation)].into();
        let change = crate::controller::commands::ConfigChange {
            subject: ConfigSubject::Brokers,
            replace: false,
            values,
        };
        BaseCommand::AlterConfigs(change)
    };
    let (mut image, removal) = (ClusterImage::empty(), change(ConfigOperation::Delete));
    assert!(image.apply_unless_it_touches_bans(removal.clone()).is_ok());
    image.apply(change(ConfigOperation::Set("192.0.2.7:0".to_owned()))).expect("an administrator's ban");
    let refused = image.apply_unless_it_touches_bans(removal).expect_err("it would lift the ban");
    assert_eq!(refused.kafka_error(), kafka_protocol::ResponseError::ClusterAuthorizationFailed);
    assert_eq!(image.broker_configs(None).len(), 1);
}
