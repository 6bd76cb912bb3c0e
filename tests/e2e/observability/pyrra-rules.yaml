# The rules that Pyrra generates from deploy/slo/pyrra-*.yaml, in one file.
groups:
- interval: 2m30s
  name: checkout-availability-increase
  rules:
  - expr: sum by (status_code) (increase(traces_spanmetrics_calls_total{service="checkout",span_kind="SPAN_KIND_SERVER"}[30d]))
    labels:
      service: checkout
      slo: checkout-availability
      span_kind: SPAN_KIND_SERVER
    record: traces_spanmetrics_calls:increase30d
  - alert: SLOMetricAbsent
    expr: absent(traces_spanmetrics_calls_total{service="checkout",span_kind="SPAN_KIND_SERVER"})
      == 1
    for: 3m
    labels:
      service: checkout
      severity: critical
      slo: checkout-availability
      span_kind: SPAN_KIND_SERVER
- interval: 30s
  name: checkout-availability
  rules:
  - expr: sum(rate(traces_spanmetrics_calls_total{service="checkout",span_kind="SPAN_KIND_SERVER",status_code="STATUS_CODE_ERROR"}[5m]))
      / sum(rate(traces_spanmetrics_calls_total{service="checkout",span_kind="SPAN_KIND_SERVER"}[5m]))
    labels:
      service: checkout
      slo: checkout-availability
      span_kind: SPAN_KIND_SERVER
    record: traces_spanmetrics_calls:burnrate5m
  - expr: sum(rate(traces_spanmetrics_calls_total{service="checkout",span_kind="SPAN_KIND_SERVER",status_code="STATUS_CODE_ERROR"}[32m]))
      / sum(rate(traces_spanmetrics_calls_total{service="checkout",span_kind="SPAN_KIND_SERVER"}[32m]))
    labels:
      service: checkout
      slo: checkout-availability
      span_kind: SPAN_KIND_SERVER
    record: traces_spanmetrics_calls:burnrate32m
  - expr: sum(rate(traces_spanmetrics_calls_total{service="checkout",span_kind="SPAN_KIND_SERVER",status_code="STATUS_CODE_ERROR"}[1h4m]))
      / sum(rate(traces_spanmetrics_calls_total{service="checkout",span_kind="SPAN_KIND_SERVER"}[1h4m]))
    labels:
      service: checkout
      slo: checkout-availability
      span_kind: SPAN_KIND_SERVER
    record: traces_spanmetrics_calls:burnrate1h4m
  - expr: sum(rate(traces_spanmetrics_calls_total{service="checkout",span_kind="SPAN_KIND_SERVER",status_code="STATUS_CODE_ERROR"}[2h9m]))
      / sum(rate(traces_spanmetrics_calls_total{service="checkout",span_kind="SPAN_KIND_SERVER"}[2h9m]))
    labels:
      service: checkout
      slo: checkout-availability
      span_kind: SPAN_KIND_SERVER
    record: traces_spanmetrics_calls:burnrate2h9m
  - expr: sum(rate(traces_spanmetrics_calls_total{service="checkout",span_kind="SPAN_KIND_SERVER",status_code="STATUS_CODE_ERROR"}[6h26m]))
      / sum(rate(traces_spanmetrics_calls_total{service="checkout",span_kind="SPAN_KIND_SERVER"}[6h26m]))
    labels:
      service: checkout
      slo: checkout-availability
      span_kind: SPAN_KIND_SERVER
    record: traces_spanmetrics_calls:burnrate6h26m
  - expr: sum(rate(traces_spanmetrics_calls_total{service="checkout",span_kind="SPAN_KIND_SERVER",status_code="STATUS_CODE_ERROR"}[1d1h43m]))
      / sum(rate(traces_spanmetrics_calls_total{service="checkout",span_kind="SPAN_KIND_SERVER"}[1d1h43m]))
    labels:
      service: checkout
      slo: checkout-availability
      span_kind: SPAN_KIND_SERVER
    record: traces_spanmetrics_calls:burnrate1d1h43m
  - expr: sum(rate(traces_spanmetrics_calls_total{service="checkout",span_kind="SPAN_KIND_SERVER",status_code="STATUS_CODE_ERROR"}[4d6h51m]))
      / sum(rate(traces_spanmetrics_calls_total{service="checkout",span_kind="SPAN_KIND_SERVER"}[4d6h51m]))
    labels:
      service: checkout
      slo: checkout-availability
      span_kind: SPAN_KIND_SERVER
    record: traces_spanmetrics_calls:burnrate4d6h51m
  - alert: ErrorBudgetBurn
    expr: traces_spanmetrics_calls:burnrate5m{service="checkout",slo="checkout-availability",span_kind="SPAN_KIND_SERVER"}
      > (14 * (1-0.9990000000000001)) and traces_spanmetrics_calls:burnrate1h4m{service="checkout",slo="checkout-availability",span_kind="SPAN_KIND_SERVER"}
      > (14 * (1-0.9990000000000001))
    for: 2m0s
    labels:
      exhaustion: 2d3h25m42s
      long: 1h4m
      service: checkout
      severity: critical
      short: 5m
      slo: checkout-availability
      span_kind: SPAN_KIND_SERVER
  - alert: ErrorBudgetBurn
    expr: traces_spanmetrics_calls:burnrate32m{service="checkout",slo="checkout-availability",span_kind="SPAN_KIND_SERVER"}
      > (7 * (1-0.9990000000000001)) and traces_spanmetrics_calls:burnrate6h26m{service="checkout",slo="checkout-availability",span_kind="SPAN_KIND_SERVER"}
      > (7 * (1-0.9990000000000001))
    for: 16m0s
    labels:
      exhaustion: 4d6h51m25s
      long: 6h26m
      service: checkout
      severity: critical
      short: 32m
      slo: checkout-availability
      span_kind: SPAN_KIND_SERVER
  - alert: ErrorBudgetBurn
    expr: traces_spanmetrics_calls:burnrate2h9m{service="checkout",slo="checkout-availability",span_kind="SPAN_KIND_SERVER"}
      > (2 * (1-0.9990000000000001)) and traces_spanmetrics_calls:burnrate1d1h43m{service="checkout",slo="checkout-availability",span_kind="SPAN_KIND_SERVER"}
      > (2 * (1-0.9990000000000001))
    for: 1h4m0s
    labels:
      exhaustion: 15d
      long: 1d1h43m
      service: checkout
      severity: warning
      short: 2h9m
      slo: checkout-availability
      span_kind: SPAN_KIND_SERVER
  - alert: ErrorBudgetBurn
    expr: traces_spanmetrics_calls:burnrate6h26m{service="checkout",slo="checkout-availability",span_kind="SPAN_KIND_SERVER"}
      > (1 * (1-0.9990000000000001)) and traces_spanmetrics_calls:burnrate4d6h51m{service="checkout",slo="checkout-availability",span_kind="SPAN_KIND_SERVER"}
      > (1 * (1-0.9990000000000001))
    for: 3h13m0s
    labels:
      exhaustion: 30d
      long: 4d6h51m
      service: checkout
      severity: warning
      short: 6h26m
      slo: checkout-availability
      span_kind: SPAN_KIND_SERVER
