//! `transactions abort`.

use clap::{ArgGroup, Args};
use helix_broker::coordinator::transactions::fate::Fate;
use helix_platform::ops::reports::transactions::{abort_by_id, commit_in_partition, shell_word};
use kafka_protocol::ResponseError;

use super::hanging;
use crate::client::cluster::Cluster;
use crate::client::open_transactions::Open;
use crate::client::topics::TopicPartition;
use crate::client::transactions::{COMMITTED, OPEN_STATES, Transaction};
use crate::commands::failure::Failure;
use crate::commands::input::confirm::Confirmation;
use crate::commands::output::{Change, Output};

#[derive(Debug, PartialEq, Eq, Args)]
#[command(group = ArgGroup::new("transaction").args(["id", "topic"]).required(true))]
pub(super) struct AbortArgs {
    /// The transactional id. Its producer is fenced, and must be started again
    #[arg(conflicts_with_all = ["partition", "start_offset", "force"])]
    id: Option<String>,
    /// The topic in which a transaction hangs, as `transactions list` shows it
    #[arg(long, requires_all = ["partition", "start_offset"])]
    topic: Option<String>,
    /// Its partition
    #[arg(long, short, value_name = "N")]
    partition: Option<i32>,
    /// The offset of its first record
    #[arg(long, value_name = "N")]
    start_offset: Option<i64>,
    /// Abort even if coordinators are unavailable. If one has committed the transaction, other partitions
    /// keep their part of it
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    confirmation: Confirmation,
}

impl AbortArgs {
    pub(super) async fn run(&self, cluster: &mut Cluster, output: &mut Output) -> Result<(), Failure> {
        let change = match (&self.id, self.topic.clone().zip(self.partition).zip(self.start_offset)) {
            (Some(id), _) => by_id(cluster, id, output.is_json(), self.confirmation).await?,
            (None, Some((partition, start_offset))) => {
                self.in_partition(cluster, &partition, start_offset).await?
            }
            (None, None) => {
                return Err(Failure::new("give an id, or --topic, --partition and --start-offset"));
            }
        };
        Ok(output.changes(&[change])?)
    }

    async fn in_partition(
        &self,
        cluster: &mut Cluster,
        partition: &TopicPartition,
        start_offset: i64,
    ) -> Result<Change, Failure> {
        let (name, open) =
            (hanging::name(partition), &hanging::find(cluster, partition, start_offset).await?);
        let warning = self.check_coordinators(cluster, open).await?;
        let producer = open.producer_id;
        self.confirmation
            .ask(&format!("This discards the open records of producer {producer} in {name}.{warning}"))?;
        cluster.write_marker(open, false).await.map_err(|error| match error.kafka_error() {
            Some(ResponseError::InvalidTxnState) => Failure::new(format!(
                "{name}: the transaction has just ended, or is younger than transaction.max.timeout.ms, so a \
                 coordinator may still end it. Find producer {} with `helix-server transactions list`, and \
                 abort it by its id. If it has none, try again after that time",
                open.producer_id
            )),
            _ => error.into(),
        })?;
        hanging::check_ended(cluster, open).await?;
        Ok(Change { name, text: format!("transaction of producer {} aborted", open.producer_id) })
    }

    /// A marker in one partition would tear a transaction apart that its coordinator still commits. Returns a
    /// warning, which may be empty.
    async fn check_coordinators(&self, cluster: &mut Cluster, open: &Open) -> Result<&'static str, Failure> {
        if open.fate == Some(Fate::Committed) {
            let command = commit_in_partition(&open.partition.0, open.partition.1, open.start_offset);
            return Err(Failure::new(format!(
                "the transaction was committed, and only this partition lacks its marker. To end it: {command}"
            )));
        }
        let topics = cluster.all_topics().await?;
        let states = [&OPEN_STATES[..], &[COMMITTED]].concat();
        let (mut known, errors) = cluster.transactions(&states, &topics).await;
        let may_be_committed = open.fate.map_or_else(
            || known.iter().any(|one| one.has_committed(open.producer_id)),
            |fate| fate == Fate::MayBeCommitted,
        );
        known.retain(Transaction::is_open);
        if let Some(owner) = known.iter().find(|one| one.will_end(open.producer_id, &open.partition)) {
            return Err(Failure::new(format!(
                "the transaction does not hang: its coordinator has it as {}. To abort it in all partitions: {}",
                owner.state,
                abort_by_id(&owner.id)
            )));
        }
        match errors.first().filter(|_| !self.force) {
            None if may_be_committed => {
                Ok(" It may have COMMITTED them, and other partitions would then keep their part.")
            }
            None => Ok(""),
            Some(error) => Err(Failure::new(format!(
                "a missing coordinator may still commit the transaction ({error}). Start the nodes that are \
                 down; if they are lost, add --force"
            ))),
        }
    }
}

async fn by_id(
    cluster: &mut Cluster,
    id: &str,
    is_json: bool,
    confirmation: Confirmation,
) -> Result<Change, Failure> {
    let (found, shown) = (cluster.transaction(id).await?, shell_word(id));
    // Fencing would only stop a producer that does no harm.
    if !found.is_open() {
        return Err(Failure::new(format!(
            "{shown} has no open transaction (it is {}). `helix-server transactions list` shows hanging ones",
            found.state
        )));
    }
    if found.state == "PrepareCommit" {
        return Err(Failure::new(format!(
            "the transaction of {shown} is committed, and can't be aborted. It ends once all its partitions \
             have a leader"
        )));
    }
    confirmation.ask(&format!("This discards the open transaction of {shown}, and fences its producer."))?;
    cluster.fence(id).await?;
    // The protocol does not tell whether the producer has committed in the last moment.
    let text = "producer fenced; what it had not committed is aborted".to_owned();
    Ok(Change { name: if is_json { found.id } else { shown }, text })
}
