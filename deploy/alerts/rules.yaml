# For Prometheus and vmalert. What each alert means and what to do is in docs/runbooks.md, under the alert's name. `job` is what
# the scrape configuration calls the nodes; these rules take all jobs that export vt_app_version. On Kubernetes, releases of one name
# in several namespaces have the same `job`; elsewhere there is no `namespace`, which changes nothing.
groups:
  - name: vt-availability
    rules:
      - alert: VtNodeDown
        # Prometheus looks for it where it was and gets no answer; or no node of its kind is left to look for, as where Kubernetes finds
        # no host for the only pod. A pod that another one has replaced is missed by nobody.
        expr: |
          (max without (version) (last_over_time(vt_app_version[7d])) and on (job, instance) up == 0)
          or (max without (version) (vt_app_version offset 10m) unless on (job, namespace, app) vt_app_version)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.app }} {{ $labels.instance }} has stopped answering Prometheus"
          runbook: docs/runbooks.md#vtnodedown
      - alert: VtStorageNodeAway
        expr: max by (job, namespace, node, addr) (vt_cluster_member_away) == 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "storage node {{ $labels.addr }} of {{ $labels.job }} does not answer the others"
          runbook: docs/runbooks.md#vtstoragenodeaway
      - alert: VtNodeCutOff
        # The other side of VtStorageNodeAway, where Prometheus reaches the node and the other nodes do not.
        expr: vt_raft_has_leader == 0 and on (job, namespace) max by (job, namespace) (vt_raft_has_leader) == 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} runs, but does not hear from most of the other storage nodes"
          runbook: docs/runbooks.md#vtnodecutoff
      - alert: VtNoLeader
        expr: max by (job, namespace) (vt_raft_has_leader) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "the storage nodes of {{ $labels.job }} have no leader"
          runbook: docs/runbooks.md#vtnoleader
      - alert: VtLeaderChanges
        expr: max by (job, namespace) (changes(vt_raft_term[30m])) > 3
        labels: {severity: warning}
        annotations:
          summary: "the storage nodes of {{ $labels.job }} have elected a new leader {{ $value }} times in half an hour"
          runbook: docs/runbooks.md#vtleaderchanges

  - name: vt-replication
    rules:
      - alert: VtUnderReplicated
        expr: max by (job, namespace) (vt_cluster_under_replicated_slots) > 0
        for: 20m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} slots of {{ $labels.job }} lack copies: do not stop a storage node"
          runbook: docs/runbooks.md#vtunderreplicated
      - alert: VtSpansLost
        expr: max by (job, namespace) (vt_cluster_lost_slots) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} slots of {{ $labels.job }} have lost spans: no node has them"
          runbook: docs/runbooks.md#vtspanslost
      - alert: VtOutOfSync
        expr: vt_cluster_in_sync == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has been out of sync for ten minutes"
          runbook: docs/runbooks.md#vtoutofsync
      - alert: VtHintsGrowing
        # The second half adds nothing but the node's address.
        expr: |
          (sum by (job, namespace, node) (deriv(vt_hint_bytes[10m])) > 0 and sum by (job, namespace, node) (vt_hint_bytes) > 64e6)
          + on (job, namespace, node) group_left (addr) 0 * (max by (job, namespace, node, addr) (vt_cluster_member_away) >= 0)
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.addr }} misses writes: {{ $value | humanize1024 }}B per second are stored for it on other nodes"
          runbook: docs/runbooks.md#vthintsgrowing
      - alert: VtHintsRefused
        expr: increase(vt_hints_refused_total[10m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has no space left to store writes for a missing node: writes fail"
          runbook: docs/runbooks.md#vthintsrefused
      - alert: VtInsertNodeCutOff
        # Storage nodes that nobody reaches have VtStorageNodeAway.
        expr: |
          vt_insert_node_up == 0
          unless on (node) label_replace(max by (addr) (vt_cluster_member_away) == 1, "node", "$1", "addr", "(.*)")
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "insert node {{ $labels.instance }} does not reach storage node {{ $labels.node }}, which others reach"
          runbook: docs/runbooks.md#vtinsertnodecutoff
      - alert: VtTransfersFail
        expr: increase(vt_transfer_failures_total[30m]) > 10
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot copy spans from other nodes"
          runbook: docs/runbooks.md#vttransfersfail
      - alert: VtPartialAnswers
        expr: sum by (job, namespace) (rate(vt_partial_responses_total[5m])) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} answers queries without all spans"
          runbook: docs/runbooks.md#vtpartialanswers

  - name: vt-storage
    rules:
      - alert: VtDiskHangs
        expr: vt_disk_wait_seconds > 10
        labels: {severity: critical}
        annotations:
          summary: "the disk of {{ $labels.instance }} has not answered for {{ $value | humanizeDuration }}"
          runbook: docs/runbooks.md#vtdiskhangs
      - alert: VtDiskSlow
        expr: avg_over_time(vt_disk_wait_seconds[10m]) > 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "the disk of {{ $labels.instance }} takes {{ $value | humanizeDuration }} for a small write"
          runbook: docs/runbooks.md#vtdiskslow
      - alert: VtDiskFullSoon
        expr: predict_linear(vt_free_disk_space_bytes[6h], 24 * 3600) < 0 and vt_free_disk_space_bytes / vt_total_disk_space_bytes < 0.3
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "the disk of {{ $labels.instance }} will be full within a day"
          runbook: docs/runbooks.md#vtdiskfullsoon
      - alert: VtReadOnly
        expr: vt_storage_is_read_only == 1
        labels: {severity: critical}
        annotations:
          summary: "the disk of {{ $labels.instance }} is full: the node takes no spans"
          runbook: docs/runbooks.md#vtreadonly
      - alert: VtDiskCrowded
        expr: vt_cluster_node_crowded == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "the disk of {{ $labels.instance }} has no room for its share of the spans: other nodes have it"
          runbook: docs/runbooks.md#vtdiskcrowded
      - alert: VtDaysDeletedSoon
        expr: vt_retention_disk_limit_used_ratio > 0.95
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has nearly all the disk space that it may use: the oldest day will be deleted before its time"
          runbook: docs/runbooks.md#vtdaysdeletedsoon
      - alert: VtSettingsWait
        expr: max by (job, namespace) (vt_settings_waiting) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} settings of {{ $labels.job }} would delete spans or copies, and wait until you accept them"
          runbook: docs/runbooks.md#vtsettingswait
      - alert: VtTenantNearQuota
        # One whose oldest days make room is always near it.
        expr: >-
          max by (job, namespace, tenant) (vt_tenant_quota_used_ratio) > 0.9
          unless max by (job, namespace, tenant) (vt_tenant_quota_dropping + vt_tenant_quota_refusing) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "tenant {{ $labels.tenant }} has nearly used up its quota of stored bytes"
          runbook: docs/runbooks.md#vttenantnearquota
      - alert: VtTenantOverQuota
        expr: max by (job, namespace, tenant) (vt_tenant_quota_refusing) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "tenant {{ $labels.tenant }} has used up its quota of stored bytes: its spans are refused and lost"
          runbook: docs/runbooks.md#vttenantoverquota
      - alert: VtTenantDaysNotDeleted
        expr: vt_tenant_expiry_failing > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot delete spans that their tenant no longer keeps"
          runbook: docs/runbooks.md#vttenantdaysnotdeleted
      - alert: VtWritesToDiskFail
        expr: increase(vt_flush_failures_total[10m]) + increase(vt_wal_sync_failures_total[10m]) + increase(vt_merge_failures_total[10m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot write to its disk"
          runbook: docs/runbooks.md#vtwritestodiskfail
      - alert: VtDataDamaged
        expr: vt_damaged_blocks + vt_quarantined_records_total + vt_hints_unreadable_total > 0
        for: 15m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has damaged data that it could not replace"
          runbook: docs/runbooks.md#vtdatadamaged
      - alert: VtDiskDamagesData
        expr: increase(vt_damaged_blocks_total[1d]) > 0
        labels: {severity: warning}
        annotations:
          summary: "the disk of {{ $labels.instance }} has damaged data within the last day"
          runbook: docs/runbooks.md#vtdiskdamagesdata
      - alert: VtErasureStuck
        expr: vt_erasures_pending > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has not carried out an order to erase for an hour"
          runbook: docs/runbooks.md#vterasurestuck
      - alert: VtThinningStuck
        # Days wait for a while when rules are new, but then they get fewer.
        expr: >-
          min_over_time(vt_thinning_failing[1h]) > 0 and vt_thinning_failing offset 1h > 0
          or min_over_time(vt_thinning_partitions_waiting[12h]) > 0 and vt_thinning_partitions_waiting offset 12h > 0
          and resets(vt_thinning_partitions_waiting[12h]) == 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not thin days that are due: its disk fills faster than planned"
          runbook: docs/runbooks.md#vtthinningstuck
      - alert: VtBucketFailing
        expr: vt_bucket_failing > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot work with the bucket: days do not move, and queries of old days may fail"
          runbook: docs/runbooks.md#vtbucketfailing
      - alert: VtBucketBehind
        # A day that was thinned waits until that can no longer be undone.
        expr: >-
          min_over_time(vt_bucket_partitions_waiting[1d]) > 0 and vt_bucket_partitions_waiting offset 1d > 0
          and resets(vt_bucket_partitions_waiting[1d]) == 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has days that are due for the bucket, and none has moved for a day"
          runbook: docs/runbooks.md#vtbucketbehind
      - alert: VtRetentionBlocked
        expr: vt_retention_blocked == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "the disk of {{ $labels.instance }} is fuller than allowed, and deleting old days would free nothing"
          runbook: docs/runbooks.md#vtretentionblocked
      - alert: VtClockJumped
        expr: abs(vt_clock_ahead_seconds) > 86400
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "the clock of {{ $labels.instance }} is wrong by {{ $value | humanizeDuration }}, or spans have come after a long pause"
          runbook: docs/runbooks.md#vtclockjumped

  - name: vt-requests
    rules:
      - alert: VtSpansRejected
        expr: sum by (job, namespace, reason) (rate(vt_rows_dropped_total[5m])) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanize }} spans per second are rejected: {{ $labels.reason }}"
          runbook: docs/runbooks.md#vtspansrejected
      - alert: VtIngestionOverloaded
        expr: sum by (job, namespace) (rate(vt_concurrent_insert_limit_timeout_total[5m])) > 0 or sum by (job, namespace) (rate(vt_overloaded_writes_total[5m])) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} refuses spans because they arrive too fast"
          runbook: docs/runbooks.md#vtingestionoverloaded
      - alert: VtRequestErrors
        expr: sum by (job, namespace, path) (rate(vt_http_errors_total[5m])) / sum by (job, namespace, path) (rate(vt_http_requests_total[5m])) > 0.05
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the requests to {{ $labels.path }} of {{ $labels.job }} fail"
          runbook: docs/runbooks.md#vtrequesterrors
      - alert: VtAuditLinesLost
        expr: increase(vt_audit_lost_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot write its audit log"
          runbook: docs/runbooks.md#vtauditlineslost
      - alert: VtSlowQueries
        expr: sum by (job, namespace) (increase(vt_slow_queries_total[10m])) > 10
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanize }} slow queries in ten minutes at {{ $labels.job }}"
          runbook: docs/runbooks.md#vtslowqueries
