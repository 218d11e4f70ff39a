//! The reasons why one schema can't read what another has written, and the limits of the search for them.

use std::fmt::Display;

use helix_platform::cpu_time::CpuDeadline;

use super::source::SchemaError;

const MAX_REASONS: usize = 10;
const MAX_STEPS: usize = 1_000_000;
const UNTIMED_STEPS: usize = 1000;
const MAX_DEPTH: usize = 128;
/// So many bytes of names or values cost as much as a step.
const STEP_BYTES: usize = 64;

/// Whether the reader can read, if that can be decided.
pub(crate) type Verdict = Result<bool, SchemaError>;

#[derive(Default)]
pub struct Findings {
    pub reasons: Vec<String>,
    pub steps: usize,
    depth: usize,
    deadline: CpuDeadline,
    /// When the clock was last read.
    timed_steps: usize,
}

impl Findings {
    pub fn until(deadline: CpuDeadline) -> Self {
        Self { deadline, ..Self::default() }
    }

    pub(crate) fn check_time(&mut self) -> Result<(), SchemaError> {
        self.timed_steps = self.steps;
        if self.deadline.has_passed() {
            return Err(SchemaError::new(
                "comparing it takes too long: simplify it, or use a level that is NONE or not transitive",
            ));
        }
        Ok(())
    }

    pub(super) fn step(&mut self, bytes: usize) -> Result<(), SchemaError> {
        self.steps += 1 + bytes / STEP_BYTES;
        if self.steps > self.timed_steps + UNTIMED_STEPS {
            self.check_time()?;
        }
        if self.steps > MAX_STEPS || self.depth > MAX_DEPTH {
            return Err(SchemaError::new("it is too complex to compare: simplify it, or use the level NONE"));
        }
        Ok(())
    }

    pub(super) fn descend(&mut self) -> Result<(), SchemaError> {
        self.depth += 1;
        self.step(0)
    }

    pub(super) fn ascend(&mut self) {
        self.depth -= 1;
    }

    /// Notes the reason unless the condition holds. Returns the condition.
    pub(super) fn need(&mut self, holds: bool, place: impl Display, reason: impl Display) -> bool {
        if !holds && self.reasons.len() < MAX_REASONS {
            let text = format!("{place}: {reason}");
            self.steps += text.len() / STEP_BYTES;
            let text = format!("{text:.400}");
            if !self.reasons.contains(&text) {
                self.reasons.push(text);
            }
        }
        holds
    }
}
