# Jaeger 2.6 or later with its UI on port 16686, and vt as its storage:
#
#     VT_SELECT=vt.example:10428 jaeger --config deploy/jaeger/query.yaml
#
# VT_SELECT is the address of vtsingle, or of vtselect (port 10471) in a cluster. Applications send their spans to vt itself.
service:
  extensions: [jaeger_storage, jaeger_query]
  pipelines:
    # Jaeger does not start without a pipeline.
    traces: { receivers: [nop], processors: [], exporters: [nop] }
extensions:
  jaeger_query:
    storage: { traces: vt, metrics: vt_metrics }
    # Jaeger would send spans of its own to localhost:4317, which may be vt.
    enable_tracing: false
  jaeger_storage:
    backends:
      vt:
        grpc:
          endpoint: "${env:VT_SELECT}"
          tls: { insecure: true }
          # The query token, which vt needs beyond loopback, or the token of a user.
          # To choose a tenant, add a header such as AccountID: "1".
          # headers: { authorization: "Bearer ${env:VT_TOKEN}" }
    # For the Monitor tab
    metric_backends:
      vt_metrics:
        prometheus:
          endpoint: "http://${env:VT_SELECT}/select/prometheus"
          # If vt requires credentials, a file with the token. Jaeger sends no other headers here, so the metrics are those of the
          # first tenant that the token's user may read. Use a token for one tenant.
          # token_file_path: /etc/jaeger/vt-token
receivers: { nop: }
exporters: { nop: }
