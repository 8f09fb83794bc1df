# Prometheus alert rules for the scrape job "anabranch". The Helm chart substitutes the job of its release.
groups:
  - name: anabranch
    rules:
      - alert: AnabranchClusterUnreachable
        expr: absent(up{job="anabranch"} == 1)
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: Prometheus reaches no node of the cluster job="anabranch".
          runbook: docs/operations/runbook.md#anabranchclusterunreachable

      - alert: AnabranchGroupWithoutLeader
        expr: max by (job, namespace) (anabranch_cluster_groups_without_leader{job="anabranch"}) > 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "Replication groups without a leader in {{ $labels.job }}: {{ $value }}."
          runbook: docs/operations/runbook.md#anabranchgroupwithoutleader

      - alert: AnabranchGroupStalled
        expr: max by (job, namespace) (anabranch_cluster_groups_stalled{job="anabranch"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Replication groups that commit nothing in {{ $labels.job }}: {{ $value }}."
          runbook: docs/operations/runbook.md#anabranchgroupstalled

      - alert: AnabranchReplicasDiffer
        expr: max by (job, namespace) (anabranch_cluster_groups_diverged{job="anabranch"}) > 0
        labels: {severity: critical}
        annotations:
          summary: "Replication groups whose replicas differ in {{ $labels.job }}: {{ $value }}."
          runbook: docs/operations/runbook.md#anabranchreplicasdiffer

      - alert: AnabranchPathBroken
        expr: max by (job, namespace) (anabranch_cluster_paths_broken{job="anabranch"}) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Broken paths between nodes in {{ $labels.job }}: {{ $value }}."
          runbook: docs/operations/runbook.md#anabranchpathbroken

      - alert: AnabranchPathSlow
        expr: anabranch_peer_round_trip_seconds{job="anabranch"} > 0.2
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: A round trip from {{ $labels.instance }} to node {{ $labels.peer }} takes over 200 ms.
          runbook: docs/operations/runbook.md#anabranchpathslow

      - alert: AnabranchDiskSlowerThanPeers
        expr: anabranch_disk_slow{job="anabranch"} == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} leads no replication group because its disk is slow."
          runbook: docs/operations/runbook.md#anabranchdiskslowerthanpeers

      - alert: AnabranchNodeDown
        expr: max by (job, namespace) (anabranch_cluster_nodes_down{job="anabranch"}) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Nodes down in {{ $labels.job }}: {{ $value }}."
          runbook: docs/operations/runbook.md#anabranchnodedown

      - alert: AnabranchGroupUnderReplicated
        expr: max by (job, namespace) (anabranch_cluster_groups_under_replicated{job="anabranch"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Under-replicated groups in {{ $labels.job }}: {{ $value }}."
          runbook: docs/operations/runbook.md#anabranchgroupunderreplicated

      - alert: AnabranchReplicaLagging
        expr: max by (job, namespace) (anabranch_cluster_replica_lag_entries{job="anabranch"}) > 10000
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: A replica in {{ $labels.job }} is {{ $value }} log entries behind.
          runbook: docs/operations/runbook.md#anabranchreplicalagging

      - alert: AnabranchRequestsFailing
        expr: |
          sum by (job, namespace) (rate(anabranch_aws_requests_total{job="anabranch", code=~"Internal.*|ServiceUnavailable.*"}[5m]))
            / sum by (job, namespace) (rate(anabranch_aws_requests_total{job="anabranch"}[5m])) > 0.05
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the requests to {{ $labels.job }} fail with a server error."
          runbook: docs/operations/runbook.md#anabranchrequestsfailing

      - alert: AnabranchDiskFull
        expr: anabranch_disk_puts_refused{job="anabranch"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} rejects puts because its disk is full."
          runbook: docs/operations/runbook.md#anabranchdiskfull

      - alert: AnabranchDiskFillingUp
        expr: predict_linear(anabranch_disk_available_bytes{job="anabranch"}[1h], 6 * 3600) < 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: The disk of {{ $labels.instance }} will be full within six hours at its current rate.
          runbook: docs/operations/runbook.md#anabranchdiskfillingup

      - alert: AnabranchDiskSlow
        expr: histogram_quantile(0.99, rate(anabranch_log_sync_seconds_bucket{job="anabranch"}[5m])) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The p99 log sync latency of {{ $labels.instance }} is above 500 ms.
          runbook: docs/operations/runbook.md#anabranchdiskslow

      - alert: AnabranchMemoryExhausted
        expr: rate(anabranch_memory_refused_total{job="anabranch"}[5m]) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} rejects requests because its memory budget is exhausted."
          runbook: docs/operations/runbook.md#anabranchmemoryexhausted

      - alert: AnabranchClockSkew
        expr: max by (job, namespace) (anabranch_metadata_clock_difference_seconds{job="anabranch"}) > 5
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A clock in {{ $labels.job }} is off by {{ $value }} seconds.
          runbook: docs/operations/runbook.md#anabranchclockskew

      - alert: AnabranchReplicaCorrupt
        expr: sum by (job, namespace) (increase(anabranch_metadata_repairs_total{job="anabranch", cause="corrupt"}[1h])) > 0
        labels: {severity: warning}
        annotations:
          summary: A corrupt replica in {{ $labels.job }} was replaced, so a disk may be failing.
          runbook: docs/operations/runbook.md#anabranchreplicacorrupt

      - alert: AnabranchSnapshotsCorrupt
        expr: increase(anabranch_consensus_snapshot_pieces_refused_total{job="anabranch"}[1h]) > 3
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} receives corrupt snapshot data."
          runbook: docs/operations/runbook.md#anabranchsnapshotscorrupt

      - alert: AnabranchUsersFileInvalid
        expr: anabranch_users_file_refused{job="anabranch"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The users file of {{ $labels.instance }} is invalid.
          runbook: docs/operations/runbook.md#anabranchusersfileinvalid

      - alert: AnabranchCertificateExpiring
        expr: anabranch_tls_certificate_expiry_timestamp_seconds{job="anabranch"} < time() + 14 * 86400
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The {{ $labels.port }} port of {{ $labels.instance }} has a certificate with less than 14 days left.
          runbook: docs/operations/runbook.md#anabranchcertificateexpiring

      - alert: AnabranchHotKey
        expr: max by (job, namespace) (anabranch_metadata_hot_keys{job="anabranch"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: A partition key in {{ $labels.job }} exceeds the limit of a shard.
          runbook: docs/operations/runbook.md#anabranchhotkey

      - alert: AnabranchConsumerGroupLagging
        expr: max by (job, namespace, stream, group) (anabranch_consumer_group_lag_seconds{job="anabranch"}) > 900
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Group {{ $labels.group }} of stream {{ $labels.stream }} is {{ $value | humanizeDuration }} behind.
          runbook: docs/operations/runbook.md#anabranchconsumergrouplagging

      - alert: AnabranchQueueRecordsExpiring
        expr: max by (job, namespace, queue) (anabranch_queue_metric_max{job="anabranch", metric="QueueRetentionUsedPercent"}) > 50
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Queue {{ $labels.queue }} has a record or dead letter that is past half of its retention period.
          runbook: docs/operations/runbook.md#anabranchqueuerecordsexpiring

      - alert: AnabranchQueueRecordsExpired
        expr: max by (job, namespace, queue) (max_over_time(anabranch_queue_metric_max{job="anabranch", metric=~"Expired.*"}[1h])) > 0
        labels: {severity: critical}
        annotations:
          summary: Unacknowledged records or dead letters of queue {{ $labels.queue }} have expired.
          runbook: docs/operations/runbook.md#anabranchqueuerecordsexpired

      - alert: AnabranchQueueRecordsUnreadable
        expr: max by (job, namespace, queue) (anabranch_queue_metric_max{job="anabranch", metric="UnreadableQueueRecords"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Queue {{ $labels.queue }} has records that cannot be decrypted.
          runbook: docs/operations/runbook.md#anabranchqueuerecordsunreadable

      - alert: AnabranchQueueMemoryFull
        expr: >-
          max by (job, namespace, group) (
            (anabranch_storage_queue_records{job="anabranch"} > 0) >= anabranch_storage_queue_records_max{job="anabranch"}
          )
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The queues of replication group {{ $labels.group }} have no memory for more unacknowledged records.
          runbook: docs/operations/runbook.md#anabranchqueuememoryfull

      - alert: AnabranchChannelFailing
        expr: max by (job, namespace, stream, channel) (anabranch_channel_failing{job="anabranch"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Channel {{ $labels.channel }} of stream {{ $labels.stream }} cannot read or store records.
          runbook: docs/operations/runbook.md#anabranchchannelfailing

      - alert: AnabranchChannelDeadLetters
        expr: max by (job, namespace, stream, channel) (increase(anabranch_channel_dead_letters_total{job="anabranch"}[30m])) > 0
        labels: {severity: warning}
        annotations:
          summary: Channel {{ $labels.channel }} of stream {{ $labels.stream }} writes dead letters.
          runbook: docs/operations/runbook.md#anabranchchanneldeadletters

      # Twice the highest freshness. Records are kept for at least 24 hours.
      - alert: AnabranchChannelLagging
        expr: max by (job, namespace, stream, channel) (anabranch_channel_lag_seconds{job="anabranch"}) > 1800
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Channel {{ $labels.channel }} of stream {{ $labels.stream }} is {{ $value | humanizeDuration }} behind.
          runbook: docs/operations/runbook.md#anabranchchannellagging

      # The series moves between nodes with the leader of the coordination group. After a long stop, its first sample
      # already has the expiry, so the second comparison is with the time before the stop.
      - alert: AnabranchChannelRecordsExpired
        expr: >-
          max by (job, namespace, stream, channel) (anabranch_channel_expired_until_timestamp_seconds{job="anabranch"})
          > min by (job, namespace, stream, channel) (min_over_time(anabranch_channel_expired_until_timestamp_seconds{job="anabranch"}[1h]))
          or max by (job, namespace, stream, channel) (anabranch_channel_expired_until_timestamp_seconds{job="anabranch"})
          > max by (job, namespace, stream, channel) (max_over_time(anabranch_channel_expired_until_timestamp_seconds{job="anabranch"}[15d:5m] offset 1h))
        labels: {severity: critical}
        annotations:
          summary: Records of stream {{ $labels.stream }} expired before channel {{ $labels.channel }} delivered them.
          runbook: docs/operations/runbook.md#anabranchchannelrecordsexpired

      - alert: AnabranchTierFailing
        expr: anabranch_tier_failing{job="anabranch"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot use the tier, or cannot read one of its objects."
          runbook: docs/operations/runbook.md#anabranchtierfailing

      # The old records of a newly tiered stream are overdue too, but their amount falls.
      - alert: AnabranchTierBacklog
        expr: >-
          max by (job, namespace, group) (anabranch_tier_overdue_bytes{job="anabranch"})
          >= (max by (job, namespace, group) (anabranch_tier_overdue_bytes{job="anabranch"} offset 15m) > 0)
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Replication group {{ $labels.group }} does not move its old records to the tier.
          runbook: docs/operations/runbook.md#anabranchtierbacklog

      - alert: AnabranchStreamNearCap
        expr: max by (job, namespace, stream) (anabranch_gateway_stream_cap_used_ratio{job="anabranch"}) > 0.9
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: Stream {{ $labels.stream }} stores {{ $value | humanizePercentage }} of its cap.
          runbook: docs/operations/runbook.md#anabranchstreamnearcap

      - alert: AnabranchGroupAged
        expr: max by (job, namespace) (anabranch_cluster_groups_aged{job="anabranch"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: A replication group has used half of its log indexes. Rebalance its streams.
          runbook: docs/operations/runbook.md#anabranchgroupaged

      # A cluster that has never had a backup does not export the metric.
      - alert: AnabranchBackupTooOld
        expr: time() - max by (job, namespace) (anabranch_backup_last_success_timestamp_seconds{job="anabranch"}) > 26 * 3600
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The last backup of {{ $labels.job }} without gaps began {{ $value | humanizeDuration }} ago.
          runbook: docs/operations/runbook.md#anabranchbackuptooold

      # The recorded time is up to a minute older than the last backup.
      - alert: AnabranchBackupStalled
        expr: >-
          time() - max by (job, namespace) (anabranch_backup_last_success_timestamp_seconds{job="anabranch"})
          > 120 + 2 * max by (job, namespace) (anabranch_backup_interval_seconds{job="anabranch"} > 0)
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: The continuous backup of {{ $labels.job }} has had no complete backup for {{ $value | humanizeDuration }}.
          runbook: docs/operations/runbook.md#anabranchbackupstalled
