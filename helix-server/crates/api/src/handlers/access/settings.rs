//! Guards the settings of brokers that decide access, and bans of addresses. Whoever can change them can give
//! themselves other rights, so they need the right to change ACLs.

use helix_platform::config::access::classes::{Class, of_broker_setting};
use helix_platform::config::live::Overrides;
use helix_platform::security::acl::Operation;
use helix_replication::controller::access::bans;
use helix_replication::controller::commands::{
    BaseCommand, Command, ConfigChange, ConfigOperation, NEEDS_ALTER,
};
use kafka_protocol::ResponseError;

use super::rights::Rights;
use crate::handlers::context::Context;
use crate::handlers::response::errors::ApiError;

/// The rights of a client that may not change ACLs.
pub(crate) fn restricted(context: &Context) -> Option<Rights> {
    Rights::of(&context.services.broker, &context.session).filter(|it| !it.has_on_cluster(Operation::Alter))
}

/// Passes only while the authorizer merely reports.
pub(crate) fn demand_alter(rights: &Rights, reason: impl Into<String>) -> Result<(), ApiError> {
    let denied = || ApiError::new(ResponseError::ClusterAuthorizationFailed, reason);
    rights.cluster(Operation::Alter).then_some(()).ok_or_else(denied)
}

/// Refuses what the client may not change, and narrows the change so that it resets no protection. `before`
/// has the values that were altered for the change's subject.
pub(crate) fn guard(
    context: &Context,
    before: &Overrides,
    change: &mut ConfigChange,
) -> Result<(), ApiError> {
    // The command names each setting that it resets, so it can't remove one that this node has yet to see.
    if std::mem::take(&mut change.replace) {
        for name in before.keys().filter(|name| of_broker_setting(name) == Class::Ordinary) {
            change.values.entry(name.clone()).or_insert(ConfigOperation::Delete);
        }
    }
    let Some(rights) = restricted(context) else { return Ok(()) };
    // Tools send back what they have read. Such a value must not undo a concurrent change.
    change.values.retain(|name, operation| {
        let is_same = matches!(operation, ConfigOperation::Set(value) if before.get(name) == Some(value));
        !is_same || of_broker_setting(name) == Class::Ordinary
    });
    let Some(name) = change.values.keys().find(|name| of_broker_setting(name) == Class::Access) else {
        return Ok(());
    };
    demand_alter(
        &rights,
        format!("{name} decides access, so changing it needs the right Alter on the cluster too"),
    )
}

/// The command to submit for a change of settings or quotas, unless the client may not touch bans and it
/// does.
pub(crate) fn guard_bans(context: &Context, command: BaseCommand) -> Result<Command, ApiError> {
    let Some(rights) = bans::limits_addresses(&command).then(|| restricted(context)).flatten() else {
        return Ok(Command::Base(command));
    };
    // The metadata learns what a node was started with only from its registration.
    let was_started_with_ban = matches!(command, BaseCommand::AlterConfigs(_))
        && context.broker().live_config().started().broker.bans_addresses();
    if was_started_with_ban || rights.image.touches_bans(&command) {
        return demand_alter(&rights, NEEDS_ALTER).map(|()| Command::Base(command));
    }
    Ok(Command::UnlessBanning(command))
}
