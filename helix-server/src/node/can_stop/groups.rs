//! Lists the groups that an answer names.

use std::fmt;

/// How many groups an answer names for each effect.
const MAX_NAMES: usize = 10;

/// A list of groups that stays short however many there are.
#[derive(Debug, Default)]
pub(super) struct Groups {
    first: Vec<String>,
    more: usize,
}

impl Groups {
    pub(super) fn add(&mut self, name: impl FnOnce() -> String) {
        if self.first.len() < MAX_NAMES { self.first.push(name()) } else { self.more += 1 }
    }

    /// The list after a text that says what they have in common; `None` if it is empty.
    pub(super) fn after(&self, text: &str) -> Option<String> {
        (!self.first.is_empty()).then(|| format!("{text}: {self}"))
    }
}

impl fmt::Display for Groups {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.first.join(", "))?;
        if self.more > 0 { write!(f, " and {} more", self.more) } else { Ok(()) }
    }
}

#[test]
fn long_lists_are_cut() {
    let mut groups = Groups::default();
    assert_eq!(groups.after("lost"), None);
    (0..2).for_each(|number| groups.add(|| format!("t-{number}")));
    assert_eq!(groups.after("lost").unwrap(), "lost: t-0, t-1");
    (2..10_000).for_each(|number| groups.add(|| format!("t-{number}")));
    assert_eq!(groups.to_string(), "t-0, t-1, t-2, t-3, t-4, t-5, t-6, t-7, t-8, t-9 and 9990 more");
}
