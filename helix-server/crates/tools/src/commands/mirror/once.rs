//! Decides when `mirror run --once` ends.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::Instant;

use super::summary::reasons;
use crate::client::topics::TopicPartition;
use crate::commands::failure::Failure;
use crate::mirror::survey::{Line, State, Survey};

/// How long an error may last while nothing is copied. It covers an election.
const PATIENCE: Duration = Duration::from_secs(15);
/// The same without an error: a quota may hold the copier up.
const SILENT_PATIENCE: Duration = Duration::from_secs(120);

pub(super) struct Once {
    /// The first start and stable end that the source has shown for each partition.
    goals: BTreeMap<TopicPartition, (i64, i64)>,
    /// The offsets to those goals, and since when.
    left: (i64, Instant),
}

impl Once {
    pub(super) fn new() -> Self {
        Self { goals: BTreeMap::new(), left: (-1, Instant::now()) }
    }

    /// The outcome, once there is one.
    pub(super) fn judge(
        &mut self,
        survey: &Survey,
        errors: &BTreeSet<String>,
    ) -> Option<Result<(), Failure>> {
        let (mut left, mut is_done) = (0_i64, errors.is_empty());
        for (partition, line) in survey.iter().filter(|(_, line)| line.state != State::Promoted) {
            let Line { source: Some(source), start: Some(start), end: Some(end), .. } = *line else {
                is_done = false;
                continue;
            };
            let (goal_start, goal_end) =
                *self.goals.entry(partition.clone()).or_insert((source.start, source.stable_end));
            left = left.saturating_add((goal_end - end).max(0));
            is_done &= line.has_begun
                && line.state != State::Stopped
                && (line.state == State::Blocked || (start >= goal_start && end >= goal_end));
        }
        if left != self.left.0 {
            self.left = (left, Instant::now());
        }
        let mut troubles = reasons(survey, |line| line.state == State::Stopped);
        troubles.extend(errors.iter().cloned());
        match self.left.1.elapsed() {
            _ if is_done => Some(Ok(())),
            idle if idle > PATIENCE && !troubles.is_empty() => {
                Some(Failure::because("not everything was copied", &troubles))
            }
            idle if idle > SILENT_PATIENCE => {
                Some(Err(Failure::new("nothing is being copied: see `helix-server mirror status`")))
            }
            _ => None,
        }
    }
}
