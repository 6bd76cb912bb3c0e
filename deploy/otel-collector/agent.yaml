# Runs on each host or as a sidecar. Receives OTLP from local applications, adds host attributes, and forwards the spans to the gateway or to
# vt itself. It has a disk queue like gateway.yaml, which explains the settings. Needs the contrib or Kubernetes distribution.
# Set VT_ENDPOINT to host:port of the OTLP/gRPC listener, and VT_QUEUE_DIR to a persistent directory for this Collector alone.
extensions:
  file_storage:
    directory: ${env:VT_QUEUE_DIR}
    create_directory: true
    fsync: true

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

exporters:
  otlp_grpc:
    endpoint: ${env:VT_ENDPOINT}
    compression: zstd
    timeout: 30s
    tls: {insecure: true}
    sending_queue:
      storage: file_storage
      sizer: bytes
      queue_size: 1073741824 # 1 GiB, or ten minutes at 1.7 MiB/s
      batch:
        sizer: bytes
        flush_timeout: 1s
        min_size: 524288 # 512 KiB
        max_size: 33554432 # 32 MiB
    retry_on_failure: {initial_interval: 1s, max_elapsed_time: 0s}

service:
  extensions: [file_storage]
  pipelines:
    traces:
      receivers: [otlp]
      processors: [memory_limiter, resourcedetection]
      exporters: [otlp_grpc]
