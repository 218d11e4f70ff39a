//! Every order of loads, stores and a reset, with calls that are late, repeated or lost.

use std::collections::HashSet;

use super::progress::{Owned, Owner, Progress};

/// The second window is a successor on the same node.
const EPOCHS: [i32; 3] = [1, 1, 2];

/// The bits of `end` stand for the records that are done.
#[derive(Clone, Default, PartialEq, Eq, Hash)]
struct State {
    stored: Owned,
    windows: [Option<Owned>; 3],
    /// By window, all stores that it has sent.
    sent: [Vec<Owned>; 3],
    /// The acknowledgements that have succeeded since the reset.
    confirmed: i64,
}

impl State {
    fn steps(&self, window: usize) -> Vec<Self> {
        let mut all = Vec::new();
        let mut step = |change: &dyn Fn(&mut Self)| {
            let mut next = self.clone();
            change(&mut next);
            all.push(next);
        };
        if let Ok(loaded) = self.stored.clone().load(EPOCHS[window]) {
            step(&|next| {
                next.stored = loaded.clone();
                next.windows[window].get_or_insert(loaded.clone());
            });
        }
        let lasts = window > 0 || self.windows[1].is_none();
        if let Some(own) = self.sent[window]
            .last()
            .or(self.windows[window].as_ref())
            .filter(|_| lasts && self.sent[window].len() < 2)
        {
            let record = 2 * window + self.sent[window].len();
            let owner = Owner { sequence: record as u64 + 1, ..own.owner };
            step(&|next| {
                next.sent[window].push(Owned {
                    owner,
                    progress: Progress { end: own.progress.end | 1 << record, ..Progress::default() },
                    partitions: 0,
                });
            });
        }
        for call in &self.sent[window] {
            let Ok(stored) = self.stored.store(call.owner, call.progress.clone()) else { continue };
            assert_eq!(stored.owner.generation, self.stored.owner.generation, "a reset is undone");
            step(&|next| {
                (next.stored, next.confirmed) =
                    (stored.clone(), self.confirmed | if lasts { stored.progress.end } else { 0 });
            });
        }
        if self.stored.owner.generation == 0 {
            step(&|next| {
                (next.stored, next.confirmed) =
                    (Owned { owner: Owner { generation: 1, ..Owner::default() }, ..Owned::default() }, 0);
            });
        }
        all
    }
}

#[test]
fn a_confirmed_acknowledgement_stays_until_a_reset() {
    let (mut seen, mut left) = (HashSet::new(), vec![State::default()]);
    while let Some(state) = left.pop() {
        assert_eq!(state.confirmed & !state.stored.progress.end, 0, "a record returns");
        left.extend(
            (0..EPOCHS.len()).flat_map(|window| state.steps(window)).filter(|next| seen.insert(next.clone())),
        );
    }
    assert!(seen.iter().any(|it| it.confirmed == 0b11_1111));
}
