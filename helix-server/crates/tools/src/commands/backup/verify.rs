//! `backup verify`.

use helix_platform::store::Store;

use super::choose::Chosen;
use crate::backup::catalog::Catalog;
use crate::backup::choice::Choice;
use crate::backup::replay::{Pages, ReplayError, replay};
use crate::commands::failure::Failure;
use crate::commands::output::Output;
use crate::commands::output::progress::StatusLine;
use crate::commands::output::table::Table;

pub(super) async fn run(chosen: &Chosen, output: &mut Output) -> Result<(), Failure> {
    let store = Store::open(&chosen.url)?;
    let (_, choices) = chosen.topics(&mut Catalog::list(&store).await?, |_| None).await?;
    let (mut table, mut faults, mut line) =
        (Table::new(&["topic", "bytes", "result"]), Vec::new(), StatusLine::late());
    for (number, Choice { name, topic, .. }) in (1..).zip(&choices) {
        let (chain, mut bytes) = (&topic.chain, 0);
        let count = async |pages: Pages| {
            bytes += pages.iter().map(|(_, batches)| batches.len()).sum::<usize>();
            line.show(&format!(
                "topic {number} of {}, {name}: {} of {} MiB",
                choices.len(),
                bytes >> 20,
                chain.bytes >> 20
            ));
            Ok(())
        };
        let fault = match replay(&store, chain, &vec![0; chain.parts.len()], count).await {
            Err(ReplayError::Interrupted(error)) => {
                return Err(format!(
                    "can't check topic {name}, which may be sound: {error}. Then run this again"
                )
                .into());
            }
            outcome => outcome.err().map(|it| it.to_string()),
        };
        let fault = fault.as_deref().or(chain.flaw());
        faults.extend(fault.map(|fault| format!("{name}: {fault}")));
        table.row([name.as_str().into(), bytes.into(), fault.unwrap_or("sound").into()]);
    }
    drop(line);
    output.table(&table)?;
    let meaning = format!(
        "{} of {} topics can't be restored as they were; restart `backup run` with --full to copy all anew. First",
        faults.len(),
        choices.len()
    );
    Failure::because(&meaning, faults.first())
}
