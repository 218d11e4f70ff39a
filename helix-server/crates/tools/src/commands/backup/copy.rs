//! Gives the mirrors of a restore their records and the offsets of their groups, and finishes each at once.

use std::cell::{Cell, RefCell};

use futures_util::future::join_all;
use helix_platform::store::Store;
use tokio::time::Instant;

use crate::backup::choice::Choice;
use crate::backup::fill::Fill;
use crate::backup::offsets::{self, Target};
use crate::commands::output::counted;
use crate::commands::output::progress::showing;
use crate::mirror::site::Site;

const TOPICS_AT_ONCE: usize = 4;

/// Begins the topics in this order, and returns the outcome of each.
pub(super) async fn topics<'a>(
    site: &Site,
    store: &Store,
    choices: &[&'a Choice],
    finish: &impl AsyncFn(&mut Site, &Choice, &Target<'_>) -> Result<(), String>,
) -> Vec<(&'a Choice, Result<(), String>)> {
    let (waiting, outcomes) = (RefCell::new(choices.iter()), RefCell::new(Vec::new()));
    let (next, done, begun) = (|| waiting.borrow_mut().next().copied(), Cell::new(0), Instant::now());
    let work = async || {
        let mut site = site.again();
        while let Some(choice) = next() {
            let outcome = match fill(&mut site, store, choice, &done).await {
                Ok(target) => finish(&mut site, choice, &target).await,
                Err(fault) => Err(fault),
            };
            outcomes.borrow_mut().push((choice, outcome));
        }
    };
    let total: i64 = choices.iter().map(|it| it.topic.chain.offsets()).sum();
    let text = || {
        let (done, seconds) = (done.get(), begun.elapsed().as_secs());
        let percent = 100.0 * done as f64 / total.max(1) as f64;
        let writable = counted(outcomes.borrow().iter().filter(|it| it.1.is_ok()).count(), "topic");
        format!("{done} of {total} offsets ({percent:.0} %) after {seconds} s; {writable} writable")
    };
    showing(text, join_all((0..TOPICS_AT_ONCE).map(|_| work()))).await;
    outcomes.into_inner()
}

async fn fill<'a>(
    site: &mut Site,
    store: &Store,
    choice: &'a Choice,
    done: &Cell<i64>,
) -> Result<Target<'a>, String> {
    let (mut fill, name) = (Fill::new(site, choice, done), &choice.name);
    let filled = fill.run(store).await.map_err(|error| {
        format!(
            "{error}. Run this again, or keep what is there with `helix-server mirror promote {name} --force`"
        )
    });
    let target = Target { name, id: fill.mirror_id, saved: &choice.topic, ends: fill.ends() };
    // Also a part of a topic gets its offsets, because the operator may promote it.
    filled.and(groups(site, &target).await).map(|()| target)
}

async fn groups(site: &mut Site, target: &Target<'_>) -> Result<(), String> {
    let mut outcome = Ok(());
    for group in target.saved.offsets.keys() {
        let restored = site.insist(async |site| offsets::restore(site, group, target).await).await;
        if !restored.map_err(|error| format!("group {group}: {error}; run this again"))? {
            outcome = Err(format!(
                "group {group} has committed offsets meanwhile: stop its consumers, run \
                 `helix-server groups delete-offsets`, and this again"
            ));
        }
    }
    outcome
}
