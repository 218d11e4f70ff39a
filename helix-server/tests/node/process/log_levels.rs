//! Tests that clients can change what a node logs while it runs, as `kafka-configs --entity-type
//! broker-loggers` does.

use std::path::Path;

use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::{
    ApiKey, DescribeConfigsRequest, DescribeConfigsResponse, IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResponse,
};
use kafka_protocol::protocol::StrBytes;
use tokio::net::TcpStream;

use crate::support::node::{assignments, call, connect, until};
use crate::support::process::{Process, place, program};

const BROKER_LOGGER: i8 = 8;
const CLUSTER_AUTHORIZATION_FAILED: i16 = 31;
const NET: &str = "helix_server.net";

/// A node in a process of its own, because all nodes of a process share its log.
struct Server {
    process: Process,
    kafka: String,
    connection: TcpStream,
}

impl Server {
    async fn start(directory: &Path, settings: &[&str]) -> Self {
        let mut command = program(&["--node-id", "1"]);
        let [kafka, _] = place(&mut command, directory);
        let process = Process::start(command.args(assignments(settings)));
        Self { process, connection: connect(&kafka).await, kafka }
    }

    /// Sets the level of a logger, or deletes it. Returns the error code.
    async fn alter(&mut self, logger: &'static str, level: Option<&'static str>) -> i16 {
        let config = AlterableConfig::default()
            .with_name(StrBytes::from_static_str(logger))
            .with_config_operation(i8::from(level.is_none()))
            .with_value(level.map(StrBytes::from_static_str));
        let resource = AlterConfigsResource::default()
            .with_resource_type(BROKER_LOGGER)
            .with_resource_name(StrBytes::from_static_str("1"))
            .with_configs(vec![config]);
        let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
        let response: IncrementalAlterConfigsResponse =
            call(&mut self.connection, ApiKey::IncrementalAlterConfigs, 1, &request).await;
        response.responses[0].error_code
    }

    /// The level of a logger, or the error code.
    async fn level(&mut self, logger: &'static str) -> Result<String, i16> {
        let resource = DescribeConfigsResource::default()
            .with_resource_type(BROKER_LOGGER)
            .with_resource_name(StrBytes::from_static_str("1"))
            .with_configuration_keys(Some(vec![StrBytes::from_static_str(logger)]));
        let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
        let response: DescribeConfigsResponse =
            call(&mut self.connection, ApiKey::DescribeConfigs, 4, &request).await;
        match &response.results[0] {
            result if result.error_code != 0 => Err(result.error_code),
            result => Ok(result.configs[0].value.as_ref().unwrap().to_string()),
        }
    }
}

#[tokio::test]
async fn a_changed_level_is_in_force_until_the_node_restarts() {
    let directory = tempfile::tempdir().unwrap();
    let mut server = Server::start(directory.path(), &[]).await;
    assert_eq!(server.level(NET).await, Ok("INFO".to_owned()));
    assert_eq!(server.alter(NET, Some("DEBUG")).await, 0);
    assert_eq!(server.level(NET).await, Ok("DEBUG".to_owned()));
    assert_eq!(server.level("root").await, Ok("INFO".to_owned()), "other levels stay as they are");
    until("a message of this level", async || {
        drop(TcpStream::connect(&server.kafka).await.unwrap());
        server.process.log().contains("DEBUG helix_api::net").then_some(())
    })
    .await;
    assert_eq!(server.alter(NET, None).await, 0);
    assert_eq!(server.level(NET).await, Ok("INFO".to_owned()));
    assert_eq!(server.alter(NET, Some("TRACE")).await, 0);
    drop(server);

    let mut server = Server::start(directory.path(), &[]).await;
    assert_eq!(server.level(NET).await, Ok("INFO".to_owned()));
}

#[tokio::test]
async fn only_clients_with_rights_for_the_cluster_see_and_change_levels() {
    let directory = tempfile::tempdir().unwrap();
    let settings = ["authorizer.class.name=StandardAuthorizer", "super.users=User:admin"];
    let mut server = Server::start(directory.path(), &settings).await;
    assert_eq!(server.level(NET).await, Err(CLUSTER_AUTHORIZATION_FAILED));
    assert_eq!(server.alter(NET, Some("DEBUG")).await, CLUSTER_AUTHORIZATION_FAILED);
}
