//! Limits how many costly questions are in progress, and so their memory.
//!
//! Each kind of question has its own queue, so searches don't delay lists. A user has one place in each queue
//! and waits for that first, so many questions of one user count as one for the others.

use std::sync::Arc;

use helix_platform::budget::{Budget, Pause, Permit};
use helix_platform::places::Places;

use crate::login::viewer::Viewer;

/// Each queue serves one user at a time for so much of `helix.memory.bytes`, within these bounds.
const MEMORY_BYTES_PER_TURN: usize = 512 << 20;
const MIN_TURNS: usize = 2;
const MAX_TURNS: usize = 8;
/// For each turn, answers of this size can be on their way without holding one.
const UNSENT_BYTES_PER_TURN: usize = 12 << 20;

/// A queue for one kind of question.
pub(crate) struct Turns {
    all: Budget,
    unsent: Budget,
    places: Places<String>,
}

/// The right to work on a question, and to hold its answer.
pub(crate) struct Turn {
    permits: Vec<Permit>,
    unsent: Budget,
    _place: Arc<Budget>,
}

impl Turns {
    pub(crate) fn new(memory_bytes: usize) -> Self {
        let turns = (memory_bytes / MEMORY_BYTES_PER_TURN).clamp(MIN_TURNS, MAX_TURNS);
        Self {
            all: Budget::new(turns),
            unsent: Budget::new(turns * UNSENT_BYTES_PER_TURN),
            places: Places::default(),
        }
    }

    pub(crate) fn count(&self) -> usize {
        self.all.limit()
    }

    /// Waits for the user's quota and for a turn.
    pub(super) async fn take(&self, viewer: &Viewer) -> Turn {
        self.take_after(viewer.name(), viewer.wait_for_quota()).await
    }

    /// Waits for a turn. `delay` holds up only this user.
    pub(crate) async fn take_after(&self, user: &str, delay: impl Future<Output = ()>) -> Turn {
        let place = self.places.of(user.to_owned());
        let own = place.acquire(1).await;
        delay.await;
        Turn { permits: vec![self.all.acquire(1).await, own], unsent: self.unsent.clone(), _place: place }
    }

    /// For an answer that needed no turn, if there is memory for it while it is sent.
    pub(super) fn try_hold(&self, answer_bytes: usize) -> Option<Turn> {
        Some(Turn {
            permits: vec![self.unsent.try_acquire(answer_bytes)?],
            unsent: self.unsent.clone(),
            _place: self.places.of(String::new()),
        })
    }
}

impl Turn {
    /// Lets other users begin, but no other question of this user.
    pub(super) fn keep_place(&mut self) {
        self.permits.drain(..self.permits.len() - 1);
    }

    /// Lets the next question begin, if there is memory for this answer while it is sent.
    pub(super) fn keep_only(&mut self, answer_bytes: usize) {
        if let Some(memory) = self.unsent.try_acquire(answer_bytes) {
            self.permits = vec![memory];
        }
    }

    /// Ends the turn once another question waits for what it holds.
    pub(super) async fn give_way(self) {
        let mut pauses: Vec<Pause> = self.permits.iter().map(|permit| permit.budget().pause()).collect();
        Pause::release_requested(&mut pauses).await;
        drop(self);
    }
}

#[cfg(test)]
mod tests {
    use futures_util::poll;

    use super::*;

    #[tokio::test]
    async fn a_kept_place_holds_up_only_its_user() {
        let turns = Turns::new(0);
        let take = |user| Box::pin(turns.take_after(user, async {}));
        let mut held = [take("alice").await, take("bob").await];
        held.iter_mut().for_each(Turn::keep_place);
        assert!(poll!(take("alice")).is_pending() && poll!(take("carol")).is_ready());
    }

    #[tokio::test]
    async fn many_questions_of_one_user_take_one_turn() {
        let turns = Turns::new(0);
        let take = |user| Box::pin(turns.take_after(user, async {}));
        let (first, mut second, mut carol) = (take("alice").await, take("alice"), take("carol"));
        assert!(poll!(&mut second).is_pending());
        let bob = poll!(take("bob"));
        assert!(bob.is_ready() && poll!(&mut carol).is_pending());
        drop(first);
        assert!(poll!(&mut second).is_pending() && poll!(&mut carol).is_ready());
    }
}
