# promtool test rules rules_test.yaml
rule_files: [rules.yaml]
evaluation_interval: 1m
tests:
  - name: nothing is scraped until the configuration is corrected
    interval: 1m
    input_series:
      - {series: 'vt_app_version{job="vt",instance="s1",app="vtsingle",version="1"}', values: '_x20 1x10'}
    alert_rule_test:
      - {eval_time: 10m, alertname: VtMetricsAbsent}
      - eval_time: 16m
        alertname: VtMetricsAbsent
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations:
              summary: "No vt process is scraped, so the other alerts cannot fire. Check the scrape configuration."
              runbook: docs/runbooks.md#vtmetricsabsent
      - {eval_time: 25m, alertname: VtMetricsAbsent}
  - name: a storage node that is killed, and its hints
    interval: 1m
    input_series:
      - {series: 'vt_app_version{job="vt",instance="s1",app="vtstorage",version="1"}', values: '1x30'}
      - {series: 'vt_app_version{job="vt",instance="s2",app="vtstorage",version="1"}', values: '1x10 _x20'}
      - {series: 'up{job="vt",instance="s1"}', values: '1x30'}
      - {series: 'up{job="vt",instance="s2"}', values: '1x10 0x20'}
      - {series: 'vt_cluster_member_away{job="vt",instance="s1",node="2",addr="s2:10491"}', values: '0x10 1x40'}
      - {series: 'vt_cluster_member_away{job="vt",instance="s1",node="2",addr="before:10491"}', values: 'NaN _x3 NaN _x3 NaN _x3 NaN _x3 NaN _x3 NaN _x3 NaN _x3 NaN _x3 NaN _x3 NaN _x3 NaN'}
      - {series: 'vt_cluster_member_away{job="vt",instance="s3",node="2",addr="s2:10491"}', values: '0x50'}
      - {series: 'vt_cluster_under_replicated_slots{job="vt",instance="s1"}', values: '0x10 600x40'}
      - {series: 'vt_hint_bytes{job="vt",instance="s1",node="2"}', values: '0x10 0+60000000x40'}
    alert_rule_test:
      - {eval_time: 10m, alertname: VtNodeDown}
      - {eval_time: 10m, alertname: VtStorageNodeAway}
      - eval_time: 19m
        alertname: VtNodeDown
        exp_alerts:
          - exp_labels: {severity: critical, job: vt, instance: s2, app: vtstorage}
            exp_annotations:
              summary: "vtstorage s2 is down or cannot be scraped. Check its log and restart it."
              runbook: docs/runbooks.md#vtnodedown
      - eval_time: 15m
        alertname: VtStorageNodeAway
        exp_alerts:
          - exp_labels: {severity: critical, job: vt, node: "2", addr: "s2:10491"}
            exp_annotations:
              summary: "Storage node s2:10491 of vt is unreachable from the cluster. Restart it or fix the network."
              runbook: docs/runbooks.md#vtstoragenodeaway
      - {eval_time: 20m, alertname: VtUnderReplicated}
      - eval_time: 35m
        alertname: VtUnderReplicated
        exp_alerts:
          - exp_labels: {severity: warning, job: vt}
            exp_annotations:
              summary: "600 slots of vt are under-replicated. Do not stop a storage node, and see vtctl status."
              runbook: docs/runbooks.md#vtunderreplicated
      - {eval_time: 12m, alertname: VtHintsGrowing}
      - eval_time: 40m
        alertname: VtHintsGrowing
        exp_alerts:
          - exp_labels: {severity: warning, job: vt, node: "2", addr: "s2:10491"}
            exp_annotations:
              summary: "s2:10491 is missing writes, and its hints grow by 976.6kiB/s. Bring the node back or replace it."
              runbook: docs/runbooks.md#vthintsgrowing

  - name: nodes that stay away, in the version that they had last, and pods that others have replaced
    interval: 1m
    input_series:
      - {series: 'vt_app_version{job="vt",instance="i1",app="vtinsert",version="1"}', values: '1x10 _x200'}
      - {series: 'vt_app_version{job="vt",instance="i1",app="vtinsert",version="2",commit="1a2b3c4d"}', values: '_x10 1x10 _x200'}
      - {series: 'up{job="vt",instance="i1"}', values: '1x20 0x200'}
      - {series: 'vt_app_version{job="pods",namespace="a",instance="10.0.0.1:1",app="vtinsert",version="1"}', values: '1x10 _x200'}
      - {series: 'vt_app_version{job="pods",namespace="a",instance="10.0.0.2:1",app="vtinsert",version="1"}', values: '_x9 1x200'}
      - {series: 'up{job="pods",namespace="a",instance="10.0.0.1:1"}', values: '1x10 _x200'}
      - {series: 'up{job="pods",namespace="a",instance="10.0.0.2:1"}', values: '_x9 1x200'}
      - {series: 'vt_app_version{job="pods",namespace="b",instance="10.0.0.3:1",app="vtinsert",version="1"}', values: '1x10 _x200'}
      - {series: 'up{job="pods",namespace="b",instance="10.0.0.3:1"}', values: '1x10 _x200'}
    alert_rule_test:
      - eval_time: 18m
        alertname: VtNodeDown
        exp_alerts:
          - exp_labels: {severity: critical, job: pods, namespace: b, instance: "10.0.0.3:1", app: vtinsert}
            exp_annotations:
              summary: "vtinsert 10.0.0.3:1 is down or cannot be scraped. Check its log and restart it."
              runbook: docs/runbooks.md#vtnodedown
      - eval_time: 3h
        alertname: VtNodeDown
        exp_alerts:
          - exp_labels: {severity: critical, job: vt, instance: i1, app: vtinsert}
            exp_annotations:
              summary: "vtinsert i1 is down or cannot be scraped. Check its log and restart it."
              runbook: docs/runbooks.md#vtnodedown

  - name: clusters of one name in several namespaces
    interval: 1m
    input_series:
      - {series: 'vt_cluster_member_away{job="traces",namespace="a",instance="s1",node="2",addr="s2:10491"}', values: '1x10'}
      - {series: 'vt_cluster_member_away{job="traces",namespace="b",instance="s2",node="2",addr="s2:10491"}', values: '0x10'}
    alert_rule_test:
      - eval_time: 10m
        alertname: VtStorageNodeAway
        exp_alerts:
          - exp_labels: {severity: critical, job: traces, namespace: a, node: "2", addr: "s2:10491"}
            exp_annotations:
              summary: "Storage node s2:10491 of traces is unreachable from the cluster. Restart it or fix the network."
              runbook: docs/runbooks.md#vtstoragenodeaway

  - name: a node that is cut off from the others
    interval: 1m
    input_series:
      - {series: 'vt_raft_has_leader{job="vt",instance="s1"}', values: '1x20'}
      - {series: 'vt_raft_has_leader{job="vt",instance="s2"}', values: '1x20'}
      - {series: 'vt_raft_has_leader{job="vt",instance="s3"}', values: '1x5 0x15'}
    alert_rule_test:
      - {eval_time: 7m, alertname: VtNodeCutOff}
      - {eval_time: 15m, alertname: VtNoLeader}
      - eval_time: 15m
        alertname: VtNodeCutOff
        exp_alerts:
          - exp_labels: {severity: critical, job: vt, instance: s3}
            exp_annotations:
              summary: "s3 is cut off from the quorum. Fix the network, and do not run vtctl repair."
              runbook: docs/runbooks.md#vtnodecutoff

  - name: an insert node that lacks one way, and a storage node that nobody reaches
    interval: 1m
    input_series:
      - {series: 'vt_insert_node_up{job="vt",instance="i1",node="s1:10491"}', values: '1x5 0x15'}
      - {series: 'vt_insert_node_up{job="vt",instance="i1",node="s2:10491"}', values: '1x5 0x15'}
      - {series: 'vt_insert_node_up{job="vt",instance="i1",node="s3:10491"}', values: '1x20'}
      - {series: 'vt_cluster_member_away{job="storage",instance="s3",node="1",addr="s1:10491"}', values: '0x20'}
      - {series: 'vt_cluster_member_away{job="storage",instance="s3",node="2",addr="s2:10491"}', values: '0x5 1x15'}
    alert_rule_test:
      - {eval_time: 5m, alertname: VtInsertNodeCutOff}
      - eval_time: 12m
        alertname: VtInsertNodeCutOff
        exp_alerts:
          - exp_labels: {severity: warning, job: vt, instance: i1, node: "s1:10491"}
            exp_annotations:
              summary: "Insert node i1 cannot reach storage node s1:10491. Fix the network between them."
              runbook: docs/runbooks.md#vtinsertnodecutoff

  - name: one storage node is slow for long, and another briefly
    interval: 1m
    input_series:
      - {series: 'vt_cluster_member_slow{job="vt",instance="s1",node="2",addr="s2:10491"}', values: '1x10'}
      - {series: 'vt_cluster_member_slow{job="vt",instance="s1",node="3",addr="s3:10491"}', values: '0x8 1x1'}
    alert_rule_test:
      - eval_time: 10m
        alertname: VtStorageNodeSlow
        exp_alerts:
          - exp_labels: {severity: warning, job: vt, node: "2", addr: "s2:10491"}
            exp_annotations:
              summary: "Storage node s2:10491 of vt is much slower than the others. Check its disk, CPU and network."
              runbook: docs/runbooks.md#vtstoragenodeslow

  - name: a cluster that depends on one zone
    interval: 1m
    input_series:
      - {series: 'vt_cluster_quorum_critical_zones{job="vt",instance="s1"}', values: '0x5 2x30'}
      - {series: 'vt_cluster_single_zone_slots{job="vt",instance="s1"}', values: '0x5 2x30'}
    alert_rule_test:
      - {eval_time: 15m, alertname: VtZoneHoldsQuorum}
      - eval_time: 30m
        alertname: VtZoneHoldsQuorum
        exp_alerts:
          - exp_labels: {severity: warning, job: vt}
            exp_annotations:
              summary: "vt would lose its quorum with one zone. Run storage nodes in three zones, and see vtctl status."
              runbook: docs/runbooks.md#vtzoneholdsquorum
      - {eval_time: 15m, alertname: VtZoneHoldsAllReplicas}
      - eval_time: 30m
        alertname: VtZoneHoldsAllReplicas
        exp_alerts:
          - exp_labels: {severity: warning, job: vt}
            exp_annotations:
              summary: "2 slots of vt have all replicas of some spans in one zone. See vtctl status."
              runbook: docs/runbooks.md#vtzoneholdsallreplicas

  - name: a disk that gets crowded
    interval: 1m
    input_series:
      - {series: 'vt_cluster_node_crowded{job="vt",instance="s1"}', values: '0x5 1x15'}
      - {series: 'vt_retention_disk_limit_used_ratio{job="vt",instance="s1"}', values: '0.5x5 0.96x15'}
      - {series: 'vt_settings_waiting{job="vt",instance="s1"}', values: '0x5 1x15'}
      - {series: 'vt_settings_waiting{job="vt",instance="s2"}', values: '0x5 1x15'}
    alert_rule_test:
      - {eval_time: 5m, alertname: VtSettingsWait}
      - eval_time: 15m
        alertname: VtDiskCrowded
        exp_alerts:
          - exp_labels: {severity: warning, job: vt, instance: s1}
            exp_annotations:
              summary: "s1 is under disk pressure, so other nodes took over its slots. Free disk space."
              runbook: docs/runbooks.md#vtdiskcrowded
      - eval_time: 15m
        alertname: VtDaysDeletedSoon
        exp_alerts:
          - exp_labels: {severity: warning, job: vt, instance: s1}
            exp_annotations:
              summary: "s1 is near its disk limit, so the oldest partition will be deleted early. Add disk space."
              runbook: docs/runbooks.md#vtdaysdeletedsoon
      - eval_time: 15m
        alertname: VtSettingsWait
        exp_alerts:
          - exp_labels: {severity: warning, job: vt}
            exp_annotations:
              summary: "1 pending changes of vt would delete data. Confirm or decline them with vtctl settings."
              runbook: docs/runbooks.md#vtsettingswait

  - name: a tenant that grows into its quota, and one whose oldest days make room
    interval: 1m
    input_series:
      - {series: 'vt_tenant_quota_used_ratio{job="vt",instance="s1",tenant="1:0"}', values: '0.95x30 1.01x50'}
      - {series: 'vt_tenant_quota_refusing{job="vt",instance="s1",tenant="1:0"}', values: '0x30 1x50'}
      - {series: 'vt_tenant_quota_dropping{job="vt",instance="s1",tenant="1:0"}', values: '0x80'}
      - {series: 'vt_tenant_quota_used_ratio{job="vt",instance="s1",tenant="2:0"}', values: '0.98x80'}
      - {series: 'vt_tenant_quota_refusing{job="vt",instance="s1",tenant="2:0"}', values: '0x80'}
      - {series: 'vt_tenant_quota_dropping{job="vt",instance="s1",tenant="2:0"}', values: '1x80'}
      - {series: 'vt_tenant_expiry_failing{job="vt",instance="s1"}', values: '1x80'}
    alert_rule_test:
      - {eval_time: 20m, alertname: VtTenantOverQuota}
      - {eval_time: 20m, alertname: VtTenantDaysNotDeleted}
      - {eval_time: 40m, alertname: VtTenantNearQuota}
      - eval_time: 20m
        alertname: VtTenantNearQuota
        exp_alerts:
          - exp_labels: {severity: warning, job: vt, tenant: "1:0"}
            exp_annotations:
              summary: "Tenant 1:0 uses over 90% of its storage quota. Raise the quota or shorten its retention."
              runbook: docs/runbooks.md#vttenantnearquota
      - eval_time: 40m
        alertname: VtTenantOverQuota
        exp_alerts:
          - exp_labels: {severity: warning, job: vt, tenant: "1:0"}
            exp_annotations:
              summary: "Tenant 1:0 is over its storage quota, so its spans are rejected. Raise the quota or shorten its retention."
              runbook: docs/runbooks.md#vttenantoverquota
      - eval_time: 70m
        alertname: VtTenantDaysNotDeleted
        exp_alerts:
          - exp_labels: {severity: warning, job: vt, instance: s1}
            exp_annotations:
              summary: "s1 cannot delete the expired spans of a tenant. Check its log and its disk space."
              runbook: docs/runbooks.md#vttenantdaysnotdeleted

  - name: a tenant with drop_oldest_day is reported until its first day is deleted
    interval: 1m
    input_series:
      - {series: 'vt_tenant_quota_used_ratio{job="vt",instance="s1",tenant="2:0"}', values: '0.95x60'}
      - {series: 'vt_tenant_quota_refusing{job="vt",instance="s1",tenant="2:0"}', values: '0x60'}
      - {series: 'vt_tenant_quota_dropping{job="vt",instance="s1",tenant="2:0"}', values: '0x30 1x30'}
    alert_rule_test:
      - eval_time: 20m
        alertname: VtTenantNearQuota
        exp_alerts:
          - exp_labels: {severity: warning, job: vt, tenant: "2:0"}
            exp_annotations:
              summary: "Tenant 2:0 uses over 90% of its storage quota. Raise the quota or shorten its retention."
              runbook: docs/runbooks.md#vttenantnearquota
      - {eval_time: 55m, alertname: VtTenantNearQuota}

  - name: a rewrite that waits for space
    interval: 1m
    input_series:
      - {series: 'vt_rewrites_waiting_for_space{job="vt",instance="s1"}', values: '1x30'}
      - {series: 'vt_rewrites_waiting_for_space{job="vt",instance="s2"}', values: '1x5 0x25'}
    alert_rule_test:
      - {eval_time: 10m, alertname: VtRewriteWaitsForSpace}
      - eval_time: 20m
        alertname: VtRewriteWaitsForSpace
        exp_alerts:
          - exp_labels: {severity: warning, job: vt, instance: s1}
            exp_annotations:
              summary: "s1 lacks the disk space to merge blocks or to delete spans from them. Delete snapshots or expand the disk."
              runbook: docs/runbooks.md#vtrewritewaitsforspace

  - name: a disk that hangs, and one that is slow
    interval: 1m
    input_series:
      - {series: 'vt_disk_wait_seconds{job="vt",instance="s1"}', values: '0.01x10 5+60x20'}
      - {series: 'vt_disk_wait_seconds{job="vt",instance="s2"}', values: '3x30'}
      - {series: 'vt_disk_wait_seconds{job="vt",instance="s3"}', values: '0.02x30'}
    alert_rule_test:
      - {eval_time: 10m, alertname: VtDiskHangs}
      - eval_time: 12m
        alertname: VtDiskHangs
        exp_alerts:
          - exp_labels: {severity: critical, job: vt, instance: s1}
            exp_annotations:
              summary: "The disk of s1 has not responded for 1m 5s. Check the volume, or replace the disk."
              runbook: docs/runbooks.md#vtdiskhangs
      - eval_time: 9m
        alertname: VtDiskSlow
        exp_alerts:
          - exp_labels: {severity: warning, job: vt, instance: s2}
            exp_annotations:
              summary: "The disk of s2 takes 3s for a small write. Check for competing I/O or a failing disk."
              runbook: docs/runbooks.md#vtdiskslow

  - name: damage that is repaired, and damage that stays
    interval: 1m
    input_series:
      - {series: 'vt_damaged_blocks{job="vt",instance="s1"}', values: '0x10 2x5 0x24'}
      - {series: 'vt_damaged_blocks{job="vt",instance="s2"}', values: '0x10 1x29'}
      - {series: 'vt_damaged_blocks_total{job="vt",instance="s1"}', values: '0x10 2x29'}
      - {series: 'vt_quarantined_records_total{job="vt",instance="s1"}', values: '0x40'}
      - {series: 'vt_quarantined_records_total{job="vt",instance="s2"}', values: '0x40'}
      - {series: 'vt_hints_unreadable_total{job="vt",instance="s1"}', values: '0x40'}
      - {series: 'vt_hints_unreadable_total{job="vt",instance="s2"}', values: '0x40'}
    alert_rule_test:
      - {eval_time: 10m, alertname: VtDiskDamagesData}
      - eval_time: 14m
        alertname: VtDiskDamagesData
        exp_alerts:
          - exp_labels: {severity: warning, job: vt, instance: s1}
            exp_annotations:
              summary: "s1 found corrupt data within the last day. Check the disk and replace it."
              runbook: docs/runbooks.md#vtdiskdamagesdata
      - {eval_time: 20m, alertname: VtDataDamaged}
      - eval_time: 30m
        alertname: VtDataDamaged
        exp_alerts:
          - exp_labels: {severity: critical, job: vt, instance: s2}
            exp_annotations:
              summary: "s2 has corrupt data that it could not repair. Check the other replicas, or restore a backup."
              runbook: docs/runbooks.md#vtdatadamaged

  - name: a restore flag without effect, which is then removed
    interval: 1m
    input_series:
      - {series: 'vt_restore_warnings{job="vt",instance="s1"}', values: '1x5 0x10'}
    alert_rule_test:
      - eval_time: 5m
        alertname: VtRestoreIncomplete
        exp_alerts:
          - exp_labels: {severity: warning, job: vt, instance: s1}
            exp_annotations:
              summary: "The restore of s1 had no effect or was incomplete. See vtctl status."
              runbook: docs/runbooks.md#vtrestoreincomplete
      - {eval_time: 15m, alertname: VtRestoreIncomplete}

  - name: a restore whose settings nobody confirms
    interval: 5m
    input_series:
      - {series: 'vt_restore_unconfirmed{job="vt",instance="s1"}', values: '1x160'}
    alert_rule_test:
      - {eval_time: 11h, alertname: VtRestoreUnconfirmed}
      - eval_time: 13h
        alertname: VtRestoreUnconfirmed
        exp_alerts:
          - exp_labels: {severity: warning, job: vt, instance: s1}
            exp_annotations:
              summary: "s1 was restored or cloned, and keeps expired spans until you confirm its settings. See vtctl status."
              runbook: docs/runbooks.md#vtrestoreunconfirmed

  - name: a backup that only one node has seen, and then no more backups
    interval: 5m
    input_series:
      - {series: 'vt_backup_last_success_timestamp_seconds{job="vt",instance="s1"}', values: '0x24 7200x400'}
      - {series: 'vt_backup_last_success_timestamp_seconds{job="vt",instance="s2"}', values: '0x424'}
    alert_rule_test:
      - {eval_time: 27h, alertname: VtBackupTooOld}
      - eval_time: 29h
        alertname: VtBackupTooOld
        exp_alerts:
          - exp_labels: {severity: warning, job: vt}
            exp_annotations:
              summary: "There is no complete backup from the last 26 hours. See vtctl backup list."
              runbook: docs/runbooks.md#vtbackuptooold

  - name: a degraded backup, until the loss is accepted
    interval: 1m
    input_series:
      - {series: 'vt_backup_degraded{job="vt",instance="s1"}', values: '1x50 0x30'}
      - {series: 'vt_backup_degraded{job="vt",instance="s2"}', values: '0x9 1x50 0x20'}
    alert_rule_test:
      - eval_time: 45m
        alertname: VtBackupDegraded
        exp_alerts:
          - exp_labels: {severity: warning, job: vt}
            exp_annotations:
              summary: "The newest backup lacks data that an earlier one has, so no backup expires. See vtctl backup list."
              runbook: docs/runbooks.md#vtbackupdegraded
      - {eval_time: 70m, alertname: VtBackupDegraded}

  - name: an erasure that ends, and one that does not
    interval: 1m
    input_series:
      - {series: 'vt_erasures_pending{job="vt",instance="s1"}', values: '0x10 1x20 0x50'}
      - {series: 'vt_erasures_pending{job="vt",instance="s2"}', values: '0x10 1x71'}
    alert_rule_test:
      - {eval_time: 60m, alertname: VtErasureStuck}
      - eval_time: 75m
        alertname: VtErasureStuck
        exp_alerts:
          - exp_labels: {severity: warning, job: vt, instance: s2}
            exp_annotations:
              summary: "An erasure request has been pending on s2 for an hour. See vtctl erase show."
              runbook: docs/runbooks.md#vterasurestuck

  - name: days that are thinned and moved one by one, and days that are not
    interval: 5m
    input_series:
      - {series: 'vt_thinning_partitions_waiting{job="vt",instance="s1"}', values: '0x10 3x100 2x100 1x100'}
      - {series: 'vt_thinning_partitions_waiting{job="vt",instance="s2"}', values: '0x10 1x300'}
      - {series: 'vt_thinning_failing{job="vt",instance="s3"}', values: '0x10 1x20 0x280'}
      - {series: 'vt_bucket_partitions_waiting{job="vt",instance="s1"}', values: '0x10 3x100 2x100 1x100'}
      - {series: 'vt_bucket_partitions_waiting{job="vt",instance="s2"}', values: '0x10 1x300'}
      - {series: 'vt_bucket_failing{job="vt",instance="s2"}', values: '0x10 1x300'}
    alert_rule_test:
      - {eval_time: 90m, alertname: VtThinningStuck}
      - eval_time: 140m
        alertname: VtThinningStuck
        exp_alerts:
          - exp_labels: {severity: warning, job: vt, instance: s3}
            exp_annotations:
              summary: "Downsampling is stuck on s3, so its disk fills faster than planned. See vtctl downsampling."
              runbook: docs/runbooks.md#vtthinningstuck
      - eval_time: 14h
        alertname: VtThinningStuck
        exp_alerts:
          - exp_labels: {severity: warning, job: vt, instance: s2}
            exp_annotations:
              summary: "Downsampling is stuck on s2, so its disk fills faster than planned. See vtctl downsampling."
              runbook: docs/runbooks.md#vtthinningstuck
      - {eval_time: 60m, alertname: VtBucketFailing}
      - eval_time: 80m
        alertname: VtBucketFailing
        exp_alerts:
          - exp_labels: {severity: warning, job: vt, instance: s2}
            exp_annotations:
              summary: "s2 cannot use object storage, so tiering stops and queries may fail. See vtctl bucket."
              runbook: docs/runbooks.md#vtbucketfailing
      - {eval_time: 20h, alertname: VtBucketBehind}
      - eval_time: 25h30m
        alertname: VtBucketBehind
        exp_alerts:
          - exp_labels: {severity: warning, job: vt, instance: s2}
            exp_annotations:
              summary: "s2 has moved no due partition to object storage for a day. See vtctl downsampling."
              runbook: docs/runbooks.md#vtbucketbehind

  - name: a disk that had the only copy of some spans, until that is accepted
    interval: 1m
    input_series:
      - {series: 'vt_cluster_lost_slots{job="vt",instance="s1"}', values: '0x10 341x10 0x10'}
      - {series: 'vt_cluster_lost_slots{job="vt",instance="s2"}', values: '0x10 341x10 0x10'}
    alert_rule_test:
      - {eval_time: 10m, alertname: VtSpansLost}
      - eval_time: 15m
        alertname: VtSpansLost
        exp_alerts:
          - exp_labels: {severity: critical, job: vt}
            exp_annotations:
              summary: "341 slots of vt have lost all replicas of some spans. Check your backups, then accept the loss."
              runbook: docs/runbooks.md#vtspanslost
      - {eval_time: 25m, alertname: VtSpansLost}

  - name: no leader
    interval: 1m
    input_series:
      - {series: 'vt_raft_has_leader{job="vt",instance="s1"}', values: '1x5 0x10'}
      - {series: 'vt_raft_has_leader{job="vt",instance="s2"}', values: '1x7 0x10'}
    alert_rule_test:
      - {eval_time: 7m, alertname: VtNoLeader}
      - eval_time: 12m
        alertname: VtNoLeader
        exp_alerts:
          - exp_labels: {severity: critical, job: vt}
            exp_annotations:
              summary: "vt has no quorum and no Raft leader. Start the missing storage nodes with their disks."
              runbook: docs/runbooks.md#vtnoleader

  - name: a disk that fills up
    interval: 5m
    input_series:
      - {series: 'vt_free_disk_space_bytes{job="vt",instance="s1"}', values: '30000000000-100000000x200'}
      - {series: 'vt_total_disk_space_bytes{job="vt",instance="s1"}', values: '100000000000x200'}
      - {series: 'vt_free_disk_space_bytes{job="vt",instance="s2"}', values: '20000000000x200'}
      - {series: 'vt_total_disk_space_bytes{job="vt",instance="s2"}', values: '100000000000x200'}
      # s3 grows like s1, but through a drain of another node.
      - {series: 'vt_free_disk_space_bytes{job="vt",instance="s3"}', values: '30000000000-100000000x200'}
      - {series: 'vt_total_disk_space_bytes{job="vt",instance="s3"}', values: '100000000000x200'}
      - {series: 'vt_transfer_bytes_total{job="vt",instance="s3"}', values: '0+100000000x200'}
      - {series: 'vt_storage_is_read_only{job="vt",instance="s1"}', values: '0x180 1x20'}
    alert_rule_test:
      - eval_time: 8h
        alertname: VtDiskFullSoon
        exp_alerts:
          - exp_labels: {severity: warning, job: vt, instance: s1}
            exp_annotations:
              summary: "The disk of s1 will be full within a day. Delete snapshots, add space or shorten the retention."
              runbook: docs/runbooks.md#vtdiskfullsoon
      - eval_time: 16h
        alertname: VtReadOnly
        exp_alerts:
          - exp_labels: {severity: critical, job: vt, instance: s1}
            exp_annotations:
              summary: "The disk of s1 is full, so the node rejects spans. Free disk space."
              runbook: docs/runbooks.md#vtreadonly

  - name: a brief stall of writes, and a lasting one
    interval: 30s
    input_series:
      - {series: 'vt_writes_stalled{job="vt",instance="s1"}', values: '0x4 1x10'}
      - {series: 'vt_writes_stalled{job="vt",instance="s2"}', values: '0x9 1 0x4'}
    alert_rule_test:
      - eval_time: 5m
        alertname: VtWritesStalled
        exp_alerts:
          - exp_labels: {severity: critical, job: vt, instance: s1}
            exp_annotations:
              summary: "s1 rejects spans because no flush finishes. Check its log and its disk."
              runbook: docs/runbooks.md#vtwritesstalled

  - name: an audit log that loses lines
    interval: 1m
    input_series:
      - {series: 'vt_audit_lost_total{job="vt",instance="q1"}', values: '0x5 1x30'}
    alert_rule_test:
      - eval_time: 10m
        alertname: VtAuditLinesLost
        exp_alerts:
          - exp_labels: {severity: warning, job: vt, instance: q1}
            exp_annotations:
              summary: "q1 is dropping audit log entries. Check the disk or the reader of its standard output."
              runbook: docs/runbooks.md#vtauditlineslost
      - {eval_time: 30m, alertname: VtAuditLinesLost, exp_alerts: []}

  - name: rejected spans, errors and slow queries
    interval: 1m
    input_series:
      - {series: 'vt_rows_dropped_total{job="vt",instance="i1",reason="too_small_timestamp"}', values: '0x5 0+60x40'}
      - {series: 'vt_rows_dropped_total{job="vt",instance="i1",reason="invalid_trace_id"}', values: '0x45'}
      - {series: 'vt_http_requests_total{job="vt",instance="q1",path="/select"}', values: '0+60x45'}
      - {series: 'vt_http_errors_total{job="vt",instance="q1",path="/select"}', values: '0+6x45'}
      - {series: 'vt_slow_queries_total{job="vt",instance="q1"}', values: '0+2x45'}
    alert_rule_test:
      - eval_time: 30m
        alertname: VtSpansRejected
        exp_alerts:
          - exp_labels: {severity: warning, job: vt, reason: too_small_timestamp}
            exp_annotations:
              summary: "1 spans per second are rejected as too_small_timestamp. Find the client in the log."
              runbook: docs/runbooks.md#vtspansrejected
      - eval_time: 30m
        alertname: VtRequestErrors
        exp_alerts:
          - exp_labels: {severity: warning, job: vt, path: /select}
            exp_annotations:
              summary: "10% of the requests to /select of vt fail. Check the status codes in the client logs."
              runbook: docs/runbooks.md#vtrequesterrors
      - eval_time: 30m
        alertname: VtSlowQueries
        exp_alerts:
          - exp_labels: {severity: warning, job: vt}
            exp_annotations:
              summary: "vt had 20 slow queries in 10 minutes. Search the log for slow query."
              runbook: docs/runbooks.md#vtslowqueries

  - name: the notifier fails persistently, or only once
    interval: 1m
    input_series:
      - {series: 'vt_notifier_evaluation_errors_total{job="vt",instance="q1"}', values: '0+2x30'}
      - {series: 'vt_notifier_request_errors_total{job="vt",instance="q2"}', values: '0+2x30'}
      - {series: 'vt_notifier_request_errors_total{job="vt",instance="q3"}', values: '0x17 1x12'}
    alert_rule_test:
      - eval_time: 20m
        alertname: VtNotifierFailing
        exp_alerts:
          - exp_labels: {severity: warning, job: vt, instance: q1}
            exp_annotations:
              summary: "q1 cannot search for anomalies or send them to Alertmanager. Check its log."
              runbook: docs/runbooks.md#vtnotifierfailing
          - exp_labels: {severity: warning, job: vt, instance: q2}
            exp_annotations:
              summary: "q2 cannot search for anomalies or send them to Alertmanager. Check its log."
              runbook: docs/runbooks.md#vtnotifierfailing

  - name: a verification never ends, or one follows the other
    interval: 5m
    input_series:
      - {series: 'vt_verification_pending{job="stuck",instance="s1"}', values: '1x310'}
      - {series: 'vt_verification_rounds{job="stuck",instance="s1"}', values: '4x310'}
      - {series: 'vt_verification_pending{job="busy",instance="s1"}', values: '1x310'}
      - {series: 'vt_verification_rounds{job="busy",instance="s1"}', values: '4x150 5x159'}
    alert_rule_test:
      - eval_time: 25h
        alertname: VtVerificationStuck
        exp_alerts:
          - exp_labels: {severity: warning, job: stuck}
            exp_annotations:
              summary: "stuck has not finished comparing its replicas for a day. See vtctl status."
              runbook: docs/runbooks.md#vtverificationstuck

  - name: one process has lasting problems, and another one brief ones
    interval: 1m
    input_series:
      - {series: 'vt_app_version{job="vt",instance="s1"}', values: '1x40'}
      - {series: 'vt_app_version{job="vt",instance="s2"}', values: '1x40'}
      - {series: 'process_start_time_seconds{job="vt",instance="s1"}', values: '1x9 2x9 3x9 4x10'}
      - {series: 'process_start_time_seconds{job="vt",instance="s2"}', values: '1x20 2x19'}
      - {series: 'process_start_time_seconds{job="vt",instance="other"}', values: '0+1x40'}
      - {series: 'vt_memory_pressure{job="vt",instance="s1"}', values: '1x40'}
      - {series: 'vt_memory_pressure{job="vt",instance="s2"}', values: '0x36 1x3'}
      - {series: 'process_open_fds{job="vt",instance="s1"}', values: '900x40'}
      - {series: 'process_max_fds{job="vt",instance="s1"}', values: '1000x40'}
      - {series: 'process_open_fds{job="vt",instance="s2"}', values: '100x40'}
      - {series: 'process_max_fds{job="vt",instance="s2"}', values: '1000x40'}
      - {series: 'vt_background_job_failing{job="vt",instance="s1",name="rollups"}', values: '1x40'}
      - {series: 'vt_remote_write_errors_total{job="vt",instance="s1"}', values: '0+1x40'}
      - {series: 'vt_remote_write_errors_total{job="vt",instance="s2"}', values: '0x34 1x5'}
      - {series: 'vt_remote_write_requests_total{job="vt",instance="s2",outcome="taken"}', values: '0+1x40'}
      - {series: 'vt_remote_write_requests_total{job="vt",instance="s3",outcome="failed"}', values: '0+1x40'}
      - {series: 'vt_remote_write_dropped_requests_total{job="vt",instance="s4"}', values: '0+1x40'}
      - {series: 'vt_unused_clusters{job="vt",instance="s1"}', values: '1x40'}
      - {series: 'vt_insert_requests_lost_total{job="vt",instance="s1",reason="too large"}', values: '0x34 1x5'}
      - {series: 'vt_insert_requests_lost_total{job="vt",instance="s1",reason="malformed"}', values: '3x40'}
    alert_rule_test:
      - eval_time: 40m
        alertname: VtRestarts
        exp_alerts:
          - exp_labels: {severity: warning, job: vt, instance: s1}
            exp_annotations:
              summary: "s1 has restarted 3 times in an hour. Check its previous log and its memory limit."
              runbook: docs/runbooks.md#vtrestarts
      - eval_time: 40m
        alertname: VtMemoryPressure
        exp_alerts:
          - exp_labels: {severity: warning, job: vt, instance: s1}
            exp_annotations:
              summary: "s1 is near its memory budget, and admits fewer writes and queries. Give it more memory."
              runbook: docs/runbooks.md#vtmemorypressure
      - eval_time: 40m
        alertname: VtFileDescriptorsLow
        exp_alerts:
          - exp_labels: {severity: warning, job: vt, instance: s1}
            exp_annotations:
              summary: "s1 uses 90% of its file descriptors. Raise the limit."
              runbook: docs/runbooks.md#vtfiledescriptorslow
      - eval_time: 40m
        alertname: VtBackgroundJobFailing
        exp_alerts:
          - exp_labels: {severity: warning, job: vt, instance: s1, name: rollups}
            exp_annotations:
              summary: "The background job rollups of s1 keeps failing. Check its log."
              runbook: docs/runbooks.md#vtbackgroundjobfailing
      - eval_time: 40m
        alertname: VtRemoteWriteFailing
        exp_alerts:
          - exp_labels: {severity: warning, job: vt, instance: s1}
            exp_annotations:
              summary: "s1 cannot compute or send span metrics. Check its log."
              runbook: docs/runbooks.md#vtremotewritefailing
          - exp_labels: {severity: warning, job: vt, instance: s3}
            exp_annotations:
              summary: "s3 cannot compute or send span metrics. Check its log."
              runbook: docs/runbooks.md#vtremotewritefailing
          - exp_labels: {severity: warning, job: vt, instance: s4}
            exp_annotations:
              summary: "s4 cannot compute or send span metrics. Check its log."
              runbook: docs/runbooks.md#vtremotewritefailing
      - eval_time: 40m
        alertname: VtSeveralClusters
        exp_alerts:
          - exp_labels: {severity: warning, job: vt, instance: s1}
            exp_annotations:
              summary: "s1 is configured with storage nodes of several clusters, and uses only one. Check --storageNode."
              runbook: docs/runbooks.md#vtseveralclusters
      - eval_time: 40m
        alertname: VtRequestsLost
        exp_alerts:
          - exp_labels: {severity: warning, job: vt, reason: too large}
            exp_annotations:
              summary: "vt has rejected whole requests (too large), and their spans are lost. Find the client in the log."
              runbook: docs/runbooks.md#vtrequestslost

  - name: a single loss of acknowledged data alerts for an hour
    interval: 1m
    input_series:
      - {series: 'vt_last_wal_loss_timestamp_seconds{job="vt",instance="s1"}', values: '_x10 600x90'}
      - {series: 'vt_last_wal_loss_timestamp_seconds{job="vt",instance="s2"}', values: '0x100'}
      - {series: 'vt_genai_events_dropped_total{job="vt",instance="s1"}', values: '0x9 1x90'}
    alert_rule_test:
      - eval_time: 15m
        alertname: VtWalIncomplete
        exp_alerts:
          - exp_labels: {severity: warning, job: vt, instance: s1}
            exp_annotations:
              summary: "s1 may have lost acknowledged spans from its WAL that no other replica has. Check its log."
              runbook: docs/runbooks.md#vtwalincomplete
      - {eval_time: 80m, alertname: VtWalIncomplete, exp_alerts: []}
      - eval_time: 15m
        alertname: VtLlmEventsDropped
        exp_alerts:
          - exp_labels: {severity: warning, job: vt, instance: s1}
            exp_annotations:
              summary: "s1 has dropped acknowledged LLM messages that it could not attach to their spans."
              runbook: docs/runbooks.md#vtllmeventsdropped
      - {eval_time: 80m, alertname: VtLlmEventsDropped, exp_alerts: []}

  - name: a full buffer of LLM messages alerts while it rejects some
    interval: 1m
    input_series:
      - {series: 'vt_genai_events_throttled_total{job="vt",instance="s1"}', values: '0x9 1x90'}
    alert_rule_test:
      - eval_time: 15m
        alertname: VtLlmEventsThrottled
        exp_alerts:
          - exp_labels: {severity: warning, job: vt, instance: s1}
            exp_annotations:
              summary: "s1 rejects LLM messages, because too many are waiting for their spans."
              runbook: docs/runbooks.md#vtllmeventsthrottled
      - {eval_time: 30m, alertname: VtLlmEventsThrottled, exp_alerts: []}

  - name: a WAL loss in a cluster alerts only if several nodes have one
    interval: 1m
    input_series:
      - {series: 'vt_log_losses_total{job="vt",instance="s1"}', values: '1x100'}
      - {series: 'process_start_time_seconds{job="vt",instance="s1"}', values: '0x100'}
      - {series: 'vt_log_losses_total{job="vt",instance="s2"}', values: '0x9 1x90'}
      - {series: 'process_start_time_seconds{job="vt",instance="s2"}', values: '0x100'}
      - {series: 'vt_log_losses_total{job="vt",instance="s3"}', values: '0x100'}
      - {series: 'process_start_time_seconds{job="vt",instance="s3"}', values: '0x100'}
    alert_rule_test:
      - {eval_time: 5m, alertname: VtWalIncomplete, exp_alerts: []}
      - eval_time: 15m
        alertname: VtWalIncomplete
        exp_alerts:
          - exp_labels: {severity: warning, job: vt, instance: s1}
            exp_annotations:
              summary: "s1 may have lost acknowledged spans from its WAL that no other replica has. Check its log."
              runbook: docs/runbooks.md#vtwalincomplete
          - exp_labels: {severity: warning, job: vt, instance: s2}
            exp_annotations:
              summary: "s2 may have lost acknowledged spans from its WAL that no other replica has. Check its log."
              runbook: docs/runbooks.md#vtwalincomplete
      - {eval_time: 80m, alertname: VtWalIncomplete, exp_alerts: []}

  - name: a mirror that one select node cannot query alerts, and a restart does not
    interval: 1m
    input_series:
      - {series: 'vt_federation_member_up{job="vt",instance="q1",member="eu",mirror="0"}', values: '1 0x9 1x10'}
      - {series: 'vt_federation_member_up{job="vt",instance="q2",member="eu",mirror="0"}', values: '1x20'}
      - {series: 'vt_federation_member_up{job="vt",instance="q1",member="eu",mirror="1"}', values: '1x20'}
      - {series: 'vt_federation_member_up{job="vt",instance="q1",member="archive",mirror="0"}', values: '1x5 0x2 1x12'}
    alert_rule_test:
      - eval_time: 8m
        alertname: VtFederationMemberDown
        exp_alerts:
          - exp_labels: {severity: warning, job: vt, member: eu, mirror: "0"}
            exp_annotations:
              summary: "vt cannot query the member eu. Run vtctl status on a select node for the cause."
              runbook: docs/runbooks.md#vtfederationmemberdown
      - {eval_time: 15m, alertname: VtFederationMemberDown, exp_alerts: []}

  - name: a single trace that is too large for remote write alerts
    interval: 1m
    input_series:
      - {series: 'vt_remote_write_truncated_traces_total{job="vt",instance="q1"}', values: '0x4 1x80'}
      - {series: 'vt_remote_write_truncated_traces_total{job="vt",instance="q2"}', values: '0x85'}
    alert_rule_test:
      - eval_time: 10m
        alertname: VtRemoteWriteMissesCalls
        exp_alerts:
          - exp_labels: {severity: warning, job: vt, instance: q1}
            exp_annotations:
              summary: "The service graph metrics of q1 lack calls of a trace that is too large. Its log names the trace."
              runbook: docs/runbooks.md#vtremotewritemissescalls
      - {eval_time: 80m, alertname: VtRemoteWriteMissesCalls, exp_alerts: []}
