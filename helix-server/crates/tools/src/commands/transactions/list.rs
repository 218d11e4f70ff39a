//! `transactions list`.

use clap::Args;
use clap::builder::PossibleValuesParser;
use helix_broker::coordinator::transactions::fate::Fate;
use helix_platform::ops::reports::transactions::{abort_in_partition, commit_in_partition, shell_word};
use helix_platform::ordered::OrderBy;
use helix_replication::controller::image::internal_topics::TRANSACTIONS_TOPIC;
use kafka_protocol::ResponseError;
use serde_json::{Value, json};

use crate::client::cluster::Cluster;
use crate::client::error::ClientError;
use crate::client::open_transactions::{Open, Search};
use crate::client::topics::Topic;
use crate::client::transactions::{COMMITTED, OPEN_STATES, Transaction};
use crate::commands::failure::Failure;
use crate::commands::input::time::{self, now_ms, parse_duration};
use crate::commands::output::Output;
use crate::commands::output::table::Table;

/// The state of a transaction that is open in a partition, but not at its coordinator.
const HANGING: &str = "Hanging";
/// The same while coordinators are missing, of which one may have it.
const UNKNOWN: &str = "Unknown";
const STATES: [&str; 8] = [
    "Empty",
    "Ongoing",
    "PrepareCommit",
    "PrepareAbort",
    "PrepareEpochFence",
    "CompleteCommit",
    "CompleteAbort",
    HANGING,
];
const COLUMNS: &[&str] =
    &["transactional_id", "state", "coordinator", "producer_id", "age_seconds", "open_in"];

#[derive(Debug, PartialEq, Eq, Args)]
pub(super) struct ListArgs {
    /// Only these states. A hanging transaction is open in a partition, and its coordinator does not know it
    #[arg(long, value_name = "STATE,...", value_delimiter = ',', ignore_case = true)]
    #[arg(value_parser = PossibleValuesParser::new(STATES))]
    state: Vec<String>,
    /// Only transactions that have been open for this long, such as 30s, 5m or 2h
    #[arg(long = "older-than", value_name = "TIME", value_parser = duration_ms)]
    older_than_ms: Option<i64>,
}

fn duration_ms(text: &str) -> Result<i64, String> {
    parse_duration(text)
        .ok_or_else(|| time::refusal(text, "write a number and ms, s, min, h, d or w, such as 5m"))
}

impl ListArgs {
    pub(super) async fn run(&self, cluster: &mut Cluster, output: &mut Output) -> Result<(), Failure> {
        let topics = cluster.all_topics().await?;
        // Partitions come first: a coordinator knows a transaction from before its first record.
        let is_searched = |topic: &str, _| self.wants(HANGING) && topic != TRANSACTIONS_TOPIC;
        let mut search = cluster.open_transactions(&topics, is_searched).await;
        let (known, errors) = cluster.transactions(&self.states_to_ask(), &topics).await;
        keep_hanging(cluster, &topics, &known, errors.is_empty(), &mut search).await;

        let (mut table, now_ms) = (Table::new(COLUMNS), now_ms());
        let name = |one: &Transaction| if output.is_json() { one.id.clone() } else { shell_word(&one.id) };
        let mut add =
            |of: Option<&Transaction>, state: &str, producer_id: i64, age_ms: Option<i64>, place| {
                let (id, coordinator) = (of.map(name), of.map(|one| one.coordinator));
                let age_seconds = age_ms.map(|age_ms| age_ms / 1000);
                table.row([
                    id.into(),
                    state.into(),
                    coordinator.into(),
                    producer_id.into(),
                    age_seconds.into(),
                    place,
                ]);
            };
        for one in known.iter().filter(|one| self.selects(one, now_ms)) {
            add(Some(one), &one.state, one.producer_id, one.age_ms(now_ms), Value::Null);
        }
        let age_ms = |open: &Open| open.last_written_ms.map(|time_ms| now_ms.saturating_sub(time_ms).max(0));
        search.open.retain(|open| self.is_old_enough(age_ms(open)));
        for open in &search.open {
            let of = known.iter().find(|one| one.producer_id == open.producer_id);
            let state = if errors.is_empty() { HANGING } else { UNKNOWN };
            add(of, state, open.producer_id, age_ms(open), place(open, output.is_json()));
        }
        if !output.is_json() {
            table.drop_last_column_if_empty();
        }
        output.table(&table)?;
        if errors.is_empty() {
            search.open.iter().for_each(|open| eprintln!("{}", advice(open)));
        }
        fail_if_partial(errors.into_iter().chain(search.errors))
    }

