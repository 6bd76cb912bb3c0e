# Alerts for Prometheus and vmalert. Each has a runbook in docs/runbooks.md. The rules cover every job that exports vt_app_version.
# They group by `job` and `namespace`, because Helm releases with the same name share a job. Outside Kubernetes, `namespace` may be absent.
groups:
  - name: vt-availability
    rules:
      - alert: VtNodeDown
        # Fires if a known target is down, or if a component has no targets left, as when its only pod cannot be scheduled.
        # It does not fire for a pod that was replaced.
        expr: |
          (max without (version, commit) (last_over_time(vt_app_version[7d])) and on (job, instance) up == 0)
          or (max without (version, commit) (vt_app_version offset 10m) unless on (job, namespace, app) vt_app_version)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.app }} {{ $labels.instance }} is down or cannot be scraped. Check its log and restart it."
          runbook: docs/runbooks.md#vtnodedown
      - alert: VtMetricsAbsent
        expr: absent(vt_app_version)
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "No vt process is scraped, so the other alerts cannot fire. Check the scrape configuration."
          runbook: docs/runbooks.md#vtmetricsabsent
      - alert: VtStorageNodeAway
        expr: max by (job, namespace, node, addr) (vt_cluster_member_away) == 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "Storage node {{ $labels.addr }} of {{ $labels.job }} is unreachable from the cluster. Restart it or fix the network."
          runbook: docs/runbooks.md#vtstoragenodeaway
      - alert: VtStorageNodeSlow
        expr: max by (job, namespace, node, addr) (vt_cluster_member_slow) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Storage node {{ $labels.addr }} of {{ $labels.job }} is much slower than the others. Check its disk, CPU and network."
          runbook: docs/runbooks.md#vtstoragenodeslow
      - alert: VtNodeCutOff
        # The counterpart of VtStorageNodeAway: Prometheus reaches the node, but the other nodes do not.
        expr: vt_raft_has_leader == 0 and on (job, namespace) max by (job, namespace) (vt_raft_has_leader) == 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is cut off from the quorum. Fix the network, and do not run vtctl repair."
          runbook: docs/runbooks.md#vtnodecutoff
      - alert: VtNoLeader
        expr: max by (job, namespace) (vt_raft_has_leader) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} has no quorum and no Raft leader. Start the missing storage nodes with their disks."
          runbook: docs/runbooks.md#vtnoleader
      - alert: VtLeaderChanges
        expr: max by (job, namespace) (changes(vt_raft_term[30m])) > 3
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} had {{ $value }} leader elections in 30 minutes. Check the CPU, disks and network of the storage nodes."
          runbook: docs/runbooks.md#vtleaderchanges

  - name: vt-replication
    rules:
      - alert: VtUnderReplicated
        expr: max by (job, namespace) (vt_cluster_under_replicated_slots) > 0
        for: 20m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} slots of {{ $labels.job }} are under-replicated. Do not stop a storage node, and see vtctl status."
          runbook: docs/runbooks.md#vtunderreplicated
      - alert: VtZoneHoldsQuorum
        expr: max by (job, namespace) (vt_cluster_quorum_critical_zones) > 0
        for: 20m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} would lose its quorum with one zone. Run storage nodes in three zones, and see vtctl status."
          runbook: docs/runbooks.md#vtzoneholdsquorum
      - alert: VtZoneHoldsAllReplicas
        expr: max by (job, namespace) (vt_cluster_single_zone_slots) > 0
        for: 20m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} slots of {{ $labels.job }} have all replicas of some spans in one zone. See vtctl status."
          runbook: docs/runbooks.md#vtzoneholdsallreplicas
      - alert: VtSpansLost
        expr: max by (job, namespace) (vt_cluster_lost_slots) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} slots of {{ $labels.job }} have lost all replicas of some spans. Check your backups, then accept the loss."
          runbook: docs/runbooks.md#vtspanslost
      - alert: VtOutOfSync
        expr: vt_cluster_in_sync == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has been a stale replica for 10 minutes. Check hint delivery in the logs."
          runbook: docs/runbooks.md#vtoutofsync
      - alert: VtHintsGrowing
        # The second line only adds the `addr` label.
        expr: |
          (sum by (job, namespace, node) (deriv(vt_hint_bytes[10m])) > 0 and sum by (job, namespace, node) (vt_hint_bytes) > 64e6)
          + on (job, namespace, node) group_left (addr) 0 * (max by (job, namespace, node, addr) (vt_cluster_member_away) >= 0)
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.addr }} is missing writes, and its hints grow by {{ $value | humanize1024 }}B/s. Bring the node back or replace it."
          runbook: docs/runbooks.md#vthintsgrowing
      - alert: VtHintsRefused
        expr: increase(vt_hints_refused_total[10m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has no space left for hints, so writes fail. Bring the missing node back or replace it."
          runbook: docs/runbooks.md#vthintsrefused
      - alert: VtInsertNodeCutOff
        # Excludes storage nodes that VtStorageNodeAway covers.
        expr: |
          vt_insert_node_up == 0
          unless on (node) label_replace(max by (addr) (vt_cluster_member_away) == 1, "node", "$1", "addr", "(.*)")
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Insert node {{ $labels.instance }} cannot reach storage node {{ $labels.node }}. Fix the network between them."
          runbook: docs/runbooks.md#vtinsertnodecutoff
      - alert: VtTransfersFail
        expr: increase(vt_transfer_failures_total[30m]) > 10
        labels: {severity: warning}
        annotations:
          summary: "Rebalancing transfers to {{ $labels.instance }} keep failing. Check its log, its disk space and the source node."
          runbook: docs/runbooks.md#vttransfersfail
      - alert: VtTransferWaitsForSpace
        expr: vt_transfers_waiting_for_space > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Repairs or transfers to {{ $labels.instance }} are waiting for disk space. See vtctl status for the amount."
          runbook: docs/runbooks.md#vttransferwaitsforspace
      - alert: VtNoSpaceForRepair
        expr: max by (job, namespace) (vt_cluster_repair_missing_bytes) > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} has too little disk space to replace its largest node or zone. Enlarge the disks or add a node."
          runbook: docs/runbooks.md#vtnospaceforrepair
      - alert: VtReplicasDiffer
        expr: max by (job, namespace) (vt_verification_differing_partitions) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The replicas of {{ $value }} partitions of {{ $labels.job }} differ. Run vtctl verify."
          runbook: docs/runbooks.md#vtreplicasdiffer
      - alert: VtVerificationStuck
        expr: max by (job, namespace) (vt_verification_pending unless changes(vt_verification_rounds[1h]) > 0) > 0
        for: 1d
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} has not finished comparing its replicas for a day. See vtctl status."
          runbook: docs/runbooks.md#vtverificationstuck
      - alert: VtPartialAnswers
        expr: sum by (job, namespace) (rate(vt_partial_responses_total[5m])) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} returns partial query results. Bring the missing storage nodes back."
          runbook: docs/runbooks.md#vtpartialanswers
      - alert: VtFederationMemberDown
        expr: min by (job, namespace, member, mirror) (vt_federation_member_up) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} cannot query the member {{ $labels.member }}. Run vtctl status on a select node for the cause."
          runbook: docs/runbooks.md#vtfederationmemberdown

  - name: vt-storage
    rules:
      - alert: VtDiskHangs
        expr: vt_disk_wait_seconds > 10
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.instance }} has not responded for {{ $value | humanizeDuration }}. Check the volume, or replace the disk."
          runbook: docs/runbooks.md#vtdiskhangs
      - alert: VtDiskSlow
        expr: avg_over_time(vt_disk_wait_seconds[10m]) > 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} takes {{ $value | humanizeDuration }} for a small write. Check for competing I/O or a failing disk."
          runbook: docs/runbooks.md#vtdiskslow
      - alert: VtDiskTooSmall
        # The growth since the same time yesterday is net of all that frees space, and the minimum is the level before the daily deletion.
        # The node's own forecast tells if that growth will end in time, as it does when a new store reaches its retention.
        expr: >-
          min_over_time(vt_free_disk_space_bytes[1d]) < 5 * (vt_free_disk_space_bytes offset 1d - vt_free_disk_space_bytes)
          unless vt_disk_full_forecast_seconds > 5 * 86400
          unless vt_retention_disk_limit_used_ratio > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} will be full within five days, and then rejects spans. Add space or shorten the retention."
          runbook: docs/runbooks.md#vtdisktoosmall
      - alert: VtDiskFullSoon
        # Growth through rebalancing ends, so it counts only once the disk is under pressure.
        expr: >-
          predict_linear(vt_free_disk_space_bytes[6h], 24 * 3600) < 0 and vt_free_disk_space_bytes / vt_total_disk_space_bytes < 0.3
          unless (vt_free_disk_space_bytes / vt_total_disk_space_bytes > 0.15
          and on (job, instance) increase(vt_transfer_bytes_total[6h]) > 0)
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} will be full within a day. Delete snapshots, add space or shorten the retention."
          runbook: docs/runbooks.md#vtdiskfullsoon
      - alert: VtReadOnly
        expr: vt_storage_is_read_only == 1
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.instance }} is full, so the node rejects spans. Free disk space."
          runbook: docs/runbooks.md#vtreadonly
      - alert: VtDiskCrowded
        expr: vt_cluster_node_crowded == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is under disk pressure, so other nodes took over its slots. Free disk space."
          runbook: docs/runbooks.md#vtdiskcrowded
      - alert: VtDaysDeletedSoon
        expr: vt_retention_disk_limit_used_ratio > 0.95
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is near its disk limit, so the oldest partition will be deleted early. Add disk space."
          runbook: docs/runbooks.md#vtdaysdeletedsoon
      - alert: VtSettingsWait
        expr: max by (job, namespace) (vt_settings_waiting) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} pending changes of {{ $labels.job }} would delete data. Confirm or decline them with vtctl settings."
          runbook: docs/runbooks.md#vtsettingswait
      - alert: VtTenantNearQuota
        # Warns before the quota takes effect, whatever at_limit is. Excludes tenants whose oldest days are already being
        # deleted, because they always stay near their quota.
        expr: >-
          max by (job, namespace, tenant) (vt_tenant_quota_used_ratio) > 0.9
          unless max by (job, namespace, tenant) (vt_tenant_quota_dropping + vt_tenant_quota_refusing) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Tenant {{ $labels.tenant }} uses over 90% of its storage quota. Raise the quota or shorten its retention."
          runbook: docs/runbooks.md#vttenantnearquota
      - alert: VtTenantOverQuota
        expr: max by (job, namespace, tenant) (vt_tenant_quota_refusing) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Tenant {{ $labels.tenant }} is over its storage quota, so its spans are rejected. Raise the quota or shorten its retention."
          runbook: docs/runbooks.md#vttenantoverquota
      - alert: VtTenantDaysNotDeleted
        expr: vt_tenant_expiry_failing > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot delete the expired spans of a tenant. Check its log and its disk space."
          runbook: docs/runbooks.md#vttenantdaysnotdeleted
      - alert: VtRewriteWaitsForSpace
        expr: vt_rewrites_waiting_for_space > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} lacks the disk space to merge blocks or to delete spans from them. Delete snapshots or expand the disk."
          runbook: docs/runbooks.md#vtrewritewaitsforspace
      - alert: VtWritesToDiskFail
        expr: increase(vt_flush_failures_total[10m]) + increase(vt_wal_sync_failures_total[10m]) + increase(vt_merge_failures_total[10m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot write to its disk. Check its log, and replace the disk if it has failed."
          runbook: docs/runbooks.md#vtwritestodiskfail
      - alert: VtDataDamaged
        expr: vt_damaged_blocks + vt_quarantined_records_total + vt_hints_unreadable_total > 0
        for: 15m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has corrupt data that it could not repair. Check the other replicas, or restore a backup."
          runbook: docs/runbooks.md#vtdatadamaged
      - alert: VtDiskDamagesData
        expr: increase(vt_damaged_blocks_total[1d]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} found corrupt data within the last day. Check the disk and replace it."
          runbook: docs/runbooks.md#vtdiskdamagesdata
      - alert: VtBackupTooOld
        # The metric exists only with --backup.url, and is 0 before the first backup.
        expr: time() - max by (job, namespace) (vt_backup_last_success_timestamp_seconds) > 26 * 3600
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "There is no complete backup from the last 26 hours. See vtctl backup list."
          runbook: docs/runbooks.md#vtbackuptooold
      - alert: VtBackupDegraded
        expr: max by (job, namespace) (vt_backup_degraded) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "The newest backup lacks data that an earlier one has, so no backup expires. See vtctl backup list."
          runbook: docs/runbooks.md#vtbackupdegraded
      - alert: VtRestoreIncomplete
        expr: vt_restore_warnings > 0
        labels: {severity: warning}
        annotations:
          summary: "The restore of {{ $labels.instance }} had no effect or was incomplete. See vtctl status."
          runbook: docs/runbooks.md#vtrestoreincomplete
      - alert: VtRestoreUnconfirmed
        expr: vt_restore_unconfirmed > 0
        for: 12h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} was restored or cloned, and keeps expired spans until you confirm its settings. See vtctl status."
          runbook: docs/runbooks.md#vtrestoreunconfirmed
      - alert: VtErasureStuck
        expr: vt_erasures_pending > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "An erasure request has been pending on {{ $labels.instance }} for an hour. See vtctl erase show."
          runbook: docs/runbooks.md#vterasurestuck
      - alert: VtThinningStuck
        # New rules cause a backlog, so this fires only if the backlog does not shrink.
        expr: >-
          min_over_time(vt_thinning_failing[1h]) > 0 and vt_thinning_failing offset 1h > 0
          or min_over_time(vt_thinning_partitions_waiting[12h]) > 0 and vt_thinning_partitions_waiting offset 12h > 0
          and resets(vt_thinning_partitions_waiting[12h]) == 0
        labels: {severity: warning}
        annotations:
          summary: "Downsampling is stuck on {{ $labels.instance }}, so its disk fills faster than planned. See vtctl downsampling."
          runbook: docs/runbooks.md#vtthinningstuck
      - alert: VtBucketFailing
        expr: vt_bucket_failing > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot use object storage, so tiering stops and queries may fail. See vtctl bucket."
          runbook: docs/runbooks.md#vtbucketfailing
      - alert: VtBucketBehind
        # A downsampled partition normally waits until its undo period ends.
        expr: >-
          min_over_time(vt_bucket_partitions_waiting[1d]) > 0 and vt_bucket_partitions_waiting offset 1d > 0
          and resets(vt_bucket_partitions_waiting[1d]) == 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has moved no due partition to object storage for a day. See vtctl downsampling."
          runbook: docs/runbooks.md#vtbucketbehind
      - alert: VtRetentionBlocked
        expr: vt_retention_blocked == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is over its disk limit, and retention cannot free space. Delete snapshots or add disk space."
          runbook: docs/runbooks.md#vtretentionblocked
      - alert: VtClockJumped
        expr: abs(vt_clock_ahead_seconds) > 86400
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The clock of {{ $labels.instance }} differs by {{ $value | humanizeDuration }} from the retention date. Correct it, or check the retention after a long downtime."
          runbook: docs/runbooks.md#vtclockjumped

  - name: vt-requests
    rules:
      - alert: VtSpansRejected
        expr: sum by (job, namespace, reason) (rate(vt_rows_dropped_total[5m])) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanize }} spans per second are rejected as {{ $labels.reason }}. Find the client in the log."
          runbook: docs/runbooks.md#vtspansrejected
      - alert: VtRequestsLost
        # A single request can have thousands of spans.
        expr: sum by (job, namespace, reason) (increase(vt_insert_requests_lost_total[15m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} has rejected whole requests ({{ $labels.reason }}), and their spans are lost. Find the client in the log."
          runbook: docs/runbooks.md#vtrequestslost
      - alert: VtWalIncomplete
        # Nodes that crashed together repair each other, but all may lack the same spans.
        expr: >-
          time() - (vt_last_wal_loss_timestamp_seconds > 0) < 3600
          or (time() - process_start_time_seconds < 3600 and vt_log_losses_total > 0)
          and on (job, namespace) count by (job, namespace) (time() - process_start_time_seconds < 3600 and vt_log_losses_total > 0) > 1
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} may have lost acknowledged spans from its WAL that no other replica has. Check its log."
          runbook: docs/runbooks.md#vtwalincomplete
      - alert: VtLlmEventsDropped
        expr: increase(vt_genai_events_dropped_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has dropped acknowledged LLM messages that it could not attach to their spans."
          runbook: docs/runbooks.md#vtllmeventsdropped
      - alert: VtLlmEventsThrottled
        expr: increase(vt_genai_events_throttled_total[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} rejects LLM messages, because too many are waiting for their spans."
          runbook: docs/runbooks.md#vtllmeventsthrottled
      - alert: VtWritesStalled
        expr: vt_writes_stalled == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} rejects spans because no flush finishes. Check its log and its disk."
          runbook: docs/runbooks.md#vtwritesstalled
      - alert: VtIngestionOverloaded
        expr: sum by (job, namespace) (rate(vt_concurrent_insert_limit_timeout_total[5m])) > 0 or sum by (job, namespace) (rate(vt_overloaded_writes_total[5m])) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} is overloaded and tells clients to retry. Add nodes or use faster disks."
          runbook: docs/runbooks.md#vtingestionoverloaded
      - alert: VtRequestErrors
        expr: sum by (job, namespace, path) (rate(vt_http_errors_total[5m])) / sum by (job, namespace, path) (rate(vt_http_requests_total[5m])) > 0.05
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the requests to {{ $labels.path }} of {{ $labels.job }} fail. Check the status codes in the client logs."
          runbook: docs/runbooks.md#vtrequesterrors
      - alert: VtAuditLinesLost
        expr: increase(vt_audit_lost_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is dropping audit log entries. Check the disk or the reader of its standard output."
          runbook: docs/runbooks.md#vtauditlineslost
      - alert: VtSlowQueries
        expr: sum by (job, namespace) (increase(vt_slow_queries_total[10m])) > 10
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} had {{ $value | humanize }} slow queries in 10 minutes. Search the log for slow query."
          runbook: docs/runbooks.md#vtslowqueries
      - alert: VtNotifierFailing
        expr: increase(vt_notifier_evaluation_errors_total[6m]) > 0 or increase(vt_notifier_request_errors_total[6m]) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot search for anomalies or send them to Alertmanager. Check its log."
          runbook: docs/runbooks.md#vtnotifierfailing

  - name: vt-processes
    rules:
      - alert: VtRestarts
        expr: changes(process_start_time_seconds[1h]) > 2 and on (job, instance) vt_app_version
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has restarted {{ $value }} times in an hour. Check its previous log and its memory limit."
          runbook: docs/runbooks.md#vtrestarts
      - alert: VtMemoryPressure
        expr: avg_over_time(vt_memory_pressure[15m]) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is near its memory budget, and admits fewer writes and queries. Give it more memory."
          runbook: docs/runbooks.md#vtmemorypressure
      - alert: VtFileDescriptorsLow
        expr: process_open_fds / process_max_fds > 0.8 and on (job, instance) vt_app_version
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its file descriptors. Raise the limit."
          runbook: docs/runbooks.md#vtfiledescriptorslow
      - alert: VtBackgroundJobFailing
        expr: vt_background_job_failing > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "The background job {{ $labels.name }} of {{ $labels.instance }} keeps failing. Check its log."
          runbook: docs/runbooks.md#vtbackgroundjobfailing
      - alert: VtRemoteWriteFailing
        expr: >-
          increase(vt_remote_write_errors_total[10m]) > 0
          or increase(vt_remote_write_dropped_requests_total[10m]) > 0
          or sum without (outcome) (increase(vt_remote_write_requests_total{outcome="failed"}[10m])) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot compute or send span metrics. Check its log."
          runbook: docs/runbooks.md#vtremotewritefailing
      - alert: VtRemoteWriteMissesCalls
        expr: increase(vt_remote_write_truncated_traces_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "The service graph metrics of {{ $labels.instance }} lack calls of a trace that is too large. Its log names the trace."
          runbook: docs/runbooks.md#vtremotewritemissescalls
      - alert: VtSeveralClusters
        expr: vt_unused_clusters > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is configured with storage nodes of several clusters, and uses only one. Check --storageNode."
          runbook: docs/runbooks.md#vtseveralclusters
