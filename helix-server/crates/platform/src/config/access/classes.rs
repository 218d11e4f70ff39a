//! What each dynamic setting means for access, and so who may change it. Pure.

use super::connection_limits::{OVERRIDES, PER_IP, RATE};
use crate::config::live;
use crate::config::topic::tier;

/// A node declares this if it was started with a ban, because a change for all nodes would override that.
pub const HAS_BANS: &str = "has.bans";

/// The class of a dynamic setting of brokers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Class {
    /// `AlterConfigs` on the cluster is enough, as in Kafka.
    Ordinary,
    /// The same, but it protects the node, so only a request that names it changes it.
    Limit,
    /// It decides who gets in or what they may do. So it also needs the right to change ACLs.
    Access,
}

const ACCESS: &[&str] = &[
    "helix.authorizer.mode",
    "errors.deadletterqueue.topic.name.prefix",
    // These two keep a restore or a copier from bringing back deleted users and ACLs.
    tier::RESTORED_FROM,
    tier::STANDBY_OF,
];

const LIMITS: &[&str] = &["max.connections", RATE];

/// Limits too. With a value of 0 they also decide access; see `controller::access::bans`.
pub const OF_ADDRESSES: &[&str] = &[PER_IP, OVERRIDES];

const ORDINARY: &[&str] = &[
    "compression.gzip.level",
    "compression.lz4.level",
    "compression.type",
    "compression.zstd.level",
    "cordoned.log.dirs",
    "follower.replication.throttled.rate",
    "helix.balance",
    "helix.compaction.least.bytes",
    "helix.default.isr.shrink.enable",
    "helix.heal.after.ms",
    "helix.move.bytes.per.second",
    "helix.wal.scrub.interval.ms",
    "leader.replication.throttled.rate",
    "log.cleaner.backoff.ms",
    "log.cleaner.dedupe.buffer.size",
    "log.cleaner.delete.retention.ms",
    "log.cleaner.io.max.bytes.per.second",
    "log.cleaner.max.compaction.lag.ms",
    "log.cleaner.min.cleanable.ratio",
    "log.cleaner.min.compaction.lag.ms",
    "log.cleanup.policy",
    "log.flush.interval.messages",
    "log.flush.interval.ms",
    "log.index.interval.bytes",
    "log.index.size.max.bytes",
    "log.local.retention.bytes",
    "log.local.retention.ms",
    "log.message.timestamp.after.max.ms",
    "log.message.timestamp.before.max.ms",
    "log.message.timestamp.type",
    "log.preallocate",
    "log.retention.bytes",
    "log.retention.ms",
    "log.roll.jitter.ms",
    "log.roll.ms",
    "log.segment.bytes",
    "log.segment.delete.delay.ms",
    "message.max.bytes",
    "min.insync.replicas",
    "producer.id.expiration.ms",
    "remote.log.manager.copy.max.bytes.per.second",
    "replica.alter.log.dirs.io.max.bytes.per.second",
    "unclean.leader.election.enable",
];

/// A setting without a class counts as one that decides access.
pub fn of_broker_setting(name: &str) -> Class {
    listed(name).unwrap_or(Class::Access)
}

fn listed(name: &str) -> Option<Class> {
    match name {
        _ if ACCESS.contains(&name) => Some(Class::Access),
        _ if LIMITS.contains(&name) || OF_ADDRESSES.contains(&name) => Some(Class::Limit),
        // A node ignores a stored setting that it doesn't know or can't alter.
        _ if ORDINARY.contains(&name) || !live::is_alterable(name) || live::is_inert(name) => {
            Some(Class::Ordinary)
        }
        _ => None,
    }
}

/// Whether this value refuses some address. Metadata commands depend on this, so the rule never changes.
pub fn is_ban(name: &str, value: &str) -> bool {
    let is_zero = |entry: &str| entry.rsplit(':').next().is_some_and(|it| it.trim().parse::<i64>() == Ok(0));
    OF_ADDRESSES.contains(&name) && value.split(',').any(is_zero)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::group::table::GROUP_PROPERTIES;
    use crate::config::topic::TOPIC_PROPERTIES;

    /// The settings of topics and groups for which `AlterConfigs` on the resource is enough.
    const OF_RESOURCES: &str = "cleanup.policy compression.gzip.level compression.lz4.level compression.type \
        compression.zstd.level delete.retention.ms file.delete.delay.ms flush.messages flush.ms \
        follower.replication.throttled.replicas index.interval.bytes leader.replication.throttled.replicas \
        local.retention.bytes local.retention.ms max.compaction.lag.ms max.message.bytes \
        message.downconversion.enable message.format.version message.timestamp.after.max.ms \
        message.timestamp.before.max.ms message.timestamp.difference.max.ms message.timestamp.type \
        min.cleanable.dirty.ratio min.compaction.lag.ms min.insync.replicas preallocate \
        remote.log.copy.disable remote.log.delete.on.disable remote.storage.enable retention.bytes \
        retention.ms segment.bytes segment.index.bytes segment.jitter.ms segment.ms \
        unclean.leader.election.enable helix.write.durability helix.isr.shrink.enable helix.leader.racks \
        helix.replicate.via.store helix.recover.without.history \
        confluent.key.schema.validation confluent.value.schema.validation \
        errors.deadletterqueue.group.enable consumer.assignment.interval.ms consumer.heartbeat.interval.ms \
        consumer.session.timeout.ms share.assignment.interval.ms share.auto.offset.reset \
        share.delivery.count.limit share.heartbeat.interval.ms share.isolation.level \
        share.partition.max.record.locks share.record.lock.duration.ms share.renew.acknowledge.enable \
        share.session.timeout.ms";
    /// Those that decide access. The APIs of mirrors, schemas and dead letters check further rights.
    const WITH_OWN_RIGHTS: &str = "helix.mirror helix.mirror.own.configs helix.mirror.report helix.registry \
        errors.deadletterqueue.topic.name errors.deadletterqueue.copy.record.enable";

    #[test]
    fn each_dynamic_setting_has_a_class() {
        let of_brokers = live::shown().map(live::Shown::name).filter(|name| listed(name).is_none());
        let of_resources =
            TOPIC_PROPERTIES.iter().map(|it| it.name).chain(GROUP_PROPERTIES.iter().map(|it| it.name));
        let classed = Vec::from_iter([OF_RESOURCES, WITH_OWN_RIGHTS].iter().flat_map(|it| it.split(' ')));
        let missing = Vec::from_iter(of_brokers.chain(of_resources.filter(|name| !classed.contains(name))));
        assert!(missing.is_empty(), "decide whether these can open access, and list them: {missing:?}");
        for name in [ACCESS, LIMITS, OF_ADDRESSES, ORDINARY].concat() {
            assert!(live::is_alterable(name), "{name}");
        }
    }

    #[test]
    fn only_a_limit_of_zero_is_a_ban() {
        for (name, value) in [(PER_IP, "0"), (PER_IP, " +00"), (OVERRIDES, "a:5, 192.0.2.7:0")] {
            assert!(is_ban(name, value), "{name}={value}");
        }
        for (name, value) in [(PER_IP, "10"), (OVERRIDES, "192.0.2.0:10"), (OVERRIDES, ""), (RATE, "0")] {
            assert!(!is_ban(name, value), "{name}={value}");
        }
    }
}
