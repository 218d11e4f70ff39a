//! `helix.leader.racks`: the racks in which the leaders of a topic should be. Pure.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::LEADER_RACKS;

/// The best rack comes first. Copies are cheap, because a plan has one for each partition.
#[derive(Debug, Clone, Default)]
pub struct LeaderRacks(Arc<[String]>);

impl LeaderRacks {
    pub fn of(configs: &BTreeMap<String, String>) -> Self {
        configs.get(LEADER_RACKS).map(|text| Self::parse(text)).unwrap_or_default()
    }

    pub fn parse(text: &str) -> Self {
        Self(text.split(',').map(str::trim).filter(|it| !it.is_empty()).map(str::to_owned).collect())
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Lower is better. All racks that are not named share the last rank.
    pub fn rank(&self, rack: Option<&str>) -> usize {
        self.0.iter().position(|it| Some(it.as_str()) == rack).unwrap_or(self.0.len())
    }

    /// The first item in the best rack; `None` if no item is in a named rack.
    pub fn best<'a, T>(&self, items: impl Iterator<Item = (T, Option<&'a str>)>) -> Option<T> {
        if self.is_empty() {
            return None;
        }
        let (item, rack) = items.min_by_key(|(_, rack)| self.rank(*rack))?;
        (self.rank(rack) < self.0.len()).then_some(item)
    }

    /// The rack in which each partition should have a replica: the best of those that have nodes.
    pub fn home<'a>(&self, of_nodes: impl Iterator<Item = Option<&'a str>>) -> Option<&'a str> {
        self.best(of_nodes.map(|rack| (rack, rack)))?
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_replica_in_the_best_named_rack_is_chosen() {
        let racks = [None, Some("c"), Some("b"), Some("a"), Some("a")];
        let best = |text| LeaderRacks::parse(text).best(racks.into_iter().enumerate());
        assert_eq!(["a,b", " b , a", "x,,c"].map(best), [3, 2, 1].map(Some));
        assert_eq!(["x", "", ","].map(best), [None; 3]);
        assert_eq!(LeaderRacks::parse("x,b,a").home(racks.into_iter()), Some("b"));
    }
}
