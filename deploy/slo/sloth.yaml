# Two SLOs of the service `checkout`, for Sloth (https://sloth.dev). generate.sh turns them into rules. See docs/query/slo.md.
version: prometheus/v1
service: checkout
slos:
  - name: availability
    description: Requests succeed.
    objective: 99.9
    sli:
      events:
        # A service without failures has no error series, and would have no ratio without `or vector(0)`.
        error_query: >-
          sum(rate(traces_spanmetrics_calls_total{service="checkout", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_ERROR"}[{{.window}}]))
          or vector(0)
        # `> 0` keeps a window without requests from recording 0 / 0, which is NaN.
        total_query: >-
          sum(rate(traces_spanmetrics_calls_total{service="checkout", span_kind="SPAN_KIND_SERVER"}[{{.window}}])) > 0
    alerting:
      name: AvailabilityBudgetBurn
      page_alert:
        labels: {severity: critical}
      ticket_alert:
        labels: {severity: warning}

  - name: latency
    description: Requests take at most 512 ms.
    objective: 99
    sli:
      events:
        error_query: >-
          sum(rate(traces_spanmetrics_latency_count{service="checkout", span_kind="SPAN_KIND_SERVER"}[{{.window}}]))
          - sum(rate(traces_spanmetrics_latency_bucket{service="checkout", span_kind="SPAN_KIND_SERVER", le="0.512"}[{{.window}}]))
        total_query: >-
          sum(rate(traces_spanmetrics_latency_count{service="checkout", span_kind="SPAN_KIND_SERVER"}[{{.window}}])) > 0
    alerting:
      name: LatencyBudgetBurn
      page_alert:
        labels: {severity: critical}
      ticket_alert:
        labels: {severity: warning}
