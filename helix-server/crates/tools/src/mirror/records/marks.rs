//! How recent a compacted mirror is, and how much of it may be compacted. Pure.

/// An offset, and when it was seen.
#[derive(Debug, Clone, Copy)]
struct Seen {
    offset: i64,
    at_ms: i64,
}

#[derive(Debug, Default)]
pub(crate) struct Marks {
    /// An end of the source that the mirror has yet to reach.
    goal: Option<Seen>,
    /// The mirror has what the source had at this time.
    pub(crate) reached_ms: i64,
    /// An end of the mirror. The source may have ended compaction before it.
    unconfirmed: Option<Seen>,
    pub(crate) compactable_end: i64,
}

impl Marks {
    pub(crate) fn reached_at(reached_ms: i64) -> Self {
        Self { reached_ms, ..Self::default() }
    }

    /// A request from `asked_ms` has shown the end of the source.
    pub(crate) fn note_source(&mut self, source_end: i64, asked_ms: i64, end: i64) {
        self.goal.get_or_insert(Seen { offset: source_end, at_ms: asked_ms });
        if let Some(goal) = self.goal.take_if(|goal| goal.offset <= end) {
            self.reached_ms = goal.at_ms;
        }
    }

    /// The mirror has the settings that the source had at `settings_ms`.
    pub(crate) fn note_settings(&mut self, settings_ms: i64, now_ms: i64, end: i64) {
        if let Some(seen) = self.unconfirmed.take_if(|seen| seen.at_ms < settings_ms) {
            self.compactable_end = seen.offset;
        }
        if end > self.compactable_end {
            self.unconfirmed.get_or_insert(Seen { offset: end, at_ms: now_ms });
        }
    }
}
