# Receives OTLP from applications and sends it on to vt. Set VT_ENDPOINT to host:port of vt's OTLP/gRPC listener.
receivers:
  otlp:
    protocols:
      grpc:
        endpoint: 0.0.0.0:4317
      http:
        endpoint: 0.0.0.0:4318

processors:
  memory_limiter:
    check_interval: 1s
    limit_percentage: 75
    spike_limit_percentage: 20
  batch:
    send_batch_size: 1000
    send_batch_max_size: 4000
    timeout: 1s

exporters:
  # Called otlp before version 0.144 of the Collector.
  otlp_grpc:
    endpoint: ${env:VT_ENDPOINT}
    compression: zstd
    timeout: 30s
    tls:
      insecure: true
    sending_queue:
      queue_size: 1000
    retry_on_failure:
      initial_interval: 100ms
      max_elapsed_time: 0s

service:
  pipelines:
    traces:
      receivers: [otlp]
      processors: [memory_limiter, batch]
      exporters: [otlp_grpc]
