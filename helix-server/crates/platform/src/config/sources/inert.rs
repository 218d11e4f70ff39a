//! Properties of Kafka's brokers that have no effect in Helix. They are accepted so that configurations can
//! be copied, and each comes with the reason, which is shown to the operator.

use crate::config::value::kind::ConfigKind::{self, Boolean, Double, Int, List, Long, Short, String};

/// A property of Kafka's brokers that has no effect.
#[derive(Debug)]
pub(crate) struct Inert {
    pub(crate) name: &'static str,
    pub(crate) kind: ConfigKind,
    /// Whether Kafka can alter it while a broker runs.
    pub(crate) dynamic: bool,
}

/// Properties that have no effect for the same reason.
#[derive(Debug)]
pub(crate) struct InertGroup {
    pub(crate) why: &'static str,
    pub(crate) properties: &'static [Inert],
}

const fn fixed(name: &'static str, kind: ConfigKind) -> Inert {
    Inert { name, kind, dynamic: false }
}

const fn alterable(name: &'static str, kind: ConfigKind) -> Inert {
    Inert { name, kind, dynamic: true }
}

/// The property with that name, and why it has no effect.
pub(crate) fn find(name: &str) -> Option<(&'static Inert, &'static str)> {
    all().find(|(inert, _)| inert.name == name)
}

/// All properties, each with the reason.
pub(crate) fn all() -> impl Iterator<Item = (&'static Inert, &'static str)> {
    INERT.iter().flat_map(|group| group.properties.iter().map(|inert| (inert, group.why)))
}

/// Prefixes of properties that belong to other programs or plugins, which share the file.
const OTHERS: &[(&str, &str)] = &[
    ("confluent.", "Confluent's distribution of Kafka"),
    ("config.providers", "Kafka's configuration providers: Helix reads values as they are written"),
    ("cruise.control.", "Cruise Control"),
    ("client.quota.callback.static.", "a plugin for quotas"),
    ("kafka.", "a plugin of Kafka's"),
    ("listener.name.", "a single listener, and Helix has it only for the whole node"),
    ("rlmm.config.", "a plugin for tiered storage"),
    ("rsm.config.", "a plugin for tiered storage: Helix has --remote-store"),
    ("strimzi.", "Strimzi's plugins of Kafka"),
];

/// The owner of a property that is neither Helix's nor Kafka's.
pub(super) fn of_others(name: &str) -> Option<&'static str> {
    OTHERS.iter().find(|(start, _)| name.starts_with(start)).map(|(_, whose)| *whose)
}

