//! The configuration of a node: its sources, its checks, and the values in force.
//!
//! Settings (the node's identity and addresses) have flags. Properties (its behaviour) are set with `--set`.
//! A configuration file and the environment can contain both. Flags override `--set`, which overrides the
//! environment, which overrides the file.

pub mod access;
pub mod agreement;
mod consistency;
pub mod describe;
#[cfg(test)]
mod docs;
mod effective;
mod error;
pub mod group;
pub mod live;
pub mod log_dirs;
pub(crate) mod memory;
pub mod moves;
mod note;
mod properties;
pub mod restart;
mod settings;
pub(crate) mod shared;
pub mod sources;
pub mod state_limits;
pub mod topic;
pub mod value;

pub use effective::effective;
pub(crate) use error::ConfigError;
pub use error::ConfigErrors;
pub(crate) use note::Note;
pub use properties::BrokerConfig;
pub(crate) use properties::{PROPERTIES, Property};
pub use settings::REGISTRY_LISTEN;
pub use settings::{SETTINGS, ServerConfig};
pub use sources::environment::IMAGE_DATA_DIR;
pub use sources::given::{Given, parse_assignment};
pub use sources::properties_file::read_properties;
pub use sources::resolve::{Gathered, resolve};
pub(crate) use value::LogFormat;
pub(crate) use value::address::AddressError;
pub use value::address::{HostPort, Peer};
pub use value::registry_url::RegistryUrl;
pub use value::{DiskReplacement, ReplicaSelector, WriteDurability};

#[cfg(test)]
mod tests;
