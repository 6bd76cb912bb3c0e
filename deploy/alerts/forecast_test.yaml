# promtool test rules forecast_test.yaml
# These tests span days, so they evaluate the rules less often than those in rules_test.yaml.
rule_files: [rules.yaml]
evaluation_interval: 1h
tests:
  - name: disks that fill up within days, and those that only seem to
    interval: 1h
    input_series:
      # Each node writes 240 bytes a day. "new" deletes nothing yet, and is full after seven days.
      - {series: 'vt_free_disk_space_bytes{job="vt",instance="new"}', values: '1680-10x119'}
      - {series: 'vt_disk_full_forecast_seconds{job="vt",instance="new"}', values: '604800-3600x119'}
      # "busier" deletes older days of half that size, and is full after seven days too.
      - {series: 'vt_free_disk_space_bytes{job="vt",instance="busier"}', values: '960-10x23 840-10x23 720-10x23 600-10x23 480-10x23'}
      - {series: 'vt_disk_full_forecast_seconds{job="vt",instance="busier"}', values: '604800-3600x119'}
      # "fits" grows like "new", but reaches its retention in time.
      - {series: 'vt_free_disk_space_bytes{job="vt",instance="fits"}', values: '1680-10x119'}
      - {series: 'vt_disk_full_forecast_seconds{job="vt",instance="fits"}', values: '2592000x119'}
      # "tiered" frees as much as it writes, which its own forecast does not know.
      - {series: 'vt_free_disk_space_bytes{job="vt",instance="tiered"}', values: '300-10x23 300-10x23 300-10x23 300-10x23 300-10x23'}
      - {series: 'vt_disk_full_forecast_seconds{job="vt",instance="tiered"}', values: '86400x119'}
      # "limited" deletes its oldest days instead.
      - {series: 'vt_free_disk_space_bytes{job="vt",instance="limited"}', values: '1680-10x119'}
      - {series: 'vt_disk_full_forecast_seconds{job="vt",instance="limited"}', values: '604800-3600x119'}
      - {series: 'vt_retention_disk_limit_used_ratio{job="vt",instance="limited"}', values: '0.5x119'}
    alert_rule_test:
      - {eval_time: 36h, alertname: VtDiskTooSmall}
      - eval_time: 63h
        alertname: VtDiskTooSmall
        exp_alerts: &full
          - exp_labels: {severity: warning, job: vt, instance: new}
            exp_annotations:
              summary: "The disk of new will be full within five days, and then rejects spans. Add space or shorten the retention."
              runbook: docs/runbooks.md#vtdisktoosmall
          - exp_labels: {severity: warning, job: vt, instance: busier}
            exp_annotations:
              summary: "The disk of busier will be full within five days, and then rejects spans. Add space or shorten the retention."
              runbook: docs/runbooks.md#vtdisktoosmall
      # The daily deletion does not interrupt the alert.
      - {eval_time: 72h, alertname: VtDiskTooSmall, exp_alerts: *full}
      - {eval_time: 119h, alertname: VtDiskTooSmall, exp_alerts: *full}
