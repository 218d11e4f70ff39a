//! `backup list`.

use helix_platform::store::Store;
use serde_json::{Value, json};

use super::choose::{Chosen, gone};
use crate::backup::catalog::Catalog;
use crate::commands::failure::Failure;
use crate::commands::input::time;
use crate::commands::output::table::Table;
use crate::commands::output::{Output, counted};

pub(super) async fn run(chosen: &Chosen, output: &mut Output) -> Result<(), Failure> {
    let store = Store::open(&chosen.url)?;
    let mut catalog = Catalog::list(&store).await?;
    let manifest = chosen.manifest(&mut catalog).await?;
    let is_shown = |name: &String| chosen.topic.is_empty() || chosen.topic.contains(name);
    let mut table = Table::new(&["topic", "partitions", "offsets", "bytes", "groups", "saved", "state"]);
    for (name, topic) in manifest.topics.iter().filter(|(name, _)| is_shown(name)) {
        let chain = &topic.chain;
        table.row([
            name.as_str().into(),
            chain.parts.len().into(),
            chain.offsets_without_gaps(&manifest.saved_extents(topic)).into(),
            chain.bytes.into(),
            topic.offsets.len().into(),
            chain.saved_ms().map(time::format).into(),
            chain
                .flaw()
                .unwrap_or(if chain.is_held_up() { "up to an open transaction" } else { "whole" })
                .into(),
        ]);
    }
    for it in gone(&catalog, &manifest).into_iter().filter(|it| is_shown(&it.name)) {
        let unknown = std::iter::repeat_n(Value::Null, 4);
        table.row(
            [it.name.as_str().into()]
                .into_iter()
                .chain(unknown)
                .chain([time::format(it.time_ms).into(), "deleted".into()]),
        );
    }
    let [oldest, shown] = [catalog.oldest().await?.time_ms, manifest.time_ms].map(time::format);
    let (cluster, access, rounds) = (&manifest.cluster_id, &manifest.access, catalog.rounds.len());
    let users = access.users.values().filter(|credentials| !credentials.is_empty()).count();
    let (acls, quotas) = (access.acls.iter().flatten().count(), access.quotas.len());
    if output.is_json() {
        return Ok(output.json(&json!({
            "cluster_id": cluster, "rounds": rounds, "oldest": oldest, "time": shown,
            "users": users, "acls": acls, "quotas": quotas, "topics": table.to_json(),
        }))?);
    }
    output.text(&format!(
        "Cluster {cluster}: {} since {oldest}.\nThat of {shown} has {}, {} and {}.\n\n",
        counted(rounds, "round"),
        counted(users, "user"),
        counted(acls, "ACL"),
        counted(quotas, "quota")
    ))?;
    Ok(output.table(&table)?)
}
