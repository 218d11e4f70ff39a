//! What it does if nodes have different values of a property. Pure.

use super::value::kind::list;

/// Which of several values is in force.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Rule {
    /// The highest number; a negative one means no limit.
    Highest,
    Lowest,
    /// This word if any node has it, and otherwise the value of most nodes.
    Word(&'static str),
    /// The words that all lists have.
    Common,
    /// The value of most nodes; among equals, that of the lowest id.
    Usual,
    /// Each node uses its own.
    Own,
    /// The same, and new nodes don't inherit it: it is about access, or is needed before the node has joined.
    Compared,
}

pub(super) const DURABILITY: &str = "helix.write.durability";
pub(super) const RETENTION: &str = "log.retention.ms";

/// The properties that nodes should agree on.
pub(super) const SHARED: &[(Rule, &[&str])] = &[
    (
        Rule::Highest,
        &[
            RETENTION,
            "log.retention.bytes",
            "log.cleaner.delete.retention.ms",
            "log.cleaner.min.compaction.lag.ms",
            "log.cleaner.max.compaction.lag.ms",
            "log.cleaner.min.cleanable.ratio",
            "log.roll.ms",
            "min.insync.replicas",
            "message.max.bytes",
            "log.segment.bytes",
            "log.message.timestamp.before.max.ms",
            "log.message.timestamp.after.max.ms",
            "producer.id.expiration.ms",
            "offsets.retention.minutes",
            "transactional.id.expiration.ms",
            "helix.heal.after.ms",
            "transaction.state.log.min.isr",
            "helix.levels.raise.after.ms",
            "group.share.delivery.count.limit",
        ],
    ),
    (Rule::Lowest, &["log.flush.interval.messages", "log.flush.interval.ms"]),
    (Rule::Word("fsync"), &[DURABILITY]),
    (Rule::Word("false"), &["log.cleaner.enable"]),
    (Rule::Word("off"), &["helix.balance"]),
    (Rule::Common, &["log.cleanup.policy"]),
    (
        Rule::Usual,
        &[
            "log.message.timestamp.type",
            "compression.type",
            "compression.gzip.level",
            "compression.zstd.level",
        ],
    ),
    (
        Rule::Own,
        &[
            "num.partitions",
            "default.replication.factor",
            "helix.default.isr.shrink.enable",
            "auto.create.topics.enable",
            "delete.topic.enable",
            "auto.leader.rebalance.enable",
            "replica.lag.time.max.ms",
            "offsets.topic.num.partitions",
            "offsets.topic.replication.factor",
            "offset.metadata.max.bytes",
            "transaction.max.timeout.ms",
            "transaction.state.log.num.partitions",
            "transaction.state.log.replication.factor",
            "group.initial.rebalance.delay.ms",
            "group.min.session.timeout.ms",
            "group.max.session.timeout.ms",
            "group.max.size",
            "group.consumer.session.timeout.ms",
            "group.consumer.heartbeat.interval.ms",
            "group.consumer.assignment.interval.ms",
            "group.consumer.min.session.timeout.ms",
            "group.consumer.max.session.timeout.ms",
            "group.consumer.min.heartbeat.interval.ms",
            "group.consumer.max.heartbeat.interval.ms",
            "group.consumer.max.size",
            "group.consumer.assignors",
            "group.consumer.migration.policy",
            "group.share.session.timeout.ms",
            "group.share.min.session.timeout.ms",
            "group.share.max.session.timeout.ms",
            "group.share.heartbeat.interval.ms",
            "group.share.min.heartbeat.interval.ms",
            "group.share.max.heartbeat.interval.ms",
            "group.share.assignment.interval.ms",
            "group.share.min.assignment.interval.ms",
            "group.share.max.assignment.interval.ms",
            "group.share.record.lock.duration.ms",
            "group.share.min.record.lock.duration.ms",
            "group.share.max.record.lock.duration.ms",
            "group.share.min.delivery.count.limit",
            "group.share.max.delivery.count.limit",
            "group.share.partition.max.record.locks",
            "group.share.min.partition.max.record.locks",
            "group.share.max.partition.max.record.locks",
            "group.share.max.size",
            "group.share.max.share.sessions",
            "errors.deadletterqueue.topic.name.prefix",
        ],
    ),
    (
        Rule::Compared,
        &[
            "super.users",
            "allow.everyone.if.no.acl.found",
            "helix.authorizer.mode",
            "helix.console.oidc.issuer",
            "helix.console.oidc.console.url",
            "helix.console.oidc.client.id",
            "helix.console.oidc.user.claim",
            "helix.console.oidc.groups.claim",
            "helix.console.oidc.allowed.users",
            "helix.console.oidc.allowed.groups",
            "helix.console.oidc.local.users",
            "helix.console.oidc.group.acls",
            "connections.max.reauth.ms",
            "socket.request.max.bytes",
            "replica.selector.class",
            "helix.transactional.ids.max",
            "helix.heartbeat.interval.ms",
            "helix.election.timeout.ms",
        ],
    ),
];

