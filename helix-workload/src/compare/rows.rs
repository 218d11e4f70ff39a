//! The list of all rows.

use super::figures::{
    ALONE_P99_MS, BUDGET_MB, COLD_CPU_PER_GB, COLD_MB_PER_S, CORES, CPU_PER_GB, CPU_PER_MILLION,
    DISK_BOUND_MB, DISK_PER_BYTE, DISK_REQUESTS, ELECTIONS, ENDED_S, FIRST_ACK_S, FLOOR, GROUPS_AGAIN_S,
    GROUPS_CPU_PERCENT, GROUPS_STABLE_S, HOT_CPU_PER_GB, HOT_MB_PER_S, IDLE_CPU_S, IDLE_DISK_MB,
    IDLE_PERCENT, IDS_PER_S, JOINING_CPU_S, KEEPING_FLOOR, KEPT_P99_MS, KIB_PER_PARTITION, LIVE_MB, LOAD_50,
    LONGEST_MS, MB_PER_S, MEMORY_AT_TENTH_MB, MESSAGES_PER_S, MOST_MB_PER_S, MOVED_PER_BYTE, P50_MS, P99_MS,
    P999_MS, PEAK_DISK_MB, PEAK_MB, REQUESTS_PER_S, RESTART_S, SECONDS, STABLE_S, TYPICAL_LONGEST_MS,
    USED_DISK_MB, V1_1, V1_10, V1_100, V2_1, V2_10, V2_100, WRITABLE_S,
};
use super::ladder::{self, AT_20, AT_40};
use super::row::Basis::{self, Kafka, One, Own};
use super::row::Bound::{self, AtLeast, AtMost};
use super::row::{KafkaPart, Row, Target};
use super::{
    rows_backlog, rows_compaction, rows_consumers, rows_coordinator_kill, rows_groups, rows_java,
    rows_kafka_tools, rows_ladder, rows_large_group, rows_latency, rows_load, rows_partitions, rows_read,
    rows_retention, rows_start, rows_storm, rows_transactional_ids, rows_transactions,
};

const LOADS_METHOD: &str = "`flood`: 6 connections, requests of 10 messages of 1 KiB, up to 16 in flight on each; the maximum of each system \
                           is measured first; latency counts from when a request was due";

const fn target(figure: &'static str, basis: Basis, bound: Bound) -> Target {
    Target { figure, basis, bound }
}

const SIX_PRODUCERS_TARGETS: &[Target] = &[
    target(MB_PER_S, Kafka, AtLeast(2.0)),
    target(CPU_PER_GB, Kafka, AtMost(0.3)),
    target(PEAK_MB, Kafka, AtMost(0.5)),
];

const SMALL_BATCHES_METHOD: &str = "`flood` writes 30 MB/s in batches of six messages of 500 bytes; everything is removed from the page \
                                   cache; then one librdkafka consumer reads";

