# Jaeger 2.7 or later as a collector in front of vt, for applications that can only send to Jaeger:
#
#     VT_SELECT=vt.example:10428 VT_INSERT=vt.example:10428 jaeger --config deploy/jaeger/collector.yaml
#
# vt also accepts these protocols directly. Set both variables to the address of vtsingle, or in a cluster to vtselect (port 10471)
# and vtinsert (port 10481).
#
# This collector and vtsingle both listen on port 4317. To run them on one host, start vtsingle with an empty --otlpGRPCListenAddr=.
service:
  extensions: [jaeger_storage]
  pipelines:
    traces: { receivers: [otlp, jaeger, zipkin], processors: [batch], exporters: [jaeger_storage_exporter] }
extensions:
  jaeger_storage:
    backends:
      vt:
        grpc:
          endpoint: "${env:VT_SELECT}"
          tls: { insecure: true }
          writer:
            endpoint: "${env:VT_INSERT}"
            tls: { insecure: true }
            # Credentials. To choose a tenant, add a header such as AccountID: "1". Headers next to `writer` apply to reads only.
            # headers: { authorization: "Bearer ${env:VT_TOKEN}" }
receivers:
  otlp: { protocols: { grpc: { endpoint: "0.0.0.0:4317" }, http: { endpoint: "0.0.0.0:4318" } } }
  jaeger: { protocols: { grpc: { endpoint: "0.0.0.0:14250" }, thrift_http: { endpoint: "0.0.0.0:14268" } } }
  zipkin: { endpoint: "0.0.0.0:9411" }
processors: { batch: }
exporters:
  jaeger_storage_exporter:
    trace_storage: vt
    # Jaeger acknowledges spans before it exports them, so it must retry while vt restarts. It drops a batch after max_elapsed_time, so a
    # longer outage loses spans. The limit is needed because Jaeger also retries permanent errors, which blocks later batches.
    # Jaeger 2.6 does not know this setting: remove it for that version.
    retry_on_failure: { enabled: true, max_elapsed_time: 1m }
