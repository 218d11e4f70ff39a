//! `tier list`.

use helix_platform::store::Store;

use super::catalog;
use super::choose::Chosen;
use super::found::Found;
use super::succession::Standing;
use crate::commands::failure::Failure;
use crate::commands::input::time;
use crate::commands::output::Output;
use crate::commands::output::table::Table;

pub(super) async fn run(chosen: &Chosen, output: &mut Output) -> Result<(), Failure> {
    let found = chosen.matching(catalog::read(&Store::open(&chosen.url)?, chosen.cluster, None).await?)?;
    if found.is_empty() {
        return Err(format!(
            "{} describes no history: check the URL, and that its cluster has feature level 17",
            chosen.url
        )
        .into());
    }
    Ok(output.table(&table(found.iter().map(|it| (it, state(it)))))?)
}

fn state(found: &Found) -> &'static str {
    match found.standing {
        Standing::Continued(successor) if successor == found.cluster => "attached again",
        Standing::Continued(_) => "taken over",
        Standing::Drill => "drill",
        Standing::Borrowed => "attached without takeover",
        Standing::Current if found.is_set_aside() => "set aside",
        Standing::Current if found.is_hidden => "replaced",
        Standing::Current => "described",
    }
}

pub(super) fn table<'a>(topics: impl IntoIterator<Item = (&'a Found, &'a str)>) -> Table {
    let mut table =
        Table::new(&["cluster", "topic", "partition", "start", "end", "bytes", "newest", "state", "history"]);
    for (found @ Found { cluster, topic, partitions, .. }, state) in topics {
        // JSON numbers are not exact in this range.
        let history = found.is_hidden.then(|| found.number().to_string());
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
                history.clone().into(),
            ]);
        }
    }
    table
}