/// All rows, in the order in which they are measured.
pub static ROWS: &[Row] = &[
    Row {
        name: "full",
        title: "a producer at full speed and a consumer",
        method: "both librdkafka; the producer is idempotent, with 10,000 messages in flight and linger 5 ms; MB/s is what the consumer \
                 gets, latency counts from producer to consumer, and CPU time is per GB that goes in or out",
        kafka: KafkaPart::Broker,
        summary: &[MB_PER_S, CPU_PER_GB, P99_MS, PEAK_MB],
        plotted: MB_PER_S,
        targets: &[
            target(MB_PER_S, Kafka, AtLeast(1.6)),
            target(CPU_PER_GB, Kafka, AtMost(0.6)),
            target(P99_MS, Kafka, AtMost(1.0)),
            target(PEAK_MB, Kafka, AtMost(0.5)),
        ],
        measure: rows_consumers::full,
    },
    Row {
        name: "live",
        title: "30 MB/s with keys, read by three consumers",
        method: "librdkafka, linger 5 ms; each consumer reads everything; latency counts from producer to consumer",
        kafka: KafkaPart::Broker,
        summary: &[P99_MS, CORES],
        plotted: P99_MS,
        targets: &[target(P99_MS, Kafka, AtMost(0.2)), target(CORES, Kafka, AtMost(0.5))],
        measure: rows_consumers::live,
    },
    Row {
        name: "quiet",
        title: "1,000 small messages a second and a consumer",
        method: "librdkafka, 200 bytes with keys, linger 0; latency counts from producer to consumer",
        kafka: KafkaPart::Broker,
        summary: &[P99_MS, CORES],
        plotted: P99_MS,
        targets: &[target(P99_MS, Kafka, AtMost(0.2)), target(CORES, Kafka, AtMost(0.35))],
        measure: rows_consumers::quiet,
    },
    Row {
        name: ladder::NAME,
        title: "rising rates, with three brokers on one core",
        method: "the brokers are started on one core, and a librdkafka producer and consumer share another. \
                 Messages have keys; the producer is idempotent, with linger 5 ms and up to 100,000 messages \
                 in flight. Latency counts from when a message was due until the consumer has it. A system \
                 keeps up if 95 % of the offer reaches the consumer. From 40 MB/s on, the ladder ends when \
                 it has fallen behind in two steps in a row. The most MB/s may come from such a step",
        kafka: KafkaPart::Broker,
        summary: &[
            MOST_MB_PER_S,
            AT_20.p50_ms,
            AT_20.p99_ms,
            AT_20.broker_cores,
            AT_40.p50_ms,
            AT_40.p99_ms,
            AT_40.broker_cores,
        ],
        plotted: MOST_MB_PER_S,
        targets: &[target(MOST_MB_PER_S, Kafka, AtLeast(1.5))],
        measure: rows_ladder::ladder,
    },
    Row {
        name: "behind",
        title: "a consumer that has paused catches up",
        method: "a librdkafka consumer stops, `flood` writes 60 MB/s, and the consumer reads that",
        kafka: KafkaPart::Broker,
        summary: &[SECONDS],
        plotted: SECONDS,
        targets: &[target(SECONDS, Kafka, AtMost(1.0))],
        measure: rows_backlog::behind,
    },
    Row {
        name: "behind-warm",
        title: "a consumer that has paused catches up from the page cache",
        method: "as `behind`, which reads from disk, but all files of the brokers are read into the page \
                 cache just before the consumer starts",
        kafka: KafkaPart::Broker,
        summary: &[SECONDS],
        plotted: SECONDS,
        targets: &[],
        measure: rows_backlog::behind_warm,
    },
    Row {
        name: "all-of",
        title: "small batches from disk, all of 100 partitions",
        method: SMALL_BATCHES_METHOD,
        kafka: KafkaPart::Broker,
        summary: &[SECONDS, DISK_REQUESTS],
        plotted: SECONDS,
        targets: &[target(SECONDS, Kafka, AtMost(1.0)), target(DISK_REQUESTS, Kafka, AtMost(1.5))],
        measure: rows_backlog::all_of,
    },
    Row {
        name: "one-of",
        title: "small batches from disk, one of 100 partitions",
        method: SMALL_BATCHES_METHOD,
        kafka: KafkaPart::Broker,
        summary: &[DISK_REQUESTS],
        plotted: SECONDS,
        targets: &[target(DISK_REQUESTS, Kafka, AtMost(10.0))],
        measure: rows_backlog::one_of,
    },
    Row {
        name: "history",
        title: "a long history from disk, one of 1,000 partitions",
        method: "`flood` writes 10 GB at 40 MB/s in batches of 16 kB; after another minute everything is removed from the \
            page cache; then one librdkafka consumer reads",
        kafka: KafkaPart::Broker,
        summary: &[DISK_REQUESTS],
        plotted: SECONDS,
        targets: &[target(DISK_REQUESTS, Kafka, AtMost(3.0))],
        measure: rows_backlog::history,
    },
    Row {
        name: "needle",
        title: "a quiet topic from disk, written beside a busy one",
        method: "`flood` writes 500 messages of 200 bytes a second, and 60 MB/s to another topic; everything is removed from the page \
                 cache; then one librdkafka consumer reads the quiet topic",
        kafka: KafkaPart::Broker,
        summary: &[DISK_REQUESTS],
        plotted: SECONDS,
        targets: &[target(DISK_REQUESTS, Kafka, AtMost(25.0))],
        measure: rows_backlog::needle,
    },
    Row {
        name: "one-producer",
        title: "1 librdkafka producer, 12 partitions",
        method: "throughput profile: 2000 messages of 1 KiB in flight, linger 5 ms; everything that Helix acknowledged is read back",
        kafka: KafkaPart::Broker,
        summary: &[MB_PER_S, CPU_PER_GB],
        plotted: MB_PER_S,
        targets: &[target(MB_PER_S, Kafka, AtLeast(2.0)), target(CPU_PER_GB, Kafka, AtMost(0.3))],
        measure: rows_load::one_producer,
    },
    Row {
        name: "six-producers",
        title: "6 librdkafka producers, 12 partitions",
        method: "all in one process, each with 2000 messages in flight and linger 5 ms; everything that \
                 Helix acknowledged is read back",
        kafka: KafkaPart::Broker,
        summary: &[MB_PER_S, P99_MS, CPU_PER_GB, PEAK_MB],
        plotted: MB_PER_S,
        targets: SIX_PRODUCERS_TARGETS,
        measure: rows_load::six_producers,
    },
    Row {
        name: "java-producers",
        title: "6 Java producers, 12 partitions",
        method: "Apache Kafka's own client, idempotent, each with 2000 messages in flight, linger 5 ms and \
                 batches of up to 256 KiB; measured after the client has written 1.5 GB",
        kafka: KafkaPart::BrokerAndClient,
        summary: &[MB_PER_S, CPU_PER_GB, PEAK_MB],
        plotted: MB_PER_S,
        targets: SIX_PRODUCERS_TARGETS,
        measure: rows_java::java_producers,
    },
    Row {
        name: "kafka-tools",
        title: "Apache Kafka's own performance tools, 100 partitions",
        method: "`ProducerPerformance` writes 2 GB in records of 1,000 bytes at full speed while \
                 `ConsumerPerformance` reads them, both with their default client settings; MB/s and \
                 latency are the producer's; CPU time and disk bytes include the 15 s after the load and \
                 count per byte produced, disk bytes also per replica",
        kafka: KafkaPart::BrokerAndClient,
        summary: &[MB_PER_S, P99_MS, CPU_PER_GB, DISK_PER_BYTE],
        plotted: MB_PER_S,
        targets: &[],
        measure: rows_kafka_tools::kafka_tools,
    },
    Row {
        name: "own-load",
        title: "own load generator, 12 partitions",
        method: "`flood`: 6 connections, 5 requests of 100 messages of 1 KiB in flight on each; both floors are \
                 measured before and after: one overwrites a file in a circle, one keeps what it writes, as a log must",
        kafka: KafkaPart::Broker,
        summary: &[MB_PER_S, P99_MS],
        plotted: MB_PER_S,
        targets: &[
            target(MB_PER_S, Own(FLOOR), AtLeast(0.6)),
            target(MB_PER_S, Own(KEEPING_FLOOR), AtLeast(1.0)),
        ],
        measure: rows_load::own_load,
    },
    Row {
        name: "tls",
        title: "own load generator over TLS, 12 partitions",
        method: "`flood`: 6 connections, 5 requests of 100 messages of 1 KiB in flight on each, with TLS \
                 1.3; nodes talk to each other without it",
        kafka: KafkaPart::Broker,
        summary: &[MB_PER_S, CPU_PER_GB],
        plotted: CPU_PER_GB,
        targets: &[target(CPU_PER_GB, Kafka, AtMost(0.5))],
        measure: rows_load::tls,
    },
    Row {
        name: "stress",
        title: "stress profile: 12 librdkafka producers, 4000 messages in flight each",
        method: "peak memory of a process since the start of the row",
        kafka: KafkaPart::Broker,
        summary: &[MB_PER_S, PEAK_MB],
        plotted: PEAK_MB,
        targets: &[target(PEAK_MB, Kafka, AtMost(0.5)), target(ELECTIONS, One, AtMost(0.0))],
        measure: rows_load::stress,
    },
    Row {
        name: "sustained",
        title: "full load for minutes while retention deletes",
        method: "`flood`: 6 connections, 5 requests of 100 messages of 1 KiB in flight on each; the topic \
                 keeps 50 MB of each partition; retention and reclaiming run every 5 s",
        kafka: KafkaPart::Nothing,
        summary: &[MB_PER_S, P999_MS, LONGEST_MS],
        plotted: P999_MS,
        targets: &[
            target(P999_MS, One, AtMost(60.0)),
            target(LONGEST_MS, One, AtMost(150.0)),
            target(ELECTIONS, One, AtMost(0.0)),
        ],
        measure: rows_retention::sustained,
    },
    Row {
        name: "latency",
        title: "5,000 messages/s, linger 0",
        method: "4 librdkafka producers; latency from handing a message to the client until its acknowledgement",
        kafka: KafkaPart::Broker,
        summary: &[P50_MS, P99_MS],
        plotted: P99_MS,
        targets: &[target(P99_MS, Kafka, AtMost(1.0 / 3.0)), target(P999_MS, Kafka, AtMost(1.0 / 3.0))],
        measure: rows_latency::latency,
    },
    Row {
        name: "fsync",
        title: "fsync mode, 6 librdkafka producers",
        method: "Helix with `--write-durability fsync`, Apache Kafka with `flush.messages=1`; the floor here waits for an \
                 fdatasync on each of three replicas, which covers everything that has arrived by then",
        kafka: KafkaPart::Broker,
        summary: &[MB_PER_S, P99_MS],
        plotted: MB_PER_S,
        targets: &[target(MB_PER_S, Kafka, AtLeast(3.0)), target(MB_PER_S, Own(FLOOR), AtLeast(0.6))],
        measure: rows_load::fsync,
    },
    Row {
        name: "loads",
        title: "latency at 5 %, 50 % and 80 % of the maximum load",
        method: LOADS_METHOD,
        kafka: KafkaPart::Broker,
        summary: &[LOAD_50.p50_ms, LOAD_50.p99_ms],
        plotted: LOAD_50.p99_ms,
        targets: &[],
        measure: rows_latency::loads,
    },
    Row {
        name: "loads-fsync",
        title: "latency at 5 %, 50 % and 80 % of the maximum load, in fsync mode",
        method: LOADS_METHOD,
        kafka: KafkaPart::Broker,
        summary: &[LOAD_50.p50_ms, LOAD_50.p99_ms],
        plotted: LOAD_50.p99_ms,
        targets: &[],
        measure: rows_latency::loads_fsync,
    },
    Row {
        name: "small",
        title: "100-byte messages, 200 connections, linger 0",
        method: "`flood`: one message per request, one request in flight on each connection",
        kafka: KafkaPart::Broker,
        summary: &[REQUESTS_PER_S, P99_MS],
        plotted: REQUESTS_PER_S,
        targets: &[target(REQUESTS_PER_S, Kafka, AtLeast(2.0))],
        measure: rows_load::small,
    },
    Row {
        name: "spread",
        title: "100-byte messages over 1,000 partitions, linger 5 ms",
        method: "`flood`: 6 connections, 5 requests in flight on each; a request has one message for each of 100 partitions",
        kafka: KafkaPart::Broker,
        summary: &[MESSAGES_PER_S, P99_MS],
        plotted: MESSAGES_PER_S,
        targets: &[
            target(MESSAGES_PER_S, One, AtLeast(105_000.0)),
            target(CPU_PER_MILLION, One, AtMost(11.3)),
        ],
        measure: rows_load::spread,
    },
    Row {
        name: "mixed",
        title: "8 MiB messages together with 1 KiB messages",
        method: "`flood`: 200 requests/s of one message of 1 KiB on 4 connections, first alone, then with 6 requests/s of 8 MiB on \
                 2 other connections; latency counts from when a request was due",
        kafka: KafkaPart::Broker,
        summary: &[P99_MS],
        plotted: P99_MS,
        targets: &[target(P99_MS, Own(ALONE_P99_MS), AtMost(3.0))],
        measure: rows_load::mixed,
    },
    Row {
        name: "fetch",
        title: "reading back what was written, 2 librdkafka readers",
        method: "once right after writing, and once after removing everything from the page cache",
        kafka: KafkaPart::Broker,
        summary: &[HOT_MB_PER_S, COLD_MB_PER_S, HOT_CPU_PER_GB, COLD_CPU_PER_GB],
        plotted: HOT_CPU_PER_GB,
        targets: &[target(HOT_CPU_PER_GB, Kafka, AtMost(1.0)), target(COLD_CPU_PER_GB, Kafka, AtMost(0.7))],
        measure: rows_read::fetch,
    },
    Row {
        name: "catching-up",
        title: "catching up from disk while others write",
        method: "200 requests/s of one message of 1 KiB on 4 connections, first alone, then while 2 librdkafka readers read a topic \
                 repeatedly, each time after it was removed from the page cache",
        kafka: KafkaPart::Broker,
        summary: &[COLD_MB_PER_S, P99_MS],
        plotted: P99_MS,
        targets: &[],
        measure: rows_read::catching_up,
    },
    Row {
        name: "consumers",
        title: "50 consumers on one topic",
        method: "50 librdkafka clients at once; each reads the whole topic repeatedly",
        kafka: KafkaPart::Broker,
        summary: &[MB_PER_S, CPU_PER_GB],
        plotted: MB_PER_S,
        targets: &[],
        measure: rows_read::consumers,
    },
    Row {
        name: "slow-consumers",
        title: "consumers that do not read the responses to their requests",
        method: "15 connections, each with 20 fetches of everything whose responses are not read; 200 requests/s of one message of 1 KiB \
                 before and during this, and then 2 librdkafka readers that do read",
        kafka: KafkaPart::Broker,
        summary: &[P99_MS],
        plotted: P99_MS,
        targets: &[],
        measure: rows_read::slow_consumers,
    },
    Row {
        name: "idle",
        title: "10,000 partitions on each of three nodes, idle",
        method: "a restart lasts from the start of the process until `/health/ready` succeeds",
        kafka: KafkaPart::Nothing,
        summary: &[IDLE_PERCENT, KIB_PER_PARTITION, RESTART_S],
        plotted: IDLE_PERCENT,
        targets: &[
            target(IDLE_PERCENT, One, AtMost(5.0)),
            target(KIB_PER_PARTITION, One, AtMost(20.0)),
            target(RESTART_S, One, AtMost(5.0)),
        ],
        measure: rows_partitions::idle,
    },
    Row {
        name: "failover",
        title: "a leader killed with 10,000 partitions",
        method: "kill -9 of one node of three; then a message to every partition, retried until each is acknowledged",
        kafka: KafkaPart::Nothing,
        summary: &[WRITABLE_S],
        plotted: WRITABLE_S,
        targets: &[target(WRITABLE_S, One, AtMost(3.0))],
        measure: rows_partitions::failover,
    },
    Row {
        name: "cold-start",
        title: "start of a single node with 10 GB stored, until its first acknowledgement",
        method: "the node was stopped with SIGTERM, and its files were removed from the page cache",
        kafka: KafkaPart::Nothing,
        summary: &[FIRST_ACK_S],
        plotted: FIRST_ACK_S,
        targets: &[target(FIRST_ACK_S, One, AtMost(1.0))],
        measure: rows_start::cold_start,
    },
    Row {
        name: "retention",
        title: "writing many times as much as a topic keeps",
        method: "`flood`: 80 MB/s of 1 KiB messages to a topic of two partitions with `retention.bytes`, and 5,000 requests/s of one message of \
                 1 KiB to another topic, whose latency is measured from when a request was due; the same for a quarter of the time without \
                 retention; retention and reclaiming run every second; the disk space of all data directories is sampled ten times a second; the \
                 bound is explained in sizing.md",
        kafka: KafkaPart::Nothing,
        summary: &[PEAK_DISK_MB, P99_MS],
        plotted: PEAK_DISK_MB,
        targets: &[
            target(PEAK_DISK_MB, Own(DISK_BOUND_MB), AtMost(1.0)),
            target(P99_MS, Own(KEPT_P99_MS), AtMost(2.0)),
        ],
        measure: rows_retention::retention,
    },
    Row {
        name: "table",
        title: "10 GB of updates to a million keys in a compacted topic",
        method: "one librdkafka producer writes 40,000 values of 1 KiB a second to one partition with `min.cleanable.dirty.ratio=0.1` and \
                 `segment.bytes` of 128 MiB, and before that 2 GB to a topic that keeps everything. When the disks are idle, their space is \
                 measured and everything is removed from the page cache. The seconds are those of one consumer that then restores the table",
        kafka: KafkaPart::Broker,
        summary: &[P99_MS, IDLE_DISK_MB, SECONDS],
        plotted: SECONDS,
        targets: &[
            target(USED_DISK_MB, Own(LIVE_MB), AtMost(1.5)),
            target(P99_MS, Own(KEPT_P99_MS), AtMost(1.5)),
            target(SECONDS, Kafka, AtMost(1.0)),
        ],
        measure: rows_compaction::table,
    },
    Row {
        name: "many-keys",
        title: "100 million keys in a compacted topic, then as many updates",
        method: "one node with `helix.memory.bytes` of 512 MiB; one librdkafka producer writes values of 100 bytes as fast as it can, to one \
                 partition with `segment.bytes` of 1 MiB. Reads and writes include those that the page cache serves. The seconds are those of restoring the table",
        kafka: KafkaPart::Nothing,
        summary: &[MOVED_PER_BYTE, PEAK_MB],
        plotted: PEAK_MB,
        targets: &[target(MOVED_PER_BYTE, One, AtMost(6.0)), target(PEAK_MB, Own(BUDGET_MB), AtMost(1.0))],
        measure: rows_compaction::many_keys,
    },
    Row {
        name: "transactions",
        title: "small transactions of 1, 10 and 100 producers",
        method: "each producer writes a record of 100 bytes to each of 3 partitions, commits, and begins \
                 again. `V1 x 10` is ten producers that send AddPartitionsToTxn; V2 is the protocol of \
                 KIP-890. They use no client library, and wait 20 ms after CONCURRENT_TRANSACTIONS, as the \
                 Java client does. Latency counts from the commit call until a consumer with \
                 `read_committed` has all three records; it has to read every record once",
        kafka: KafkaPart::Broker,
        summary: &[V1_1.per_s, V2_1.per_s, V1_100.per_s, V2_100.per_s, V2_100.p99_ms, V2_100.broker_cpu_us],
        plotted: V2_100.per_s,
        targets: &[
            target(V1_1.per_s, Kafka, AtLeast(2.0)),
            target(V1_1.p99_ms, Kafka, AtMost(0.5)),
            target(V1_10.per_s, Kafka, AtLeast(2.0)),
            target(V1_10.p99_ms, Kafka, AtMost(0.5)),
            target(V1_100.per_s, Kafka, AtLeast(2.0)),
            target(V1_100.p99_ms, Kafka, AtMost(0.5)),
            target(V2_1.per_s, Kafka, AtLeast(2.0)),
            target(V2_1.p99_ms, Kafka, AtMost(0.5)),
            target(V2_10.per_s, Kafka, AtLeast(2.0)),
            target(V2_10.p99_ms, Kafka, AtMost(0.5)),
            target(V2_100.per_s, Kafka, AtLeast(2.0)),
            target(V2_100.p99_ms, Kafka, AtMost(0.5)),
        ],
        measure: rows_transactions::transactions,
    },
    Row {
        name: "coordinator-kill",
        title: "a node killed while its coordinators commit 10,000 transactions",
        method: "each transaction has written to 3 partitions with two replicas on the other nodes. Their \
                 leader is down during the commits, so that every marker is still to be written, and starts \
                 again at the kill -9. A transaction has ended when its new coordinator lists it as \
                 complete. A consumer then has to read every record once",
        kafka: KafkaPart::Nothing,
        summary: &[ENDED_S],
        plotted: ENDED_S,
        targets: &[target(ENDED_S, One, AtMost(3.0))],
        measure: rows_coordinator_kill::coordinator_kill,
    },
    Row {
        name: "transactional-ids",
        title: "ten million transactional ids, of which the brokers keep a million",
        method: "each id calls InitProducerId once and has to get a producer id of its own; memory is that of \
                 the largest node after each tenth of the ids",
        kafka: KafkaPart::Nothing,
        summary: &[IDS_PER_S, MEMORY_AT_TENTH_MB[2], MEMORY_AT_TENTH_MB[9]],
        plotted: MEMORY_AT_TENTH_MB[9],
        targets: &[target(MEMORY_AT_TENTH_MB[9], Own(MEMORY_AT_TENTH_MB[2]), AtMost(1.2))],
        measure: rows_transactional_ids::only_init,
    },
    Row {
        name: "one-commit-ids",
        title: "two million transactional ids that commit once each; the brokers keep a million",
        method: "each id commits one record with the protocol of KIP-890, and a consumer has to read every \
                 record once; memory is that of the largest node after each tenth of the ids",
        kafka: KafkaPart::Nothing,
        summary: &[IDS_PER_S, MEMORY_AT_TENTH_MB[5], MEMORY_AT_TENTH_MB[9]],
        plotted: MEMORY_AT_TENTH_MB[9],
        targets: &[target(MEMORY_AT_TENTH_MB[9], Own(MEMORY_AT_TENTH_MB[5]), AtMost(1.2))],
        measure: rows_transactional_ids::one_commit_each,
    },
    // This row kills a node, whose restarted process is cold. So only a row with a warm-up of its own may
    // follow.
    Row {
        name: "groups",
        title: "5,000 members in 500 consumer groups",
        method: "one connection per member, all in one process, with the defaults of Kafka's clients: heartbeats every 3 s, a session timeout of \
                 45 s. After one unmeasured run: the time from the first member's start until all groups are stable; a minute of heartbeats; and \
                 the time from killing the node that coordinates the most groups until all of its members have failed over and all groups are stable",
        kafka: KafkaPart::Broker,
        summary: &[GROUPS_STABLE_S, GROUPS_CPU_PERCENT, GROUPS_AGAIN_S],
        plotted: GROUPS_AGAIN_S,
        targets: &[
            target(GROUPS_STABLE_S, Kafka, AtMost(1.0)),
            target(GROUPS_CPU_PERCENT, Kafka, AtMost(1.0)),
            target(GROUPS_AGAIN_S, Kafka, AtMost(1.0)),
        ],
        measure: rows_groups::groups,
    },
    // These rows come last, because their partitions stay.
    Row {
        name: "large-group",
        title: "2,000 members join one group with 10,000 partitions",
        method: "the consumer protocol (KIP-848) with the brokers' default intervals; partitions have one \
                 replica. After one unmeasured round, members that are connected already join at once. The \
                 group is stable when all have the same epoch and five partitions each. Idle CPU time is \
                 measured for 5 s before that, and scaled to the same time. A small group with the same \
                 coordinator has to keep its members and their partitions",
        kafka: KafkaPart::Broker,
        summary: &[STABLE_S, JOINING_CPU_S, IDLE_CPU_S],
        plotted: STABLE_S,
        targets: &[target(STABLE_S, Kafka, AtMost(1.0)), target(JOINING_CPU_S, Kafka, AtMost(0.5))],
        measure: rows_large_group::large_group,
    },
    Row {
        name: "storm",
        title: "a small producer beside a storm of each API, with 10,000 partitions",
        method: "1,000 topics with one replica. For each API that Helix serves, 100 clients on all nodes send the \
                 same request at once, again and again. Requests list everything, or name 1,000 partitions; those \
                 that would change the cluster name nothing that exists. Meanwhile one record at a time goes to \
                 a partition with three replicas, and the figure is its longest wait. Apache Kafka gets an \
                 unmeasured round first",
        kafka: KafkaPart::Broker,
        summary: &[LONGEST_MS, TYPICAL_LONGEST_MS],
        plotted: LONGEST_MS,
        targets: &[target(LONGEST_MS, Kafka, AtMost(0.5))],
        measure: rows_storm::storm,
    },
];

impl Row {
    /// Finds a row by its name.
    pub fn named(name: &str) -> Option<&'static Self> {
        ROWS.iter().find(|row| row.name == name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_distinct_and_can_be_looked_up() {
        for row in ROWS {
            assert_eq!(ROWS.iter().filter(|other| other.name == row.name).count(), 1);
            assert!(std::ptr::eq(Row::named(row.name).unwrap(), row));
        }
        assert!(Row::named("no such row").is_none());
    }

    #[test]
    fn rows_without_kafka_have_no_targets_relative_to_it() {
        let relative = |row: &Row| row.targets.iter().any(|target| target.basis == Kafka);
        assert!(ROWS.iter().all(|row| row.kafka != KafkaPart::Nothing || !relative(row)));
    }
}
