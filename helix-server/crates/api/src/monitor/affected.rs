//! Counts partitions for an alarm or an event, and names the first few.

use std::fmt::Write;

/// How many partitions are named.
const MAX_NAMES: usize = 5;

/// Partitions with the same trouble.
#[derive(Debug, Default)]
pub struct Affected {
    count: usize,
    first: Vec<String>,
}

impl Affected {
    pub const fn count(&self) -> usize {
        self.count
    }

    pub fn add(&mut self, topic: &str, number: usize) {
        self.count += 1;
        if self.first.len() < MAX_NAMES {
            self.first.push(format!("{topic}-{number}"));
        }
    }

    pub fn names(&self) -> String {
        let mut names = self.first.join(", ");
        if self.count > self.first.len() {
            write!(names, " and {} more", self.count - self.first.len())
                .expect("writing to a string does not fail");
        }
        names
    }
}