- interval: 2m30s
  name: checkout-latency-increase
  rules:
  - expr: sum(increase(traces_spanmetrics_latency_count{service="checkout",span_kind="SPAN_KIND_SERVER"}[30d]))
    labels:
      service: checkout
      slo: checkout-latency
      span_kind: SPAN_KIND_SERVER
    record: traces_spanmetrics_latency:increase30d
  - expr: sum(increase(traces_spanmetrics_latency_bucket{le="0.512",service="checkout",span_kind="SPAN_KIND_SERVER"}[30d]))
    labels:
      le: "0.512"
      service: checkout
      slo: checkout-latency
      span_kind: SPAN_KIND_SERVER
    record: traces_spanmetrics_latency:increase30d
  - alert: SLOMetricAbsent
    expr: absent(traces_spanmetrics_latency_count{service="checkout",span_kind="SPAN_KIND_SERVER"})
      == 1
    for: 11m
    labels:
      service: checkout
      severity: critical
      slo: checkout-latency
      span_kind: SPAN_KIND_SERVER
  - alert: SLOMetricAbsent
    expr: absent(traces_spanmetrics_latency_bucket{le="0.512",service="checkout",span_kind="SPAN_KIND_SERVER"})
      == 1
    for: 11m
    labels:
      le: "0.512"
      service: checkout
      severity: critical
      slo: checkout-latency
      span_kind: SPAN_KIND_SERVER
