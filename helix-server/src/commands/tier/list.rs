//! `tier list`.

use super::catalog::{Chosen, Found};
use crate::commands::failure::Failure;
use crate::commands::output::Output;
use crate::commands::table::Table;
use crate::commands::time;
use crate::store::Store;

pub(super) async fn run(chosen: &Chosen, output: &mut Output) -> Result<(), Failure> {
    let found = chosen.read(&Store::open(&chosen.url)?, |_| true, |_| true).await?;
    if found.is_empty() {
        return Err(format!(
            "{} describes no history: check the URL, and that its cluster has feature level 17",
            chosen.url
        )
        .into());
    }
    Ok(output
        .table(&table(found.iter().map(|it| (it, it.successor.map_or("described", |_| "taken over")))))?)
}

pub(super) fn table<'a>(topics: impl IntoIterator<Item = (&'a Found, &'a str)>) -> Table {
    let mut table =
        Table::new(&["cluster", "topic", "partition", "start", "end", "bytes", "newest", "state"]);
    for (Found { cluster, topic, partitions, .. }, state) in topics {
        for (number, part) in (0..topic.partitions).map(|it| (it, partitions.get(&it))) {
            table.row([
                cluster.to_string().into(),
                topic.name.as_str().into(),
                number.into(),
                part.map(|it| it.start).into(),
                part.map(|it| it.attachment.end()).into(),
                part.map(|it| it.bytes).into(),
                part.and_then(|it| it.newest_ms).map(time::format).into(),
                part.map_or("not described", |_| state).into(),
            ]);
        }
    }
    table
}
