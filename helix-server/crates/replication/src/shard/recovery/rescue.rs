//! Saves the records that a replica is about to give up in a file, and marks its log as suspect.

use std::sync::Arc;
use std::time::Duration;

use helix_platform::durable::state::suspect::SuspectLogUpdate;
use helix_raft::{GroupId, Index};
use tracing::warn;

use super::diverged_file::DivergedFile;
use crate::shard::context::ShardContext;
use crate::shard::mailbox::{DamageMessage, MoveMessage, ShardMessage};

/// The pause after a file could not be written.
const RETRY_PAUSE: Duration = Duration::from_secs(30);

/// Saves the records that a shard's replicas give up.
#[derive(Default)]
pub(crate) struct Rescue {
    /// One replica writes at a time.
    turn: Arc<tokio::sync::Mutex<()>>,
}

impl Rescue {
    /// Sends `done` to the shard once the file is written.
    pub(crate) fn keep(&self, context: &ShardContext, group: GroupId, file: DivergedFile, done: MoveMessage) {
        let (file, turn) = (Arc::new(file), Arc::clone(&self.turn));
        let (env, shards) = (context.env.clone(), context.shards.clone());
        context.env.spawn(async move {
            loop {
                let (file, turn) = (Arc::clone(&file), turn.lock().await);
                if env.spawn_blocking(move || file.write()).await.unwrap_or(false) {
                    return shards.send(group, ShardMessage::Move(done));
                }
                drop(turn);
                tokio::time::sleep(RETRY_PAUSE).await;
            }
        });
    }

    /// Prepares to drop a damaged log, or its part `after` an entry. What may be the only copy goes to a
    /// file.
    pub(crate) fn give_up(
        &self,
        context: &ShardContext,
        group: GroupId,
        after: Option<Index>,
        may_be_lone: bool,
    ) {
        if !may_be_lone {
            return mark_suspect(context, group);
        }
        let mut file = diverged_file(context, group);
        file.replica.after = after.map(|it| helix_wal::LogIndex(it.0));
        self.keep(context, group, file, MoveMessage::KeptBeforeReset(group));
    }
}

pub(crate) fn diverged_file(context: &ShardContext, group: GroupId) -> DivergedFile {
    let wal = context.dir(group).wal.clone();
    let mut file = DivergedFile::new(
        group,
        wal,
        &context.image.load(),
        &context.config.get(),
        Arc::clone(&context.directory),
    );
    file.replica.view = context.partitions.get(group);
    file
}

/// Records in the node's state file that the log of a group is suspect. `MarkedRecovering` follows
/// once that is durable.
pub(crate) fn mark_suspect(context: &ShardContext, group: GroupId) {
    let shards = context.shards.clone();
    let recorded =
        Box::new(move || shards.send(group, ShardMessage::Damage(group, DamageMessage::MarkedRecovering)));
    if context.findings.send(SuspectLogUpdate::Suspect { group, recorded }).is_err() {
        warn!(%group, "the node is stopping; the replica opens at its next start");
    }
}
