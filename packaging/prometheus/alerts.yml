# Alerts for Quiver. Scrape all nodes of a cluster in one job, and give each cluster a job of its own.
groups:
  - name: quiver
    rules:
      - alert: QuiverNodeUnreachable
        expr: up == 0 and on (job, instance) last_over_time(quiver_ready[1d])
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: Prometheus cannot scrape {{ $labels.instance }}.

      # Service discovery drops a pod that is deleted or cannot be scheduled, so its `up` ends instead of becoming 0.
      - alert: QuiverAllNodesGone
        expr: group by (job) (last_over_time(quiver_ready[1d])) unless on (job) up
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: Prometheus finds no node of the job {{ $labels.job }} any more.

      - alert: QuiverNoLeader
        expr: max by (job) (quiver_is_leader) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The cluster has no leader. Start a majority of its replicas.

      - alert: QuiverNotReady
        expr: quiver_ready == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Node {{ $labels.instance }} does not serve clients.

      - alert: QuiverReplicaDown
        expr: quiver_node_alive == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: The leader does not hear from {{ $labels.address }}. Another failure may stop the cluster.

      - alert: QuiverReplicaBehind
        expr: quiver_node_lag > 5000 or quiver_node_missing_objects > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Replica {{ $labels.address }} lacks log entries or objects.

      - alert: QuiverFrequentElections
        expr: max by (job) (increase(quiver_leader_changes_total[15m])) > 4
        labels: {severity: warning}
        annotations:
          summary: The leader keeps changing. Check the network and the disks.

      - alert: QuiverClocksDiffer
        expr: abs(quiver_node_clock_ahead_seconds) > 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The clock of {{ $labels.address }} differs from the leader's.

      - alert: QuiverDiskNearlyFull
        expr: quiver_disk_free_bytes < 8 * quiver_disk_reserve_bytes
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Node {{ $labels.instance }} has {{ $value | humanize1024 }}B of disk space left.

      - alert: QuiverDiskFull
        expr: quiver_disk_free_bytes <= quiver_disk_reserve_bytes
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Node {{ $labels.instance }} refuses new rows because its disk is full.

      - alert: QuiverMemoryNearlyFull
        expr: quiver_memory_used_bytes > 0.85 * quiver_memory_limit_bytes
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Node {{ $labels.instance }} stays close to its memory limit.

      - alert: QuiverConnectionsNearlyExhausted
        expr: quiver_connections > 0.9 * quiver_connections_limit
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Node {{ $labels.instance }} is close to its limit of connections.

      - alert: QuiverServerErrors
        expr: increase(quiver_server_errors_total[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: Statements on {{ $labels.instance }} fail with the cause {{ $labels.cause }}.

      - alert: QuiverFailedLogins
        expr: increase(quiver_failed_logins_total[10m]) > 20
        labels: {severity: warning}
        annotations:
          summary: Node {{ $labels.instance }} refuses many logins. Its log names the clients.

      - alert: QuiverBucketErrors
        expr: increase(quiver_object_store_errors_total[10m]) > 3 + 0.05 * increase(quiver_object_store_requests_total[10m])
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Requests from {{ $labels.instance }} to a bucket fail.

      - alert: QuiverDamagedObjects
        expr: increase(quiver_damaged_objects_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: Node {{ $labels.instance }} has found damaged files. Its log names them.

      - alert: QuiverCacheTooSmall
        expr: increase(quiver_cache_misses_total{cache="objects"}[30m]) > 50 and quiver_cache_bytes > 0.8 * quiver_cache_limit_bytes
        for: 15m
        labels: {severity: info}
        annotations:
          summary: The disk cache of {{ $labels.instance }} is full and keeps missing. Consider a larger --cache-size.

      - alert: QuiverJobsFailing
        expr: increase(quiver_job_failures_total[30m]) > 2
        labels: {severity: warning}
        annotations:
          summary: Background jobs fail on {{ $labels.instance }}. Its log has the errors.

      - alert: QuiverBacklogStalled
        expr: quiver_backlog_seconds > 30
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: Flushes, merges or index builds on {{ $labels.instance }} have been behind for an hour.

      - alert: QuiverArchiveBehind
        expr: quiver_archive_lag_seconds > 30 or quiver_archive_object_lag_seconds > 600
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: Recent writes are not archived, and could not be restored.

      - alert: QuiverArchiveFailing
        expr: increase(quiver_archive_failures_total[15m]) > 2
        labels: {severity: warning}
        annotations:
          summary: Node {{ $labels.instance }} fails to write to the archive.

      - alert: QuiverBackupFailed
        expr: increase(quiver_backup_failures_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: A backup failed on {{ $labels.instance }}.

      - alert: QuiverBackupTooOld
        expr: time() - quiver_last_backup_timestamp_seconds > 2 * 86400
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: The newest backup is {{ $value | humanizeDuration }} old.

      - alert: QuiverRecallLow
        expr: quiver_recall < 0.9 and quiver_recall_searches_total >= 20 and increase(quiver_recall_searches_total[1h]) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Searches through the index with oid {{ $labels.index_oid }} have a recall of {{ $value | humanizePercentage }}.
