//! Writes the tables of metrics and alerts in docs/metrics.md from what a node exports and from the alert
//! rules, and tests that they are up to date.

use std::collections::BTreeMap;

use super::*;

const ALERT_RULES: &str = include_str!("../../../../../../docs/monitoring/alerts.yml");

/// A metric, and what to do about it. The text must stand alone; if it is empty, an alert says it.
type Advice = (&'static str, &'static str);

/// All metrics under their headings, in the order of the page.
const WHAT_TO_DO: &[(&str, &[Advice])] = &[
    (
        "Replication",
        &[
            ("kafka_controller_kafkacontroller_offlinepartitionscount", ""),
            ("kafka_controller_kafkacontroller_activecontrollercount", ""),
            ("kafka_server_replicamanager_underminisrpartitioncount", ""),
            ("kafka_server_replicamanager_underreplicatedpartitions", ""),
            ("helix_unclean_recoveries_total", ""),
            (
                "kafka_controller_controllerstats_uncleanleaderelections_total",
                "A part of `helix_unclean_recoveries_total`.",
            ),
            ("kafka_brokers", "Alert if it is below the size of the cluster."),
            ("kafka_broker_info", "For dashboards."),
            ("kafka_server_replicamanager_leadercount", "Compare nodes."),
            ("kafka_server_replicamanager_partitioncount", "Compare nodes."),
            ("kafka_server_raftmetrics_current_state", "For dashboards."),
            ("kafka_server_raftmetrics_current_leader", "All nodes should agree."),
            (
                "kafka_server_raftmetrics_current_epoch",
                "If it rises without a restart, check the network between the nodes.",
            ),
            ("kafka_server_raftmetrics_high_watermark", "A node with a lower one is behind."),
            ("kafka_server_raftmetrics_log_end_offset", "For dashboards."),
            ("helix_replicas_begun_anew_total", "Look for the unclean recovery that caused it."),
            ("helix_groups", "Compare nodes. Each partition is a Raft group, and so is the metadata."),
            (
                "helix_leaders",
                "A restarted node gets its share back after `helix.leader.return.delay.ms`. If it doesn't, \
                 ask it for `/health/ready`.",
            ),
            (
                "helix_leaderships_won_total",
                "If it rises without a restart, check the network between the nodes.",
            ),
            (
                "helix_elections_started_total",
                "If it rises without a restart, check the network between the nodes.",
            ),
            ("helix_entry_size_bytes", "For performance work."),
            ("helix_entry_batches", "For performance work."),
        ],
    ),
    (
        "Topics and partitions",
        &[
            (
                "kafka_server_brokertopicmetrics_messagesin_total",
                "For dashboards: `sum by (topic) (rate(...))`.",
            ),
            (
                "kafka_server_brokertopicmetrics_bytesin_total",
                "Consider an alert for topics that fall silent.",
            ),
            ("kafka_server_brokertopicmetrics_bytesout_total", "For dashboards."),
            ("kafka_server_brokertopicmetrics_totalproducerequests_total", "For dashboards."),
            (
                "kafka_server_brokertopicmetrics_failedproducerequests_total",
                "`helix_request_errors_total` names the errors.",
            ),
            ("kafka_server_brokertopicmetrics_totalfetchrequests_total", "For dashboards."),
            (
                "kafka_server_brokertopicmetrics_failedfetchrequests_total",
                "`helix_request_errors_total` names the errors.",
            ),
            ("kafka_topic_partitions", "For dashboards."),
            ("kafka_topic_partition_leader", "Names the partitions of `HelixPartitionsWithoutLeader`."),
            (
                "kafka_topic_partition_leader_is_preferred",
                "Leaders return after `helix.leader.return.delay.ms`.",
            ),
            ("kafka_cluster_partition_underminisr", "Names the partitions of `HelixProducersRefused`."),
            ("kafka_cluster_partition_atminisr", "Don't restart a node with a replica of it."),
            ("kafka_cluster_partition_replicascount", "For dashboards."),
            ("kafka_log_log_size", "Shows which partitions fill the disk."),
            ("kafka_topic_partition_current_offset", "For dashboards."),
            (
                "kafka_topic_partition_oldest_offset",
                "A group whose offset is lower has missed records: keep records for longer.",
            ),
            ("kafka_topic_partition_in_sync_replica", "Shows which partitions are under-replicated."),
            ("kafka_topic_partition_replicas", "Compare with `kafka_topic_partition_in_sync_replica`."),
            (
                "kafka_topic_partition_under_replicated_partition",
                "Names the partitions of `HelixUnderReplicated`.",
            ),
        ],
    ),
    (
        "Consumer groups",
        &[
            (
                "kafka_consumergroup_max_lag_seconds",
                "The limit of `HelixConsumersLate` depends on your application. Missing if no record's age \
                 is known.",
            ),
            ("kafka_consumergroup_lag_seconds", "Shows which partitions lag."),
            ("kafka_consumergroup_lag", "Shows which partitions lag. See [Lag](#lag)."),
            ("helix_share_records_exhausted_total", ""),
            (
                "helix_share_group_records_exhausted_total",
                "The log names them. See [Dead letters](share-groups.md#dead-letters).",
            ),
            ("kafka_consumergroup_lag_sum", "For dashboards with many partitions."),
            ("helix_group_coordinators_silent", "Above 0 only for a moment after a leader change."),
            (
                "helix_consumergroup_unknown_lag_partitions",
                "Above 0 while partitions have no leader, or it does not respond.",
            ),
            (
                "kafka_consumergroup_current_offset",
                "If it doesn't move although there is lag, a consumer hangs.",
            ),
            ("kafka_consumergroup_members", "Alert if it is 0 for a group that should be running."),
        ],
    ),
    (
        "Transactional producers",
        &[
            (
                "helix_transaction_blocking_seconds",
                "Names what holds up consumers. See [Transactions](#transactions).",
            ),
            ("helix_transactions_hanging", "Should be 0. `HelixTransactionHangs` names them."),
            ("helix_transactions_oldest_seconds", "Consumers with `read_committed` lag at least this much."),
            (
                "helix_transactions_held_back_records",
                "Consumers with `read_committed` get them when the transactions end.",
            ),
            ("helix_transactions_open", "If it keeps growing, run `helix-server transactions list`."),
            ("helix_transactions_committed_total", "For dashboards."),
            ("helix_transactions_aborted_total", "If it rises steeply, read the producers' logs."),
            (
                "helix_transactions_timed_out_total",
                "If it rises, producers die or stall: the log names their ids.",
            ),
            ("helix_transactional_ids", "Compare the sum with `helix.transactional.ids.max`."),
        ],
    ),
    (
        "Compaction",
        &[
            ("helix_compaction_delay_seconds", ""),
            ("helix_compaction_state", "[Compaction](compaction.md#watching-it) explains the states."),
            (
                "helix_compaction_dirty_ratio",
                "It rises and falls. If it stays near 1, look at `helix_compaction_state`.",
            ),
            ("helix_compaction_last_pass_seconds", "If it is long ago, `helix_compaction_state` says why."),
            (
                "helix_compaction_freed_bytes_total",
                "If cleaner runs free little, raise `min.cleanable.dirty.ratio`.",
            ),
            (
                "helix_compaction_keyless_records_total",
                "They were written before the topic became compacted.",
            ),
        ],
    ),
    (
        "Reassignments",
        &[
            (
                "helix_groups_changing",
                "Above 0 while a replaced disk catches up, or partitions are reassigned. Before a restart, \
                 ask `/health/can-stop`.",
            ),
            (
                "helix_partitions_moving",
                "If it doesn't fall, `helix-server node status` says what reassignments wait for.",
            ),
            ("helix_healing_nodes", "Start the node, or decommission it with `helix-server node drain`."),
            ("helix_move_bytes_left", "If it doesn't fall, run `helix-server node status`."),
            ("helix_move_seconds_left", "To finish sooner, raise `helix.move.bytes.per.second`."),
            ("helix_move_sent_bytes_total", "Compare its rate with `helix.move.bytes.per.second`."),
        ],
    ),
    (
        "Requests and connections",
        &[
            (
                "helix_request_duration_seconds",
                "Watch it for Produce. Fetch, JoinGroup and SyncGroup wait on purpose.",
            ),
            (
                "helix_fetch_processing_duration_seconds",
                "If it rises, consumers read from disk, or the node is overloaded.",
            ),
            ("helix_fetch_partitions_total", "A fetch session skips partitions that have not changed."),
            (
                "helix_request_errors_total",
                "Look up an error that rises steeply. Single errors are normal during elections.",
            ),
            ("helix_requests_total", "For dashboards."),
            ("helix_request_received_bytes_total", "For dashboards."),
            ("helix_response_sent_bytes_total", "For dashboards."),
            ("helix_peer_sent_bytes_total", "See [traffic between racks](scaling.md#traffic-between-racks)."),
            ("helix_fetch_sent_bytes_total", "If the racks differ, let consumers read in their own rack."),
            (
                "helix_shared_object_saved_bytes_total",
                "What [replication through the store](replicate-via-store.md) saves.",
            ),
            (
                "helix_shared_object_bypassed_bytes_total",
                "See the [reasons](replicate-via-store.md#when-records-go-directly).",
            ),
            ("helix_shared_object_requests_total", "The store charges for each."),
            (
                "helix_produce_forwarded_bytes_total",
                "If it stays 0, no producer [names its rack](replicate-via-store.md#clients).",
            ),
            ("helix_bad_requests_total", "If it rises, find the client: it doesn't speak Kafka's protocol."),
            (
                "helix_produce_held_total",
                "If it rises, the disk or the network is slower than the producers.",
            ),
            (
                "helix_produce_refused_total",
                "If it rises, the disk or the network is so slow that producers have to retry.",
            ),
            ("helix_connections", "Compare with `max.connections`."),
            (
                "helix_listener_connections",
                "When you take a listener away, wait until this is 0 on every node.",
            ),
            (
                "kafka_server_socket_server_metrics_connection_count",
                "Kafka's name for `helix_listener_connections`.",
            ),
            ("helix_connections_opened_total", "If the rate is high, a client connects for each message."),
            (
                "helix_connections_rejected_total",
                "If it rises, raise `max.connections`, or find the client that opens so many.",
            ),
        ],
    ),
    (
        "Security",
        &[
            ("helix_open", "On a secured cluster, each should be 0: alert if one is not."),
            (
                "helix_certificate_expires_seconds",
                "See `HelixCertificateExpiresSoon`. `PEERS` is the certificate for other nodes.",
            ),
            (
                "helix_logins_failed_total",
                "If it rises, a client has a wrong password, or somebody is guessing: the log names user \
                 and address.",
            ),
            (
                "helix_access_denied_total",
                "With `helix.authorizer.mode=report`, wait until it no longer rises before you enforce.",
            ),
            ("helix_clients_throttled_total", "Only clients with a quota; the others are not affected."),
        ],
    ),
    (
        "The process",
        &[
            ("helix_build_info", "Compare nodes during an upgrade."),
            ("helix_version_level", "Differs between nodes only for a moment, while it is raised."),
            ("helix_peer_messages_unknown_total", "Normal during an upgrade; otherwise upgrade this node."),
            ("helix_panics_caught_total", ""),
            ("helix_job_panics_total", "See [Background jobs](operations.md#background-jobs)."),
            ("process_start_time_seconds", "A change is a restart. If you didn't cause it, read the log."),
            ("process_cpu_seconds_total", "If its rate approaches the number of cores, add cores."),
            (
                "helix_shard_round_duration_seconds",
                "If many rounds take longer than 0.1 s, the node needs more cores.",
            ),
            (
                "helix_process_pause_duration_seconds",
                "Long delays come from a CPU limit, a busy machine or its host. Requests wait at least as \
                 long.",
            ),
            (
                "process_resident_memory_bytes",
                "It can exceed `helix.memory.bytes`. See [Memory](operations.md#memory).",
            ),
            (
                "helix_budget_used",
                "Near the limit, requests wait or are refused: raise the property that sets the limit.",
            ),
            ("helix_budget_limit", "Compare with `helix_budget_used`."),
            (
                "helix_producer_state_bytes",
                "If it is large, let applications keep their producers, or lower `producer.id.expiration.ms`.",
            ),
            ("process_open_fds", ""),
            ("process_max_fds", "See `HelixTooManyOpenFiles`."),
            ("helix_metrics_series_left_out", ""),
        ],
    ),
    (
        "Disk space and corruption",
        &[
            ("helix_disk_free_bytes", ""),
            ("helix_disk_total_bytes", "See `HelixDiskNearlyFull`."),
            ("helix_log_dir_offline", "See [when a disk fails](disks.md#when-a-disk-fails)."),
            ("helix_log_dir_free_bytes", "Shows which disk fills up."),
            ("kafka_log_logmanager_offlinelogdirectorycount", "`helix_log_dir_offline` names them."),
            ("kafka_server_kafkaserver_linux_disk_read_bytes", "For dashboards: `rate(...)`."),
            ("kafka_server_kafkaserver_linux_disk_write_bytes", "For dashboards: `rate(...)`."),
            ("helix_log_dir_total_bytes", "For dashboards."),
            ("helix_log_dir_used_bytes", "For dashboards."),
            ("helix_log_dir_written_bytes_total", "If the rates differ much, move busy replicas."),
            ("helix_wal_disk_bytes", "Compare with \"Sizing and limits\"."),
            ("helix_wal_segments", "If it keeps growing, check the topics' retention."),
            ("helix_wal_segments_retired_total", "Should rise after large deletions."),
            ("helix_wal_rewritten_bytes_total", "Allow for these writes when you size the disk."),
            (
                "helix_wal_sorted_bytes_total",
                "If writes are the disk's limit, consider `helix.wal.sort.below.bytes=0`.",
            ),
            ("helix_wal_unsorted_segments", "If it keeps growing, the disk lacks the time or the space."),
            ("helix_wal_index_bytes", "If it keeps growing, look for a full disk."),
            ("helix_wal_reads_total", "Rises while consumers or followers are behind."),
            (
                "helix_wal_scrubbed_bytes_total",
                "Should grow by the size of the log in `helix.wal.scrub.interval.ms`.",
            ),
            ("helix_tier_remote_bytes", "The sum of all nodes is the total size in tiered storage."),
            ("helix_tier_requests_total", "S3 charges for each. Larger segments need fewer."),
            ("helix_tier_errors", ""),
            ("helix_node_condition", ""),
            ("helix_damaged_places", ""),
            ("helix_entries_repaired_total", "If it rises, the disk loses data: replace it."),
        ],
    ),
    (
        "Writes to the log",
        &[
            ("helix_wal_appends_failed_total", ""),
            (
                "helix_wal_append_duration_seconds",
                "Producers wait for it. If it is long, compare with the duration of writes and of rolls.",
            ),
            (
                "helix_wal_write_duration_seconds",
                "If it rises, the kernel holds back writes. See \"Pauses\".",
            ),
            ("helix_wal_sync_duration_seconds", "If it rises, the disk is overloaded or failing."),
            ("helix_wal_throttle_duration_seconds", "If its sum grows, the disk is slower than the load."),
            (
                "helix_wal_roll_duration_seconds",
                "If some take long, the file system is slow to create files.",
            ),
            ("helix_wal_roll_stalls_total", "If it rises, raise `helix.wal.segment.bytes`."),
            ("helix_wal_queue_bytes", "If it stays high, the disk is slower than the producers."),
            ("helix_wal_queue_units", "If it stays high, the disk is slower than the producers."),
            (
                "helix_wal_unsynced_bytes",
                "A power failure of this machine loses them; the other replicas have them.",
            ),
            ("helix_wal_written_bytes_total", "Compare its rate with the disk's throughput."),
            (
                "helix_wal_payload_bytes_total",
                "Subtract it from `helix_wal_written_bytes_total` for the overhead.",
            ),
            ("helix_wal_appends_total", "For performance work."),
            ("helix_wal_appends_synced_total", "For performance work."),
            ("helix_wal_syncs_total", "For performance work."),
            ("helix_wal_writes_total", "For performance work."),
            ("helix_wal_frames_total", "For performance work."),
            ("helix_wal_seals_total", "For performance work."),
        ],
    ),
];