pub(super) fn all() -> impl Iterator<Item = (&'static str, Rule)> {
    SHARED.iter().flat_map(|(rule, names)| names.iter().map(|name| (*name, *rule)))
}

impl Rule {
    /// Whether all nodes use the same value.
    pub(super) const fn binds(self) -> bool {
        !matches!(self, Self::Own | Self::Compared)
    }

    /// The cluster's value. `values` are in the order of their nodes.
    pub(super) fn choose(self, values: &[&str]) -> Option<String> {
        // The bits of positive numbers have their order, and those of negative ones are higher.
        let rank = |value: &&str| value.parse().map_or(0, f64::to_bits);
        let all = values.iter().copied();
        let chosen = match self {
            Self::Highest => all.max_by_key(rank),
            Self::Lowest => all.min_by_key(rank),
            Self::Word(word) if values.contains(&word) => Some(word),
            Self::Common => {
                let mut words = list(values.first()?);
                words.retain(|word| values.iter().all(|value| list(value).contains(word)));
                return Some(words.join(","));
            }
            _ => all.rev().max_by_key(|value| values.iter().filter(|other| *other == value).count()),
        };
        chosen.map(str::to_owned)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::topic::{Effect, defaults};
    use crate::config::{PROPERTIES, live};

    /// How the names begin of properties that concern only a node's own resources, files and pace.
    const LOCAL: &str = "max.connections connections.max.idle log.retention.check log.cleaner.backoff log.cleaner.dedupe \
        log.cleaner.io fetch.max max.incremental offsets.retention.check offsets.commit leader.replication \
        follower.replication helix.compaction helix.coordinator helix.batch helix.memory helix.produce helix.request \
        helix.peer helix.fetch helix.tail helix.shards helix.move helix.leader helix.commit helix.wal helix.disk \
        helix.http helix.console helix.users helix.metrics helix.group helix.transactional.ids.max.bytes \
        helix.transactions.open helix.remote helix.registry helix.share remote.log.manager log.local helix.restored \
        helix.standby helix.stop max.connection.creation connection.failed cordoned helix.log.dirs log.dir.failure replica.alter \
        helix.levels.migrate";
    /// Parts of `log.retention.ms`, and one of the guards.
    const ELSEWHERE: [&str; 3] = ["log.retention.minutes", "log.retention.hours", "authorizer.class.name"];

    #[test]
    fn each_property_is_shared_or_local() {
        let effective = defaults::all()
            .filter(|(_, it)| !matches!(it.effect, Effect::NoEffect(_) | Effect::NoneNeeded(_)));
        for name in PROPERTIES.iter().map(|it| it.name).chain(effective.map(|(name, _)| name)) {
            let is_local = LOCAL.split(' ').chain(ELSEWHERE).any(|start| name.starts_with(start));
            let count = all().filter(|(shared, _)| *shared == name).count();
            let is_of_sign_on = name.starts_with("helix.console.oidc.");
            assert!(count == usize::from(!is_local) || is_of_sign_on && count == 1, "{name}");
        }
        assert!(all().all(|(name, _)| live::is_known(name)));
    }

    #[test]
    fn the_value_that_keeps_more_is_chosen() {
        for (rule, values, chosen) in [
            (Rule::Highest, ["9", "10", "0"], "10"),
            (Rule::Highest, ["9", "-1", "9223372036854775807"], "-1"),
            (Rule::Highest, ["0.5", "0.75", "0.1"], "0.75"),
            (Rule::Lowest, ["10", "1", "9"], "1"),
            (Rule::Word("off"), ["always", "always", "off"], "off"),
            (Rule::Word("off"), ["always", "joined", "joined"], "joined"),
            (Rule::Common, ["compact,delete", "compact", "compact"], "compact"),
            (Rule::Common, ["delete", "compact", "compact"], ""),
            (Rule::Usual, ["zstd", "gzip", "lz4"], "zstd"),
        ] {
            assert_eq!(rule.choose(&values).unwrap(), chosen, "{values:?}");
        }
    }
}
