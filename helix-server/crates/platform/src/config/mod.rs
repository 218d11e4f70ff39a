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

pub use self::effective::effective;
pub(crate) use self::error::ConfigError;
pub use self::error::ConfigErrors;
pub(crate) use self::note::Note;
pub use self::properties::BrokerConfig;
pub(crate) use self::properties::{PROPERTIES, Property};
pub use self::settings::{REGISTRY_LISTEN, SETTINGS, ServerConfig};
pub use self::sources::environment::IMAGE_DATA_DIR;
pub use self::sources::given::{Given, parse_assignment};
pub use self::sources::properties_file::read_properties;
pub use self::sources::resolve::{Gathered, resolve};
pub(crate) use self::value::LogFormat;
pub(crate) use self::value::address::AddressError;
pub use self::value::address::{HostPort, Peer};
pub use self::value::registry_url::RegistryUrl;
pub use self::value::{DiskReplacement, ReplicaSelector, WriteDurability};

#[cfg(test)]
mod tests;
