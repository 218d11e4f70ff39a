//! Sorts, and fills B-trees, with little generated code. Use these functions outside hot paths.
//!
//! The standard library compiles a whole sorting algorithm for each call of `sort_by` and each `collect` into
//! a `BTreeMap`, and one for each type of a collected `BTreeSet`.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};

/// Like `collect`, but inserts the items one by one.
pub trait CollectOrdered: Iterator + Sized {
    fn collect_map<K: Ord, V>(self) -> BTreeMap<K, V>
    where
        Self: Iterator<Item = (K, V)>,
    {
        let mut map = BTreeMap::new();
        for (key, value) in self {
            map.insert(key, value);
        }
        map
    }

    fn collect_set(self) -> BTreeSet<Self::Item>
    where
        Self::Item: Ord,
    {
        let mut set = BTreeSet::new();
        for item in self {
            set.insert(item);
        }
        set
    }
}

impl<I: Iterator> CollectOrdered for I {}

/// Stable sorts that share one copy of the algorithm.
pub trait OrderBy<T> {
    /// Like `sort_by`.
    fn order_by(&mut self, compare: impl FnMut(&T, &T) -> Ordering);

    /// Like `sort_by_key`.
    fn order_by_key<K: Ord>(&mut self, mut key: impl FnMut(&T) -> K) {
        self.order_by(|one, other| key(one).cmp(&key(other)));
    }
}

impl<T> OrderBy<T> for [T] {
    fn order_by(&mut self, mut compare: impl FnMut(&T, &T) -> Ordering) {
        let sources = sorted_indexes(self.len(), &mut |one, other| compare(&self[one], &self[other]));
        permute(sources, &mut |one, other| self.swap(one, other));
    }
}

#[inline(never)]
fn sorted_indexes(len: usize, compare: &mut dyn FnMut(usize, usize) -> Ordering) -> Vec<usize> {
    let mut indexes = Vec::from_iter(0..len);
    indexes.sort_by(|one, other| compare(*one, *other));
    indexes
}

/// Moves the item at `sources[index]` to `index`, cycle by cycle.
#[inline(never)]
fn permute(mut sources: Vec<usize>, swap: &mut dyn FnMut(usize, usize)) {
    for start in 0..sources.len() {
        let mut index = start;
        loop {
            let source = std::mem::replace(&mut sources[index], index);
            if source == start {
                break;
            }
            swap(index, source);
            index = source;
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn results_equal_those_of_the_standard_library(
            pairs in prop::collection::vec((0_u8..20, any::<u8>()), 0..100),
        ) {
            prop_assert_eq!(pairs.iter().copied().collect_map(), BTreeMap::from_iter(pairs.clone()));
            prop_assert_eq!(pairs.iter().collect_set(), BTreeSet::from_iter(&pairs));
            let (mut ordered, mut sorted) = (pairs.clone(), pairs);
            ordered.order_by_key(|pair| pair.0);
            sorted.sort_by_key(|pair| pair.0);
            prop_assert_eq!(ordered, sorted);
        }
    }
}