/// The metrics of a node that exports all of them.
fn exported() -> String {
    let metrics = Metrics::new([ApiKey::Produce]);
    metrics.request_error(ApiKey::Produce, 19);
    metrics.started(1000);
    metrics.racks().link_sent(None, crate::ids::NodeId(2), None, 1);
    metrics.racks().fetched(None, None, 1);
    metrics.delivery_limit_reached("group", "topic");
    metrics.job_panicked("shard");
    metrics.watch_wal(WalStats::default);
    metrics.watch_log_dirs(|| {
        vec![LogDirSample {
            path: "/".into(),
            space: Some(Default::default()),
            log: Some(WalStats::default()),
        }]
    });
    metrics.watch_history(Default::default);
    metrics.watch_conditions(Vec::new);
    metrics.watch_disk(|| Some(DiskSpace::default()));
    metrics.listener_opened(&"PLAINTEXT".into());
    metrics.watch_certificates(|| vec![CertificateInUse { listener: "SSL".into(), expires_s: 1 }]);
    let budgets = vec![BudgetSample { name: "produce", used: 0, limit: 1 }];
    metrics.watch_node(move || NodeSample {
        open: vec![("listeners", true)],
        groups: 1,
        level: 1,
        unknown_messages: 0,
        producer_bytes: 0,
        budgets: budgets.clone(),
    });
    metrics.watch_disk_traffic(|| Some(DiskTraffic::default()));
    metrics.text(Some(Surveyed { cluster: cluster::tests::sample(1), broker: Some(broker::tests::sample()) }))
}

