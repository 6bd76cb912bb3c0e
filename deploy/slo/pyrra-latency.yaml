# The latency SLO of the service `checkout`, for Pyrra (https://github.com/pyrra-dev/pyrra). See docs/query/slo.md.
apiVersion: pyrra.dev/v1alpha1
kind: ServiceLevelObjective
metadata:
  name: checkout-latency
  namespace: monitoring
spec:
  target: "99"
  window: 30d
  indicator:
    latency:
      success:
        metric: traces_spanmetrics_latency_bucket{service="checkout", span_kind="SPAN_KIND_SERVER", le="0.512"}
      total:
        metric: traces_spanmetrics_latency_count{service="checkout", span_kind="SPAN_KIND_SERVER"}
