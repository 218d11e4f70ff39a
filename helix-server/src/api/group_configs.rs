//! The configurations of groups (resource type 32). A group need not exist to have any.

use kafka_protocol::ResponseError;

use super::configs::{Operation, RequestedChange, invalid_request};
use super::errors::ApiError;
use crate::broker::Broker;
use crate::config::describe::ConfigEntry;
use crate::config::{describe, group};
use crate::controller::group_configs::GroupConfigChange;

/// The most memory for the configurations of all groups, which every node holds.
const MAX_MIB: usize = 8;

pub(super) fn entries(broker: &Broker, id: &str) -> Result<Vec<ConfigEntry>, ApiError> {
    check_id(id)?;
    let image = broker.image();
    Ok(describe::group(broker.live_config(), image.group_configs().of(id), broker.altered(&image)))
}

pub(super) fn change(
    broker: &Broker,
    id: &str,
    requested: Vec<RequestedChange>,
    replace: bool,
) -> Result<GroupConfigChange, ApiError> {
    check_id(id)?;
    let invalid = |reason| ApiError::new(ResponseError::InvalidConfig, reason);
    let checked = |RequestedChange { name, operation, value }| {
        let value = match operation {
            Operation::Set => value.map(|value| value.trim().to_owned()),
            Operation::Delete => None,
            Operation::Append | Operation::Subtract => {
                return Err(invalid(format!("{name} is not a list: set it")));
            }
        };
        group::check(&broker.config(), &name, value.as_deref()).map_err(invalid)?;
        Ok((name, value))
    };
    let values = requested.into_iter().map(checked).collect::<Result<_, _>>()?;
    let change = GroupConfigChange { group: id.to_owned(), replace, values };
    if !broker.image().group_configs().has_room_for(&change, MAX_MIB << 20) {
        let message = format!("the configurations of all groups may take {MAX_MIB} MiB: delete unused ones");
        return Err(ApiError::new(ResponseError::PolicyViolation, message));
    }
    Ok(change)
}

fn check_id(id: &str) -> Result<(), ApiError> {
    match id.len() {
        1..=0x7fff => Ok(()),
        _ => Err(invalid_request("name a group: its id has 1 to 32767 bytes")),
    }
}
