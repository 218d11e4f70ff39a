//! `helix-server consume`.

mod decoder;
mod held_back;
mod in_group;
mod in_share_group;
mod printer;
mod reader;

use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use helix_broker::decoding::{Decoding, Decodings};
use helix_platform::config::RegistryUrl;

use self::decoder::Decoder;
use self::printer::Printer;
use self::reader::{Range, Reader};
use super::failure::Failure;
use super::input::connection::ConnectionArgs;
use super::input::position::Position;
use super::input::time;
use super::output::record_format::Field;
use crate::client::groups::share_consumer::ShareConsumer;
use crate::client::records::offsets::{Isolation, Offsets};

/// The arguments of `consume`.
#[derive(Debug, PartialEq, Eq, Args)]
pub struct ConsumeArgs {
    #[command(flatten)]
    connection: ConnectionArgs,
    /// The topics
    #[arg(value_name = "TOPIC", required = true)]
    topics: Vec<String>,
    /// Where to begin: beginning, end, an offset, -N for the last N offsets of each partition, or a time
    /// (2026-03-01T12:00:00Z, or 90m for 90 minutes ago). A time without a zone is in UTC
    /// [default: beginning; with --follow: end]
    #[arg(long, value_name = "WHERE", allow_hyphen_values = true)]
    from: Option<Position>,
    /// Stop in each partition before its first record of this time or later
    #[arg(long = "until", value_name = "TIME", value_parser = time_ms)]
    until_ms: Option<i64>,
    /// Wait for new records instead of stopping at the end
    #[arg(long, short)]
    follow: bool,
    /// Stop after this many records
    #[arg(long, short = 'n', value_name = "N")]
    count: Option<u64>,
    /// Only this partition; can be repeated
    #[arg(long, short, value_name = "N")]
    partition: Vec<i32>,
    /// Read as a member of this group, and commit what is printed. Its offsets override --from
    #[arg(long, short, conflicts_with = "partition", value_parser = NonEmptyStringValueParser::new())]
    group: Option<String>,
    /// Take records from this share group's queue, and accept what is printed. Without --follow, stop when
    /// none has come for two seconds
    #[arg(long, value_name = "GROUP", value_parser = NonEmptyStringValueParser::new())]
    #[arg(conflicts_with_all = ["group", "partition", "from", "until_ms", "uncommitted"])]
    share_group: Option<String>,
    /// What to print of each record, separated by tabs. With --json, records have all fields
    #[arg(long, value_name = "FIELD,...", value_enum, value_delimiter = ',', default_value = "value")]
    print: Vec<Field>,
    /// What to print for a key or a value that is null
    #[arg(long, value_name = "TEXT", default_value = "", hide_default_value = true)]
    null: String,
    /// Also print the records of aborted and open transactions
    #[arg(long)]
    uncommitted: bool,
    /// Decode Avro, Protobuf and JSON Schema with this registry, not the built-in one. USER:PASSWORD comes
    /// from HELIX_SCHEMA_REGISTRY_USER_INFO
    #[arg(long, value_name = "URL")]
    schema_registry: Option<RegistryUrl>,
    /// The context of the schema ids [default: the one whose subject TOPIC-key or TOPIC-value has the id]
    #[arg(long, value_name = "NAME")]
    schema_context: Option<String>,
    /// How to read keys. auto decodes those with a schema, and the internal topics
    #[arg(long, value_name = "HOW", value_enum, default_value = "auto")]
    key_decoder: Decoding,
    /// The same for values
    #[arg(long, value_name = "HOW", value_enum, default_value = "auto")]
    value_decoder: Decoding,
}

fn time_ms(text: &str) -> Result<i64, String> {
    time::parse(text, time::now_ms())
        .ok_or_else(|| time::refusal(text, &format!("write a time: {}", time::FORMATS)))
}

impl ConsumeArgs {
    pub(super) async fn run(&self) -> Result<(), Failure> {
        let range = self.range()?;
        let mut cluster = self.connection.connect().await?;
        let mut partitions = Vec::new();
        for topic in &self.topics {
            partitions.extend(cluster.partitions(topic, &self.partition).await?);
        }
        partitions.sort_unstable();
        partitions.dedup();
        let decoder = Decoder::new(
            Decodings([self.key_decoder, self.value_decoder]),
            Some(self.connection.registry(self.schema_registry.as_ref())?),
        )
        .in_context(self.schema_context.as_deref());
        let printer = Printer::new(self.connection.json, &self.print, &self.null, decoder);
        if let Some(group) = &self.share_group {
            let (consumer, left) = (ShareConsumer::new(group, &self.topics), self.count.unwrap_or(u64::MAX));
            return in_share_group::Member { consumer, printer, left, follows: self.follow }
                .run(&mut cluster, group, &self.topics)
                .await;
        }
        let mut reader = Reader::new(range, self.count, printer);
        if let Some(group) = &self.group {
            return in_group::read(&mut cluster, group, &self.topics, reader).await;
        }
        reader.start(&mut cluster, &partitions, &Offsets::new()).await?;
        while !reader.is_finished() {
            reader.print_more(&mut cluster).await?;
        }
        Ok(())
    }

    fn range(&self) -> Result<Range, Failure> {
        let from = self.from.unwrap_or(if self.follow { Position::End } else { Position::Beginning });
        match (from, self.until_ms) {
            (Position::End, _) if !self.follow => {
                Err(Failure::new("there is nothing after the end yet: --follow waits for new records"))
            }
            (Position::Time(from_ms), Some(until_ms)) if until_ms <= from_ms => {
                Err(Failure::new("--until must be later than --from"))
            }
            _ => {
                let isolation = if self.uncommitted { Isolation::Uncommitted } else { Isolation::Committed };
                Ok(Range { from, until_ms: self.until_ms, follows: self.follow, isolation })
            }
        }
    }
}
