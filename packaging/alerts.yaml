# Prometheus alert rules for `quire serve`. They expect one scrape job per cluster, named quire. Adjust the thresholds
# to your workload. docs/operate/alerts.md explains the severities, and has a section for each alert.
#
# Every broker reports its own view of the cluster. Rules about the cluster take the minimum, so that one isolated
# broker does not raise them.
groups:
  - name: quire-availability
    rules:
      - alert: QuireIsDown
        expr: up{job="quire"} == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is not responding"
          runbook_url: https://github.com/quirelog/quire/blob/main/docs/operate/alerts.md#quireisdown
      - alert: QuireAllNodesAreDown
        expr: max by (job) (up{job="quire"}) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "No broker of {{ $labels.job }} is responding"
          runbook_url: https://github.com/quirelog/quire/blob/main/docs/operate/alerts.md#quireallnodesaredown
      - alert: QuireNodeIsDead
        expr: min by (job, node) (quire_node_alive and on (job, instance) quire_control_plane_has_leader == 1) == 0 unless on (job, node) quire_node_fault == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The cluster considers node {{ $labels.node }} dead"
          runbook_url: https://github.com/quirelog/quire/blob/main/docs/operate/alerts.md#quirenodeisdead
      - alert: QuireNodeIsFaulty
        expr: max by (job, node, cause) (quire_node_fault) == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.node }} is running but cannot do its work: {{ $labels.cause }}"
          runbook_url: https://github.com/quirelog/quire/blob/main/docs/operate/alerts.md#quirenodeisfaulty
      - alert: QuireHasNoLeader
        expr: min by (job) (quire_vnodes_leaderless) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The control plane of {{ $labels.job }} has no leader, so ranges cannot fail over"
          runbook_url: https://github.com/quirelog/quire/blob/main/docs/operate/alerts.md#quirehasnoleader
      - alert: QuireRangesAreUnavailable
        expr: min by (job) (quire_ranges_leaderless) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} ranges cannot get a leader and reject writes"
          runbook_url: https://github.com/quirelog/quire/blob/main/docs/operate/alerts.md#quirerangesareunavailable
      - alert: QuireRangesAreUnderReplicated
        expr: min by (job) (quire_ranges_under_replicated + quire_segments_under_replicated) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} ranges and segments have too few live replicas"
          runbook_url: https://github.com/quirelog/quire/blob/main/docs/operate/alerts.md#quirerangesareunderreplicated
      - alert: QuireLacksCopies
        expr: quire_missing_copies > 0 and delta(quire_missing_copies_bytes[15m]) >= 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is not catching up on its missing replicas"
          runbook_url: https://github.com/quirelog/quire/blob/main/docs/operate/alerts.md#quirelackscopies
      - alert: QuireRefusesAppends
        expr: rate(quire_produce_errors_total[3m]) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Produce requests to {{ $labels.instance }} keep failing"
          runbook_url: https://github.com/quirelog/quire/blob/main/docs/operate/alerts.md#quirerefusesappends
      - alert: QuireHasTwoClusters
        expr: increase(quire_peer_foreign_cluster_total[5m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} found a node of another cluster at a peer address"
          runbook_url: https://github.com/quirelog/quire/blob/main/docs/operate/alerts.md#quirehastwoclusters
  - name: quire-storage
    rules:
      - alert: QuireDiskFillsUp
        expr: quire_disk_free_bytes / quire_disk_size_bytes < 0.15
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanizePercentage }} of its disk left"
          runbook_url: https://github.com/quirelog/quire/blob/main/docs/operate/alerts.md#quirediskfillsup
      - alert: QuireDiskIsFull
        expr: quire_disk_full == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.instance }} is full"
          runbook_url: https://github.com/quirelog/quire/blob/main/docs/operate/alerts.md#quirediskisfull
      - alert: QuireDiskIsStalled
        expr: quire_commit_pending_seconds > 10
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "A write to the disk of {{ $labels.instance }} does not complete"
          runbook_url: https://github.com/quirelog/quire/blob/main/docs/operate/alerts.md#quirediskisstalled
      - alert: QuireDiskIsSlow
        expr: histogram_quantile(0.99, sum by (job, instance, le) (rate(quire_commit_round_seconds_bucket[5m]))) > 0.25
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Disk writes on {{ $labels.instance }} are slow"
          runbook_url: https://github.com/quirelog/quire/blob/main/docs/operate/alerts.md#quirediskisslow
      - alert: QuireDataIsDamaged
        expr: increase(quire_damaged_segments_total[1d]) > 0 or increase(quire_scrub_damage_total[1d]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has found damaged data"
          runbook_url: https://github.com/quirelog/quire/blob/main/docs/operate/alerts.md#quiredataisdamaged
      - alert: QuireBucketIsFailing
        expr: quire_bucket_healthy == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot use the bucket"
          runbook_url: https://github.com/quirelog/quire/blob/main/docs/operate/alerts.md#quirebucketisfailing
      - alert: QuireUploadsFallBehind
        expr: min by (job) (quire_upload_backlog_age_seconds > 7200 and delta(quire_upload_backlog_bytes[15m]) >= 0)
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Sealed segments of {{ $labels.job }} are not reaching the bucket"
          runbook_url: https://github.com/quirelog/quire/blob/main/docs/operate/alerts.md#quireuploadsfallbehind
      - alert: QuireBucketIsContested
        expr: max by (job) (quire_bucket_contested) == 1
        labels: {severity: critical}
        annotations:
          summary: "Another cluster uses the objects of {{ $labels.job }}, so its disks are no longer freed"
          runbook_url: https://github.com/quirelog/quire/blob/main/docs/operate/alerts.md#quirebucketiscontested
      - alert: QuireObjectIsDamaged
        expr: increase(quire_bucket_damaged_objects_total[10m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} found a missing or altered object in the bucket"
          runbook_url: https://github.com/quirelog/quire/blob/main/docs/operate/alerts.md#quireobjectisdamaged
      - alert: QuireRecoveryManifestIsFailing
        expr: quire_recovery_manifest_failures > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} cannot write its recovery manifest to the bucket"
          runbook_url: https://github.com/quirelog/quire/blob/main/docs/operate/alerts.md#quirerecoverymanifestisfailing
      - alert: QuireRecoveryPointIsOld
        expr: min by (job) (quire_recovery_point_age_seconds and quire_recovery_interval_seconds > 0) > 3 * max by (job) (quire_recovery_interval_seconds) + 600
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The last complete recovery manifest of {{ $labels.job }} is {{ $value | humanizeDuration }} old"
          runbook_url: https://github.com/quirelog/quire/blob/main/docs/operate/alerts.md#quirerecoverypointisold
      # A standby has its own scrape job, named quire-standby.
      - alert: QuireStandbyIsDown
        expr: up{job="quire-standby"} == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The follower of the standby site is not responding"
          runbook_url: https://github.com/quirelog/quire/blob/main/docs/operate/alerts.md#quirestandbyisdown
      - alert: QuireStandbyFallsBehind
        expr: quire_standby_lag_seconds > 300
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The standby {{ $labels.instance }} is {{ $value | humanizeDuration }} behind its primary"
          runbook_url: https://github.com/quirelog/quire/blob/main/docs/operate/alerts.md#quirestandbyfallsbehind
      - alert: QuireTenantNearsQuota
        expr: max by (job, tenant) (quire_tenant_storage_bytes / quire_tenant_storage_quota_bytes) > 0.9
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Tenant {{ $labels.tenant }} uses {{ $value | humanizePercentage }} of its storage quota"
          runbook_url: https://github.com/quirelog/quire/blob/main/docs/operate/alerts.md#quiretenantnearsquota
      - alert: QuireErasureIsDelayed
        expr: quire_erasure_delayed == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} may keep deleted data on disk for more than a day"
          runbook_url: https://github.com/quirelog/quire/blob/main/docs/operate/alerts.md#quireerasureisdelayed
      - alert: QuireBackupIsOld
        expr: time() - max by (job) (quire_last_backup_timestamp_seconds > 0) > 26 * 3600
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The last backup of {{ $labels.job }} was completed {{ $value | humanizeDuration }} ago"
          runbook_url: https://github.com/quirelog/quire/blob/main/docs/operate/alerts.md#quirebackupisold
      - alert: QuireHasNoBackup
        expr: max by (job) (quire_last_backup_timestamp_seconds) == 0
        for: 2d
        labels: {severity: info}
        annotations:
          summary: "No backup of {{ $labels.job }} has been recorded"
          runbook_url: https://github.com/quirelog/quire/blob/main/docs/operate/alerts.md#quirehasnobackup
  - name: quire-consumers
    rules:
      - alert: QuireGroupIsStalled
        expr: >-
          max by (job, topic, group) (quire_group_oldest_record_age_seconds unless quire_group_paused == 1) > 10 * 60
          or max by (job, topic, group) (quire_kafka_group_oldest_record_age_seconds) > 10 * 60
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Group {{ $labels.group }} of {{ $labels.topic }} has an uncommitted record that is {{ $value | humanizeDuration }} old"
          runbook_url: https://github.com/quirelog/quire/blob/main/docs/operate/alerts.md#quiregroupisstalled
      - alert: QuireQueueIsStalled
        expr: max by (job, topic, queue) (quire_queue_oldest_record_age_seconds unless quire_queue_paused == 1) > 10 * 60
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Queue {{ $labels.queue }} of {{ $labels.topic }} has an unfinished job that has been due for {{ $value | humanizeDuration }}"
          runbook_url: https://github.com/quirelog/quire/blob/main/docs/operate/alerts.md#quirequeueisstalled
      - alert: QuireTransactionsAreStuck
        expr: quire_transaction_oldest_seconds > 60
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "A transaction on {{ $labels.instance }} has been unfinished for {{ $value | humanizeDuration }}"
          runbook_url: https://github.com/quirelog/quire/blob/main/docs/operate/alerts.md#quiretransactionsarestuck
      - alert: QuireKafkaTransactionIsOpen
        expr: quire_kafka_slow_transaction_age_seconds{state="open"} > 300
        labels: {severity: warning}
        annotations:
          summary: "Kafka transaction {{ $labels.reference }} ({{ $labels.transactional_id }}) has been open for {{ $value | humanizeDuration }}"
          runbook_url: https://github.com/quirelog/quire/blob/main/docs/operate/alerts.md#quirekafkatransactionisopen
      - alert: QuireKafkaTransactionIsStuck
        expr: quire_kafka_slow_transaction_age_seconds{state!="open"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Kafka transaction {{ $labels.reference }} ({{ $labels.transactional_id }}) is {{ $labels.state }}, but cannot finish"
          runbook_url: https://github.com/quirelog/quire/blob/main/docs/operate/alerts.md#quirekafkatransactionisstuck
      - alert: QuireKafkaAbortsPileUp
        expr: quire_kafka_aborts_fill_ratio > 0.8
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "A partition on {{ $labels.instance }} has reached {{ $value | humanizePercentage }} of its limit of aborted Kafka transactions"
          runbook_url: https://github.com/quirelog/quire/blob/main/docs/operate/alerts.md#quirekafkaabortspileup
      - alert: QuireGroupFallsBehind
        expr: >-
          quire_group_lag_records > 10000 and delta(quire_group_lag_records[15m]) > 0 unless quire_group_paused == 1
          or quire_kafka_group_lag_records > 10000 and delta(quire_kafka_group_lag_records[15m]) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Group {{ $labels.group }} of {{ $labels.topic }} is falling behind"
          runbook_url: https://github.com/quirelog/quire/blob/main/docs/operate/alerts.md#quiregroupfallsbehind
      - alert: QuireQueueFallsBehind
        expr: >-
          quire_queue_ready_records + quire_queue_blocked_records > 10000
          and delta(quire_queue_ready_records[15m]) + delta(quire_queue_blocked_records[15m]) > 0
          unless quire_queue_paused == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Queue {{ $labels.queue }} of {{ $labels.topic }} has a growing backlog"
          runbook_url: https://github.com/quirelog/quire/blob/main/docs/operate/alerts.md#quirequeuefallsbehind
      - alert: QuireRetentionNearsBacklog
        expr: >-
          max by (job, topic, group, queue) (quire_group_retention_used_ratio or quire_queue_retention_used_ratio) >= 0.75
          or max by (job, topic, group) (quire_kafka_group_retention_used_ratio) >= 0.75
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The backlog of {{ $labels.group }}{{ $labels.queue }} has used {{ $value | humanizePercentage }} of the retention of {{ $labels.topic }}"
          runbook_url: https://github.com/quirelog/quire/blob/main/docs/operate/alerts.md#quireretentionnearsbacklog
      - alert: QuireBacklogWasDeleted
        expr: >-
          max by (job, topic, group, queue) (quire_group_missed_records{cause="retention"} or quire_queue_missed_records{cause="retention"}) > 0
          or max by (job, topic, group) (quire_kafka_group_missed_records) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} records of {{ $labels.topic }} were deleted before {{ $labels.group }}{{ $labels.queue }} had finished them"
          runbook_url: https://github.com/quirelog/quire/blob/main/docs/operate/alerts.md#quirebacklogwasdeleted
      - alert: QuireChangesWereCompacted
        expr: max by (job, topic, group, queue) (quire_group_missed_records{cause="compaction"} or quire_queue_missed_records{cause="compaction"}) > 0
        for: 1m
        labels: {severity: info}
        annotations:
          summary: "Compaction has removed {{ $value }} changes of {{ $labels.topic }} that {{ $labels.group }}{{ $labels.queue }} had not read"
          runbook_url: https://github.com/quirelog/quire/blob/main/docs/operate/alerts.md#quirechangeswerecompacted
      - alert: QuireHasDeadLetters
        expr: quire_queue_dead_letters > 0
        labels: {severity: warning}
        annotations:
          summary: "Queue {{ $labels.queue }} of {{ $labels.topic }} has {{ $value }} dead letters"
          runbook_url: https://github.com/quirelog/quire/blob/main/docs/operate/alerts.md#quirehasdeadletters
      - alert: QuireReaderIsPaused
        expr: max by (job, topic, group, queue) (quire_group_paused or quire_queue_paused) == 1
        for: 1d
        labels: {severity: info}
        annotations:
          summary: "{{ $labels.group }}{{ $labels.queue }} of {{ $labels.topic }} has been paused for a day"
          runbook_url: https://github.com/quirelog/quire/blob/main/docs/operate/alerts.md#quirereaderispaused
  - name: quire-configuration
    rules:
      - alert: QuireCertificateEnds
        expr: quire_certificate_expiry_timestamp_seconds - time() < 7 * 86400
        labels: {severity: warning}
        annotations:
          summary: "The certificate in tls-cert of {{ $labels.instance }} expires within a week"
          runbook_url: https://github.com/quirelog/quire/blob/main/docs/operate/alerts.md#quirecertificateends
      - alert: QuireClockIsOff
        expr: abs(quire_clock_offset_seconds) > 5
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The clock of {{ $labels.instance }} is off by {{ $value | humanizeDuration }}"
          runbook_url: https://github.com/quirelog/quire/blob/main/docs/operate/alerts.md#quireclockisoff
      - alert: QuireIsOpen
        expr: quire_insecure > 0
        for: 1d
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} accepts remote clients without authentication"
          runbook_url: https://github.com/quirelog/quire/blob/main/docs/operate/alerts.md#quireisopen
      - alert: QuireVnodeIsTooLarge
        expr: quire_vnode_snapshot_bytes >= quire_vnode_snapshot_limit_bytes / 2
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "A vnode's snapshot has reached half of its size limit"
          runbook_url: https://github.com/quirelog/quire/blob/main/docs/operate/alerts.md#quirevnodeistoolarge
      - alert: QuireKeyMemoryFillsUp
        expr: quire_key_index_fill_ratio >= 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The key indexes of {{ $labels.instance }} use {{ $value | humanizePercentage }} of their memory"
          runbook_url: https://github.com/quirelog/quire/blob/main/docs/operate/alerts.md#quirekeymemoryfillsup
      - alert: QuireDropsMessageIDs
        expr: increase(quire_limit_hits_total{limit="message_ids"}[5m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "A range on {{ $labels.instance }} receives more message IDs than it can keep, so late retries are applied twice"
          runbook_url: https://github.com/quirelog/quire/blob/main/docs/operate/alerts.md#quiredropsmessageids
      - alert: QuireRejectsProducers
        expr: increase(quire_limit_hits_total{limit="producers"}[5m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has no room for more idempotent producers"
          runbook_url: https://github.com/quirelog/quire/blob/main/docs/operate/alerts.md#quirerejectsproducers
      - alert: QuireLimitsKafkaGroups
        expr: increase(quire_limit_hits_total{limit=~"kafka_group.*"}[5m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} rejects requests of Kafka groups at the limit {{ $labels.limit }}"
          runbook_url: https://github.com/quirelog/quire/blob/main/docs/operate/alerts.md#quirelimitskafkagroups
      - alert: QuireLimitsKafkaTransactions
        expr: increase(quire_limit_hits_total{limit=~"kafka_transaction.*"}[5m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} rejects transactional Kafka producers at the limit {{ $labels.limit }}"
          runbook_url: https://github.com/quirelog/quire/blob/main/docs/operate/alerts.md#quirelimitskafkatransactions
      - alert: QuireMetricsAreIncomplete
        expr: >-
          (quire_measurement_complete == 0 or quire_readers_unmeasured > 0 or quire_kafka_groups_unmeasured > 0)
          unless on (job) quire_ranges_leaderless > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} omits some metrics, so their alerts cannot fire"
          runbook_url: https://github.com/quirelog/quire/blob/main/docs/operate/alerts.md#quiremetricsareincomplete
