//! The flags of commands that ask one node on this machine, as an administrator.

use std::collections::HashMap;
use std::ffi::{OsStr, OsString};
use std::path::PathBuf;

use clap::Args;
use helix_platform::config::{Gathered, HostPort, IMAGE_DATA_DIR};
use helix_platform::ops::http::admin_client::{NodeAddress, RequestError};
use helix_platform::ops::reports::recovery_plan::{CLUSTER_PATH, ClusterRequest};
use serde::de::DeserializeOwned;

use crate::commands::failure::Failure;

#[derive(Debug, PartialEq, Eq, Args)]
pub(crate) struct NodeArgs {
    /// The data directory of a running node [default: ./helix-data or HELIX_DATA_DIR, otherwise --http
    /// 127.0.0.1:9644]
    #[arg(long, value_name = "DIR", conflicts_with = "http")]
    data_dir: Option<PathBuf>,
    /// Its HTTP address instead, which must be a loopback address
    #[arg(long, value_name = "HOST:PORT")]
    http: Option<String>,
}

/// A node that asks the others.
pub(crate) struct LocalNode(NodeAddress);

impl NodeArgs {
    pub(crate) fn find(&self) -> Result<LocalNode, Failure> {
        Ok(LocalNode(match (&self.data_dir, &self.http) {
            (Some(data_dir), _) => NodeAddress::DataDir(data_dir.clone()),
            (None, Some(http)) => {
                NodeAddress::Http(http.parse().map_err(|error| format!("--http: {error}"))?)
            }
            (None, None) => {
                let usual = usual_addresses(default_data_dir(std::env::vars_os()));
                NodeAddress::first_reachable(&usual).unwrap_or(&usual[0]).clone()
            }
        }))
    }
}

impl LocalNode {
    pub(crate) fn ask<T: DeserializeOwned>(&self, request: &ClusterRequest) -> Result<T, RequestError> {
        self.0.request(CLUSTER_PATH, request)
    }
}

/// The words of the node, without the HTTP around them.
pub(crate) fn failure(error: RequestError) -> Failure {
    match error {
        RequestError::Refused { status, reason, .. } if status.starts_with("409") => Failure::new(reason),
        RequestError::Refused { address, reason, .. } if reason.is_empty() => {
            Failure::new(format!("the node at {address} doesn't know this command: upgrade it"))
        }
        error => Failure::new(error.to_string()),
    }
}

/// Where a node is if no flag says so.
pub fn usual_addresses(data_dir: PathBuf) -> [NodeAddress; 2] {
    [NodeAddress::DataDir(data_dir), NodeAddress::Http(HostPort::new("127.0.0.1", 9644))]
}

/// The data directory of a server without `--data-dir` and without a configuration file.
pub fn default_data_dir(environment: impl IntoIterator<Item = (OsString, OsString)>) -> PathBuf {
    let mut set: HashMap<_, _> = environment.into_iter().filter(|(_, value)| !value.is_empty()).collect();
    // In the image, it may be a volume that was mounted for Kafka.
    if set.contains_key(OsStr::new(IMAGE_DATA_DIR))
        && let Ok(config) = Gathered::read(set.clone(), None).resolve()
    {
        return config.data_dir;
    }
    let found = ["HELIX_DATA_DIR", IMAGE_DATA_DIR].into_iter().find_map(|name| set.remove(OsStr::new(name)));
    found.map_or_else(|| "./helix-data".into(), PathBuf::from)
}
