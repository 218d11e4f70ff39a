//! Looks for the objects of a history before it is attached.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::{StreamExt, stream};
use helix_platform::store::Store;
use helix_replication::tier::description::Description;
use helix_replication::tier::object::{self, SEGMENTS};

use super::catalog::AT_ONCE;
use super::found::{Found, Part};
use crate::commands::output::counted;
use crate::commands::output::progress::StatusLine;

/// The objects that a partition lacks.
pub(crate) struct Hole {
    first_name: String,
    count: usize,
    /// The offset after the first of them, and after those that follow it without a gap.
    end: i64,
    /// The partition, if it ends before the first of them.
    before: Part,
}

/// The holes of a topic, by partition.
#[derive(Default)]
pub(crate) struct Holes(BTreeMap<u32, Hole>);

impl Holes {
    /// Says what is missing, if anything is.
    pub(crate) fn text(&self) -> Option<String> {
        let (partition, Hole { first_name, count, before, .. }) = self.0.first_key_value()?;
        let others = match self.0.len() - 1 {
            0 => String::new(),
            more => format!(", and objects of {} are missing too", counted(more, "other partition")),
        };
        Some(format!(
            "partition {partition} lacks {} from offset {} on, such as {first_name}{others}",
            counted(*count, "object"),
            before.attachment.end()
        ))
    }

    /// What the user can do. A partition that ends before its oldest object would be empty.
    pub(crate) fn advice(&self) -> String {
        let Some((partition, hole)) = self.0.iter().find(|(_, hole)| hole.before.bytes == 0) else {
            return "put them back, or add `--holes end` to attach the records before them".to_owned();
        };
        format!(
            "put them back, or add `--holes keep`. Consumers of partition {partition} get past its oldest missing \
             objects after `helix-server topics delete-records TOPIC --partition {partition} --before {}`",
            hole.end
        )
    }

    /// Lets each partition end before its first missing object.
    pub(crate) fn cut(self, found: &mut Found) {
        for (partition, hole) in self.0 {
            found.partitions.entry(partition).and_modify(|part| part.cut(hole.before));
        }
    }
}

/// The holes of each topic, in the same order.
pub(crate) async fn find(store: &Store, topics: &[Found]) -> Result<Vec<Holes>, String> {
    let parts =
        topics.iter().enumerate().flat_map(|(at, it)| it.partitions.iter().map(move |part| (at, part)));
    let (total, mut line) = (parts.clone().count(), StatusLine::late());
    let look = async |(at, (number, part)): (usize, (&u32, &Part))| (at, *number, of_part(store, part).await);
    let mut outcomes = stream::iter(parts).map(look).buffer_unordered(AT_ONCE).enumerate();
    let mut all = Vec::from_iter(topics.iter().map(|_| Holes::default()));
    while let Some((done, (at, number, outcome))) = outcomes.next().await {
        line.show(&format!("looked for the objects of {done} of {}", counted(total, "partition")));
        all[at].0.extend(outcome?.map(|hole| (number, hole)));
    }
    Ok(all)
}

async fn of_part(store: &Store, part: &Part) -> Result<Option<Hole>, String> {
    if part.bytes == 0 {
        return Ok(None);
    }
    let mut stored = BTreeSet::new();
    for folder in part.attachment.folders().filter(|it| !it.is_set_aside()) {
        stored.extend(store.names(&folder.path(SEGMENTS)).await?);
    }
    // The description is read after the listing: a running cluster deletes only what it no longer describes.
    let described = Description::find(store, part.folder).await?;
    let (_, mut history) = described.ok_or("a history has just been deleted or set aside: run this again")?;
    let names =
        history.segments.iter().map_while(|it| Some(object::name(part.attachment.folder_of(it.end)?, it)));
    let mut missing = names.enumerate().filter(|(_, name)| !stored.contains(name));
    let Some((at, first_name)) = missing.next() else { return Ok(None) };
    let later = Vec::from_iter(missing.map(|(at, _)| at));
    let adjacent = later.iter().zip(at + 1..).take_while(|(missing, next)| *missing == next).count();
    let (count, end) = (1 + later.len(), history.segments[at + adjacent].end);
    let mut attachment = part.attachment.clone();
    history.segments.truncate(at);
    attachment.cut_at(history.end());
    Ok(Some(Hole { first_name, count, end, before: Part::of(part.folder, attachment, &history, Vec::new()) }))
}
