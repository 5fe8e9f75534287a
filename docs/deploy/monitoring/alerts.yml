# Prometheus alert rules. Use one scrape job per cluster, with a name that starts with "quorate".
# See docs/operations/monitoring.md.
groups:
  - name: quorate-availability
    rules:
      - alert: QuorateNotScraped
        expr: absent(up{job=~"quorate.*"})
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "Prometheus has no Quorate targets."
          description: >-
            Check the scrape configuration. The job name must start with "quorate". No other Quorate alert can fire
            until this is fixed.

      - alert: QuorateMasterDown
        expr: up{job=~"quorate.*"} == 0
        for: 3m
        labels: { severity: warning }
        annotations:
          summary: "Master {{ $labels.instance }} is not responding."
          description: >-
            Check the master's log, and start the master again. Do not restart other masters in the meantime. If its
            data is lost, replace it. See "A lost disk" in docs/operations/recovery.md.

      - alert: QuorateNoMajority
        expr: >-
          count by (job) (etcd_server_is_learner{job=~"quorate.*"} == 0) <= max by (job) (quorate_voters{job=~"quorate.*"}) / 2
          or sum by (job) (up{job=~"quorate.*"}) == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Cluster {{ $labels.job }} has lost its quorum."
          description: >-
            Writes are failing, and executors are stopping their tasks. Start the missing masters. Use disaster recovery
            only if they are permanently lost. See "A majority is lost" in docs/operations/recovery.md.

      - alert: QuorateNoLeader
        expr: etcd_server_has_leader{job=~"quorate.*"} == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Master {{ $labels.instance }} has no leader."
          description: >-
            Run `quorate status`. If a quorum of masters is running, check their certificates and the network between
            their peer ports.

      - alert: QuoratePeerUnreachable
        expr: >-
          etcd_network_active_peers{job=~"quorate.*"} == 0
          and on (job, instance) etcd_server_is_leader{job=~"quorate.*"} == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The leader of {{ $labels.job }} cannot reach member 0x{{ $labels.Remote }}."
          description: >-
            If the member is running, check its peer port and certificate. If it is permanently lost, remove it with
            `quorate member remove`.

      - alert: QuorateLeaderChangesOften
        expr: max by (job) (increase(etcd_server_leader_changes_seen_total{job=~"quorate.*"}[15m])) > 4
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Cluster {{ $labels.job }} had more than four leader changes in 15 minutes."
          description: >-
            This is expected while you restart masters. Otherwise, check fsync latency and peer round-trip times in
            Grafana. See "A slow disk" in docs/operations/recovery.md.

      - alert: QuorateFollowerBehind
        expr: quorate_follower_lag_entries{job=~"quorate.*"} > 10000
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Member {{ $labels.node }} of {{ $labels.job }} is {{ $value }} log entries behind."
          description: >-
            Check the follower's disk and network. See "A follower far behind" in docs/operations/recovery.md.

      - alert: QuorateFollowerStalled
        expr: >-
          quorate_follower_lag_entries{job=~"quorate.*"} > 0
          and changes(quorate_follower_synced_index{job=~"quorate.*"}[2m]) == 0
        for: 3m
        labels: { severity: warning }
        annotations:
          summary: "Member {{ $labels.node }} of {{ $labels.job }} has stopped syncing the log."
          description: >-
            Do not stop another master. Check the follower's process, disk and network. See "A slow disk" in
            docs/operations/recovery.md.

      - alert: QuorateRequestsFail
        expr: rate(etcd_server_proposals_failed_total{job=~"quorate.*"}[5m]) / rate(quorate_requests_total{job=~"quorate.*"}[5m]) > 0.05
        for: 10m
        labels: { severity: critical }
        annotations:
          summary: "More than 5% of requests to {{ $labels.instance }} cannot reach a leader or quorum."
          description: >-
            Run `quorate status`. If only this master is affected, remove it from the load balancer and check its
            connection to the leader.

  - name: quorate-storage
    rules:
      - alert: QuorateStatesDiffer
        expr: max by (job) (quorate_alarms{job=~"quorate.*", kind="differs"}) > 0
        labels: { severity: critical }
        annotations:
          summary: "A master in {{ $labels.job }} has diverged from the majority's state."
          description: >-
            Run `quorate alarm list` to identify the master. Keep a copy of its data directory, and then replace the
            master. See "Masters whose states differ" in docs/operations/recovery.md.

      - alert: QuorateNotServing
        expr: quorate_serving{job=~"quorate.*"} == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Master {{ $labels.instance }} is running but not serving requests."
          description: >-
            Check the master's log for the reason. If the master was removed from the cluster, stop it. If it is fenced,
            see "Two histories" in docs/operations/recovery.md. Otherwise, its state may have diverged.
            See "Masters whose states differ" in docs/operations/recovery.md.

      - alert: QuorateOutOfSpace
        expr: max by (job) (quorate_alarms{job=~"quorate.*", kind="space"}) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "A master in {{ $labels.job }} is out of disk space."
          description: >-
            Run `quorate alarm list` to identify the master, and free up space or enlarge its disk. The cluster rejects
            writes unless a quorum of masters has enough space. See "Disk space" in docs/operations/recovery.md.

      - alert: QuorateDiskNearlyFull
        expr: >-
          quorate_disk_free_bytes{job=~"quorate.*"} < 2 * 1024^3
          or quorate_disk_used_bytes{job=~"quorate.*"} / (quorate_disk_quota_bytes{job=~"quorate.*"} > 0) > 0.8
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Master {{ $labels.instance }} has less than 2 GiB free, or has used more than 80% of its disk quota."
          description: >-
            Enlarge the disk, raise the quota, or delete unneeded keys and jobs. See "Disk space" in
            docs/operations/recovery.md.

      - alert: QuorateKeyQuotaReached
        expr: max by (job) (quorate_alarms{job=~"quorate.*", kind="quota"}) > 0
        labels: { severity: critical }
        annotations:
          summary: "Cluster {{ $labels.job }} has reached its key-value quota and is rejecting puts."
          description: >-
            Delete keys and compact the history, or raise the quota with `quorate kv limits`. Then run `quorate alarm
            disarm`.

      - alert: QuorateKeyQuotaNear
        expr: max by (job) (etcd_mvcc_db_total_size_in_use_in_bytes{job=~"quorate.*"} / etcd_server_quota_backend_bytes{job=~"quorate.*"}) > 0.8
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Cluster {{ $labels.job }} has used more than 80% of its key-value quota."
          description: >-
            Delete unneeded keys, or use `quorate kv limits` to retain less history or raise the quota.

      - alert: QuorateSlowDisk
        expr: histogram_quantile(0.99, rate(etcd_disk_wal_fsync_duration_seconds_bucket{job=~"quorate.*"}[5m])) > 0.25
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The 99th percentile fsync latency on {{ $labels.instance }} exceeds 250 ms."
          description: >-
            Check whether other processes are using the disk. To keep this master from becoming the leader, use `quorate
            member set-priority`. See "A slow disk" in docs/operations/recovery.md.

      - alert: QuorateFileDamaged
        expr: quorate_damaged_files_total{job=~"quorate.*"} > 0
        labels: { severity: warning }
        annotations:
          summary: "Master {{ $labels.instance }} has detected file corruption."
          description: >-
            The master logs the affected files, and tries to repair them from memory or from its peers. Check the health
            of the disk. This alert clears when the master restarts. See "Damage found while it runs" in
            docs/operations/recovery.md.

      - alert: QuorateBackupFailing
        expr: quorate_backup_failing{job=~"quorate.*"} == 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The scheduled backups of master {{ $labels.instance }} are failing."
          description: >-
            Run `quorate doctor` to see the error. See "Scheduled backups" in docs/operations/backups.md.

      - alert: QuorateBackupOld
        expr: time() - max by (job) (quorate_backup_timestamp_seconds{job=~"quorate.*"} != 0) > 8 * 86400
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The last backup of {{ $labels.job }} is more than eight days old."
          description: >-
            Take a backup with `quorate snapshot save`, and find out why the regular backups have stopped.

  - name: quorate-jobs
    rules:
      - alert: QuorateExecutorsLost
        expr: max by (job) (increase(quorate_events_total{job=~"quorate.*", event="executor_lost"}[15m])) > 3
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "Cluster {{ $labels.job }} has lost more than three executors in 15 minutes."
          description: >-
            The affected tasks are rescheduled automatically. Find the executors in the leader's log, and check their
            machines and their connectivity to the masters.

      - alert: QuorateExecutorsSetAside
        expr: max by (job) (max_over_time(quorate_executors_set_aside{job=~"quorate.*"}[5m])) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "Some executors in {{ $labels.job }} cannot start tasks."
          description: >-
            Find the executors with `quorate executor list`, and view their errors with `quorate executor show`. Check
            their free disk space and memory.

      - alert: QuorateExecutorsUnreachable
        expr: max by (job) (quorate_executors_unreachable{job=~"quorate.*"} and on (job, instance) etcd_server_is_leader{job=~"quorate.*"} == 1) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The leader of {{ $labels.job }} cannot connect to {{ $value }} executors."
          description: >-
            Tasks start late on these executors, and their output cannot be read. Run `quorate doctor` to find them, and
            check their firewalls and certificates.

      - alert: QuorateTasksWait
        expr: >-
          max by (job) (quorate_tasks{job=~"quorate.*", state="pending"} and on (job, instance) etcd_server_is_leader{job=~"quorate.*"} == 1) > 0
          unless max by (job) (increase(quorate_events_total{job=~"quorate.*", event="task_placed"}[5m])) > 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "Cluster {{ $labels.job }} has pending tasks, and has not placed a task for 30 minutes."
          description: >-
            Compare the job's requirements in `quorate job show` with the free capacity in `quorate executor list`. Add
            or undrain executors.

      # Only the leader's view counts, because a master that is cut off keeps reporting old values. If the scrape targets
      # have a label `service`, as with the Prometheus Operator, Prometheus renames Quorate's label to `exported_service`.
      # The next two alerts use averages, because a crash-looping task is briefly healthy after each restart.
      - alert: QuorateServiceDown
        expr: >-
          max by (job, service) (label_replace(
          avg_over_time(quorate_service_tasks_healthy{job=~"quorate.*"}[1m]) < 0.5
          and quorate_service_tasks_wanted{job=~"quorate.*"} > 0
          and on (job, instance) etcd_server_is_leader{job=~"quorate.*"} == 1,
          "service", "$1", "exported_service", "(.+)"))
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "Service {{ $labels.service }} in {{ $labels.job }} is down."
          description: >-
            Run `quorate job show` to see why the tasks are pending or failing. If an update caused the outage, revert
            it with `quorate job rollback`.

      - alert: QuorateServiceDegraded
        expr: >-
          max by (job, service) (label_replace(
          quorate_service_tasks_wanted{job=~"quorate.*"} - avg_over_time(quorate_service_tasks_healthy{job=~"quorate.*"}[5m]) > 0.5
          and on (job, instance) etcd_server_is_leader{job=~"quorate.*"} == 1,
          "service", "$1", "exported_service", "(.+)"))
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "Service {{ $labels.service }} in {{ $labels.job }} has too few healthy tasks."
          description: >-
            Run `quorate job show` to see why the tasks are pending or failing. If the cluster lacks capacity, add or
            undrain executors.

      - alert: QuorateServiceFailed
        expr: max by (job) (quorate_services_failed{job=~"quorate.*"} and on (job, instance) etcd_server_is_leader{job=~"quorate.*"} == 1) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "A service in {{ $labels.job }} has exhausted its retries, and is no longer restarted."
          description: >-
            Find the service with `quorate job list`, and the cause with `quorate job show`. This alert clears when the
            job is applied again or deleted.

      - alert: QuorateScheduleFailing
        expr: max by (job) (quorate_schedules_failing{job=~"quorate.*"}) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "A scheduled job in {{ $labels.job }} has a failed or skipped run."
          description: >-
            Run `quorate job list` to find the job and the reason. If a run is stuck, cancel it and set a time_limit on
            the job. This alert clears after a successful run.

  - name: quorate-collections
    rules:
      - alert: QuorateTickStuck
        expr: max by (job, of) (quorate_tick_lag_seconds{job=~"quorate.*"}) >= 30
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The time tick for {{ $labels.of }} in {{ $labels.job }} is {{ $value }} s behind."
          description: >-
            Consistent reads and flushes of some or all collections are blocked. Run `quorate tick show` to find the
            participant or channel that is blocking the tick. Restart the participant, or remove it with
            `quorate participant remove`. The tick advances when the participant's lease expires. If a channel has no
            owner, start a writer.

      - alert: QuorateSegmentsUnserved
        expr: max by (job) (quorate_segments_unserved{job=~"quorate.*"}) > 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "Reads in {{ $labels.job }} are blocked by {{ $value }} segments that are not on any query node."
          description: >-
            Run `quorate query-node list`. If all query nodes are full, add a node. If a node has trouble loading,
            the list shows the reason, such as a missing or corrupt file.

      - alert: QuorateSegmentsLackCopies
        expr: max by (job) (quorate_segments_lacking{job=~"quorate.*"}) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "Cluster {{ $labels.job }} has {{ $value }} segments with too few loaded replicas."
          description: >-
            Check `quorate query-node list --wide` for nodes that are failing, drained or away, and stop no node unless
            `quorate query-node can-stop` allows it. If the nodes are full, add query nodes, reduce the replica count
            with `quorate collection load`, or unload a collection with `quorate collection release`.

  - name: quorate-migration
    rules:
      - alert: QuorateMigrationPaused
        expr: max by (job) (quorate_migration_errors{job=~"quorate.*"}) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "An error has paused a migration in {{ $labels.job }}."
          description: >-
            View the error with `quorate task status` or `quorate relay status`. Fix it before the source purges its
            binlog. See "When a task pauses" in docs/guides/databases.md.

      - alert: QuorateMigrationBehind
        expr: max by (job) (quorate_migration_lag_seconds{job=~"quorate.*"}) > 600
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "A migration in {{ $labels.job }} is more than ten minutes behind its source."
          description: >-
            Find the migration with `quorate task status`. Check the target database for long-running statements,
            blocking locks, and large tables without a key.

  - name: quorate-access
    rules:
      - alert: QuorateCertificateExpires
        expr: quorate_certificate_expiry_timestamp_seconds{job=~"quorate.*"} - time() < 14 * 86400
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The {{ $labels.port }} certificate of {{ $labels.instance }}, or its CA, expires within 14 days."
          description: >-
            Renew the certificate, for example with `quorate certs issue`, and replace the files. No restart is needed.
            Also check your user certificates.

      - alert: QuorateExecutorCertificateExpires
        expr: min by (job) (quorate_executor_certificate_expiry_timestamp_seconds{job=~"quorate.*"} > 0) - time() < 14 * 86400
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The certificate of an executor in {{ $labels.job }} expires within 14 days."
          description: >-
            Run `quorate doctor` to find the executor. Renew its certificate, and replace the files.

      - alert: QuorateRenewalOverdue
        expr: max by (job) (quorate_certificate_renewals_overdue{job=~"quorate.*"} and on (job, instance) etcd_server_is_leader{job=~"quorate.*"} == 1) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} nodes of {{ $labels.job }} have not renewed their certificates in time."
          description: >-
            Find them with `quorate node list`. Start each node, or remove it with `quorate node remove`.

      - alert: QuorateCertificateNotLoaded
        expr: quorate_certificate_reload_failed{job=~"quorate.*"} == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Master {{ $labels.instance }} failed to reload its certificate."
          description: >-
            The master is still using its old certificate. Check its log for the reason, and fix the files before you
            restart the master.

      - alert: QuorateHandshakesFail
        expr: rate(quorate_tls_handshake_failures_total{job=~"quorate.*"}[5m]) > 0.1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "TLS handshakes keep failing on the {{ $labels.port }} port of {{ $labels.instance }}."
          description: >-
            Look for a client, executor or master whose certificate has expired or was issued by a different CA.

      - alert: QuorateWrongPasswords
        expr: sum by (job) (rate(quorate_wrong_passwords_total{job=~"quorate.*"}[5m])) > 0.1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Password authentication keeps failing in {{ $labels.job }}."
          description: >-
            Find the client's address in the masters' logs. Correct the client's password, or block the address in your
            firewall.

      - alert: QuorateClientsRefused
        expr: rate(quorate_limit_refusals_total{job=~"quorate.*"}[5m]) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "Master {{ $labels.instance }} keeps rejecting clients that exceed a limit."
          description: >-
            Reduce the client's load, or raise its limit with `quorate limit set`.

      - alert: QuorateFilesRunOut
        expr: >-
          process_open_fds{job=~"quorate.*"} / process_max_fds{job=~"quorate.*"} > 0.8
          or quorate_client_connections{job=~"quorate.*"} / clamp_max((process_max_fds{job=~"quorate.*"} - 512) / 2, 16384) > 0.8
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Master {{ $labels.instance }} has used more than 80% of its file descriptors or client connections."
          description: >-
            Look for a client that leaks connections, or raise the file descriptor limit. See "Open files" in
            docs/operations/maintenance.md.