/// The properties of Apache Kafka 3.9 to 4.4.
pub(crate) static INERT: &[InertGroup] = &[
    InertGroup {
        why: "Helix chooses its threads by the cores of the machine (`helix.shards`)",
        properties: &[
            alterable("background.threads", Int),
            fixed("group.coordinator.background.threads", Int),
            fixed("group.coordinator.threads", Int),
            alterable("num.io.threads", Int),
            alterable("num.network.threads", Int),
            alterable("num.recovery.threads.per.data.dir", Int),
            fixed("num.replica.alter.log.dirs.threads", Int),
            alterable("num.replica.fetchers", Int),
            fixed("share.coordinator.threads", Int),
        ],
    },
    InertGroup {
        why: "Helix limits the memory for requests in bytes (`helix.request.max.pending.bytes` and similar properties)",
        properties: &[
            fixed("delete.records.purgatory.purge.interval.requests", Int),
            fixed("fetch.purgatory.purge.interval.requests", Int),
            fixed("max.request.partition.size.limit", Int),
            fixed("producer.purgatory.purge.interval.requests", Int),
            fixed("queued.max.request.bytes", Long),
            fixed("queued.max.requests", Int),
            fixed("share.fetch.purgatory.purge.interval.requests", Int),
        ],
    },
    InertGroup {
        why: "the operating system chooses the sizes of socket buffers and queues",
        properties: &[
            fixed("replica.socket.receive.buffer.bytes", Int),
            fixed("socket.listen.backlog.size", Int),
            fixed("socket.receive.buffer.bytes", Int),
            fixed("socket.send.buffer.bytes", Int),
        ],
    },
    InertGroup {
        why: "nodes connect to each other with their own timeouts",
        properties: &[
            fixed("socket.connection.setup.timeout.max.ms", Long),
            fixed("socket.connection.setup.timeout.ms", Long),
        ],
    },
    InertGroup {
        why: "a node compacts one partition for every two cores at a time, and sorts keys instead of keeping a table of them",
        properties: &[
            alterable("log.cleaner.io.buffer.load.factor", Double),
            alterable("log.cleaner.io.buffer.size", Int),
            alterable("log.cleaner.threads", Int),
        ],
    },
    InertGroup {
        why: "followers don't fetch: leaders send them each entry at once",
        properties: &[
            fixed("follower.fetch.last.tiered.offset.enable", Boolean),
            fixed("replica.fetch.backoff.ms", Int),
            fixed("replica.fetch.max.bytes", Int),
            fixed("replica.fetch.min.bytes", Int),
            fixed("replica.fetch.response.max.bytes", Int),
            fixed("replica.fetch.wait.max.ms", Int),
            fixed("replica.high.watermark.checkpoint.interval.ms", Long),
            fixed("replica.socket.timeout.ms", Int),
        ],
    },
    InertGroup {
        why: "it only chooses the primary directory of a new node, if it names one of `log.dirs`",
        properties: &[fixed("metadata.log.dir", String)],
    },
    InertGroup {
        why: "only moves are throttled, by helix.move.bytes.per.second",
        properties: &[
            fixed("alter.log.dirs.replication.quota.window.num", Int),
            fixed("alter.log.dirs.replication.quota.window.size.seconds", Int),
            fixed("replication.quota.window.num", Int),
            fixed("replication.quota.window.size.seconds", Int),
        ],
    },
    InertGroup {
        why: "the cluster's metadata is replicated like any partition, with the same settings (`helix.election.timeout.ms` and similar properties)",
        properties: &[
            fixed("broker.heartbeat.interval.ms", Int),
            fixed("broker.session.timeout.ms", Int),
            fixed("control.plane.listener.name", String),
            fixed("controller.performance.always.log.threshold.ms", Long),
            fixed("controller.performance.sample.period.ms", Long),
            fixed("controller.quorum.append.linger.ms", Int),
            fixed("controller.quorum.auto.join.enable", Boolean),
            fixed("controller.quorum.election.backoff.max.ms", Int),
            fixed("controller.quorum.election.timeout.ms", Int),
            fixed("controller.quorum.fetch.max.bytes", Int),
            fixed("controller.quorum.fetch.snapshot.max.bytes", Int),
            fixed("controller.quorum.fetch.timeout.ms", Int),
            fixed("controller.quorum.request.timeout.ms", Int),
            fixed("controller.quorum.retry.backoff.ms", Int),
            fixed("controller.socket.timeout.ms", Int),
            fixed("early.start.listeners", String),
            fixed("initial.broker.registration.timeout.ms", Int),
            fixed("internal.metadata.delete.delay.millis", Long),
            fixed("internal.metadata.log.segment.bytes", Int),
            fixed("internal.metadata.max.batch.size.in.bytes", Int),
            fixed("internal.metadata.max.fetch.size.in.bytes", Int),
            fixed("metadata.log.max.record.bytes.between.snapshots", Long),
            fixed("metadata.log.max.snapshot.interval.ms", Long),
            fixed("metadata.log.segment.bytes", Int),
            fixed("metadata.log.segment.min.bytes", Int),
            fixed("metadata.log.segment.ms", Long),
            fixed("metadata.max.idle.interval.ms", Int),
            fixed("metadata.max.retention.bytes", Long),
            fixed("metadata.max.retention.ms", Long),
            fixed("remote.log.metadata.custom.metadata.max.bytes", Int),
            fixed("request.timeout.ms", Int),
        ],
    },
    InertGroup {
        why: "each leadership returns by itself, however few are elsewhere (`helix.leader.return.delay.ms`)",
        properties: &[
            fixed("leader.imbalance.check.interval.seconds", Long),
            fixed("leader.imbalance.per.broker.percentage", Int),
        ],
    },
    InertGroup {
        why: "a node that stops always hands over its leaderships, and only replicas that hold every committed record can lead",
        properties: &[
            fixed("controlled.shutdown.enable", Boolean),
            fixed("controlled.shutdown.max.retries", Int),
            fixed("controlled.shutdown.retry.backoff.ms", Long),
            fixed("eligible.leader.replicas.enable", Boolean),
            fixed("unclean.leader.election.interval.ms", Long),
        ],
    },
    InertGroup {
        why: "the coordinators of transactions need no tuning, and always check a producer's first batch",
        properties: &[
            fixed("add.partitions.to.txn.retry.backoff.max.ms", Int),
            fixed("add.partitions.to.txn.retry.backoff.ms", Int),
            fixed("transaction.abort.timed.out.transaction.cleanup.interval.ms", Int),
            alterable("transaction.partition.verification.enable", Boolean),
            fixed("transaction.remove.expired.transaction.cleanup.interval.ms", Int),
            fixed("transaction.state.log.load.buffer.size", Int),
            fixed("transaction.state.log.segment.bytes", Int),
        ],
    },
    InertGroup {
        why: "Helix has fixed limits for the decompressed size of a batch",
        properties: &[fixed("max.decompressed.message.bytes", Int)],
    },
    InertGroup {
        why: "Helix has no two-phase commit",
        properties: &[fixed("transaction.two.phase.commit.enable", Boolean)],
    },
    InertGroup {
        why: "Helix never creates a dead-letter topic",
        properties: &[alterable("errors.deadletterqueue.auto.create.topics.enable", Boolean)],
    },
    InertGroup {
        why: "one coordinator always serves classic, consumer and share groups, and Helix has no streams groups",
        properties: &[
            fixed("group.consumer.assignor.offload.enable", Boolean),
            fixed("group.consumer.max.assignment.interval.ms", Int),
            fixed("group.consumer.min.assignment.interval.ms", Int),
            fixed("group.consumer.regex.refresh.interval.ms", Int),
            fixed("group.coordinator.append.linger.ms", Int),
            fixed("group.coordinator.cached.buffer.max.bytes", Int),
            fixed("group.coordinator.new.enable", Boolean),
            fixed("group.coordinator.rebalance.protocols", List),
            fixed("group.share.assignor.offload.enable", Boolean),
            fixed("group.share.assignors", List),
            fixed("group.share.dlq.manager.class.name", String),
            fixed("group.share.enable", Boolean),
            fixed("group.share.initialize.retry.interval.ms", Int),
            fixed("group.share.max.groups", Short),
            fixed("group.share.persister.class.name", String),
            fixed("group.streams.acceptable.recovery.lag", Long),
            fixed("group.streams.assignment.interval.ms", Int),
            fixed("group.streams.assignor.offload.enable", Boolean),
            fixed("group.streams.assignors", List),
            fixed("group.streams.heartbeat.interval.ms", Int),
            fixed("group.streams.initial.rebalance.delay.ms", Int),
            fixed("group.streams.max.assignment.interval.ms", Int),
            fixed("group.streams.max.heartbeat.interval.ms", Int),
            fixed("group.streams.max.session.timeout.ms", Int),
            fixed("group.streams.max.size", Int),
            fixed("group.streams.max.standby.replicas", Int),
            fixed("group.streams.max.warmup.replicas", Int),
            fixed("group.streams.min.assignment.interval.ms", Int),
            fixed("group.streams.min.heartbeat.interval.ms", Int),
            fixed("group.streams.min.session.timeout.ms", Int),
            fixed("group.streams.min.task.offset.interval.ms", Int),
            fixed("group.streams.num.standby.replicas", Int),
            fixed("group.streams.num.warmup.replicas", Int),
            fixed("group.streams.rack.aware.assignment.tags", List),
            fixed("group.streams.session.timeout.ms", Int),
            fixed("group.streams.task.offset.interval.ms", Int),
            fixed("group.streams.topology.description.plugin.class", String),
            fixed("share.coordinator.append.linger.ms", Int),
            fixed("share.coordinator.cached.buffer.max.bytes", Int),
            fixed("share.coordinator.cold.partition.snapshot.interval.ms", Int),
            fixed("share.coordinator.load.buffer.size", Int),
            fixed("share.coordinator.snapshot.update.records.per.snapshot", Int),
            fixed("share.coordinator.state.topic.compression.codec", Int),
            fixed("share.coordinator.state.topic.min.isr", Short),
            fixed("share.coordinator.state.topic.num.partitions", Int),
            fixed("share.coordinator.state.topic.prune.interval.ms", Int),
            fixed("share.coordinator.state.topic.replication.factor", Short),
            fixed("share.coordinator.state.topic.segment.bytes", Int),
            fixed("share.coordinator.write.timeout.ms", Int),
        ],
    },
    InertGroup {
        why: "`helix.coordinator.log.bytes` limits the log of consumer groups",
        properties: &[
            fixed("offsets.commit.required.acks", Short),
            fixed("offsets.load.buffer.size", Int),
            fixed("offsets.topic.compression.codec", Int),
            fixed("offsets.topic.segment.bytes", Int),
        ],
    },
    InertGroup {
        why: "metrics are served at `/metrics`",
        properties: &[
            fixed("auto.include.jmx.reporter", Boolean),
            fixed("kafka.metrics.polling.interval.secs", Int),
            fixed("kafka.metrics.reporters", List),
            alterable("metric.reporters", List),
            fixed("metrics.num.samples", Int),
            fixed("metrics.recording.level", String),
            fixed("metrics.sample.window.ms", Long),
            fixed("telemetry.max.bytes", Int),
        ],
    },
    InertGroup {
        why: "quotas are set with `kafka-configs`, and count ten seconds",
        properties: &[
            fixed("client.quota.callback.class", String),
            fixed("controller.quota.window.num", Int),
            fixed("controller.quota.window.size.seconds", Int),
            fixed("quota.consumer.default", Long),
            fixed("quota.producer.default", Long),
            fixed("quota.window.num", Int),
            fixed("quota.window.size.seconds", Int),
        ],
    },
    InertGroup {
        why: "tiered storage needs no plugins or thread pools, only `--remote-store`",
        properties: &[
            fixed("log.remote.copy.lag.bytes", Long),
            fixed("log.remote.copy.lag.ms", Long),
            alterable("remote.fetch.max.wait.ms", Int),
            alterable("remote.list.offsets.request.timeout.ms", Long),
            alterable("remote.log.index.file.cache.total.size.bytes", Long),
            fixed("remote.log.index.file.cache.ttl.ms", Long),
            alterable("remote.log.manager.copier.thread.pool.size", Int),
            fixed("remote.log.manager.copy.quota.window.num", Int),
            fixed("remote.log.manager.copy.quota.window.size.seconds", Int),
            alterable("remote.log.manager.expiration.thread.pool.size", Int),
            alterable("remote.log.manager.fetch.max.bytes.per.second", Long),
            fixed("remote.log.manager.fetch.quota.window.num", Int),
            fixed("remote.log.manager.fetch.quota.window.size.seconds", Int),
            fixed("remote.log.manager.follower.thread.pool.size", Int),
            fixed("remote.log.manager.task.interval.ms", Long),
            fixed("remote.log.manager.task.retry.backoff.max.ms", Long),
            fixed("remote.log.manager.task.retry.backoff.ms", Long),
            fixed("remote.log.manager.task.retry.jitter", Double),
            fixed("remote.log.manager.thread.pool.size", Int),
            fixed("remote.log.metadata.manager.class.name", String),
            fixed("remote.log.metadata.manager.class.path", String),
            fixed("remote.log.metadata.manager.impl.prefix", String),
            fixed("remote.log.metadata.manager.listener.name", String),
            fixed("remote.log.reader.max.pending.tasks", Int),
            alterable("remote.log.reader.threads", Int),
            fixed("remote.log.storage.manager.class.name", String),
            fixed("remote.log.storage.manager.class.path", String),
            fixed("remote.log.storage.manager.impl.prefix", String),
            fixed("remote.log.storage.system.enable", Boolean),
        ],
    },
    InertGroup {
        why: "Helix needs no ZooKeeper; the nodes of a cluster are named by `--peers`",
        properties: &[
            fixed("zookeeper.clientCnxnSocket", String),
            fixed("zookeeper.connect", String),
            fixed("zookeeper.connection.timeout.ms", Int),
            fixed("zookeeper.max.in.flight.requests", Int),
            fixed("zookeeper.metadata.migration.enable", Boolean),
            fixed("zookeeper.metadata.migration.min.batch.size", Int),
            fixed("zookeeper.session.timeout.ms", Int),
            fixed("zookeeper.set.acl", Boolean),
            fixed("zookeeper.ssl.cipher.suites", List),
            fixed("zookeeper.ssl.client.enable", Boolean),
            fixed("zookeeper.ssl.crl.enable", Boolean),
            fixed("zookeeper.ssl.enabled.protocols", List),
            fixed("zookeeper.ssl.endpoint.identification.algorithm", String),
            fixed("zookeeper.ssl.keystore.location", String),
            fixed("zookeeper.ssl.keystore.password", String),
            fixed("zookeeper.ssl.keystore.type", String),
            fixed("zookeeper.ssl.ocsp.enable", Boolean),
            fixed("zookeeper.ssl.protocol", String),
            fixed("zookeeper.ssl.truststore.location", String),
            fixed("zookeeper.ssl.truststore.password", String),
            fixed("zookeeper.ssl.truststore.type", String),
        ],
    },
    InertGroup {
        why: "records have a single format, and nodes agree on that of their messages by themselves",
        properties: &[
            fixed("inter.broker.protocol.version", String),
            alterable("log.message.downconversion.enable", Boolean),
            fixed("log.message.format.version", String),
            fixed("unstable.api.versions.enable", Boolean),
            fixed("unstable.feature.versions.enable", Boolean),
        ],
    },
    InertGroup {
        why: "the partitions of a node share one log, which has its own settings (`helix.wal.*`)",
        properties: &[
            fixed("log.flush.offset.checkpoint.interval.ms", Int),
            fixed("log.flush.scheduler.interval.ms", Long),
            fixed("log.flush.start.offset.checkpoint.interval.ms", Int),
            fixed("log.initial.task.delay.ms", Long),
        ],
    },
    InertGroup {
        why: "Helix has nothing that it could change",
        properties: &[
            fixed("broker.id.generation.enable", Boolean),
            fixed("delegation.token.expiry.check.interval.ms", Long),
            fixed("delegation.token.expiry.time.ms", Long),
            fixed("delegation.token.max.lifetime.ms", Long),
            fixed("password.encoder.cipher.algorithm", String),
            fixed("password.encoder.iterations", Int),
            fixed("password.encoder.key.length", Int),
            fixed("password.encoder.keyfactory.algorithm", String),
            fixed("password.encoder.old.secret", String),
            fixed("password.encoder.secret", String),
            fixed("producer.id.expiration.check.interval.ms", Int),
            fixed("reserved.broker.max.id", Int),
            fixed("security.providers", String),
            fixed("server.max.startup.time.ms", Long),
        ],
    },
];
