//! The configuration of a node: its sources, its checks, and the values in force.
//!
//! Settings (the node's identity and addresses) have flags. Properties (its behaviour) are set with `--set`.
//! A configuration file and the environment can contain both. Flags override `--set`, which overrides the
//! environment, which overrides the file.

mod access;
mod address;
pub(crate) mod agreement;
pub mod assignment;
pub mod authorizer;
pub(crate) mod classes;
pub mod compaction;
pub(crate) mod connection_limits;
mod connection_rules;
mod consistency;
pub(crate) mod cordons;
mod credentials;
pub mod describe;
mod dev;
mod dir_lists;
#[cfg(test)]
mod docs;
mod durability;
mod effective;
mod environment;
mod error;
mod file;
mod first_start;
pub mod flush;
mod given;
pub mod group;
mod group_table;
mod host_names;
mod inert;
pub(crate) mod jaas;
pub(crate) mod jaas_users;
mod java_security;
pub(crate) mod kafka_variables;
pub(crate) mod kafka_volume;
pub(crate) mod kept;
pub mod kind;
pub(crate) mod leader_racks;
mod lines;
pub mod listeners;
pub mod live;
mod log_dirs;
pub(crate) mod log_filter;
pub(crate) mod lost_guards;
pub mod memory;
pub mod moves;
mod note;
pub(crate) mod offset_reset;
pub(crate) mod peer_port;
mod primary_dir;
mod properties;
mod properties_file;
mod registry_url;
mod resolve;
mod restricting;
mod restrictions;
mod security;
mod settings;
pub(crate) mod shared;
pub(crate) mod shared_objects;
pub(crate) mod sign_on;
mod sign_on_rules;
pub(crate) mod state_limits;
mod suggest;
pub(crate) mod tier_rules;
pub(crate) mod tiering;
pub mod topic;
mod topic_defaults;
mod topic_table;
mod translate;
pub(crate) mod units;
mod value;

pub use address::{AddressError, HostPort, Peer, parse_peers};
pub use effective::{EffectiveValue, effective};
pub(crate) use environment::IMAGE_DATA_DIR;
pub use error::{ConfigError, ConfigErrors};
pub use given::{Given, Source, parse_assignment};
pub use note::Note;
pub use properties::{BrokerConfig, PROPERTIES, Property};
pub(crate) use properties_file::read_properties;
pub use registry_url::RegistryUrl;
pub use resolve::{Gathered, resolve};
pub(crate) use settings::REGISTRY_LISTEN;
pub use settings::{SETTINGS, ServerConfig, Setting};
pub use value::{
    CompressionType, DiskReplacement, GzipLevel, LogFormat, OptionalPath, ReplicaSelector, TimestampType,
    WriteDurability,
};

#[cfg(test)]
mod tests;
