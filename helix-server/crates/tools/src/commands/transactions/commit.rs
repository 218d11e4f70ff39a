//! `transactions commit`.

use clap::Args;
use kafka_protocol::ResponseError;

use super::hanging;
use crate::client::cluster::Cluster;
use crate::commands::failure::Failure;
use crate::commands::input::confirm::Confirmation;
use crate::commands::output::{Change, Output};

#[derive(Debug, PartialEq, Eq, Args)]
pub(super) struct CommitArgs {
    /// The topic in which a transaction hangs, as `transactions list` shows it
    #[arg(long)]
    topic: String,
    /// Its partition
    #[arg(long, short, value_name = "N")]
    partition: i32,
    /// The offset of its first record
    #[arg(long, value_name = "N")]
    start_offset: i64,
    #[command(flatten)]
    confirmation: Confirmation,
}

impl CommitArgs {
    pub(super) async fn run(&self, cluster: &mut Cluster, output: &mut Output) -> Result<(), Failure> {
        let partition = (self.topic.clone(), self.partition);
        let open = hanging::find(cluster, &partition, self.start_offset).await?;
        let (name, producer) = (hanging::name(&partition), open.producer_id);
        self.confirmation
            .ask(&format!("This lets consumers read the open records of producer {producer} in {name}."))?;
        cluster.write_marker(&open, true).await.map_err(|error| match error.kafka_error() {
            Some(ResponseError::InvalidTxnState) => Failure::new(format!(
                "{name}: no coordinator confirms that producer {producer} has committed this transaction. \
                 See `helix-server transactions list`"
            )),
            _ => error.into(),
        })?;
        hanging::check_ended(cluster, &open).await?;
        Ok(output
            .changes(&[Change { name, text: format!("transaction of producer {producer} committed") }])?)
    }
}
