//! Gives the mirrors of a restore their records, and then the offsets of their groups.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;

use futures_util::future::join_all;
use tokio::time::Instant;

use crate::backup::choice::Choice;
use crate::backup::fill::Fill;
use crate::backup::offsets::{self, Target};
use crate::commands::progress::showing;
use crate::mirror::site::Site;
use crate::store::Store;

const TOPICS_AT_ONCE: usize = 4;

/// Why topics are not restored, by their names.
pub(super) type Faults = BTreeMap<String, String>;

pub(super) async fn records<'a>(
    site: &Site,
    store: &Store,
    choices: &[&'a Choice],
    faults: &mut Faults,
) -> Vec<Target<'a>> {
    let (waiting, faults, done, begun) =
        (RefCell::new(choices.iter()), RefCell::new(faults), Cell::new(0), Instant::now());
    let next = || waiting.borrow_mut().next().copied();
    let work = async || {
        let (mut site, mut targets) = (site.again(), Vec::new());
        while let Some(choice) = next() {
            let mut fill = Fill::new(&mut site, choice, &done);
            if let Err(error) = fill.run(store).await {
                let advice = format!(
                    "Run this again, or keep what is there with `helix-server mirror promote {} --force`",
                    choice.name
                );
                faults.borrow_mut().insert(choice.name.clone(), format!("{error}. {advice}"));
            }
            targets.push(Target {
                name: &choice.name,
                id: fill.mirror_id,
                saved: &choice.topic,
                ends: fill.ends(),
            });
        }
        targets
    };
    let total: i64 = choices.iter().map(|it| it.topic.chain.offsets()).sum();
    let text = || {
        format!(
            "{} of {total} offsets ({:.0} %) after {} s",
            done.get(),
            100.0 * done.get() as f64 / total.max(1) as f64,
            begun.elapsed().as_secs()
        )
    };
    showing(text, join_all((0..TOPICS_AT_ONCE).map(|_| work()))).await.into_iter().flatten().collect()
}

pub(super) async fn groups(
    site: &mut Site,
    targets: &[Target<'_>],
    faults: &mut Faults,
) -> Result<(), String> {
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    for target in targets {
        target.saved.offsets.keys().for_each(|group| groups.entry(group).or_default().push(target));
    }
    for (group, targets) in &groups {
        let taken = site.insist(async |site| offsets::restore(site, group, targets).await).await;
        for topic in taken.map_err(|error| format!("group {group}: {error}; run this again"))? {
            faults.entry(topic.to_owned()).or_insert(format!("group {group} has committed offsets meanwhile: stop its consumers, run `helix-server groups delete-offsets`, and this again"));
        }
    }
    Ok(())
}
