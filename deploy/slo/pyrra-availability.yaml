# The availability SLO of the service `checkout`, for Pyrra (https://github.com/pyrra-dev/pyrra). See docs/query/slo.md.
apiVersion: pyrra.dev/v1alpha1
kind: ServiceLevelObjective
metadata:
  name: checkout-availability
  namespace: monitoring
spec:
  target: "99.9"
  window: 30d
  indicator:
    ratio:
      errors:
        metric: traces_spanmetrics_calls_total{service="checkout", span_kind="SPAN_KIND_SERVER", status_code="STATUS_CODE_ERROR"}
      total:
        metric: traces_spanmetrics_calls_total{service="checkout", span_kind="SPAN_KIND_SERVER"}
