//! The result of a check.

use std::fmt;

use serde_json::{Value, json};

/// How bad it is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Verdict {
    Ok,
    /// A node runs, but not as well as it could.
    Warning,
    /// A node can't run, or not for long.
    Problem,
}

impl Verdict {
    const fn word(self) -> &'static str {
        match self {
            Self::Ok => "ok",
            Self::Warning => "warning",
            Self::Problem => "problem",
        }
    }
}

/// What a check has found.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Finding {
    pub(super) verdict: Verdict,
    check: &'static str,
    found: String,
    /// What to change; empty if everything is right.
    advice: String,
}

impl Finding {
    pub(super) fn ok(check: &'static str, found: String) -> Self {
        Self { verdict: Verdict::Ok, check, found, advice: String::new() }
    }

    pub(super) fn warning(check: &'static str, found: String, advice: impl Into<String>) -> Self {
        Self { verdict: Verdict::Warning, check, found, advice: advice.into() }
    }

    pub(super) fn problem(check: &'static str, found: String, advice: impl Into<String>) -> Self {
        Self { verdict: Verdict::Problem, check, found, advice: advice.into() }
    }

    pub(super) fn to_json(&self) -> Value {
        json!({
            "check": self.check,
            "result": self.verdict.word(),
            "found": self.found,
            "advice": self.advice,
        })
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{:8} {}: {}", self.verdict.word(), self.check, self.found)?;
        if self.advice.is_empty() { Ok(()) } else { writeln!(f, "{:8}   {}", "", self.advice) }
    }
}
