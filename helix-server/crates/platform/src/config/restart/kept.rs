//! Keeps a value of the last start if the absence of its line would delete stored records. Pure.
//!
//! A node registers a kept value like one that it was given. So the nodes of every release obey it, and it
//! outlasts restarts and the disk, at any feature level that stores the settings of nodes.

use std::collections::BTreeMap;

use super::lines::{self, KEEPING, Lines};
use crate::config::agreement::{self, Declared, NodeSettings};
use crate::config::settings::ServerConfig;
use crate::config::shared::{self, Rule};
use crate::ids::NodeId;

/// Among the registered values: the names of those that are kept.
const KEPT: &str = "kept";

impl Declared {
    /// What a node declares that had the `earlier` settings. A value that `is_altered` through the API has
    /// been named.
    pub fn after(config: &ServerConfig, earlier: &NodeSettings, is_altered: impl Fn(&str) -> bool) -> Self {
        let mut declared = Self::of(config);
        for name in KEEPING.into_iter().filter(|name| !is_altered(name)) {
            let lines = Lines::of(config, name);
            // An inherited value lasts by itself, until the node declares one.
            let inherited =
                || Some(&earlier.inherited.as_ref()?.get(name).filter(|_| lines.in_force().is_some())?.0);
            let Some(before) = earlier.declared.values.get(name).or_else(inherited) else { continue };
            if !lines.names_value(&earlier.declared.compared)
                && keeps_more(name, before, &agreement::get(&config.broker, name))
            {
                declared.values.insert(name.to_owned(), before.clone());
                declared.compared.entry(KEPT.to_owned()).or_default().extend([name, "\n"]);
                lines.set_aside(&mut declared.compared);
            }
        }
        declared
    }

    /// What a blank disk declares until it has the metadata. A fallback such as `log.retention.hours` waits,
    /// because it would end the value that the disk inherits from its predecessor.
    pub fn of_blank_disk(config: &ServerConfig) -> Self {
        let mut declared = Self::of(config);
        for lines in KEEPING.map(|name| Lines::of(config, name)).iter().filter(|it| it.is_fallback()) {
            declared.values.remove(&lines.name);
            lines.set_aside(&mut declared.compared);
        }
        declared
    }

    /// The kept values, by name.
    pub fn kept(&self) -> impl Iterator<Item = (&str, &str)> {
        let names = self.compared.get(KEPT).into_iter().flat_map(|names| names.lines());
        names.filter_map(|name| Some((name, self.values.get(name)?.as_str())))
    }

    /// Whether the metadata may change what the node declares.
    pub(crate) fn may_change(&self) -> bool {
        self.compared.contains_key(KEPT) || lines::has_overridden(&self.compared)
    }
}

impl NodeSettings {
    /// The values that only stay because a line is missing: the kept ones, and those of the node's former
    /// disk.
    pub fn unnamed(&self, node: NodeId) -> BTreeMap<&str, &str> {
        let defaults = crate::config::properties::BrokerConfig::default();
        let of_former_disk = self.inherited.iter().flatten().filter(|(name, (value, origin))| {
            *origin == node
                && KEEPING.contains(&name.as_str())
                && keeps_more(name, value, &agreement::get(&defaults, name))
        });
        let mut all = BTreeMap::new();
        all.extend(of_former_disk.map(|(name, (value, _))| (name.as_str(), value.as_str())));
        all.extend(self.declared.kept());
        all
    }
}

/// Whether the value `before` may keep records that the value `now` deletes.
fn keeps_more(name: &str, before: &str, now: &str) -> bool {
    let rule = shared::all().find(|(it, _)| *it == name).map(|(_, rule)| rule);
    match rule {
        _ if before == now => false,
        Some(rule @ (Rule::Highest | Rule::Word(_))) => {
            rule.choose(&[now, before]).is_some_and(|it| it == before)
        }
        // Any change of a cleanup policy may: without compaction, a limit on size deletes a key's last value.
        _ => true,
    }
}