/// A row of the table.
#[derive(Debug, Default)]
struct Row {
    name: String,
    labels: String,
    help: String,
}

/// The rows of the table by metric.
fn rows(text: &str) -> BTreeMap<String, Row> {
    let mut rows: Vec<Row> = Vec::new();
    for line in text.lines() {
        if let Some((name, help)) = line.strip_prefix("# HELP ").and_then(|rest| rest.split_once(' ')) {
            let help = help.trim_end_matches('.').to_owned();
            rows.push(Row { name: name.to_owned(), labels: String::new(), help });
        } else if let Some(row) = rows.last_mut().filter(|_| !line.starts_with('#')) {
            let (series, _value) = line.rsplit_once(' ').expect("a series has a value");
            let (name, labels) = series.split_once('{').unwrap_or((series, ""));
            let parts = ["_bucket", "_count", "_sum"];
            if !parts.iter().any(|part| name.strip_suffix(part) == Some(&row.name)) {
                row.name = name.to_owned();
            }
            let names = labels.split("\",").filter_map(|label| label.split_once('=')).map(|(name, _)| name);
            let names: Vec<&str> = names.filter(|name| *name != "le").collect();
            row.labels = names.join(", ");
        }
    }
    rows.into_iter().map(|row| (row.name.clone(), row)).collect()
}

