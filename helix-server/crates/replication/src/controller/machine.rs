//! The state machine of group 0: applies committed commands to the image and publishes it.

use std::sync::Arc;

use arc_swap::ArcSwap;
use bytes::Bytes;
use helix_platform::levels::SupportedLevels;
use helix_platform::versioned::VersionedError;
use helix_platform::watch;
use helix_raft::{Index, planted};
use parking_lot::Mutex;
use tracing::warn;

use super::commands::{BaseCommand, Command, CommandError, CommandResult};
use super::image::ClusterImage;
use super::image::encoded_parts::EncodedParts;

/// Owned by the shard of group 0, which alone changes the image.
#[derive(Debug)]
pub struct MetadataMachine {
    image: ClusterImage,
    published: Arc<ArcSwap<ClusterImage>>,
    applied: watch::Sender<Index>,
    /// What this release supports.
    supported: SupportedLevels,
    dirty: bool,
    encoded: Mutex<EncodedParts>,
}

impl MetadataMachine {
    /// Creates a state machine that publishes images to `published`, and the index of the last command to
    /// `applied`.
    pub fn new(
        published: Arc<ArcSwap<ClusterImage>>,
        applied: watch::Sender<Index>,
        supported: SupportedLevels,
    ) -> Self {
        Self {
            image: ClusterImage::empty(),
            published,
            applied,
            supported,
            dirty: false,
            encoded: Mutex::default(),
        }
    }

    /// Restores a checkpoint as of `index`.
    ///
    /// # Errors
    /// If the checkpoint cannot be decoded, contradicts itself, or needs a level that this release does not
    /// support.
    pub fn restore(&mut self, index: Index, checkpoint: &[u8]) -> Result<(), VersionedError> {
        self.replace(ClusterImage::decode(checkpoint)?)?;
        self.dirty = true;
        self.publish(index);
        Ok(())
    }

    /// Takes over an image, unless its levels are above those that this release supports.
    fn replace(&mut self, image: ClusterImage) -> Result<(), VersionedError> {
        if let Some((_, level)) = self.supported.unsupported(image.levels()) {
            return Err(VersionedError::Level(level));
        }
        self.image = image;
        Ok(())
    }

    /// The image as a checkpoint, in chunks.
    pub fn checkpoint(&self) -> Vec<Bytes> {
        self.image.encode_with(&mut self.encoded.lock())
    }

    /// The image as of the last applied command.
    pub(crate) fn image(&self) -> &ClusterImage {
        &self.image
    }

    /// Decodes a command before it is appended. Once it is committed, every node has to know it.
    ///
    /// # Errors
    /// If the command needs a level that is not in force. Only the command that raises levels may do that.
    pub(crate) fn admit(&self, command: &[u8]) -> Result<Command, CommandError> {
        let in_force = self.image.levels().helix();
        let above = |needed| CommandError::AboveLevel { needed, in_force };
        let command = match Command::decode(command, self.supported.newest()) {
            Ok(command) => command,
            Err(VersionedError::Level(needed)) => return Err(above(needed)),
            // No release encodes such a command.
            Err(damage) => return Err(CommandError::Undecodable { reason: damage.to_string() }),
        };
        let raises = matches!(command, Command::Base(BaseCommand::SetLevels(_)));
        if command.level() > in_force && !raises { Err(above(command.level())) } else { Ok(command) }
    }

    /// Whether no leader would append this command at the level in force. For the fuzzer.
    #[doc(hidden)]
    pub fn is_above_level(&self, command: &[u8]) -> bool {
        matches!(self.admit(command), Err(CommandError::AboveLevel { .. }))
    }

    /// Applies one committed command. Nothing is visible to readers before [`Self::publish`].
    ///
    /// # Errors
    /// If this release does not know the command, or not its outcome. Skipping it would make this node's image
    /// differ from those of other nodes for good.
    pub fn apply(&mut self, index: Index, command: &[u8]) -> Result<CommandResult, VersionedError> {
        let command = match Command::decode(command, self.supported.newest()) {
            Err(VersionedError::Level(_)) if planted("unknown-command-skipped") => {
                return Ok(Err(CommandError::UnknownTopic));
            }
            decoded => decoded?,
        };
        let result = if matches!(command, Command::Base(BaseCommand::SetLevels(_))) {
            let mut raised = self.image.clone();
            let result = command.apply_to(&mut raised);
            self.replace(raised)?;
            result
        } else {
            command.apply_to(&mut self.image)
        };
        if let Err(refused) = &result {
            warn!(%index, %refused, "refused a metadata command");
        }
        self.dirty = true;
        Ok(result)
    }

    /// An entry of this term has been applied. Each term begins with one that has no command.
    pub(crate) fn note_term(&mut self, term: helix_raft::Term) {
        let before = self.image.recoveries().is_holding();
        self.image.note_term(term.0);
        // Retention must not wait for the next command to learn of a hold.
        self.dirty |= self.image.recoveries().is_holding() != before;
    }

    /// Publishes everything applied up to `index`.
    pub fn publish(&mut self, index: Index) {
        if std::mem::take(&mut self.dirty) {
            self.published.store(Arc::new(self.image.clone()));
        }
        self.applied.send_if_modified(|seen| {
            let moved = *seen < index;
            *seen = (*seen).max(index);
            moved
        });
    }
}

#[cfg(test)]
mod tests {
    use helix_platform::levels::{HELIX_VERSION, Level, Levels};

    use super::*;
    use crate::controller::commands::LevelChange;

    fn machine(newest: Level) -> MetadataMachine {
        MetadataMachine::new(Arc::default(), watch::Sender::new(Index::ZERO), SupportedLevels::up_to(newest))
    }

    fn raise() -> Vec<u8> {
        let levels: Levels = [(HELIX_VERSION, Level::SECOND)].into_iter().collect();
        BaseCommand::SetLevels(LevelChange { levels, voters: vec![] }).encode()
    }

    #[test]
    fn an_unknown_committed_command_is_never_skipped() {
        let mut old = machine(Level::FIRST);
        let before = old.checkpoint().concat();
        let unknown = old.apply(Index(5), &raise()).expect_err("it must stop the node").to_string();
        assert!(unknown.contains("upgrade this node"), "{unknown}");
        assert_eq!(old.checkpoint().concat(), before);
        let mut new = machine(Level::SECOND);
        new.apply(Index(5), &raise()).unwrap().unwrap();
        let unknown = old.restore(Index(5), &new.checkpoint().concat()).unwrap_err().to_string();
        assert!(unknown.contains("upgrade this node"), "{unknown}");
    }

    /// Otherwise a single command would stop every node that doesn't know it.
    #[test]
    fn a_command_above_the_level_in_force_is_refused_before_it_is_appended() {
        let mut leader = machine(Level::SECOND);
        let reserve = BaseCommand::AllocateProducerIds { count: 5 }.encode();
        let mut later = raise();
        later[1] = 3;
        assert!(leader.admit(&reserve).is_ok());
        assert!(matches!(leader.admit(&later), Err(CommandError::AboveLevel { needed: Level(3), .. })));
        let node = crate::controller::nodes::registration::tests::node(1, 100, 1, Level::SECOND).encode();
        assert!(matches!(leader.admit(&node), Err(CommandError::AboveLevel { needed: Level::SECOND, .. })));
        leader.apply(Index(5), &raise()).unwrap().unwrap();
        assert!(leader.admit(&node).is_ok());
    }
}