- interval: 30s
  name: checkout-latency
  rules:
  - expr: (sum(rate(traces_spanmetrics_latency_count{service="checkout",span_kind="SPAN_KIND_SERVER"}[5m]))
      - sum(rate(traces_spanmetrics_latency_bucket{le="0.512",service="checkout",span_kind="SPAN_KIND_SERVER"}[5m])))
      / sum(rate(traces_spanmetrics_latency_count{service="checkout",span_kind="SPAN_KIND_SERVER"}[5m]))
    labels:
      service: checkout
      slo: checkout-latency
      span_kind: SPAN_KIND_SERVER
    record: traces_spanmetrics_latency:burnrate5m
  - expr: (sum(rate(traces_spanmetrics_latency_count{service="checkout",span_kind="SPAN_KIND_SERVER"}[32m]))
      - sum(rate(traces_spanmetrics_latency_bucket{le="0.512",service="checkout",span_kind="SPAN_KIND_SERVER"}[32m])))
      / sum(rate(traces_spanmetrics_latency_count{service="checkout",span_kind="SPAN_KIND_SERVER"}[32m]))
    labels:
      service: checkout
      slo: checkout-latency
      span_kind: SPAN_KIND_SERVER
    record: traces_spanmetrics_latency:burnrate32m
  - expr: (sum(rate(traces_spanmetrics_latency_count{service="checkout",span_kind="SPAN_KIND_SERVER"}[1h4m]))
      - sum(rate(traces_spanmetrics_latency_bucket{le="0.512",service="checkout",span_kind="SPAN_KIND_SERVER"}[1h4m])))
      / sum(rate(traces_spanmetrics_latency_count{service="checkout",span_kind="SPAN_KIND_SERVER"}[1h4m]))
    labels:
      service: checkout
      slo: checkout-latency
      span_kind: SPAN_KIND_SERVER
    record: traces_spanmetrics_latency:burnrate1h4m
  - expr: (sum(rate(traces_spanmetrics_latency_count{service="checkout",span_kind="SPAN_KIND_SERVER"}[2h9m]))
      - sum(rate(traces_spanmetrics_latency_bucket{le="0.512",service="checkout",span_kind="SPAN_KIND_SERVER"}[2h9m])))
      / sum(rate(traces_spanmetrics_latency_count{service="checkout",span_kind="SPAN_KIND_SERVER"}[2h9m]))
    labels:
      service: checkout
      slo: checkout-latency
      span_kind: SPAN_KIND_SERVER
    record: traces_spanmetrics_latency:burnrate2h9m
  - expr: (sum(rate(traces_spanmetrics_latency_count{service="checkout",span_kind="SPAN_KIND_SERVER"}[6h26m]))
      - sum(rate(traces_spanmetrics_latency_bucket{le="0.512",service="checkout",span_kind="SPAN_KIND_SERVER"}[6h26m])))
      / sum(rate(traces_spanmetrics_latency_count{service="checkout",span_kind="SPAN_KIND_SERVER"}[6h26m]))
    labels:
      service: checkout
      slo: checkout-latency
      span_kind: SPAN_KIND_SERVER
    record: traces_spanmetrics_latency:burnrate6h26m
  - expr: (sum(rate(traces_spanmetrics_latency_count{service="checkout",span_kind="SPAN_KIND_SERVER"}[1d1h43m]))
      - sum(rate(traces_spanmetrics_latency_bucket{le="0.512",service="checkout",span_kind="SPAN_KIND_SERVER"}[1d1h43m])))
      / sum(rate(traces_spanmetrics_latency_count{service="checkout",span_kind="SPAN_KIND_SERVER"}[1d1h43m]))
    labels:
      service: checkout
      slo: checkout-latency
      span_kind: SPAN_KIND_SERVER
    record: traces_spanmetrics_latency:burnrate1d1h43m
  - expr: (sum(rate(traces_spanmetrics_latency_count{service="checkout",span_kind="SPAN_KIND_SERVER"}[4d6h51m]))
      - sum(rate(traces_spanmetrics_latency_bucket{le="0.512",service="checkout",span_kind="SPAN_KIND_SERVER"}[4d6h51m])))
      / sum(rate(traces_spanmetrics_latency_count{service="checkout",span_kind="SPAN_KIND_SERVER"}[4d6h51m]))
    labels:
      service: checkout
      slo: checkout-latency
      span_kind: SPAN_KIND_SERVER
    record: traces_spanmetrics_latency:burnrate4d6h51m
  - alert: ErrorBudgetBurn
    expr: traces_spanmetrics_latency:burnrate5m{service="checkout",slo="checkout-latency",span_kind="SPAN_KIND_SERVER"}
      > (14 * (1-0.99)) and traces_spanmetrics_latency:burnrate1h4m{service="checkout",slo="checkout-latency",span_kind="SPAN_KIND_SERVER"}
      > (14 * (1-0.99))
    for: 2m
    labels:
      exhaustion: 2d3h25m42s
      long: 1h4m
      service: checkout
      severity: critical
      short: 5m
      slo: checkout-latency
      span_kind: SPAN_KIND_SERVER
  - alert: ErrorBudgetBurn
    expr: traces_spanmetrics_latency:burnrate32m{service="checkout",slo="checkout-latency",span_kind="SPAN_KIND_SERVER"}
      > (7 * (1-0.99)) and traces_spanmetrics_latency:burnrate6h26m{service="checkout",slo="checkout-latency",span_kind="SPAN_KIND_SERVER"}
      > (7 * (1-0.99))
    for: 16m
    labels:
      exhaustion: 4d6h51m25s
      long: 6h26m
      service: checkout
      severity: critical
      short: 32m
      slo: checkout-latency
      span_kind: SPAN_KIND_SERVER
  - alert: ErrorBudgetBurn
    expr: traces_spanmetrics_latency:burnrate2h9m{service="checkout",slo="checkout-latency",span_kind="SPAN_KIND_SERVER"}
      > (2 * (1-0.99)) and traces_spanmetrics_latency:burnrate1d1h43m{service="checkout",slo="checkout-latency",span_kind="SPAN_KIND_SERVER"}
      > (2 * (1-0.99))
    for: 1h4m
    labels:
      exhaustion: 15d
      long: 1d1h43m
      service: checkout
      severity: warning
      short: 2h9m
      slo: checkout-latency
      span_kind: SPAN_KIND_SERVER
  - alert: ErrorBudgetBurn
    expr: traces_spanmetrics_latency:burnrate6h26m{service="checkout",slo="checkout-latency",span_kind="SPAN_KIND_SERVER"}
      > (1 * (1-0.99)) and traces_spanmetrics_latency:burnrate4d6h51m{service="checkout",slo="checkout-latency",span_kind="SPAN_KIND_SERVER"}
      > (1 * (1-0.99))
    for: 3h13m
    labels:
      exhaustion: 30d
      long: 4d6h51m
      service: checkout
      severity: warning
      short: 6h26m
      slo: checkout-latency
      span_kind: SPAN_KIND_SERVER