/// An alert rule, as the file has it: each field is on a line of its own.
struct Alert(&'static str);

impl Alert {
    fn all() -> impl Iterator<Item = Self> {
        ALERT_RULES.split("- alert: ").skip(1).map(Self)
    }

    fn name(&self) -> &'static str {
        self.0.lines().next().expect("a rule has a name")
    }

    fn field(&self, name: &str) -> &'static str {
        let value = self.0.lines().find_map(|line| line.split_once(name)).map(|(_, value)| value);
        value.unwrap_or_else(|| panic!("the alert {} has no {name}", self.name())).trim_end_matches('}')
    }
}

/// Writes `TOPIC` for `{{ $labels.topic }}`.
fn without_templates(text: &str) -> String {
    let parts = text.split("{{ $labels.").map(|part| match part.split_once(" }}") {
        Some((label, rest)) => label.to_uppercase() + rest,
        None => part.to_owned(),
    });
    parts.collect()
}

fn alerts() -> String {
    let rows = Alert::all().map(|alert| {
        let [severity, summary, description] =
            ["severity: ", "summary: ", "description: "].map(|name| without_templates(alert.field(name)));
        format!("| `{}` | {severity} | {summary} | {description} |\n", alert.name())
    });
    "| alert | severity | meaning | what to do |\n|--|--|--|--|\n".to_owned() + &rows.collect::<String>()
}