/// What to tell the operator of a kept value.
pub fn advice(name: &str) -> String {
    format!(
        "Another value may delete stored data. Restore the line, or set {name} to the value that you want. A \
         line that was overridden before doesn't count"
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::sources::given::Source;
    use crate::config::{Given, parse_assignment, resolve};

    /// A line that begins with `file:` stands in a file, and any other is a flag.
    fn config(lines: &str) -> ServerConfig {
        let given = |line: &str| match line.strip_prefix("file:") {
            Some(line) => Given { source: Source::File, ..parse_assignment(line).unwrap() },
            None => parse_assignment(line).unwrap(),
        };
        resolve(lines.split_whitespace().map(given).collect()).unwrap()
    }

    fn restart(earlier: Declared, lines: &str) -> Declared {
        Declared::after(&config(lines), &NodeSettings { declared: earlier, inherited: None }, |_| false)
    }

    fn shown(declared: &Declared) -> String {
        Vec::from_iter(declared.kept().map(|(name, value)| format!("{name}={value}"))).join(" ")
    }

    /// What a node keeps after these starts.
    fn kept_after(starts: &[&str]) -> String {
        shown(&starts.iter().fold(Declared::default(), |earlier, lines| restart(earlier, lines)))
    }

    #[test]
    fn a_value_that_keeps_more_than_the_default_outlasts_its_line() {
        for line in [
            "log.retention.ms=-1",
            "log.retention.ms=604800001",
            "log.cleanup.policy=compact",
            "log.cleaner.enable=false",
            "log.cleaner.delete.retention.ms=86400001",
            "log.cleaner.min.compaction.lag.ms=1",
            "log.cleaner.min.cleanable.ratio=0.9",
            "log.roll.ms=604800001",
            "log.segment.bytes=2000000000",
            "offsets.retention.minutes=10081",
            "producer.id.expiration.ms=86400001",
            "transactional.id.expiration.ms=604800001",
        ] {
            assert_eq!(kept_after(&[line, line]), "");
            assert_eq!(kept_after(&[line, "", "", "num.partitions=2"]), line);
            assert_eq!(kept_after(&[line, "", line]), "");
        }
        assert_eq!(kept_after(&["log.retention.hours=169", ""]), "log.retention.ms=608400000");
        assert_eq!(kept_after(&["log.retention.minutes=-1", ""]), "log.retention.ms=-1");
    }

    #[test]
    fn a_value_that_keeps_less_ends_with_its_line() {
        let lines = "log.retention.hours=1 log.retention.bytes=5 log.local.retention.ms=5 log.cleanup.policy=delete \
                     log.cleaner.max.compaction.lag.ms=5 log.cleaner.enable=true offsets.retention.minutes=1";
        assert_eq!(restart(Declared::of(&config(lines)), ""), Declared::of(&config("")));
    }

    #[test]
    fn a_new_value_counts_in_any_spelling() {
        for line in ["log.retention.ms=5", "log.retention.minutes=5", "log.retention.hours=168"] {
            assert_eq!(kept_after(&["log.retention.ms=-1", line]), "");
            assert_eq!(kept_after(&["log.retention.ms=-1", "", line]), "");
        }
        let earlier = restart(Declared::of(&config("log.retention.ms=-1")), "");
        let earlier = NodeSettings { declared: earlier, inherited: None };
        assert_eq!(Declared::after(&config(""), &earlier, |_| true), Declared::of(&config("")));
    }

    #[test]
    fn a_line_that_was_overridden_names_nothing() {
        for covered in ["log.retention.hours=168", "file:log.retention.ms=5"] {
            let both = format!("{covered} log.retention.ms=-1");
            assert_eq!(kept_after(&[&both, covered, covered]), "log.retention.ms=-1");
            assert_eq!(kept_after(&[&both, covered, &format!("{covered}0")]), "");
            assert_eq!(kept_after(&[&both, covered, &format!("{covered} log.retention.ms=5")]), "");
        }
    }

    #[test]
    fn after_an_earlier_release_only_the_first_spelling_names_a_shorter_time() {
        let values = [("log.retention.ms".to_owned(), "-1".to_owned())].into();
        let earlier = Declared { values, ..Declared::default() };
        let kept = |lines| shown(&restart(earlier.clone(), lines));
        assert_eq!(["", "log.retention.hours=168"].map(kept), ["log.retention.ms=-1"; 2]);
        assert_eq!(["log.retention.ms=5", "log.retention.hours=-1"].map(kept), [""; 2]);
    }

    #[test]
    fn a_fallback_on_a_blank_disk_ends_no_longer_retention() {
        let config = config("log.retention.hours=168");
        let settled = |of_former_disk: &str| {
            let inherited = [("log.retention.ms".to_owned(), (of_former_disk.to_owned(), NodeId(1)))].into();
            let mut settings = NodeSettings { declared: Declared::default(), inherited: Some(inherited) };
            settings.declare(Declared::of_blank_disk(&config));
            Declared::after(&config, &settings, |_| false)
        };
        assert_eq!(shown(&settled("-1")), "log.retention.ms=-1");
        assert_eq!(settled("5"), Declared::of(&config));
    }
}
