//! Shows on the terminal how far a long command is.

use std::io::{IsTerminal, Write};
use std::time::Duration;

use tokio::time::Instant;

use super::masked;

const INTERVAL: Duration = Duration::from_millis(500);
const FILE_INTERVAL: Duration = Duration::from_secs(5);

/// Counts records. Shows the count on standard error while that is a terminal.
pub(crate) struct Progress {
    verb: &'static str,
    records: u64,
    next: Option<Instant>,
    is_shown: bool,
}

impl Progress {
    /// `is_wanted` is false if something else is written to the terminal.
    pub(crate) fn new(verb: &'static str, is_wanted: bool) -> Self {
        let is_visible = is_wanted && std::io::stderr().is_terminal();
        Self { verb, records: 0, next: is_visible.then(|| Instant::now() + INTERVAL), is_shown: false }
    }

    /// Counts more records.
    pub(crate) fn add(&mut self, records: usize) {
        self.records += records as u64;
        if self.next.is_some_and(|next| Instant::now() >= next) {
            self.next = Some(Instant::now() + INTERVAL);
            self.is_shown = true;
            // The command goes on without its terminal.
            let _ = write!(std::io::stderr(), "\r{} {} records", self.verb, self.records);
        }
    }

    /// The number of records.
    pub(crate) fn records(&self) -> u64 {
        self.records
    }
}

impl Drop for Progress {
    /// Removes the line, so that what follows begins at the left.
    fn drop(&mut self) {
        if self.is_shown {
            let _ = write!(std::io::stderr(), "\r\x1b[K");
        }
    }
}

/// A line on standard error that a terminal shows in place. A file gets it at intervals, if it has changed.
pub(crate) struct StatusLine {
    is_terminal: bool,
    shown: String,
    next: Instant,
}

impl StatusLine {
    pub(crate) fn new() -> Self {
        Self { is_terminal: std::io::stderr().is_terminal(), shown: String::new(), next: Instant::now() }
    }

    /// A file gets nothing from short work.
    pub(crate) fn late() -> Self {
        let mut line = Self::new();
        line.next += FILE_INTERVAL;
        line
    }

    pub(crate) fn show(&mut self, text: &str) {
        if text == self.shown || (!self.is_terminal && Instant::now() < self.next) {
            return;
        }
        (self.shown, self.next) = (text.to_owned(), Instant::now() + FILE_INTERVAL);
        // The command goes on without its terminal. A line that wraps could not be replaced.
        let _ = match self.is_terminal {
            true => write!(std::io::stderr(), "\r\x1b[K\x1b[?7l{}\x1b[?7h", masked(text)),
            false => writeln!(std::io::stderr(), "{}", masked(text)),
        };
    }
}

/// Shows a text while long work goes on.
pub(crate) async fn showing<T>(text: impl Fn() -> String, work: impl Future<Output = T>) -> T {
    let (mut line, mut work) = (StatusLine::late(), Box::pin(work));
    loop {
        match tokio::time::timeout(2 * INTERVAL, &mut work).await {
            Ok(outcome) => return outcome,
            Err(_) => line.show(&text()),
        }
    }
}

impl Drop for StatusLine {
    fn drop(&mut self) {
        if self.is_terminal && !self.shown.is_empty() {
            let _ = write!(std::io::stderr(), "\r\x1b[K");
        }
    }
}
