//! `helix-server consume`.

use std::io::{IsTerminal, Write};

use clap::Args;

use super::connection::ConnectionArgs;
use super::failure::Failure;
use super::output::Output;
use super::position::{Position, limits};
use super::progress::Progress;
use super::record_format::{Field, write_fields};
use crate::client::consumer::Consumer;
use crate::client::offsets::{Isolation, LATEST, Offsets};
use crate::partition::batch::export;

/// The arguments of `consume`.
#[derive(Debug, PartialEq, Eq, Args)]
pub struct ConsumeArgs {
    #[command(flatten)]
    connection: ConnectionArgs,
    /// The topic
    topic: String,
    /// Where to begin: beginning, end, an offset, -N for the last N offsets of each partition, or a time
    /// (2026-03-01T12:00:00Z, or 90m for 90 minutes ago) [default: beginning; with --follow: end]
    #[arg(long, value_name = "WHERE", allow_hyphen_values = true)]
    from: Option<Position>,
    /// Wait for new records instead of stopping at the end
    #[arg(long, short)]
    follow: bool,
    /// Stop after this many records
    #[arg(long, short = 'n', value_name = "N")]
    count: Option<u64>,
    /// Only this partition; can be repeated
    #[arg(long, short, value_name = "N")]
    partition: Vec<i32>,
    /// What to print of each record, separated by tabs. With --json, records have all fields
    #[arg(long, value_name = "FIELD,...", value_enum, value_delimiter = ',', default_value = "value")]
    print: Vec<Field>,
    /// What to print for a key or a value that is missing, and not just empty
    #[arg(long, value_name = "TEXT", default_value = "", hide_default_value = true)]
    null: String,
    /// Also print the records of aborted and open transactions
    #[arg(long)]
    uncommitted: bool,
}

impl ConsumeArgs {
    pub(super) async fn run(&self) -> Result<(), Failure> {
        if self.from == Some(Position::End) && !self.follow {
            return Err(Failure::new("there is nothing after the end yet: --follow waits for new records"));
        }
        let mut cluster = self.connection.connect().await?;
        let partitions = cluster.partitions(&self.topic, &self.partition).await?;
        let isolation = if self.uncommitted { Isolation::Uncommitted } else { Isolation::Committed };
        let (first, mut next) = limits(&mut cluster, &partitions).await?;
        // An open transaction would keep the reader waiting for the end.
        next.extend(cluster.list_offsets(&partitions, LATEST, isolation).await?);
        let usual = if self.follow { Position::End } else { Position::Beginning };
        let from = self.from.unwrap_or(usual);
        let mut consumer =
            Consumer::new(from.offsets(&mut cluster, &partitions, &first, &next).await?, isolation);
        let mut output = Output::new(self.connection.json);
        let mut progress = Progress::new("read", !std::io::stdout().is_terminal());
        let mut left = self.count.unwrap_or(u64::MAX);
        loop {
            if !self.follow {
                leave_ended(&mut consumer, &next);
            }
            if left == 0 || consumer.positions().is_empty() {
                return Ok(());
            }
            for ((_, partition), records) in consumer.poll(&mut cluster).await? {
                let end = next.get(&(self.topic.clone(), partition)).copied().unwrap_or_default();
                let wanted = records.iter().filter(|record| self.follow || record.offset < end);
                for record in wanted.take(usize::try_from(left).unwrap_or(usize::MAX)) {
                    if output.is_json() {
                        writeln!(output.writer(), "{}", export::to_json(&self.topic, partition, record))?;
                    } else {
                        write_fields(output.writer(), &self.print, &self.null, partition, record)?;
                    }
                    left -= 1;
                    progress.add(1);
                }
            }
            output.writer().flush()?;
        }
    }
}

/// Reads no more from partitions that have been read up to where they ended at the start.
fn leave_ended(consumer: &mut Consumer, next: &Offsets) {
    let ended = consumer
        .positions()
        .iter()
        .filter(|(partition, position)| next.get(*partition).is_none_or(|next| *position >= next));
    let ended: Vec<_> = ended.map(|(partition, _)| partition.clone()).collect();
    ended.iter().for_each(|partition| consumer.leave(partition));
}
