//! Reads the passwords in a node's configuration: those of its stores, and those of PLAIN users. They are no
//! properties of `BrokerConfig`, so nothing that describes a configuration can show them.

use std::collections::{BTreeMap, BTreeSet};

use super::jaas_users::{self, JaasUsers};
use super::listeners::ListenerConfig;
use super::security::ListenerProperties;
use crate::config::error::ConfigError;
use crate::config::sources::given::Given;
use crate::security::tls::stores::StorePasswords;

/// Helix's own names among these settings.
pub(crate) const NAMES: [&str; 6] = [
    "helix.http.ssl.key.password",
    "helix.http.ssl.keystore.password",
    "helix.peer.ssl.key.password",
    "helix.peer.ssl.keystore.password",
    "helix.peer.ssl.truststore.password",
    jaas_users::ENABLE,
];

/// The passwords of a node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Credentials {
    /// By the name of the listener.
    pub(crate) of_listeners: BTreeMap<String, StorePasswords>,
    pub(crate) of_peers: StorePasswords,
    pub(crate) of_http: StorePasswords,
    pub jaas_users: JaasUsers,
}

impl Credentials {
    /// Adds the passwords of one listener.
    pub(crate) fn read_listener(
        &mut self,
        listener: &ListenerConfig,
        properties: &mut ListenerProperties<'_>,
    ) -> Result<(), ConfigError> {
        if listener.protocol.has_tls() {
            self.of_listeners.insert(listener.name.clone(), passwords("", |name| properties.find(name)));
        }
        self.jaas_users.read(listener, properties)
    }

    /// Adds the passwords of the stores for other nodes and for HTTP.
    pub(crate) fn read_node(&mut self, given: &[Given], used: &mut BTreeSet<String>) {
        let mut properties = ListenerProperties::new(given, "", used);
        let mut find = |name: &str| NAMES.contains(&name).then(|| properties.find_named(name)).flatten();
        for (prefix, of_store) in [("helix.peer.", &mut self.of_peers), ("helix.http.", &mut self.of_http)] {
            if given.iter().any(|given| given.name == format!("{prefix}ssl.keystore.location")) {
                *of_store = passwords(prefix, &mut find);
            }
        }
    }
}

fn passwords<'a>(prefix: &'static str, mut find: impl FnMut(&str) -> Option<&'a Given>) -> StorePasswords {
    let [key_store, key, trust_store] = ["keystore", "key", "truststore"]
        .map(|kind| find(&format!("{prefix}ssl.{kind}.password")).map(|given| given.value.trim().to_owned()));
    StorePasswords { prefix, key_store, key, trust_store }
}
