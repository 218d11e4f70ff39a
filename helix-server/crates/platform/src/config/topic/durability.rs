//! The write durability that a node's configuration stands for.

use crate::config::settings::ServerConfig;
use crate::config::value::WriteDurability;

impl ServerConfig {
    /// The mode that the operator has chosen. Without one, only a partition with one replica is synced.
    pub fn named_durability(&self) -> Option<WriteDurability> {
        let is_named = self.provenance.places.contains_key("write-durability");
        (is_named || self.write_durability == WriteDurability::Fsync).then_some(self.write_durability)
    }

    /// The mode in which the node begins. A node without peers begins with `fsync`, so that it trusts its
    /// logs after a power failure. It leaves that mode once a partition needs no sync.
    pub fn initial_durability(&self) -> WriteDurability {
        let default =
            if self.starts_alone() { WriteDurability::Fsync } else { WriteDurability::ReplicationOnly };
        self.named_durability().unwrap_or(default)
    }

    /// Whether the configuration names no other node.
    pub fn starts_alone(&self) -> bool {
        self.peers.len() <= 1 && !self.only_joins
    }
}

#[cfg(test)]
mod tests {
    use super::WriteDurability::{Fsync, ReplicationOnly};
    use crate::config::{Given, resolve};

    #[test]
    fn a_single_node_begins_with_syncs_unless_its_operator_declines() {
        let peers = ("peers", "1@127.0.0.1:1,2@127.0.0.1:2,3@127.0.0.1:3");
        let table = [
            (vec![], None, Fsync),
            (vec![("write-durability", "replication-only")], Some(ReplicationOnly), ReplicationOnly),
            (vec![peers], None, ReplicationOnly),
            (vec![peers, ("write-durability", "fsync")], Some(Fsync), Fsync),
        ];
        for (given, named, initial) in table {
            let config =
                resolve(given.iter().map(|(name, value)| Given::by_set(name, value)).collect()).unwrap();
            assert_eq!(
                (config.named_durability(), config.initial_durability()),
                (named, initial),
                "{given:?}"
            );
        }
    }
}
