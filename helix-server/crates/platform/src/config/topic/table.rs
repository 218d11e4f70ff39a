//! The table of topic configurations: all of Apache Kafka 4.1, those that only releases before 4.0 had, and
//! Helix's own.

use std::time::Duration;

use super::DefaultValue::{Broker, Literal, Retired};
use super::Effect::{Fraction, List, NoEffect, NoneNeeded, Number, Text};
use super::defaults::OnBrokers::{NotSet, Nothing, Same};
use super::flush::FlushLimits;
use super::tier::is_true;
use super::{
    MIRROR, MIRROR_OWN_CONFIGS, MIRROR_REPORT, REGISTRY, SCHEMA_VALIDATION, TAKES_DEAD_LETTERS, TopicProperty,
};
use crate::config::value::kind::ConfigKind;
use crate::config::value::kind::Valid::{Any, AtLeast, Between, BetweenOr, Replicas, Words};
use crate::config::value::{CompressionType, GzipLevel, TimestampType, WriteDurability};

/// All topic configurations: Kafka's in alphabetical order, then Helix's own.
pub static TOPIC_PROPERTIES: &[TopicProperty] = &[
    TopicProperty {
        name: "cleanup.policy",
        kind: ConfigKind::List,
        valid: Words(&["compact", "delete"]),
        default: Literal { value: "delete", brokers: Same("log.cleanup.policy") },
        doc: "What happens to old records. With `delete`, they are deleted after `retention.ms` and above `retention.bytes`. With `compact`, the [newest record of each key](compaction.md) stays, and records without a key are refused.",
        effect: List(|draft, words| {
            draft.deletes = words.iter().any(|word| word == "delete");
            draft.config.compacts = words.iter().any(|word| word == "compact");
        }),
    },
    TopicProperty {
        name: "compression.gzip.level",
        kind: ConfigKind::Int,
        valid: BetweenOr(1, 9, -1),
        default: Broker("compression.gzip.level"),
        doc: "Compression level for `compression.type=gzip`.",
        effect: Number(|draft, number| draft.gzip_level = GzipLevel::of(number as i32)),
    },
    TopicProperty {
        name: "compression.lz4.level",
        kind: ConfigKind::Int,
        valid: Between(1, 17),
        default: Literal { value: "9", brokers: Same("compression.lz4.level") },
        doc: "Compression level for `compression.type=lz4`.",
        effect: NoEffect("Helix has a single level of LZ4; `compression.type=zstd` compresses more"),
    },
    TopicProperty {
        name: "compression.type",
        kind: ConfigKind::String,
        valid: Words(&["uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"]),
        default: Broker("compression.type"),
        doc: "Compression of stored records. With `producer`, batches are stored as they arrive. With any other value, the leader recompresses batches that arrive differently.",
        effect: Text(|draft, text| draft.compression_type = compression(text)),
    },
    TopicProperty {
        name: "compression.zstd.level",
        kind: ConfigKind::Int,
        valid: Between(-131_072, 22),
        default: Broker("compression.zstd.level"),
        doc: "Compression level for `compression.type=zstd`.",
        effect: Number(|draft, number| draft.zstd_level = number as i32),
    },
    TopicProperty {
        name: "delete.retention.ms",
        kind: ConfigKind::Long,
        valid: AtLeast(0),
        default: Literal { value: "86400000", brokers: Same("log.cleaner.delete.retention.ms") },
        doc: "Minimum time that a tombstone stays after compaction has removed the older values of its key.",
        effect: Number(|draft, ms| draft.config.compaction.delete_retention_ms = ms),
    },
    TopicProperty {
        name: TAKES_DEAD_LETTERS,
        kind: ConfigKind::Boolean,
        valid: Any,
        default: Literal { value: "false", brokers: Nothing },
        doc: "Whether share groups may write their [dead-letter records](share-groups.md#dead-letters) here.",
        effect: Text(|_, _| ()),
    },
    TopicProperty {
        name: "file.delete.delay.ms",
        kind: ConfigKind::Long,
        valid: AtLeast(0),
        default: Literal { value: "60000", brokers: Same("log.segment.delete.delay.ms") },
        doc: "How long files are kept before they are deleted.",
        effect: NoneNeeded("a file is deleted when nothing reads from it any more"),
    },
    TopicProperty {
        name: "flush.messages",
        kind: ConfigKind::Long,
        valid: AtLeast(1),
        default: Literal { value: "9223372036854775807", brokers: Same("log.flush.interval.messages") },
        doc: "A replica syncs after so many records. With `1`, records are synced before they are acknowledged, as with `helix.write.durability=fsync`, which wins if both are set.",
        effect: Number(|draft, number| draft.config.flush.records = FlushLimits::limit(number)),
    },
    TopicProperty {
        name: "flush.ms",
        kind: ConfigKind::Long,
        valid: AtLeast(0),
        default: Literal { value: "9223372036854775807", brokers: NotSet("log.flush.interval.ms") },
        doc: "A replica begins to sync a record after this time at the latest. `0` works like `flush.messages=1`.",
        effect: Number(|draft, ms| {
            draft.config.flush.time = FlushLimits::limit(ms).map(Duration::from_millis);
        }),
    },
    TopicProperty {
        name: "follower.replication.throttled.replicas",
        kind: ConfigKind::List,
        valid: Replicas,
        default: Literal { value: "", brokers: Nothing },
        doc: "Followers whose replication is throttled.",
        effect: NoEffect("the throttle applies to every partition that moves, and to no other"),
    },
    TopicProperty {
        name: "index.interval.bytes",
        kind: ConfigKind::Int,
        valid: AtLeast(0),
        default: Literal { value: "4096", brokers: Same("log.index.interval.bytes") },
        doc: "How often the offset index gets an entry.",
        effect: NoneNeeded("every log entry is in the index"),
    },
    TopicProperty {
        name: "leader.replication.throttled.replicas",
        kind: ConfigKind::List,
        valid: Replicas,
        default: Literal { value: "", brokers: Nothing },
        doc: "Leaders whose replication is throttled.",
        effect: NoEffect("the throttle applies to every partition that moves, and to no other"),
    },
    TopicProperty {
        name: "local.retention.bytes",
        kind: ConfigKind::Long,
        valid: AtLeast(-2),
        default: Literal { value: "-2", brokers: Same("log.local.retention.bytes") },
        doc: "How much of a tiered partition stays on each disk. With a negative value, only `retention.bytes` applies.",
        effect: Number(|draft, bytes| draft.tiering.local_bytes = bytes.try_into().ok()),
    },
    TopicProperty {
        name: "local.retention.ms",
        kind: ConfigKind::Long,
        valid: AtLeast(-2),
        default: Literal { value: "-2", brokers: Same("log.local.retention.ms") },
        doc: "How long records of a tiered topic stay on the disks. With a negative value, only `retention.ms` applies.",
        effect: Number(|draft, ms| draft.tiering.local_ms = ms.try_into().ok()),
    },
    TopicProperty {
        name: "max.compaction.lag.ms",
        kind: ConfigKind::Long,
        valid: AtLeast(1),
        default: Literal { value: "9223372036854775807", brokers: Same("log.cleaner.max.compaction.lag.ms") },
        doc: "A record that is older than this makes compaction due, however few records are new.",
        effect: Number(|draft, ms| draft.config.compaction.max_lag_ms = ms),
    },
    TopicProperty {
        name: "max.message.bytes",
        kind: ConfigKind::Int,
        valid: AtLeast(0),
        default: Broker("message.max.bytes"),
        doc: "Size of the largest record batch that is accepted, as the client sends it (compressed).",
        effect: Number(|draft, number| draft.config.max_message_bytes = number as usize),
    },
    TopicProperty {
        name: "message.downconversion.enable",
        kind: ConfigKind::Boolean,
        valid: Any,
        default: Retired,
        doc: "Whether records are converted for clients that only know older formats (Kafka 3).",
        effect: NoneNeeded("records have a single format, which every current client reads"),
    },
    TopicProperty {
        name: "message.format.version",
        kind: ConfigKind::String,
        valid: Any,
        default: Retired,
        doc: "Format of stored records (Kafka 3).",
        effect: NoneNeeded("records have a single format, which every current client reads"),
    },
    TopicProperty {
        name: "message.timestamp.after.max.ms",
        kind: ConfigKind::Long,
        valid: AtLeast(0),
        default: Broker("log.message.timestamp.after.max.ms"),
        doc: "How far a producer's timestamp may lie in the future.",
        effect: Number(|draft, number| draft.after_max_ms = Some(number)),
    },
    TopicProperty {
        name: "message.timestamp.before.max.ms",
        kind: ConfigKind::Long,
        valid: AtLeast(0),
        default: Broker("log.message.timestamp.before.max.ms"),
        doc: "How far a producer's timestamp may lie in the past.",
        effect: Number(|draft, number| draft.before_max_ms = Some(number)),
    },
    TopicProperty {
        name: "message.timestamp.difference.max.ms",
        kind: ConfigKind::Long,
        valid: AtLeast(0),
        default: Retired,
        doc: "How far a producer's timestamp may lie in the past or in the future, if the two configurations above are not set (Kafka 3).",
        effect: Number(|draft, number| draft.difference_max_ms = Some(number)),
    },
    TopicProperty {
        name: "message.timestamp.type",
        kind: ConfigKind::String,
        valid: Words(&["CreateTime", "LogAppendTime"]),
        default: Broker("log.message.timestamp.type"),
        doc: "Whether records keep the producer's timestamp or get the time of the append.",
        effect: Text(|draft, text| {
            draft.timestamp_type =
                if text == "LogAppendTime" { TimestampType::LogAppendTime } else { TimestampType::CreateTime }
        }),
    },
    TopicProperty {
        name: "min.cleanable.dirty.ratio",
        kind: ConfigKind::Double,
        valid: Between(0, 1),
        default: Literal { value: "0.5", brokers: Same("log.cleaner.min.cleanable.ratio") },
        doc: "A partition is compacted when this share of its bytes has not been compacted yet.",
        effect: Fraction(|draft, ratio| draft.config.compaction.min_dirty_ppm = (ratio * 1e6) as u64),
    },
    TopicProperty {
        name: "min.compaction.lag.ms",
        kind: ConfigKind::Long,
        valid: AtLeast(0),
        default: Literal { value: "0", brokers: Same("log.cleaner.min.compaction.lag.ms") },
        doc: "Minimum time before a record is compacted.",
        effect: Number(|draft, ms| draft.config.compaction.min_lag_ms = ms),
    },
    TopicProperty {
        name: "min.insync.replicas",
        kind: ConfigKind::Int,
        valid: AtLeast(1),
        default: Broker("min.insync.replicas"),
        doc: "A write with `acks=all` is refused if fewer replicas are in sync. A write always needs a majority of the replicas, so only values above that have an effect. A partition with fewer replicas needs all of them.",
        effect: Number(|draft, number| draft.config.min_insync_replicas = number as u32),
    },
    TopicProperty {
        name: "preallocate",
        kind: ConfigKind::Boolean,
        valid: Any,
        default: Literal { value: "false", brokers: Same("log.preallocate") },
        doc: "Whether files get their full size when they are created.",
        effect: NoneNeeded("files always get their full size when they are created"),
    },
    TopicProperty {
        name: "remote.log.copy.disable",
        kind: ConfigKind::Boolean,
        valid: Any,
        default: Literal { value: "false", brokers: Nothing },
        doc: "Pauses the uploads and the local retention of a tiered topic.",
        effect: Text(|draft, word| draft.tiering.is_paused = is_true(word)),
    },
    TopicProperty {
        name: "remote.log.delete.on.disable",
        kind: ConfigKind::Boolean,
        valid: Any,
        default: Literal { value: "false", brokers: Nothing },
        doc: "Whether the records that only the store has are [deleted when tiering is switched off](tiering.md#turning-it-off).",
        // The metadata notes the change that orders the deletion.
        effect: Text(|_, _| ()),
    },
    TopicProperty {
        name: "remote.storage.enable",
        kind: ConfigKind::Boolean,
        valid: Any,
        default: Literal { value: "false", brokers: Nothing },
        doc: "Whether old records move to tiered storage. Without `--remote-store`, all records stay on the \
              disks.",
        // `Tiering::of` reads it first.
        effect: Text(|_, _| {}),
    },
    TopicProperty {
        name: "retention.bytes",
        kind: ConfigKind::Long,
        valid: Any,
        default: Broker("log.retention.bytes"),
        doc: "Maximum size of one partition. Its oldest records are deleted above that; `-1` means no limit.",
        effect: Number(|draft, number| draft.config.retention_bytes = number),
    },
    TopicProperty {
        name: "retention.ms",
        kind: ConfigKind::Long,
        valid: AtLeast(-1),
        default: Broker("log.retention.ms"),
        doc: "How long records are kept, in milliseconds; `-1` means forever.",
        effect: Number(|draft, number| draft.config.retention_ms = number),
    },
    TopicProperty {
        name: "segment.bytes",
        kind: ConfigKind::Int,
        valid: AtLeast(1_048_576),
        default: Literal { value: "1073741824", brokers: Same("log.segment.bytes") },
        doc: "Compaction [spares](compaction.md#consumers-that-need-every-update) this many of a partition's newest bytes, until `segment.ms`. A larger record batch is refused. It doesn't set the size of files: all partitions of a node share one log, whose files have `helix.wal.segment.bytes`. The objects of a tiered topic have this size, up to 32 MiB.",
        effect: Number(|draft, number| draft.config.segment_bytes = number as usize),
    },
    TopicProperty {
        name: "segment.index.bytes",
        kind: ConfigKind::Int,
        valid: AtLeast(4),
        default: Literal { value: "10485760", brokers: Same("log.index.size.max.bytes") },
        doc: "Size of the offset index.",
        effect: NoneNeeded("the index has no limit"),
    },
    TopicProperty {
        name: "segment.jitter.ms",
        kind: ConfigKind::Long,
        valid: AtLeast(0),
        default: Literal { value: "0", brokers: NotSet("log.roll.jitter.ms") },
        doc: "Random variation of `segment.ms`.",
        effect: NoneNeeded("retention doesn't depend on when a file ends"),
    },
    TopicProperty {
        name: "segment.ms",
        kind: ConfigKind::Long,
        valid: AtLeast(1),
        default: Literal { value: "604800000", brokers: NotSet("log.roll.ms") },
        doc: "Compaction spares the newest `segment.bytes` for this long after their arrival. A tiered partition uploads at least this often.",
        effect: Number(|draft, ms| draft.config.compaction.segment_ms = ms),
    },
    TopicProperty {
        name: "unclean.leader.election.enable",
        kind: ConfigKind::Boolean,
        valid: Any,
        default: Literal { value: "false", brokers: Same("unclean.leader.election.enable") },
        doc: "Whether a replica that lacks committed records may become leader.",
        effect: NoEffect("only an operator can allow that, with `helix-server cluster recover`"),
    },
    TopicProperty {
        name: SCHEMA_VALIDATION[0],
        kind: ConfigKind::Boolean,
        valid: Any,
        default: Retired,
        doc: "Whether each key must have an id of the [subject](schemas.md) `TOPIC-key`, at its start or in a header.",
        effect: Text(|_, _| ()),
    },
    TopicProperty {
        name: SCHEMA_VALIDATION[1],
        kind: ConfigKind::Boolean,
        valid: Any,
        default: Retired,
        doc: "Whether each value must have an id of the [subject](schemas.md) `TOPIC-value`, at its start or in a header.",
        effect: Text(|_, _| ()),
    },
    TopicProperty {
        name: super::ISR_SHRINK,
        kind: ConfigKind::Boolean,
        valid: Any,
        default: Retired,
        doc: "Whether a partition with two replicas [continues on one](guarantees.md#two-replicas-that-stay-available). Without it, each write needs both.",
        effect: Text(|_, _| ()),
    },
    TopicProperty {
        name: super::LEADER_RACKS,
        kind: ConfigKind::List,
        valid: Any,
        default: Retired,
        doc: "The [racks for the leaders](scaling.md#traffic-between-racks), in order of preference.",
        effect: List(|_, _| ()),
    },
    TopicProperty {
        name: "helix.replicate.via.store",
        kind: ConfigKind::Boolean,
        valid: Any,
        default: Retired,
        doc: "Whether records reach replicas in other racks [through the object store](replicate-via-store.md). That saves traffic between zones, but a write takes hundreds of milliseconds, and producers need larger batches. Below about 4 MB/s in the cluster it saves no money.",
        effect: Text(|_, _| ()),
    },
    TopicProperty {
        name: super::tier::RECOVER_WITHOUT_HISTORY,
        kind: ConfigKind::Boolean,
        valid: Any,
        default: Retired,
        doc: "Whether a forced recovery may [continue without a history](tiering.md#getting-the-history-back) that it can't read, and reuse its offsets. It needs `remote.storage.enable=false`.",
        effect: Text(|_, _| ()),
    },
    TopicProperty {
        name: MIRROR,
        kind: ConfigKind::String,
        valid: Any,
        default: Retired,
        doc: "The cluster id and topic id of a mirror's source. `mirror run` sets it, and `mirror promote` removes it.",
        effect: Text(|draft, _| draft.is_mirror = true),
    },
    TopicProperty {
        name: MIRROR_OWN_CONFIGS,
        kind: ConfigKind::List,
        valid: Any,
        default: Retired,
        doc: "The configurations that `mirror run --config` has set. They don't follow the source. `source.sets:` lists those that the source doesn't inherit.",
        effect: List(|_, _| ()),
    },
    TopicProperty {
        name: MIRROR_REPORT,
        kind: ConfigKind::String,
        valid: Any,
        default: Retired,
        doc: "The last status that `mirror run` reported. Only `helix-server mirror` sets and shows it.",
        effect: Text(|_, _| ()),
    },
    TopicProperty {
        name: REGISTRY,
        kind: ConfigKind::String,
        valid: Any,
        default: Retired,
        doc: "Marks the `_schemas` of the built-in registry. `schemas adopt` sets it, and `schemas release` removes it.",
        effect: Text(|_, _| ()),
    },
    TopicProperty {
        name: "helix.write.durability",
        kind: ConfigKind::String,
        valid: Words(&["replication-only", "fsync"]),
        default: Broker("helix.write.durability"),
        doc: "When a write with `acks=all` succeeds: once a majority of replicas has it in the page cache, or once a majority has synced it to disk. A node's default is its `--write-durability`. If neither is set, a partition with one replica is synced.",
        effect: Text(|draft, text| {
            draft.config.write_durability =
                Some(if text == "fsync" { WriteDurability::Fsync } else { WriteDurability::ReplicationOnly });
        }),
    },
];

fn compression(text: &str) -> CompressionType {
    match text {
        "uncompressed" => CompressionType::Uncompressed,
        "gzip" => CompressionType::Gzip,
        "snappy" => CompressionType::Snappy,
        "lz4" => CompressionType::Lz4,
        "zstd" => CompressionType::Zstd,
        _ => CompressionType::Producer,
    }
}
