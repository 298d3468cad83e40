# Prometheus alert rules for the metrics of `quire serve`. Adjust the thresholds to your workload.
groups:
  - name: quire
    rules:
      - alert: QuireIsDown
        expr: up{job="quire"} == 0
        for: 1m
        annotations: {summary: "{{ $labels.instance }} is not responding"}
      - alert: QuireDiskFillsUp
        expr: quire_disk_free_bytes < 10e9
        for: 5m
        annotations: {summary: "{{ $labels.instance }} is low on disk space; it rejects appends below 64 MiB"}
      - alert: QuireRefusesAppends
        expr: rate(quire_produce_errors_total[5m]) > 0
        for: 5m
        annotations: {summary: "Produce requests to {{ $labels.instance }} are failing: see `quire cluster status`"}
      - alert: QuireDiskIsSlow
        expr: histogram_quantile(0.99, sum by (instance, le) (rate(quire_commit_round_seconds_bucket[5m]))) > 0.25
        for: 10m
        annotations: {summary: "Disk writes on {{ $labels.instance }} are slow"}
      - alert: QuireDataIsDamaged
        expr: increase(quire_scrub_damage_total[1d]) > 0
        annotations: {summary: "{{ $labels.instance }} has found damaged data. A cluster repairs it from the other replicas; stop a single broker and run `quire doctor`"}
      - alert: QuireLacksCopies
        expr: quire_missing_copies > 0 and delta(quire_missing_copies_bytes[15m]) >= 0
        for: 15m
        annotations: {summary: "{{ $labels.instance }} is not catching up on its missing replicas: see `quire cluster status`, and its log"}
      - alert: QuireGroupFallsBehind
        expr: quire_group_lag_records > 10000 and delta(quire_group_lag_records[15m]) > 0
        for: 15m
        annotations: {summary: "Group {{ $labels.group }} of {{ $labels.topic }} is falling behind: see `quire why`"}
      - alert: QuireQueueFallsBehind
        expr: quire_queue_unsettled_records > 10000 and delta(quire_queue_unsettled_records[15m]) > 0
        for: 15m
        annotations: {summary: "Queue {{ $labels.queue }} of {{ $labels.topic }} has a growing backlog: see `quire why`"}
      - alert: QuireHasDeadLetters
        expr: quire_queue_dead_letters > 0
        annotations: {summary: "Queue {{ $labels.queue }} of {{ $labels.topic }} has dead letters: see `quire queue dead list`"}
      - alert: QuireCertificateEnds
        expr: quire_certificate_expiry_timestamp_seconds - time() < 7 * 86400
        annotations: {summary: "The certificate in tls-cert of {{ $labels.instance }} expires within a week: renew the file"}
      - alert: QuireIsOpen
        expr: quire_insecure > 0
        for: 1d
        annotations: {summary: "{{ $labels.instance }} accepts remote clients without authentication: remove --insecure"}
      - alert: QuireHasTwoClusters
        expr: increase(quire_peer_foreign_cluster_total[5m]) > 0
        annotations: {summary: "{{ $labels.instance }} found a node of another cluster at a peer address: see its log"}
      - alert: QuireVnodeIsTooLarge
        expr: quire_vnode_snapshot_bytes >= quire_vnode_snapshot_limit_bytes / 2
        for: 15m
        annotations: {summary: "A vnode's snapshot has reached half of its size limit; above the limit, no node can join: see `quire cluster status`"}
      - alert: QuireDropsMessageIDs
        expr: increase(quire_limit_hits_total{limit="message_ids"}[5m]) > 0
        annotations: {summary: "A range receives more message IDs than it can keep for its duplicate window, so late retries are applied twice. Split the topic or shorten its duplicate-window."}
