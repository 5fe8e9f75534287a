# Alert rules for Prometheus. Each cluster is one job, whose name begins with "quorate". See docs/operations/monitoring.md.
groups:
  - name: quorate-availability
    rules:
      - alert: QuorateNotScraped
        expr: absent(up{job=~"quorate.*"})
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "Prometheus knows no master."
          description: >-
            Check the targets of Prometheus, and that the name of their job begins with "quorate". No other alert works until then.

      - alert: QuorateMasterDown
        expr: up{job=~"quorate.*"} == 0
        for: 3m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} does not answer."
          description: >-
            Read the end of its log, and start it. Restart no other master meanwhile. If its data is gone, see "A lost disk" in
            docs/operations/recovery.md.

      - alert: QuorateNoMajority
        expr: >-
          count by (job) (etcd_server_is_learner{job=~"quorate.*"} == 0) <= max by (job) (quorate_voters{job=~"quorate.*"}) / 2
          or sum by (job) (up{job=~"quorate.*"}) == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "No majority of the voters of {{ $labels.job }} answers."
          description: >-
            Writes fail, and executors end their tasks. Start the missing masters. Only if they are gone for good, see "A majority
            is lost" in docs/operations/recovery.md.

      - alert: QuorateNoLeader
        expr: etcd_server_has_leader{job=~"quorate.*"} == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} knows no leader."
          description: >-
            Run `quorate status`. If a majority runs, check the network between the peer ports, and the certificates of the masters.

      - alert: QuoratePeerUnreachable
        expr: >-
          etcd_network_active_peers{job=~"quorate.*"} == 0
          and on (job, instance) etcd_server_is_leader{job=~"quorate.*"} == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The leader of {{ $labels.job }} does not reach member 0x{{ $labels.Remote }}."
          description: >-
            If that master runs, check its peer port and its certificate. If it is gone for good, use `quorate member remove`.

      - alert: QuorateLeaderChangesOften
        expr: max by (job) (increase(etcd_server_leader_changes_seen_total{job=~"quorate.*"}[15m])) > 4
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }} had more than four leaders in 15 minutes."
          description: >-
            Unless masters are being restarted, look at the times of syncs and round trips on the dashboard. See "A slow disk" in
            docs/operations/recovery.md.

      - alert: QuorateFollowerBehind
        expr: quorate_follower_lag_entries{job=~"quorate.*"} > 10000
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Member {{ $labels.node }} of {{ $labels.job }} lacks {{ $value }} entries."
          description: >-
            Check its disk and its network. See "A follower far behind" in docs/operations/recovery.md.

      - alert: QuorateRequestsFail
        expr: rate(etcd_server_proposals_failed_total{job=~"quorate.*"}[5m]) / rate(quorate_requests_total{job=~"quorate.*"}[5m]) > 0.05
        for: 10m
        labels: { severity: critical }
        annotations:
          summary: "Over 5 % of the requests at {{ $labels.instance }} reach no leader or no majority."
          description: >-
            Run `quorate status`. If only this master is affected, check its connection to the leader, and take it out of the load
            balancer.

  - name: quorate-storage
    rules:
      - alert: QuorateStatesDiffer
        expr: max by (job) (quorate_alarms{job=~"quorate.*", kind="differs"}) > 0
        labels: { severity: critical }
        annotations:
          summary: "The state of a master of {{ $labels.job }} differs from that of the majority."
          description: >-
            `quorate alarm list` names it. Keep a copy of its directory, then replace it. See "Masters whose states differ" in
            docs/operations/recovery.md.

      - alert: QuorateNotServing
        expr: quorate_serving{job=~"quorate.*"} == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} runs, and serves nothing."
          description: >-
            Its log says why. If it was removed, stop it. Otherwise see "Masters whose states differ" in docs/operations/recovery.md.

      - alert: QuorateOutOfSpace
        expr: max by (job) (quorate_alarms{job=~"quorate.*", kind="space"}) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "A master of {{ $labels.job }} is out of disk space."
          description: >-
            `quorate alarm list` names it. Free or enlarge its disk: writes are refused when no majority has space. See "Disk space"
            in docs/operations/recovery.md.

      - alert: QuorateDiskNearlyFull
        expr: >-
          quorate_disk_free_bytes{job=~"quorate.*"} < 2 * 1024^3
          or quorate_disk_used_bytes{job=~"quorate.*"} / (quorate_disk_quota_bytes{job=~"quorate.*"} > 0) > 0.8
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has less than 2 GiB free, or uses over 80 % of its disk quota."
          description: >-
            Enlarge the disk or the quota, or delete keys and ended jobs. See "Disk space" in docs/operations/recovery.md.

      - alert: QuorateKeyQuotaReached
        expr: max by (job) (quorate_alarms{job=~"quorate.*", kind="quota"}) > 0
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.job }} refuses puts, because its keys have reached their quota."
          description: >-
            Delete keys and compact, or raise the quota with `quorate kv limits`. Then run `quorate alarm disarm`.

      - alert: QuorateKeyQuotaNear
        expr: max by (job) (etcd_mvcc_db_total_size_in_use_in_bytes{job=~"quorate.*"} / etcd_server_quota_backend_bytes{job=~"quorate.*"}) > 0.8
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The keys of {{ $labels.job }} take over 80 % of their quota."
          description: >-
            Delete keys. Or keep less history, or raise the quota, with `quorate kv limits`.

      - alert: QuorateSlowDisk
        expr: histogram_quantile(0.99, rate(etcd_disk_wal_fsync_duration_seconds_bucket{job=~"quorate.*"}[5m])) > 0.25
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "One sync in 100 at {{ $labels.instance }} takes over 250 ms."
          description: >-
            Find what else uses the disk. Keep the master from leading with `quorate member set-priority`. See "A slow disk" in
            docs/operations/recovery.md.

      - alert: QuorateFileDamaged
        expr: quorate_damaged_files_total{job=~"quorate.*"} > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has found damage in its files."
          description: >-
            Its log names them, and it repairs them from memory. Check the disk. The alert ends when the master restarts. See
            "Damage found while it runs" in docs/operations/recovery.md.

  - name: quorate-jobs
    rules:
      - alert: QuorateExecutorsLost
        expr: max by (job) (increase(quorate_events_total{job=~"quorate.*", event="executor_lost"}[15m])) > 3
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }} has lost more than three executors in 15 minutes."
          description: >-
            Their tasks run again elsewhere. The leader's log names the executors: check their machines, and their way to the
            masters.

      - alert: QuorateExecutorsSetAside
        expr: max by (job) (max_over_time(quorate_executors_set_aside{job=~"quorate.*"}[5m])) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "Executors of {{ $labels.job }} cannot start tasks."
          description: >-
            Find them with `quorate executor list`. `quorate executor show` says what failed; check disk and memory there.

      - alert: QuorateTasksWait
        expr: >-
          min by (job) (quorate_tasks{job=~"quorate.*", state="pending"}) > 0
          unless max by (job) (increase(quorate_events_total{job=~"quorate.*", event="task_placed"}[5m])) > 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "Tasks of {{ $labels.job }} wait, and none was placed for half an hour."
          description: >-
            Compare what `quorate job show` needs with the free slots in `quorate executor list`. Add or undrain executors.

      # These two take averages, because a task in a crash loop is online for a moment now and then.
      - alert: QuorateServiceDown
        expr: >-
          avg by (job, service) (avg_over_time(quorate_service_tasks_healthy{job=~"quorate.*"}[1m])) < 0.5
          and max by (job, service) (quorate_service_tasks_wanted{job=~"quorate.*"}) > 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "Service {{ $labels.service }} of {{ $labels.job }} is down."
          description: >-
            `quorate job show` says why its tasks wait or fail. After a change, `quorate job rollback` goes back.

      - alert: QuorateServiceDegraded
        expr: >-
          max by (job, service) (quorate_service_tasks_wanted{job=~"quorate.*"})
          - avg by (job, service) (avg_over_time(quorate_service_tasks_healthy{job=~"quorate.*"}[5m])) > 0.5
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "Service {{ $labels.service }} of {{ $labels.job }} lacks tasks."
          description: >-
            `quorate job show` says why they wait or fail. Add or undrain executors if they find no room.

      - alert: QuorateScheduleFailing
        expr: max by (job) (quorate_schedules_failing{job=~"quorate.*"}) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "A run of a scheduled job of {{ $labels.job }} has failed or was left out."
          description: >-
            `quorate job list` shows the job as failing, and says why. If a run hangs, cancel it and give the job a time_limit.
            The alert ends when a run has finished.

  - name: quorate-collections
    rules:
      - alert: QuorateTickStuck
        expr: max by (job, of) (quorate_tick_lag_seconds{job=~"quorate.*"}) >= 30
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The tick of the {{ $labels.of }} of {{ $labels.job }} is {{ $value }} s behind."
          description: >-
            Reads wait, and no segment is flushed. `quorate tick show` names the participant or the channel that the tick waits
            for. Restart that participant, or use `quorate participant remove`; the tick goes on when its lease has ended. If a
            channel has no owner, start a writer.

      - alert: QuorateSegmentsUnserved
        expr: max by (job) (quorate_segments_unserved{job=~"quorate.*"}) > 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "Reads of {{ $labels.job }} wait for {{ $value }} segments that no query node holds."
          description: >-
            Run `quorate query-node list`. Add a node if none has room. If one keeps loading, its log may name a file that is
            missing or damaged.

      - alert: QuorateSegmentsLackCopies
        expr: max by (job) (quorate_segments_lacking{job=~"quorate.*"}) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} segments of {{ $labels.job }} have fewer copies on query nodes than they should."
          description: >-
            Look for full, drained and missing nodes in `quorate query-node list`. Add
            query nodes, ask for fewer replicas with `quorate collection load`, or use `quorate collection release`.

  - name: quorate-migration
    rules:
      - alert: QuorateMigrationPaused
        expr: max by (job) (quorate_migration_errors{job=~"quorate.*"}) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "An error has paused a migration of {{ $labels.job }}."
          description: >-
            `quorate task status` and `quorate relay status` show it. Mend it before the source deletes its binary log. See
            "When a task pauses" in docs/guides/databases.md.

      - alert: QuorateMigrationBehind
        expr: max by (job) (quorate_migration_lag_seconds{job=~"quorate.*"}) > 600
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "A migration of {{ $labels.job }} is over ten minutes behind its source."
          description: >-
            Find it with `quorate task status`. Look for a long statement or a held lock in its target, and for large tables
            without a key.

  - name: quorate-access
    rules:
      - alert: QuorateCertificateExpires
        expr: quorate_certificate_expiry_timestamp_seconds{job=~"quorate.*"} - time() < 14 * 86400
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The {{ $labels.port }} certificate of {{ $labels.instance }}, or its authority, expires within 14 days."
          description: >-
            Renew it, for example with `quorate certs issue`, and replace the files; no restart is needed. Check those of executors
            and users too.

      - alert: QuorateCertificateNotLoaded
        expr: quorate_certificate_reload_failed{job=~"quorate.*"} == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} cannot use its changed certificate files."
          description: >-
            Its log says why. It goes on with the old certificate: repair the files before you restart it.

      - alert: QuorateHandshakesFail
        expr: rate(quorate_tls_handshake_failures_total{job=~"quorate.*"}[5m]) > 0.1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "TLS handshakes keep failing at the {{ $labels.port }} port of {{ $labels.instance }}."
          description: >-
            Look for a client, an executor or a master whose certificate has expired, or is of another authority.

      - alert: QuorateWrongPasswords
        expr: sum by (job) (rate(quorate_wrong_passwords_total{job=~"quorate.*"}[5m])) > 0.1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Logins at {{ $labels.job }} keep failing."
          description: >-
            Find the address in the masters' logs. Give that client its new password, or block it in the firewall.

      - alert: QuorateClientsRefused
        expr: rate(quorate_limit_refusals_total{job=~"quorate.*"}[5m]) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} keeps refusing clients that are over a limit."
          description: >-
            Slow the client down, or give it more with `quorate limit set`.

      - alert: QuorateFilesRunOut
        expr: >-
          process_open_fds{job=~"quorate.*"} / process_max_fds{job=~"quorate.*"} > 0.8
          or quorate_client_connections{job=~"quorate.*"} / clamp_max((process_max_fds{job=~"quorate.*"} - 512) / 2, 16384) > 0.8
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} uses over 80 % of its open files, or of its connections for clients."
          description: >-
            Look for a client that leaks connections, or raise the limit. See "Open files" in docs/operations/maintenance.md.