    fn wants(&self, state: &str) -> bool {
        self.state.is_empty() || self.state.iter().any(|wanted| wanted.eq_ignore_ascii_case(state))
    }

    /// None stands for all. The search for hanging transactions needs the open and the committed ones.
    fn states_to_ask(&self) -> Vec<&'static str> {
        if self.state.is_empty() && self.older_than_ms.is_none() {
            return Vec::new();
        }
        let is_shown = |state: &str| state != HANGING && self.older_than_ms.is_none() && self.wants(state);
        let is_needed =
            |state: &str| OPEN_STATES.contains(&state) || (state == COMMITTED && self.wants(HANGING));
        STATES.into_iter().filter(|state| is_needed(state) || is_shown(state)).collect()
    }

    fn selects(&self, one: &Transaction, now_ms: i64) -> bool {
        let may_be_old = one.is_open() && self.is_old_enough(one.age_ms(now_ms));
        self.wants(&one.state) && (self.older_than_ms.is_none() || may_be_old)
    }

    /// An unknown age may be any.
    fn is_old_enough(&self, age_ms: Option<i64>) -> bool {
        age_ms.zip(self.older_than_ms).is_none_or(|(age_ms, least_ms)| age_ms >= least_ms)
    }
}

/// Keeps what no coordinator will end. It may just have ended, so its leader is asked again.
async fn keep_hanging(
    cluster: &mut Cluster,
    topics: &[Topic],
    known: &[Transaction],
    has_all_coordinators: bool,
    search: &mut Search,
) {
    let mut ending: Vec<&Transaction> = known.iter().filter(|one| one.is_open()).collect();
    ending.order_by_key(|one| one.producer_id);
    search.open.retain(|open| {
        let at = ending.binary_search_by_key(&open.producer_id, |one| one.producer_id);
        !at.is_ok_and(|at| ending[at].will_end(open.producer_id, &open.partition))
    });
    let is_suspect = |topic: &str, number| {
        search.open.iter().any(|open| open.partition.1 == number && open.partition.0 == topic)
    };
    let again = match has_all_coordinators {
        true => cluster.open_with_fates(topics, is_suspect).await,
        false => cluster.open_transactions(topics, is_suspect).await,
    };
    let still = search.open.iter().filter_map(|open| again.open.iter().find(|still| still.is(open)));
    search.open = still.cloned().collect();
    search.errors.extend(again.errors);
}

fn place(open: &Open, is_json: bool) -> Value {
    let ((topic, partition), start_offset) = (&open.partition, open.start_offset);
    match is_json {
        true => json!({ "topic": topic, "partition": partition, "start_offset": start_offset }),
        false => format!("{topic}-{partition} from offset {start_offset}").into(),
    }
}

/// Names a command only where the coordinators know the outcome.
fn advice(open: &Open) -> String {
    let Open { partition: (topic, partition), start_offset, producer_id, .. } = open;
    let which = format!("the transaction of producer {producer_id} in {topic}-{partition}");
    match open.fate {
        Some(Fate::Committed) => format!(
            "{which} was committed. Helix commits it there within a minute. To do that now: {}",
            commit_in_partition(topic, *partition, *start_offset)
        ),
        Some(Fate::Abandoned) => format!(
            "no coordinator has committed {which}. Helix aborts it within a minute. To do that now: {}",
            abort_in_partition(topic, *partition, *start_offset)
        ),
        Some(Fate::MayBeCommitted) => format!(
            "the coordinators can't tell whether {which} was committed. Helix aborts it after \
             transaction.max.timeout.ms. Commit it only if consumers got its records in other partitions"
        ),
        Some(Fate::Pending) => format!("a coordinator may still end {which}: wait for it"),
        None => format!(
            "the outcome of {which} is unknown, because a node does not respond or runs an earlier release. \
             Try again, or see whether consumers got its records in other partitions"
        ),
    }
}

/// What the user may not see is no failure, as in every list.
fn fail_if_partial(errors: impl Iterator<Item = ClientError>) -> Result<(), Failure> {
    let (denied, errors): (Vec<_>, Vec<_>) =
        errors.partition(|error| error.kafka_error() == Some(ResponseError::TopicAuthorizationFailed));
    if !denied.is_empty() {
        eprintln!("topics that you may not read were not searched for hanging transactions");
    }
    let mut reasons: Vec<String> = errors.iter().map(|error| format!("\n  {error}")).collect();
    reasons.sort_unstable();
    reasons.dedup();
    match reasons.is_empty() {
        true => Ok(()),
        false => Err(Failure::new(format!(
            "the list is partial; start the nodes that are down, or try again:{}",
            reasons.concat()
        ))),
    }
}
