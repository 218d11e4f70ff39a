//! Checks metadata commands before they are appended, with what only the leader knows.

use helix_platform::config::HostPort;
use helix_platform::entry::EntryTag;
use helix_platform::ids::NodeId;
use helix_platform::levels::{HELIX_VERSION, Level};

use crate::controller::commands::{BaseCommand, ClientListener, Command, CommandError};
use crate::controller::image::ClusterImage;
use crate::controller::levels;
use crate::controller::machine::MetadataMachine;
use crate::controller::nodes::registration::not_supported;
use crate::peers::handshake::hello::Refusal;
use crate::shard::context::ShardContext;

impl ShardContext {
    /// Nodes must know the command, and support the levels that it raises. Also returns the address
    /// that it registers.
    pub(super) fn admit(
        &self,
        metadata: &MetadataMachine,
        command: &[u8],
    ) -> Result<(EntryTag, Option<HostPort>), CommandError> {
        let (command, image) = (metadata.admit(command)?, metadata.image());
        let mut address = None;
        match &command {
            Command::Base(BaseCommand::SetLevels(change)) => {
                let supported_by = |node| self.cluster.supported_by(node);
                levels::admit(image, &levels::nodes(&self.founded, image), &change.levels, supported_by)?;
            }
            Command::Base(BaseCommand::RegisterBroker(new)) => {
                let (name, protocol) = Default::default();
                let listener = ClientListener { name, protocol, host: new.host.clone(), port: new.port };
                address = Some(HostPort::new(&new.host, new.port));
                self.admit_node(image, new.node, &[listener], command.level())?;
            }
            Command::Base(BaseCommand::RegisterNode(new)) | Command::Register(new, _) => {
                address = new.listeners.first().map(|first| HostPort::new(&first.host, first.port));
                self.admit_node(image, new.node, &new.listeners, command.level())?;
            }
            _ => {}
        }
        Ok((if command.level() == Level::FIRST { EntryTag::Metadata } else { EntryTag::Extended }, address))
    }

    fn admit_node(
        &self,
        image: &ClusterImage,
        node: NodeId,
        listeners: &[ClientListener],
        level: Level,
    ) -> Result<(), CommandError> {
        if self.config.started().refuses_new_nodes() && !levels::nodes(&self.founded, image).contains(&node) {
            return Err(CommandError::JoinRefused { node, reason: Refusal::NeedsTls.to_string() });
        }
        // A node without metadata learns the level from this, and registers with its settings.
        if level < Level::HEALING && image.levels().helix() >= Level::HEALING {
            return Err(not_supported(HELIX_VERSION, image.levels().helix(), node));
        }
        // Nodes that have stopped may exchange their addresses.
        let runs = |other: NodeId| {
            let process = self.cluster.process_on(other).unwrap_or((self.me, self.incarnation));
            image
                .broker(other)
                .is_some_and(|registered| (registered.replica, registered.incarnation) == process)
        };
        let taken =
            image.nodes_at(node, listeners).find(|(other, at)| runs(*other) && !image.advertises(node, at));
        taken.map_or(Ok(()), |(other, at)| {
            let address = HostPort::new(&at.host, at.port);
            let reason = format!(
                "node {other} advertises {address} too: give each its own --advertise or advertised.listeners"
            );
            Err(CommandError::JoinRefused { node, reason })
        })
    }
}
