# Runs on each host or as a sidecar. Receives OTLP from local applications, adds host attributes, and forwards the spans to
# the gateway (gateway.yaml) or to vt itself. Set VT_ENDPOINT to its host:port of OTLP/gRPC.
receivers:
  otlp:
    protocols:
      grpc: {endpoint: "localhost:4317"}
      http: {endpoint: "localhost:4318"}

processors:
  memory_limiter:
    check_interval: 1s
    limit_mib: 200
    spike_limit_mib: 50
  resourcedetection:
    detectors: [env, system]
    override: false
  batch:
    send_batch_size: 500
    send_batch_max_size: 1000
    timeout: 1s

exporters:
  # Called otlp before version 0.144 of the Collector.
  otlp_grpc:
    endpoint: ${env:VT_ENDPOINT}
    compression: zstd
    timeout: 30s
    tls: {insecure: true}
    sending_queue: {queue_size: 500}
    retry_on_failure: {initial_interval: 1s, max_interval: 30s, max_elapsed_time: 0s}

service:
  pipelines:
    traces:
      receivers: [otlp]
      processors: [memory_limiter, resourcedetection, batch]
      exporters: [otlp_grpc]
