# These rules have no time filter, so vmalert can also replay them.
groups:
  - name: recording
    type: vlogs
    interval: 5m
    rules:
      - record: spans:count
        expr: 'span_id:* | stats count()'
      - record: spans:by_name
        expr: 'span_id:* | stats by (name) count() as spans'
      - record: spans:by_status
        expr: '"resource_attr:env":"prod" | stats by ("resource_attr:service.name", status_code) count(*) as spans'
      - record: spans:none
        expr: '"resource_attr:env":"test" AND "resource_attr:service.name":"shop" | stats count(*) as spans'
      - record: spans:rate
        expr: 'span_id:* | stats by (kind) rate() as spans, rate_sum("span_attr:rows") as rows'
      - record: spans:by_outcome
        expr: 'span_id:* | stats count() switch(case (status_code:=2) as failed, default as other)'
      - record: spans:error_ratio
        expr: 'span_id:* | stats by (name) count() if (status_code:=2) as failed, count() as total | math failed / total as ratio'
      - record: duration:quantiles
        expr: 'span_id:* | stats by (name) quantile(0.5, duration) p50, quantile(0.9, duration) p90, quantile(0.99, duration) p99'
      - record: duration:histogram
        expr: 'span_id:* | stats histogram(duration) as duration'
      - record: spans:by_name_of_logs
        expr: 'app:"shop" | stats count() as spans'
