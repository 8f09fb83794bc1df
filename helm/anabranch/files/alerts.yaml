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

      # Each return of such a node ends AnabranchNodeDown before it fires.
      - alert: AnabranchNodeRestarting
        expr: changes(process_start_time_seconds{job="anabranch"}[15m]) > 2
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has restarted {{ $value }} times in 15 minutes."
          runbook: docs/operations/runbook.md#anabranchnoderestarting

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

      # The share of the records that were neither stored nor throttled. A PutRecord call is one record.
      - alert: AnabranchStreamPutsFailing
        expr: |
          1 - sum by (job, namespace, stream) (rate(anabranch_stream_metric_sum{job="anabranch",
                metric=~"PutRecord.Success|PutRecords.SuccessfulRecords|WriteProvisionedThroughputExceeded"}[5m]))
            / sum by (job, namespace, stream) (
                rate(anabranch_stream_metric_count{job="anabranch", metric="PutRecord.Success"}[5m])
                or rate(anabranch_stream_metric_sum{job="anabranch", metric="PutRecords.TotalRecords"}[5m])
              ) > 0.05
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the records put to stream {{ $labels.stream }} fail."
          runbook: docs/operations/runbook.md#anabranchstreamputsfailing

      # Only a warning, because any user of the cluster can cause it.
      - alert: AnabranchStreamPutsRejected
        expr: |
          sum by (job, namespace, stream) (rate(anabranch_stream_metric_count{job="anabranch", metric="RejectedPuts"}[5m]))
            / sum by (job, namespace, stream) (
                rate(anabranch_stream_metric_count{job="anabranch", metric=~"RejectedPuts|PutRecords?.Success"}[5m])
              ) > 0.05
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the puts to stream {{ $labels.stream }} are denied or invalid."
          runbook: docs/operations/runbook.md#anabranchstreamputsrejected

      # A rate, because a share of all requests would hide a small producer. These requests have no known stream.
      - alert: AnabranchAuthenticationFailing
        expr: |
          sum by (job, namespace) (
            rate(anabranch_aws_requests_total{job="anabranch", code=~"InvalidSignature.*|UnrecognizedClient.*|ExpiredToken.*"}[5m])
            or rate(anabranch_grpc_calls_total{job="anabranch", code="UNAUTHENTICATED"}[5m])
          ) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanize }} requests a second to {{ $labels.job }} have a wrong or expired key."
          runbook: docs/operations/runbook.md#anabranchauthenticationfailing

      - alert: AnabranchStreamThrottled
        expr: |
          sum by (job, namespace, stream) (
            rate(anabranch_stream_metric_sum{job="anabranch", metric="WriteProvisionedThroughputExceeded"}[5m])
          ) / sum by (job, namespace, stream) (
            rate(anabranch_stream_metric_count{job="anabranch", metric="PutRecord.Success"}[5m])
            or rate(anabranch_stream_metric_sum{job="anabranch", metric="PutRecords.TotalRecords"}[5m])
          ) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the records put to stream {{ $labels.stream }} are throttled."
          runbook: docs/operations/runbook.md#anabranchstreamthrottled

      - alert: AnabranchDiskFull
        expr: anabranch_disk_puts_refused{job="anabranch"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} rejects puts because its disk is full."
          runbook: docs/operations/runbook.md#anabranchdiskfull

      - alert: AnabranchDiskFillingUp
        expr: predict_linear(anabranch_disk_free_for_puts_bytes{job="anabranch"}[1h], 6 * 3600) < 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: The disk of {{ $labels.instance }} will be full within six hours at its current rate.
          runbook: docs/operations/runbook.md#anabranchdiskfillingup

      # Records expire in steps, which disturb a trend. The fixed share holds whatever the trend is.
      - alert: AnabranchDiskSpaceLow
        expr: >-
          anabranch_disk_free_for_puts_bytes{job="anabranch"} < 0.1 * anabranch_disk_size_bytes{job="anabranch"}
          or anabranch_disk_free_for_puts_bytes{job="anabranch"}
          and predict_linear(anabranch_disk_free_for_puts_bytes{job="anabranch"}[6h], 25 * 3600) < 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanize1024 }}B left for puts: under a tenth of its disk, or a day's growth."
          runbook: docs/operations/runbook.md#anabranchdiskspacelow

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

      - alert: AnabranchPoolShort
        expr: sum without (kind) (rate(anabranch_pool_pressure_total{job="anabranch"}[5m])) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The pool {{ $labels.pool }} of {{ $labels.instance }} is short. The node's log names its largest holders.
          runbook: docs/operations/runbook.md#anabranchpoolshort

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

  # The lag of every kind of reader, and the time until it loses records. Each rule uses the ones before it.
  - name: anabranch-readers
    rules:
      # The ranges of ten minutes bridge a restart of the node that reports a series.
      - record: anabranch:stream_retention_seconds
        expr: >-
          max by (job, namespace, stream) (anabranch_stream_retention_seconds{job="anabranch"})
          or max by (job, namespace, stream) (last_over_time(anabranch_stream_retention_seconds{job="anabranch"}[10m]))

      - record: anabranch:reader_reported_lag_seconds
        labels: {kind: kcl}
        expr: >-
          max by (job, namespace, stream, reader) (
            label_replace(anabranch_kcl_lag_seconds{job="anabranch"}, "reader", "$1", "application", "(.*)")
          )

      - record: anabranch:reader_reported_lag_seconds
        labels: {kind: group}
        expr: >-
          max by (job, namespace, stream, reader) (
            label_replace(anabranch_consumer_group_lag_seconds{job="anabranch"}, "reader", "$1", "group", "(.*)")
          )

      - record: anabranch:reader_reported_lag_seconds
        labels: {kind: channel}
        expr: >-
          max by (job, namespace, stream, reader) (
            label_replace(anabranch_channel_lag_seconds{job="anabranch"}, "reader", "$1", "channel", "(.*)")
          )

      - record: anabranch:reader_reported_lag_seconds
        labels: {kind: queue}
        expr: >-
          max by (job, namespace, stream, reader) (label_replace(
            anabranch_queue_metric_max{job="anabranch", metric="OldestQueueRecordAgeMilliseconds"} / 1000
            * on (job, namespace, queue_id) group_left (stream)
            max by (job, namespace, queue_id, stream) (anabranch_queue_info{job="anabranch"}),
            "reader", "$1", "queue", "(.*)"
          ))

      - record: anabranch:reader_reported_lag_seconds
        labels: {kind: subscriber}
        expr: >-
          max by (job, namespace, stream, reader) (label_replace(
            anabranch_stream_metric_max{job="anabranch", metric="SubscribeToShardEvent.MillisBehindLatest"} / 1000,
            "reader", "$1", "consumer", "(.*)"
          ))

      - record: anabranch:reader_reported_lag_seconds
        labels: {kind: poller}
        expr: >-
          max by (job, namespace, stream) (
            anabranch_stream_metric_max{job="anabranch", metric="GetRecords.IteratorAgeMilliseconds"} / 1000
          )

      # Subscribers and pollers report a lag only while they read. These are the ones that are expected to continue.
      - record: anabranch:reader_expected
        labels: {kind: subscriber}
        expr: >-
          group by (job, namespace, stream, reader) (
            label_replace(last_over_time(anabranch_stream_consumer_info{job="anabranch"}[10m]), "reader", "$1", "consumer", "(.*)")
          )

      # A poller has no name, and may be a person's `tail` or a finished job. It must have followed the tip for six hours,
      # or for half an hour as the only reader, or have raised the warning. KCL and groups poll too, but have checkpoints.
      - record: anabranch:reader_expected
        labels: {kind: poller}
        expr: >-
          group by (job, namespace, stream) (
            count_over_time((anabranch:reader_reported_lag_seconds{job="anabranch", kind="poller"} < 60)[6h:5m]) > 66
            or count_over_time((anabranch:reader_reported_lag_seconds{job="anabranch", kind="poller"} < 60)[30m:1m]) > 27
              unless on (job, namespace, stream) anabranch:reader_lag_seconds{job="anabranch", kind!="poller"}
            or ALERTS{job="anabranch", alertname="AnabranchReaderLagging", alertstate="firing", kind="poller"}
            or last_over_time(anabranch:reader_unread_since_timestamp_seconds{job="anabranch", kind="poller"}[1h])
              > on (job, namespace, stream) time() - 2 * anabranch:stream_retention_seconds{job="anabranch"}
          )
          and on (job, namespace, stream) anabranch:stream_retention_seconds{job="anabranch"}
          unless on (job, namespace, stream) anabranch:reader_lag_seconds{job="anabranch", kind=~"kcl|group"}

      # The readers that may be reading unseen, on a node that omits series and exports none of theirs.
      - record: anabranch:reader_omitted
        expr: >-
          anabranch:reader_expected{job="anabranch"}
          and on (job, namespace) anabranch_cloudwatch_omitted_series{job="anabranch", table="streams"} > 0
          unless ignoring (kind) (
            count by (job, namespace, stream, reader) (label_replace(
              anabranch_stream_metric_count{job="anabranch",
                metric=~"GetRecords.IteratorAgeMilliseconds|SubscribeToShardEvent.MillisBehindLatest"}
              and on (job, namespace, instance) anabranch_cloudwatch_omitted_series{job="anabranch", table="streams"} > 0,
              "reader", "$1", "consumer", "(.*)"
            ))
            == on (job, namespace) group_left ()
            count by (job, namespace) (anabranch_cloudwatch_omitted_series{job="anabranch", table="streams"} > 0)
          )

      # When the oldest unread record of such a reader arrived, or +Inf. The alternatives are, in order:
      # 1. It reads and is behind. A lag is the maximum of two minutes, so one that has just halved may be over.
      # 2. It reads and keeps up.
      # 3. It has stopped, and a record has arrived since.
      # 4. It has stopped.
      - record: anabranch:reader_unread_since_timestamp_seconds
        expr: >-
          (
            time() - (
              anabranch:reader_reported_lag_seconds{job="anabranch", kind=~"poller|subscriber"} > 60
              > min_over_time(anabranch:reader_reported_lag_seconds{job="anabranch", kind=~"poller|subscriber"}[30m] offset 5m) / 2
            )
            or anabranch:reader_reported_lag_seconds{job="anabranch", kind=~"poller|subscriber"} + Inf
            or clamp_max(last_over_time(anabranch:reader_unread_since_timestamp_seconds{job="anabranch"}[1h]), time())
              and on (job, namespace, stream) anabranch_stream_metric_max{job="anabranch", metric="IncomingRecords"} > 0
              unless last_over_time(anabranch:reader_reported_lag_seconds{job="anabranch"}[3m])
              unless anabranch:reader_omitted{job="anabranch"}
            or last_over_time(anabranch:reader_unread_since_timestamp_seconds{job="anabranch"}[1h])
          )
          and anabranch:reader_expected{job="anabranch"}

      - record: anabranch:reader_lag_seconds
        expr: >-
          anabranch:reader_reported_lag_seconds{job="anabranch"}
          or clamp_min(time() - anabranch:reader_unread_since_timestamp_seconds{job="anabranch"}, 0)
          or last_over_time(anabranch:reader_reported_lag_seconds{job="anabranch", kind!~"poller|subscriber"}[10m])

      - record: anabranch:reader_time_left_seconds
        expr: >-
          clamp_min(
            anabranch:stream_retention_seconds{job="anabranch"}
            - on (job, namespace, stream) group_right () anabranch:reader_lag_seconds{job="anabranch"},
            0
          )

      # The lags above 15 minutes that have not just jumped, as at the start of a replay, and do not fall. Maxima hide
      # the steps between checkpoints. The reads of KCL and of groups must not raise a second alert.
      - record: anabranch:reader_stalled_lag_seconds
        expr: >-
          anabranch:reader_lag_seconds{job="anabranch"} > 900
          < 4 * max_over_time(anabranch:reader_lag_seconds{job="anabranch"}[10m] offset 15m)
          < 1800 + max_over_time(anabranch:reader_lag_seconds{job="anabranch"}[10m] offset 15m)
          and max_over_time(anabranch:reader_lag_seconds{job="anabranch"}[10m])
          > max_over_time(anabranch:reader_lag_seconds{job="anabranch"}[10m] offset 15m) - 120
          unless (
            anabranch:reader_lag_seconds{job="anabranch", kind="subscriber"}
            and ignoring (kind) anabranch:reader_lag_seconds{job="anabranch", kind="kcl"}
          )
          unless (
            anabranch:reader_lag_seconds{job="anabranch", kind="poller"} < on (job, namespace, stream) group_left ()
            300 + max by (job, namespace, stream) (anabranch:reader_lag_seconds{job="anabranch", kind=~"kcl|group"})
          )

      # Groups and channels have their own warnings.
      - alert: AnabranchReaderLagging
        expr: anabranch:reader_stalled_lag_seconds{job="anabranch", kind!~"group|channel"}
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            Reader {{ with $labels.reader }}{{ . }} {{ end }}({{ $labels.kind }})
            {{ with $labels.stream }}of stream {{ . }} is {{ $value | humanizeDuration }} behind, and does not catch up.
            {{- else }}may be {{ $value | humanizeDuration }} behind. Its stream is unknown: name it in the lease table's
            tag aws:anabranch:stream.{{ end }}
          runbook: docs/operations/runbook.md#anabranchreaderlagging

      # It has used half of the retention period. A reader whose stream is unknown never pages.
      # A lag also falls when its oldest record expires, so the page lasts while it exceeds 80 % of the retention period.
      - alert: AnabranchReaderLosingRecords
        expr: >-
          anabranch:reader_time_left_seconds{job="anabranch"} < anabranch:reader_stalled_lag_seconds{job="anabranch"}
          or anabranch:reader_time_left_seconds{job="anabranch"} < anabranch:reader_lag_seconds{job="anabranch"} / 4
            and on (job, namespace, stream, kind, reader)
            ALERTS{job="anabranch", alertname="AnabranchReaderLosingRecords", alertstate="firing"}
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: >-
            Reader {{ with $labels.reader }}{{ . }} {{ end }}({{ $labels.kind }}) of stream {{ $labels.stream }}
            has {{ $value | humanizeDuration }} left until it loses records.
          runbook: docs/operations/runbook.md#anabranchreaderlosingrecords
