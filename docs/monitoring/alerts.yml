# Alert rules for Prometheus. Scrape all nodes of a cluster in one job, whose name begins with "helix".
# Titles in quotes are sections of operations.md, unless they name another page.
# metrics.md lists these alerts. Update it with HELIX_REWRITE=1 cargo test --lib up_to_date
groups:
  - name: helix
    rules:
      - alert: HelixPartitionsWithoutLeader
        expr: sum by (job) (kafka_controller_kafkacontroller_offlinepartitionscount) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Partitions are offline (they have no leader), so clients can't use them
          description: Start the nodes that are down. If they are lost, see "Offline partitions" in recovery.md.

      - alert: HelixNoController
        expr: sum by (job) (kafka_controller_kafkacontroller_activecontrollercount) != 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The cluster has no active controller, so topics and configurations can't change
          description: Start the nodes that are down.

      - alert: HelixProducersRefused
        expr: sum by (job) (kafka_server_replicamanager_underminisrpartitioncount) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Producers with acks=all are refused, because too few replicas are in sync
          description: Start the nodes that are down.

      - alert: HelixRecordsMayBeLost
        # Most losses are counted during a start, before the first scrape, so no rise is seen.
        expr: sum by (job) (increase(helix_unclean_recoveries_total[1h]) > 0 or helix_unclean_recoveries_total and on (job, instance) time() - process_start_time_seconds < 3600) > 0
        labels: {severity: critical}
        annotations:
          summary: A partition continued although acknowledged records may be missing
          description: See "Offline partitions" in recovery.md.

      - alert: HelixNodeSick
        # A slow link shows only while its node leads, so the condition may last for seconds.
        expr: max_over_time(helix_node_condition{condition!~"demoted|store_bypassed"}[5m]) > 0
        labels: {severity: warning}
        annotations:
          summary: Node {{ $labels.instance }} is or was unhealthy ({{ $labels.condition }})
          description: Run `helix-server cluster health`, which names the next step. See "Sick nodes".

      - alert: HelixDiskNearlyFull
        expr: helix_disk_free_bytes < 0.1 * helix_disk_total_bytes
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: Less than a tenth of the disk is free, and on a full disk producers are refused
          description: Delete topics, lower their retention or enlarge the disk. See "A full disk".

      - alert: HelixWritesFail
        expr: increase(helix_wal_appends_failed_total[5m]) > 0
        labels: {severity: critical}
        annotations:
          summary: A node can't write to its log
          description: Read the log messages of the node. The disk is full or failing.

      - alert: HelixTransactionHangs
        expr: helix_transaction_blocking_seconds{hanging="yes"}
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: A transaction of producer {{ $labels.producer_id }} (transactional id "{{ $labels.transactional_id }}") hangs in partition {{ $labels.partition }} of {{ $labels.topic }}, and holds up consumers
          description: Start the nodes that are down. If it stays, run `helix-server transactions abort --topic {{ $labels.topic }} --partition {{ $labels.partition }} --start-offset {{ $labels.start_offset }}`.

      - alert: HelixNodeDown
        expr: up{job=~"helix.*"} == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: Prometheus can't reach a node
          description: Start the node. If it runs, check `--http-listen` and the network.

      - alert: HelixUnderReplicated
        expr: sum by (job) (kafka_server_replicamanager_underreplicatedpartitions) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Partitions are under-replicated, so one more failure may stop them
          description: Start the nodes that are down, and don't restart another one before that.

      - alert: HelixLogDamaged
        expr: helix_damaged_places > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: A part of a node's log is corrupt, and no other node has repaired it
          description: See "Corrupt records", and replace the disk.

      - alert: HelixConsumersLate
        expr: max by (job, consumergroup, topic) (kafka_consumergroup_max_lag_seconds) > 300
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A consumer group lags by more than five minutes
          description: Add consumers, or find the one that hangs.

      - alert: HelixLagUnknown
        expr: max by (job, consumergroup, topic) (helix_consumergroup_unknown_lag_partitions) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The lag of group {{ $labels.consumergroup }} in {{ $labels.topic }} is unknown, so alerts on it can't fire
          description: Run `helix-server cluster health`. A partition has no leader, or its leader does not respond.

      - alert: HelixGroupsUnknown
        expr: >-
          sum by (job) (helix_group_coordinators_silent) > 0
          or count by (job) (kafka_topic_partition_leader{topic="__consumer_offsets"} == -1)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Some groups have no series, so alerts on their lag can't fire
          description: Run `helix-server cluster health`. A coordinator is offline, loading or slow.

      - alert: HelixSeriesLeftOut
        expr: sum by (job, instance) (helix_metrics_series_left_out{metric=~"kafka_.*"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Node {{ $labels.instance }} omits partitions, topics or groups from its metrics, so sums over them are too low
          description: Raise `helix.metrics.max.series`. Until then, `kafka_consumergroup_lag_sum` has the lag of each group.

      - alert: HelixTransactionOpenForLong
        expr: helix_transaction_blocking_seconds{hanging="no"} > 300
        labels: {severity: warning}
        annotations:
          summary: A transaction of producer {{ $labels.producer_id }} (transactional id "{{ $labels.transactional_id }}") has held up consumers of partition {{ $labels.partition }} of {{ $labels.topic }} for five minutes
          description: Run `helix-server transactions list --older-than 5m`. If the producer is stuck or gone, run `helix-server transactions abort ID`.

      - alert: HelixCompactionBehind
        expr: helix_compaction_delay_seconds > 3600
        labels: {severity: warning}
        annotations:
          summary: A partition has needed compaction for more than an hour, and grows meanwhile
          description: Find it by `helix_compaction_state`, and read the node's log. If cleaner runs are only slow, raise `log.cleaner.io.max.bytes.per.second` or `min.cleanable.dirty.ratio`.

      - alert: HelixCompactionDisabled
        expr: count by (job, instance) (helix_compaction_state{state="disabled"}) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Compacted topics are not compacted, and grow
          description: Some node has `log.cleaner.enable=false`, which stops compaction on all. `helix-server cluster health` names it. Remove the setting there.

      - alert: HelixShareRecordsGivenUp
        expr: increase(helix_share_records_exhausted_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: A share group has archived records that reached the delivery count limit
          description: Find the group by `helix_share_group_records_exhausted_total`. Its page in the console and the node's log have the offsets.

      - alert: HelixMirrorStopped
        expr: max by (job, instance) ( helix_mirror_partitions{state="stopped"} or max_over_time(helix_mirror_errors[2m]) ) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A copier (`mirror run`) can't keep all its mirrors up to date
          description: Run `helix-server mirror status`, and read the copier's log.

      - alert: HelixMirrorCopierDown
        expr: time() - last_over_time(helix_mirror_checked_timestamp_seconds[7d]) > 300 and on (job, instance) up
        labels: {severity: warning}
        annotations:
          summary: A copier (`mirror run`) has not checked its mirrors for five minutes
          description: Read its log, and start it again. After a migration, remove it from the targets of Prometheus.

      - alert: HelixMirrorOld
        expr: helix_mirror_age_seconds > 300 or ( helix_mirror_lag_offsets > 0 unless helix_mirror_age_seconds )
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: A failover may lose more than five minutes of records
          description: Find the partitions that wait with `helix-server mirror status`.

      - alert: HelixMirrorDiffers
        expr: helix_mirror_differences > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: After a failover, applications would miss topics, offsets, schemas, ACLs or settings
          description: Run `helix-server mirror status --loss`.

      - alert: HelixMirrorStranded
        expr: helix_mirror_stranded_offsets > 0
        labels: {severity: critical}
        annotations:
          summary: The source of a promoted topic has records that Helix lacks
          description: Find the topic with `helix-server mirror status`. Move its producer, and copy those records by hand.

      - alert: HelixMirrorSourceWentBack
        expr: helix_mirror_source_went_back > 0
        labels: {severity: critical}
        annotations:
          summary: A standby has stopped following a source that has gone back in time
          description: Run `helix-server mirror status --loss`. Promote the standby, or let it follow again, as in standby.md.

      - alert: HelixTierFailing
        expr: helix_tier_errors > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The object store of tiered topics fails, or lacks an object
          description: Run `helix-server cluster health` for the reason, and `topics describe` for the partitions. The disks fill meanwhile.

      - alert: HelixStoreBypassed
        expr: helix_node_condition{condition="store_bypassed"} > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Node {{ $labels.instance }} sends much of the topics with `helix.replicate.via.store` to other racks directly, which costs traffic
          description: Run `helix-server cluster health` for the reason. See "When records go directly" in replicate-via-store.md.

      - alert: HelixBackupOld
        expr: time() - last_over_time(helix_backup_timestamp_seconds[7d]) > 1200 and on (job, instance) up
        labels: {severity: critical}
        annotations:
          summary: The backup is more than 20 minutes old
          description: Check that `helix-server backup run` runs, and read its log. `backup list` shows the time of each topic.

      - alert: HelixBackupFailing
        expr: helix_backup_errors > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Every incremental backup has errors
          description: Read the log of `helix-server backup run`.

      - alert: HelixBackupObjectsMissing
        expr: helix_backup_missing_objects_total > 0
        labels: {severity: warning}
        annotations:
          summary: Objects have vanished from the backup, so earlier backups can't be restored
          description: Remove the bucket's lifecycle rules. Check the new copy with `backup verify`, then restart `backup run`.

      - alert: HelixTooManyOpenFiles
        expr: process_open_fds > 0.9 * process_max_fds and on (job, instance) helix_build_info
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A node will soon refuse clients, because it has too many open files and connections
          description: Raise the hard limit, or find the client that opens so many connections.

      - alert: HelixCertificateExpiresSoon
        expr: helix_certificate_expires_seconds < time() + 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: The certificate of a listener expires in less than 14 days
          description: Replace the files. The node reads them again by itself.

      - alert: HelixPanic
        expr: increase(helix_panics_caught_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: A node has caught a panic, which is a bug
          description: Report the bug with the log messages of the node.
