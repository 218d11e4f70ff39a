//! Finds duplicates in a request. Each API handles them differently, but none may compare every name with all
//! others: a request can hold a million names.

use std::collections::HashMap;
use std::hash::Hash;

use kafka_protocol::ResponseError;

use crate::handlers::response::errors::ApiError;

/// How a key occurs at one position of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Occurrence {
    /// The key occurs only here.
    Unique,
    /// The key occurs here first, and again later.
    First,
    /// The key has occurred before.
    Repeated,
}

impl Occurrence {
    /// Whether the key occurs elsewhere too.
    pub(crate) fn is_duplicated(self) -> bool {
        self != Self::Unique
    }
}

/// The error for a topic that a request may name only once.
pub(crate) fn duplicate_topic() -> ApiError {
    ApiError::new(ResponseError::InvalidRequest, "the request names this topic more than once")
}

/// Returns for each key how it occurs at its position.
pub(crate) fn occurrences<K: Hash + Eq>(keys: impl IntoIterator<Item = K>) -> Vec<Occurrence> {
    let firsts = first_occurrences(keys);
    let mut found = vec![Occurrence::Unique; firsts.len()];
    for (place, first) in firsts.into_iter().enumerate() {
        if first != place {
            found[first] = Occurrence::First;
            found[place] = Occurrence::Repeated;
        }
    }
    found
}

/// Returns for each key the position of its first occurrence.
pub(crate) fn first_occurrences<K: Hash + Eq>(keys: impl IntoIterator<Item = K>) -> Vec<usize> {
    let mut places = HashMap::new();
    keys.into_iter().enumerate().map(|(place, key)| *places.entry(key).or_insert(place)).collect()
}

#[cfg(test)]
mod tests {
    use super::Occurrence::{First, Repeated, Unique};
    use super::*;

    #[test]
    fn unique_first_and_repeated_keys_are_distinguished() {
        assert_eq!(occurrences(["a", "b", "a", "c", "a"]), [First, Unique, Repeated, Unique, Repeated]);
        assert_eq!(occurrences::<&str>([]), []);
        assert_eq!(first_occurrences(["a", "b", "a", "c", "b"]), [0, 1, 0, 3, 1]);
        assert!(First.is_duplicated() && Repeated.is_duplicated() && !Unique.is_duplicated());
    }

    #[test]
    fn a_million_names_are_checked_in_linear_time() {
        // Comparing each name with all others would take 10^12 comparisons, and the test would not end.
        let count = 1_000_000_u32;
        let found = occurrences((0..count).chain(0..count));
        assert!(found[..count as usize].iter().all(|occurrence| *occurrence == First));
        assert!(found[count as usize..].iter().all(|occurrence| *occurrence == Repeated));
    }
}