/// Refers to the alert about a metric.
fn see_alert(metric: &str) -> String {
    let alert = Alert::all().find(|alert| alert.field("expr: ").contains(metric));
    format!("See `{}`.", alert.unwrap_or_else(|| panic!("no alert is about {metric}")).name())
}

fn tables() -> String {
    let mut rows = rows(&exported());
    let mut out = String::new();
    for (heading, metrics) in WHAT_TO_DO {
        out.push_str(&format!("\n### {heading}\n\n"));
        out.push_str("| metric | labels | meaning | what to do |\n|--|--|--|--|\n");
        for (name, what_to_do) in *metrics {
            let row = rows
                .remove(*name)
                .unwrap_or_else(|| panic!("{name} is not exported: take it out of WHAT_TO_DO"));
            let what_to_do = if what_to_do.is_empty() { see_alert(name) } else { (*what_to_do).to_owned() };
            out.push_str(&format!("| `{name}` | {} | {} | {what_to_do} |\n", row.labels, row.help));
        }
    }
    assert!(rows.is_empty(), "add these metrics to WHAT_TO_DO: {:?}", rows.keys());
    out
}

/// One test, because all tables are in the same file.
#[test]
fn tables_of_metrics_and_alerts_are_up_to_date() {
    crate::manual::check_table("metrics.md", "alerts", &alerts());
    crate::manual::check_table("metrics.md", "metrics", &tables());
}
