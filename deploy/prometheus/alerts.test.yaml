# Unit tests of the alert rules: `promtool test rules alerts.test.yaml`.
# Each test starts healthy. It checks that the alert stays silent until its condition has lasted long enough.
rule_files: [alerts.yaml]
evaluation_interval: 1m
tests:
  - name: the cluster is unreachable only when no node responds
    interval: 1m
    input_series:
      - series: up{job="anabranch", instance="a"}
        values: 1 0x20
      - series: up{job="anabranch", instance="b"}
        values: 1x4 0x15
    alert_rule_test:
      - {alertname: AnabranchClusterUnreachable, eval_time: 6m}
      - alertname: AnabranchClusterUnreachable
        eval_time: 7m
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations:
              summary: Prometheus reaches no node of the cluster job="anabranch".
              runbook: docs/operations/runbook.md#anabranchclusterunreachable

  - name: one node's report of a missing leader is enough
    interval: 1m
    input_series:
      - series: anabranch_cluster_groups_without_leader{job="anabranch", instance="a"}
        values: 0x4 7x5
      - series: anabranch_cluster_groups_without_leader{job="anabranch", instance="b"}
        values: 0x10
    alert_rule_test:
      - {alertname: AnabranchGroupWithoutLeader, eval_time: 5m}
      - alertname: AnabranchGroupWithoutLeader
        eval_time: 6m
        exp_alerts:
          - exp_labels: {job: anabranch, severity: critical}
            exp_annotations:
              summary: "Replication groups without a leader in anabranch: 7."
              runbook: docs/operations/runbook.md#anabranchgroupwithoutleader

  - name: replication groups that commit nothing are reported once they last
    interval: 1m
    input_series:
      - series: anabranch_cluster_groups_stalled{job="anabranch", instance="a"}
        values: 0x4 2x9
    alert_rule_test:
      - {alertname: AnabranchGroupStalled, eval_time: 5m}
      - alertname: AnabranchGroupStalled
        eval_time: 6m
        exp_alerts:
          - exp_labels: {job: anabranch, severity: critical}
            exp_annotations:
              summary: "Replication groups that commit nothing in anabranch: 2."
              runbook: docs/operations/runbook.md#anabranchgroupstalled

  - name: replicas that differ are reported at once
    interval: 1m
    input_series:
      - series: anabranch_cluster_groups_diverged{job="anabranch", instance="a"}
        values: 0x4 1x9
    alert_rule_test:
      - {alertname: AnabranchReplicasDiffer, eval_time: 4m}
      - alertname: AnabranchReplicasDiffer
        eval_time: 5m
        exp_alerts:
          - exp_labels: {job: anabranch, severity: critical}
            exp_annotations:
              summary: "Replication groups whose replicas differ in anabranch: 1."
              runbook: docs/operations/runbook.md#anabranchreplicasdiffer

  - name: broken paths between nodes are reported once they last
    interval: 1m
    input_series:
      - series: anabranch_cluster_paths_broken{job="anabranch", instance="a"}
        values: 0x4 2x9
    alert_rule_test:
      - {alertname: AnabranchPathBroken, eval_time: 6m}
      - alertname: AnabranchPathBroken
        eval_time: 7m
        exp_alerts:
          - exp_labels: {job: anabranch, severity: warning}
            exp_annotations:
              summary: "Broken paths between nodes in anabranch: 2."
              runbook: docs/operations/runbook.md#anabranchpathbroken

  - name: a slow path and a slow disk are reported after ten minutes
    interval: 1m
    input_series:
      - series: anabranch_peer_round_trip_seconds{job="anabranch", instance="a", peer="2"}
        values: 0.15x4 0.3x15
      - series: anabranch_disk_slow{job="anabranch", instance="a"}
        values: 0x4 1x15
    alert_rule_test:
      - {alertname: AnabranchPathSlow, eval_time: 14m}
      - alertname: AnabranchPathSlow
        eval_time: 15m
        exp_alerts:
          - exp_labels: {job: anabranch, instance: a, peer: "2", severity: warning}
            exp_annotations:
              summary: A round trip from a to node 2 takes over 200 ms.
              runbook: docs/operations/runbook.md#anabranchpathslow
      - {alertname: AnabranchDiskSlowerThanPeers, eval_time: 14m}
      - alertname: AnabranchDiskSlowerThanPeers
        eval_time: 15m
        exp_alerts:
          - exp_labels: {job: anabranch, instance: a, severity: warning}
            exp_annotations:
              summary: a leads no replication group because its disk is slow.
              runbook: docs/operations/runbook.md#anabranchdiskslowerthanpeers

  - name: a restart is not reported, and an outage is reported once
    interval: 1m
    input_series:
      - series: anabranch_cluster_nodes_down{job="anabranch", instance="a"}
        values: 0 1 1 0 0 1x9
      - series: anabranch_cluster_nodes_down{job="anabranch", instance="b"}
        values: 0 1 1 0 0 1x9
    alert_rule_test:
      - {alertname: AnabranchNodeDown, eval_time: 6m}
      - alertname: AnabranchNodeDown
        eval_time: 7m
        exp_alerts:
          - exp_labels: {job: anabranch, severity: warning}
            exp_annotations:
              summary: "Nodes down in anabranch: 1."
              runbook: docs/operations/runbook.md#anabranchnodedown

  - name: a group has time to rebuild a replica
    interval: 1m
    input_series:
      - series: anabranch_cluster_groups_under_replicated{job="anabranch", instance="a"}
        values: 0x4 2x20
    alert_rule_test:
      - {alertname: AnabranchGroupUnderReplicated, eval_time: 19m}
      - alertname: AnabranchGroupUnderReplicated
        eval_time: 20m
        exp_alerts:
          - exp_labels: {job: anabranch, severity: warning}
            exp_annotations:
              summary: "Under-replicated groups in anabranch: 2."
              runbook: docs/operations/runbook.md#anabranchgroupunderreplicated

  - name: a small replica lag is normal
    interval: 1m
    input_series:
      - series: anabranch_cluster_replica_lag_entries{job="anabranch", instance="a"}
        values: 300x19 20000x20
    alert_rule_test:
      - {alertname: AnabranchReplicaLagging, eval_time: 34m}
      - alertname: AnabranchReplicaLagging
        eval_time: 35m
        exp_alerts:
          - exp_labels: {job: anabranch, severity: warning}
            exp_annotations:
              summary: A replica in anabranch is 20000 log entries behind.
              runbook: docs/operations/runbook.md#anabranchreplicalagging

  - name: server errors count, and client errors do not
    interval: 1m
    input_series:
      - series: anabranch_aws_requests_total{job="anabranch", instance="a", code="ok"}
        values: 0+60x40
      - series: anabranch_aws_requests_total{job="anabranch", instance="a", code="ResourceNotFoundException"}
        values: 0+30x40
      - series: anabranch_aws_requests_total{job="anabranch", instance="a", code="ServiceUnavailable"}
        values: 0x19 0+10x20
    alert_rule_test:
      - {alertname: AnabranchRequestsFailing, eval_time: 29m}
      - alertname: AnabranchRequestsFailing
        eval_time: 38m
        exp_alerts:
          - exp_labels: {job: anabranch, severity: critical}
            exp_annotations:
              summary: 10% of the requests to anabranch fail with a server error.
              runbook: docs/operations/runbook.md#anabranchrequestsfailing

  - name: a full disk is reported for its node
    interval: 1m
    input_series:
      - series: anabranch_disk_puts_refused{job="anabranch", instance="a"}
        values: 0x4 1x5
      - series: anabranch_disk_puts_refused{job="anabranch", instance="b"}
        values: 0x10
    alert_rule_test:
      - {alertname: AnabranchDiskFull, eval_time: 5m}
      - alertname: AnabranchDiskFull
        eval_time: 6m
        exp_alerts:
          - exp_labels: {job: anabranch, instance: a, severity: critical}
            exp_annotations:
              summary: a rejects puts because its disk is full.
              runbook: docs/operations/runbook.md#anabranchdiskfull

  - name: a disk that fills slowly is not reported
    interval: 1m
    input_series:
      - series: anabranch_disk_free_for_puts_bytes{job="anabranch", instance="a"}
        values: 3000x59 3000-20x120
      - series: anabranch_disk_free_for_puts_bytes{job="anabranch", instance="b"}
        values: 3000-1x180
    alert_rule_test:
      - {alertname: AnabranchDiskFillingUp, eval_time: 90m}
      - alertname: AnabranchDiskFillingUp
        eval_time: 150m
        exp_alerts:
          - exp_labels: {job: anabranch, instance: a, severity: warning}
            exp_annotations:
              summary: The disk of a will be full within six hours at its current rate.
              runbook: docs/operations/runbook.md#anabranchdiskfillingup

  - name: a disk with little space is reported although it does not fill
    interval: 1m
    input_series:
      - series: anabranch_disk_size_bytes{job="anabranch", instance="a"}
        values: 30720x40
      - series: anabranch_disk_free_for_puts_bytes{job="anabranch", instance="a"}
        values: 2048x40
    alert_rule_test:
      - {alertname: AnabranchDiskSpaceLow, eval_time: 29m}
      - alertname: AnabranchDiskSpaceLow
        eval_time: 30m
        exp_alerts:
          - exp_labels: {job: anabranch, instance: a, severity: warning}
            exp_annotations:
              summary: "a has 2kiB left for puts: under a tenth of its disk, or a day's growth."
              runbook: docs/operations/runbook.md#anabranchdiskspacelow

  - name: failed, throttled and rejected puts each have their own share
    interval: 1m
    input_series:
      - series: anabranch_stream_metric_sum{job="anabranch", stream="orders", metric="PutRecords.TotalRecords"}
        values: 0+100x20
      - series: anabranch_stream_metric_sum{job="anabranch", stream="orders", metric="PutRecords.SuccessfulRecords"}
        values: 0+50x20
      - series: anabranch_stream_metric_sum{job="anabranch", stream="orders", metric="WriteProvisionedThroughputExceeded"}
        values: 0+30x20
      - series: anabranch_stream_metric_count{job="anabranch", stream="orders", metric="PutRecords.Success"}
        values: 0+3x20
      - series: anabranch_stream_metric_count{job="anabranch", stream="orders", metric="RejectedPuts"}
        values: 0+1x20
    alert_rule_test:
      - {alertname: AnabranchStreamPutsFailing, eval_time: 10m}
      - {alertname: AnabranchStreamPutsRejected, eval_time: 10m}
      - {alertname: AnabranchStreamThrottled, eval_time: 10m}
      - alertname: AnabranchStreamPutsFailing
        eval_time: 11m
        exp_alerts:
          - exp_labels: {job: anabranch, stream: orders, severity: critical}
            exp_annotations:
              summary: "20% of the records put to stream orders fail."
              runbook: docs/operations/runbook.md#anabranchstreamputsfailing
      - alertname: AnabranchStreamPutsRejected
        eval_time: 11m
        exp_alerts:
          - exp_labels: {job: anabranch, stream: orders, severity: warning}
            exp_annotations:
              summary: "25% of the puts to stream orders are denied or invalid."
              runbook: docs/operations/runbook.md#anabranchstreamputsrejected
      - alertname: AnabranchStreamThrottled
        eval_time: 11m
        exp_alerts:
          - exp_labels: {job: anabranch, stream: orders, severity: warning}
            exp_annotations:
              summary: "30% of the records put to stream orders are throttled."
              runbook: docs/operations/runbook.md#anabranchstreamthrottled

  - name: slow syncs are reported
    interval: 1m
    input_series:
      - series: anabranch_log_sync_seconds_bucket{job="anabranch", instance="a", le="0.25"}
        values: 0+100x19 1990+90x20
      - series: anabranch_log_sync_seconds_bucket{job="anabranch", instance="a", le="1"}
        values: 0+100x40
      - series: anabranch_log_sync_seconds_bucket{job="anabranch", instance="a", le="+Inf"}
        values: 0+100x40
    alert_rule_test:
      - {alertname: AnabranchDiskSlow, eval_time: 29m}
      - alertname: AnabranchDiskSlow
        eval_time: 35m
        exp_alerts:
          - exp_labels: {job: anabranch, instance: a, severity: warning}
            exp_annotations:
              summary: The p99 log sync latency of a is above 500 ms.
              runbook: docs/operations/runbook.md#anabranchdiskslow

  - name: one burst of rejected requests is not reported
    interval: 1m
    input_series:
      - series: anabranch_memory_refused_total{job="anabranch", instance="a"}
        values: 0 50x18 51+1x20
    alert_rule_test:
      - {alertname: AnabranchMemoryExhausted, eval_time: 12m}
      - alertname: AnabranchMemoryExhausted
        eval_time: 31m
        exp_alerts:
          - exp_labels: {job: anabranch, instance: a, severity: warning}
            exp_annotations:
              summary: a rejects requests because its memory budget is exhausted.
              runbook: docs/operations/runbook.md#anabranchmemoryexhausted

  - name: lasting short pages are reported, and a burst or a trickle of rejections is not
    interval: 1m
    input_series:
      - series: anabranch_pool_pressure_total{job="anabranch", instance="a", pool="request_memory", kind="shortened"}
        values: 0x9 60+60x20
      - series: anabranch_pool_pressure_total{job="anabranch", instance="a", pool="connections", kind="rejected"}
        values: 0 5000+1x30
    alert_rule_test:
      - {alertname: AnabranchPoolShort, eval_time: 15m}
      - alertname: AnabranchPoolShort
        eval_time: 22m
        exp_alerts:
          - exp_labels: {job: anabranch, instance: a, pool: request_memory, severity: warning}
            exp_annotations:
              summary: The pool request_memory of a is short. The node's log names its largest holders.
              runbook: docs/operations/runbook.md#anabranchpoolshort

  - name: a clock may be off by five seconds
    interval: 1m
    input_series:
      - series: anabranch_metadata_clock_difference_seconds{job="anabranch", instance="a"}
        values: 5x9 8x10
    alert_rule_test:
      - {alertname: AnabranchClockSkew, eval_time: 14m}
      - alertname: AnabranchClockSkew
        eval_time: 15m
        exp_alerts:
          - exp_labels: {job: anabranch, severity: warning}
            exp_annotations:
              summary: A clock in anabranch is off by 8 seconds.
              runbook: docs/operations/runbook.md#anabranchclockskew

  - name: the repair of a corrupt replica is reported, and that of a dead node is not
    interval: 1m
    input_series:
      - series: anabranch_metadata_repairs_total{job="anabranch", instance="a", cause="node_down"}
        values: 0x4 6x10
      - series: anabranch_metadata_repairs_total{job="anabranch", instance="a", cause="corrupt"}
        values: 0x9 1x5
    alert_rule_test:
      - {alertname: AnabranchReplicaCorrupt, eval_time: 9m}
      - alertname: AnabranchReplicaCorrupt
        eval_time: 10m
        exp_alerts:
          - exp_labels: {job: anabranch, severity: warning}
            exp_annotations:
              summary: A corrupt replica in anabranch was replaced, so a disk may be failing.
              runbook: docs/operations/runbook.md#anabranchreplicacorrupt

  - name: one corrupt snapshot piece is not reported
    interval: 1m
    input_series:
      - series: anabranch_consensus_snapshot_pieces_refused_total{job="anabranch", instance="a"}
        values: 0x4 1x4 9x5
    alert_rule_test:
      - {alertname: AnabranchSnapshotsCorrupt, eval_time: 9m}
      - alertname: AnabranchSnapshotsCorrupt
        eval_time: 10m
        exp_alerts:
          - exp_labels: {job: anabranch, instance: a, severity: warning}
            exp_annotations:
              summary: a receives corrupt snapshot data.
              runbook: docs/operations/runbook.md#anabranchsnapshotscorrupt

  - name: an invalid users file is reported
    interval: 1m
    input_series:
      - series: anabranch_users_file_refused{job="anabranch", instance="a"}
        values: 0x4 1x10
    alert_rule_test:
      - {alertname: AnabranchUsersFileInvalid, eval_time: 9m}
      - alertname: AnabranchUsersFileInvalid
        eval_time: 10m
        exp_alerts:
          - exp_labels: {job: anabranch, instance: a, severity: warning}
            exp_annotations:
              summary: The users file of a is invalid.
              runbook: docs/operations/runbook.md#anabranchusersfileinvalid

  - name: a lasting hot key is reported
    interval: 1m
    input_series:
      - series: anabranch_metadata_hot_keys{job="anabranch", instance="a"}
        values: 0x4 1x20
    alert_rule_test:
      - {alertname: AnabranchHotKey, eval_time: 19m}
      - alertname: AnabranchHotKey
        eval_time: 20m
        exp_alerts:
          - exp_labels: {job: anabranch, severity: warning}
            exp_annotations:
              summary: A partition key in anabranch exceeds the limit of a shard.
              runbook: docs/operations/runbook.md#anabranchhotkey

  - name: consumer lag is reported for its group
    interval: 1m
    input_series:
      - series: anabranch_consumer_group_lag_seconds{job="anabranch", instance="a", stream="orders", group="billing"}
        values: 60x9 1200x10
    alert_rule_test:
      - {alertname: AnabranchConsumerGroupLagging, eval_time: 14m}
      - alertname: AnabranchConsumerGroupLagging
        eval_time: 15m
        exp_alerts:
          - exp_labels: {job: anabranch, stream: orders, group: billing, severity: warning}
            exp_annotations:
              summary: Group billing of stream orders is 20m 0s behind.
              runbook: docs/operations/runbook.md#anabranchconsumergrouplagging

  - name: the queues fill the memory of a node, which matters only to groups that have some
    interval: 1m
    input_series:
      - series: anabranch_storage_queue_records{job="anabranch", instance="a", group="1"}
        values: 199999x9 200000x10
      - series: anabranch_storage_queue_records_max{job="anabranch", instance="a", group="1"}
        values: 200000x20
      - series: anabranch_storage_queue_records{job="anabranch", instance="a", group="2"}
        values: 0x20
      - series: anabranch_storage_queue_records_max{job="anabranch", instance="a", group="2"}
        values: 0x20
    alert_rule_test:
      - {alertname: AnabranchQueueMemoryFull, eval_time: 14m}
      - alertname: AnabranchQueueMemoryFull
        eval_time: 15m
        exp_alerts:
          - exp_labels: {job: anabranch, group: "1", severity: warning}
            exp_annotations:
              summary: The queues of replication group 1 have no memory for more unacknowledged records.
              runbook: docs/operations/runbook.md#anabranchqueuememoryfull

  - name: the records of a queue are unreadable, grow old and expire
    interval: 1m
    input_series:
      - series: anabranch_queue_metric_max{job="anabranch", instance="a", queue="jobs", metric="QueueRetentionUsedPercent"}
        values: 50x9 51x19 0x70
      - series: anabranch_queue_metric_max{job="anabranch", instance="a", queue="jobs", metric="ExpiredDeadLetterQueueRecords"}
        values: _x30 3 3 stale
      - series: anabranch_queue_metric_max{job="anabranch", instance="a", queue="jobs", metric="UnreadableQueueRecords"}
        values: _x10 1x9 stale
    alert_rule_test:
      - {alertname: AnabranchQueueRecordsExpiring, eval_time: 14m}
      - alertname: AnabranchQueueRecordsExpiring
        eval_time: 15m
        exp_alerts:
          - exp_labels: {job: anabranch, queue: jobs, severity: warning}
            exp_annotations:
              summary: Queue jobs has a record or dead letter that is past half of its retention period.
              runbook: docs/operations/runbook.md#anabranchqueuerecordsexpiring
      - {alertname: AnabranchQueueRecordsExpiring, eval_time: 31m}
      - {alertname: AnabranchQueueRecordsExpired, eval_time: 29m}
      - alertname: AnabranchQueueRecordsExpired
        eval_time: 89m
        exp_alerts:
          - exp_labels: {job: anabranch, queue: jobs, severity: critical}
            exp_annotations:
              summary: Unacknowledged records or dead letters of queue jobs have expired.
              runbook: docs/operations/runbook.md#anabranchqueuerecordsexpired
      - {alertname: AnabranchQueueRecordsExpired, eval_time: 95m}
      - {alertname: AnabranchQueueRecordsUnreadable, eval_time: 14m}
      - alertname: AnabranchQueueRecordsUnreadable
        eval_time: 15m
        exp_alerts:
          - exp_labels: {job: anabranch, queue: jobs, severity: warning}
            exp_annotations:
              summary: Queue jobs has records that cannot be decrypted.
              runbook: docs/operations/runbook.md#anabranchqueuerecordsunreadable
      - {alertname: AnabranchQueueRecordsUnreadable, eval_time: 21m}

  - name: a channel fails, and then writes dead letters once
    interval: 1m
    input_series:
      - series: anabranch_channel_failing{job="anabranch", stream="orders", channel="archive"}
        values: 1x9 0x50
      - series: anabranch_channel_dead_letters_total{job="anabranch", stream="orders", channel="archive"}
        values: 3x9 7x50
    alert_rule_test:
      - {alertname: AnabranchChannelFailing, eval_time: 4m}
      - alertname: AnabranchChannelFailing
        eval_time: 5m
        exp_alerts:
          - exp_labels: {job: anabranch, stream: orders, channel: archive, severity: warning}
            exp_annotations:
              summary: Channel archive of stream orders cannot read or store records.
              runbook: docs/operations/runbook.md#anabranchchannelfailing
      - {alertname: AnabranchChannelDeadLetters, eval_time: 9m}
      - alertname: AnabranchChannelDeadLetters
        eval_time: 15m
        exp_alerts:
          - exp_labels: {job: anabranch, stream: orders, channel: archive, severity: warning}
            exp_annotations:
              summary: Channel archive of stream orders writes dead letters.
              runbook: docs/operations/runbook.md#anabranchchanneldeadletters
      - {alertname: AnabranchChannelDeadLetters, eval_time: 45m}

  - name: a channel lags, and then loses records while another node reports it
    interval: 1m
    input_series:
      - series: anabranch_channel_lag_seconds{job="anabranch", instance="a", stream="orders", channel="archive"}
        values: 900x9 2400x10
      - series: anabranch_channel_expired_until_timestamp_seconds{job="anabranch", instance="a", stream="orders", channel="archive"}
        values: 0x19
      - series: anabranch_channel_expired_until_timestamp_seconds{job="anabranch", instance="b", stream="orders", channel="archive"}
        values: _x20 5000x70
    alert_rule_test:
      - {alertname: AnabranchChannelLagging, eval_time: 14m}
      - alertname: AnabranchChannelLagging
        eval_time: 15m
        exp_alerts:
          - exp_labels: {job: anabranch, stream: orders, channel: archive, severity: warning}
            exp_annotations:
              summary: Channel archive of stream orders is 40m 0s behind.
              runbook: docs/operations/runbook.md#anabranchchannellagging
      - {alertname: AnabranchChannelRecordsExpired, eval_time: 19m}
      - alertname: AnabranchChannelRecordsExpired
        eval_time: 30m
        exp_alerts:
          - exp_labels: {job: anabranch, stream: orders, channel: archive, severity: critical}
            exp_annotations:
              summary: Records of stream orders expired before channel archive delivered them.
              runbook: docs/operations/runbook.md#anabranchchannelrecordsexpired
      - {alertname: AnabranchChannelRecordsExpired, eval_time: 85m}

  - name: an expiry during a stop of the cluster is reported, and an earlier one is not repeated
    interval: 1m
    input_series:
      - series: anabranch_channel_expired_until_timestamp_seconds{job="anabranch", stream="orders", channel="archive"}
        values: 0x19 _x100 5000x80
      - series: anabranch_channel_expired_until_timestamp_seconds{job="anabranch", stream="orders", channel="earlier"}
        values: 0x9 300x9 _x100 300x80
    alert_rule_test:
      - alertname: AnabranchChannelRecordsExpired
        eval_time: 121m
        exp_alerts:
          - exp_labels: {job: anabranch, stream: orders, channel: archive, severity: critical}
            exp_annotations:
              summary: Records of stream orders expired before channel archive delivered them.
              runbook: docs/operations/runbook.md#anabranchchannelrecordsexpired
      - {alertname: AnabranchChannelRecordsExpired, eval_time: 190m}

  - name: a stream is reported before it reaches its cap, and until it shrinks
    interval: 1m
    input_series:
      - series: anabranch_gateway_stream_cap_used_ratio{job="anabranch", instance="a", stream="orders"}
        values: 0.8x4 0.95x4 0.2x4
    alert_rule_test:
      - {alertname: AnabranchStreamNearCap, eval_time: 4m}
      - alertname: AnabranchStreamNearCap
        eval_time: 8m
        exp_alerts:
          - exp_labels: {job: anabranch, stream: orders, severity: warning}
            exp_annotations:
              summary: Stream orders stores 95% of its cap.
              runbook: docs/operations/runbook.md#anabranchstreamnearcap
      - {alertname: AnabranchStreamNearCap, eval_time: 11m}

  - name: an aged group is reported until its shards have moved
    interval: 1m
    input_series:
      - series: anabranch_cluster_groups_aged{job="anabranch", instance="a"}
        values: 0x19 1x19 0x4
    alert_rule_test:
      - {alertname: AnabranchGroupAged, eval_time: 19m}
      - alertname: AnabranchGroupAged
        eval_time: 38m
        exp_alerts:
          - exp_labels: {job: anabranch, severity: warning}
            exp_annotations:
              summary: A replication group has used half of its log indexes. Rebalance its streams.
              runbook: docs/operations/runbook.md#anabranchgroupaged
      - {alertname: AnabranchGroupAged, eval_time: 42m}

  - name: a failing tier and a growing backlog are reported, and a shrinking backlog is not
    interval: 1m
    input_series:
      - series: anabranch_tier_failing{job="anabranch", instance="a"}
        values: 1x9 0x50
      - series: anabranch_tier_overdue_bytes{job="anabranch", instance="a", group="1"}
        values: 100+100x39 0x20
      - series: anabranch_tier_overdue_bytes{job="anabranch", instance="a", group="2"}
        values: 9000-100x60
    alert_rule_test:
      - {alertname: AnabranchTierFailing, eval_time: 4m}
      - alertname: AnabranchTierFailing
        eval_time: 5m
        exp_alerts:
          - exp_labels: {job: anabranch, instance: a, severity: warning}
            exp_annotations:
              summary: a cannot use the tier, or cannot read one of its objects.
              runbook: docs/operations/runbook.md#anabranchtierfailing
      - {alertname: AnabranchTierBacklog, eval_time: 29m}
      - alertname: AnabranchTierBacklog
        eval_time: 31m
        exp_alerts:
          - exp_labels: {job: anabranch, group: "1", severity: warning}
            exp_annotations:
              summary: Replication group 1 does not move its old records to the tier.
              runbook: docs/operations/runbook.md#anabranchtierbacklog
      - {alertname: AnabranchTierBacklog, eval_time: 42m}

  - name: an old backup is reported until the next one, whichever node knows of it
    interval: 1m
    input_series:
      # 25 hours and 55 minutes before the test starts.
      - series: anabranch_backup_last_success_timestamp_seconds{job="anabranch", instance="a"}
        values: -93300x14 840x5
      - series: anabranch_backup_last_success_timestamp_seconds{job="anabranch", instance="b"}
        values: -200000x20
    alert_rule_test:
      - {alertname: AnabranchBackupTooOld, eval_time: 10m}
      - alertname: AnabranchBackupTooOld
        eval_time: 12m
        exp_alerts:
          - exp_labels: {job: anabranch, severity: warning}
            exp_annotations:
              summary: The last backup of anabranch without gaps began 1d 2h 7m 0s ago.
              runbook: docs/operations/runbook.md#anabranchbackuptooold
      - {alertname: AnabranchBackupTooOld, eval_time: 15m}

  - name: a continuous backup is reported minutes after it stalls, and single backups are not
    interval: 1m
    input_series:
      - series: anabranch_backup_last_success_timestamp_seconds{job="anabranch", instance="a"}
        values: 0+60x10 600x8 1200x20
      - series: anabranch_backup_interval_seconds{job="anabranch", instance="a"}
        values: 5x19 0x20
    alert_rule_test:
      - {alertname: AnabranchBackupStalled, eval_time: 14m}
      - alertname: AnabranchBackupStalled
        eval_time: 16m
        exp_alerts:
          - exp_labels: {job: anabranch, severity: warning}
            exp_annotations:
              summary: The continuous backup of anabranch has had no complete backup for 6m 0s.
              runbook: docs/operations/runbook.md#anabranchbackupstalled
      - {alertname: AnabranchBackupStalled, eval_time: 39m}

  - name: a cluster that has never had a backup is not reported
    interval: 5m
    input_series:
      - series: up{job="anabranch", instance="a"}
        values: 1x6
    alert_rule_test:
      - {alertname: AnabranchBackupTooOld, eval_time: 30m}

  - name: a certificate is reported from 14 days before its expiry until it is renewed
    interval: 1m
    input_series:
      # 14 days and 5 minutes after the test starts.
      - series: anabranch_tls_certificate_expiry_timestamp_seconds{job="anabranch", instance="a", port="peer"}
        values: 1209900x14 7776000x5
    alert_rule_test:
      - {alertname: AnabranchCertificateExpiring, eval_time: 10m}
      - alertname: AnabranchCertificateExpiring
        eval_time: 12m
        exp_alerts:
          - exp_labels: {job: anabranch, instance: a, port: peer, severity: warning}
            exp_annotations:
              summary: The peer port of a has a certificate with less than 14 days left.
              runbook: docs/operations/runbook.md#anabranchcertificateexpiring
      - {alertname: AnabranchCertificateExpiring, eval_time: 15m}

  # tests/aws/monitoring/test_reader_alerts.py has the samples of a real node.
  - name: a reader's alerts name it, and it pages only if its stream is known
    interval: 1m
    input_series:
      - series: anabranch_kcl_lag_seconds{job="anabranch", instance="a", stream="", application="billing"}
        values: 0+60x70
      - series: anabranch_kcl_lag_seconds{job="anabranch", instance="a", stream="refunds", application="ledger"}
        values: 0+60x70
      - series: anabranch_stream_retention_seconds{job="anabranch", instance="a", stream="refunds"}
        values: 7200x70
      - series: anabranch_stream_metric_max{job="anabranch", instance="a", stream="orders", metric="GetRecords.IteratorAgeMilliseconds"}
        values: 0+60000x40 stale
    alert_rule_test:
      - {alertname: AnabranchReaderLagging, eval_time: 20m}
      - alertname: AnabranchReaderLagging
        eval_time: 30m
        exp_alerts:
          - exp_labels: {job: anabranch, kind: kcl, reader: billing, severity: warning}
            exp_annotations:
              summary: >-
                Reader billing (kcl) may be 30m 0s behind. Its stream is unknown: name it in the lease table's tag aws:anabranch:stream.
              runbook: docs/operations/runbook.md#anabranchreaderlagging
          - exp_labels: {job: anabranch, kind: kcl, reader: ledger, stream: refunds, severity: warning}
            exp_annotations:
              summary: Reader ledger (kcl) of stream refunds is 30m 0s behind, and does not catch up.
              runbook: docs/operations/runbook.md#anabranchreaderlagging
          - exp_labels: {job: anabranch, kind: poller, stream: orders, severity: warning}
            exp_annotations:
              summary: Reader (poller) of stream orders is 30m 0s behind, and does not catch up.
              runbook: docs/operations/runbook.md#anabranchreaderlagging
      - {alertname: AnabranchReaderLosingRecords, eval_time: 60m}
      - alertname: AnabranchReaderLosingRecords
        eval_time: 70m
        exp_alerts:
          - exp_labels: {job: anabranch, kind: kcl, reader: ledger, stream: refunds, severity: critical}
            exp_annotations:
              summary: Reader ledger (kcl) of stream refunds has 50m 0s left until it loses records.
              runbook: docs/operations/runbook.md#anabranchreaderlosingrecords

  - name: a page lasts while the lag falls only because records expire, and a replay from the oldest record gets none
    interval: 1m
    input_series:
      - series: anabranch_kcl_lag_seconds{job="anabranch", instance="a", stream="refunds", application="ledger"}
        values: 0+60x125 6900x24 6840-120x20
      - series: anabranch_kcl_lag_seconds{job="anabranch", instance="a", stream="refunds", application="replay"}
        values: 0x100 7200-20x70
      - series: anabranch_stream_retention_seconds{job="anabranch", instance="a", stream="refunds"}
        values: 7200x170
    alert_rule_test:
      - alertname: AnabranchReaderLosingRecords
        eval_time: 145m
        exp_alerts:
          - exp_labels: {job: anabranch, kind: kcl, reader: ledger, stream: refunds, severity: critical}
            exp_annotations:
              summary: Reader ledger (kcl) of stream refunds has 5m 0s left until it loses records.
              runbook: docs/operations/runbook.md#anabranchreaderlosingrecords
      - {alertname: AnabranchReaderLosingRecords, eval_time: 170m}

  - name: a node that keeps restarting is reported, and a rolling restart with its rollback is not
    interval: 1m
    input_series:
      - series: process_start_time_seconds{job="anabranch", instance="a"}
        values: 1x4 2+1x9
      - series: process_start_time_seconds{job="anabranch", instance="b"}
        values: 1x2 2 3x9
    alert_rule_test:
      - {alertname: AnabranchNodeRestarting, eval_time: 6m}
      - alertname: AnabranchNodeRestarting
        eval_time: 7m
        exp_alerts:
          - exp_labels: {job: anabranch, instance: a, severity: warning}
            exp_annotations:
              summary: a has restarted 3 times in 15 minutes.
              runbook: docs/operations/runbook.md#anabranchnoderestarting

  - name: a small producer with a wrong key is reported over either API, however busy the others are
    interval: 1m
    input_series:
      - series: anabranch_aws_requests_total{job="anabranch", instance="a", operation="PutRecord", code="InvalidSignatureException"}
        values: 0x4 30+30x20
      - series: anabranch_grpc_calls_total{job="anabranch", instance="a", method="Produce", code="UNAUTHENTICATED"}
        values: 0x4 30+30x20
      - series: anabranch_aws_requests_total{job="anabranch", instance="a", operation="PutRecord", code="ok"}
        values: 0+600000x25
    alert_rule_test:
      - {alertname: AnabranchAuthenticationFailing, eval_time: 14m}
      - alertname: AnabranchAuthenticationFailing
        eval_time: 20m
        exp_alerts:
          - exp_labels: {job: anabranch, severity: warning}
            exp_annotations:
              summary: 1 requests a second to anabranch have a wrong or expired key.
              runbook: docs/operations/runbook.md#anabranchauthenticationfailing
