//! Log levels as Kafka's tools see them: configurations of the loggers of one broker (KIP-412). They aren't
//! stored, so a restart resets them.
//!
//! The logger of the module `helix_server::net` is `helix_server.net`, because the tools refuse colons.

use std::collections::BTreeMap;

use helix_broker::broker::Broker;
use helix_platform::config::value::loggers::loggers_of;
use helix_platform::ops::logging::{AUDIT, levels};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_configs_response::DescribeConfigsResourceResult;
use kafka_protocol::protocol::StrBytes;
use tracing_subscriber::filter::LevelFilter;

use super::{Operation, RequestedChange, invalid_request};
use crate::handlers::access::settings;
use crate::handlers::context::Context;
use crate::handlers::response::errors::ApiError;

/// The source of a log level: `DYNAMIC_BROKER_LOGGER_CONFIG`.
const SOURCE: i8 = 6;

/// Kafka's levels. Helix has no errors above `ERROR`.
const LEVELS: [(&str, LevelFilter); 6] = [
    ("DEBUG", LevelFilter::DEBUG),
    ("ERROR", LevelFilter::ERROR),
    ("FATAL", LevelFilter::ERROR),
    ("INFO", LevelFilter::INFO),
    ("TRACE", LevelFilter::TRACE),
    ("WARN", LevelFilter::WARN),
];

/// A level for a module, or `None` to give it that of the module above it.
type LevelChange = (String, Option<LevelFilter>);

/// All loggers of this broker with their levels.
pub(super) fn entries(
    broker: &Broker,
    broker_id: &str,
) -> Result<Vec<DescribeConfigsResourceResult>, ApiError> {
    check_broker(broker, broker_id)?;
    let entry = |(module, level): (String, LevelFilter)| {
        DescribeConfigsResourceResult::default()
            .with_name(StrBytes::from_string(module.replace("::", ".")))
            .with_value(Some(StrBytes::from_string(level.to_string().to_uppercase())))
            .with_config_source(SOURCE)
    };
    Ok(levels::all().into_iter().map(entry).collect())
}

/// Changes log levels, or only checks the changes. If one of them is invalid, none is made.
pub(super) fn change(
    context: &Context,
    broker_id: &str,
    requested: Vec<RequestedChange>,
    validate_only: bool,
) -> Result<(), ApiError> {
    check_broker(context.broker(), broker_id)?;
    let modules = levels::all();
    let mut changes: Vec<_> =
        requested.into_iter().map(|one| check(&modules, one)).collect::<Result<_, _>>()?;
    if let Some(rights) = settings::restricted(context) {
        if changes.iter().any(|(module, _)| module == AUDIT) {
            settings::demand_alter(
                &rights,
                "the level of the audit log needs the right Alter on the cluster",
            )?;
        } else {
            // It would follow the level of a module above it.
            changes.extend(modules.get(AUDIT).map(|level| (AUDIT.to_owned(), Some(*level))));
        }
    }
    if !validate_only {
        levels::change(changes);
    }
    Ok(())
}

fn check_broker(broker: &Broker, id: &str) -> Result<(), ApiError> {
    let expected = broker.node();
    match id.parse::<i32>() {
        Ok(node) if node == expected.get() => Ok(()),
        Ok(node) => {
            Err(invalid_request(format!("Unexpected broker id, expected {expected}, but received {node}")))
        }
        Err(_) if id.is_empty() => Err(invalid_request("Broker id must not be empty")),
        Err(_) => Err(invalid_request(format!("Broker id must be an integer, but it is: {id}"))),
    }
}

fn check(
    modules: &BTreeMap<String, LevelFilter>,
    requested: RequestedChange,
) -> Result<LevelChange, ApiError> {
    let RequestedChange { name, operation, value } = requested;
    // A crate may stand for several loggers, and is then no logger.
    let [module] = loggers_of(&name).try_into().unwrap_or_else(|_| [name.clone()]);
    match operation {
        Operation::Append | Operation::Subtract => {
            Err(invalid_request("a log level is no list: only SET and DELETE are allowed for BROKER_LOGGER"))
        }
        Operation::Set | Operation::Delete if !modules.contains_key(&module) => Err(invalid_config(format!(
            "Logger {name} does not exist! Describe the loggers of this broker to list them"
        ))),
        Operation::Delete if module == levels::ROOT => {
            Err(invalid_request("Removing the log level of the root logger is not allowed: set another one"))
        }
        Operation::Delete => Ok((module, None)),
        Operation::Set => {
            let level = level(&name, value.as_deref().unwrap_or_default())?;
            Ok((module, Some(level)))
        }
    }
}

fn level(logger: &str, wanted: &str) -> Result<LevelFilter, ApiError> {
    let found = LEVELS.iter().find(|(name, _)| *name == wanted).map(|(_, level)| *level);
    found.ok_or_else(|| {
        invalid_config(format!(
            "Cannot set the log level of {logger} to {wanted}. Valid log levels are {}",
            LEVELS.map(|(name, _)| name).join(", ")
        ))
    })
}

fn invalid_config(message: String) -> ApiError {
    ApiError::new(ResponseError::InvalidConfig, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn checked(name: &str, operation: Operation, value: &str) -> Result<Option<LevelFilter>, i16> {
        let value = Some(value.to_owned());
        let change = check(&levels::all(), RequestedChange { name: name.to_owned(), operation, value });
        change.map(|(_, level)| level).map_err(|error| error.code)
    }

    // The codes are those of Apache Kafka 4.1.
    #[test]
    fn invalid_changes_have_the_errors_of_kafka() {
        const NET: &str = "helix_server.net";
        let (invalid_config, invalid_request) = (Err(40), Err(42));
        assert_eq!(checked(NET, Operation::Set, "DEBUG"), Ok(Some(LevelFilter::DEBUG)));
        assert_eq!(checked(NET, Operation::Set, "FATAL"), Ok(Some(LevelFilter::ERROR)));
        assert_eq!(checked("helix_api::net", Operation::Delete, ""), Ok(None));
        assert_eq!(checked("helix_api", Operation::Delete, ""), invalid_config);
        assert_eq!(checked(NET, Operation::Set, "debug"), invalid_config);
        assert_eq!(checked("helix_server.nte", Operation::Set, "DEBUG"), invalid_config);
        assert_eq!(checked("helix_server.nte", Operation::Delete, ""), invalid_config);
        assert_eq!(checked(NET, Operation::Delete, ""), Ok(None));
        assert_eq!(checked("root", Operation::Delete, ""), invalid_request);
        assert_eq!(checked(NET, Operation::Append, "DEBUG"), invalid_request);
        assert_eq!(checked(NET, Operation::Subtract, "DEBUG"), invalid_request);
    }
}
