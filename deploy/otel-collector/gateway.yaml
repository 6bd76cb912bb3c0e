# Receives OTLP from applications and agents, and sends it on to vt. It writes spans to a disk queue before it acknowledges them, so they
# survive a crash of the Collector and an outage of vt. Needs the contrib or Kubernetes distribution, and is tested with version 0.165.
# Set VT_ENDPOINT to host:port of vt's OTLP/gRPC listener, and VT_QUEUE_DIR to a persistent directory for this Collector alone.
extensions:
  file_storage:
    directory: ${env:VT_QUEUE_DIR}
    create_directory: true
    # Without this, a power failure can corrupt the queue.
    fsync: true

receivers:
  otlp:
    protocols:
      grpc:
        endpoint: 0.0.0.0:4317
        # An agent drops a batch that exceeds this limit. The default is 4 MiB.
        max_recv_msg_size_mib: 64
      http:
        endpoint: 0.0.0.0:4318

# Do not add batch, tail_sampling or groupbytrace: they acknowledge spans that are only in memory. The exporter's queue batches instead.
processors:
  memory_limiter:
    check_interval: 1s
    limit_percentage: 75
    spike_limit_percentage: 20

exporters:
  otlp_grpc:
    endpoint: ${env:VT_ENDPOINT}
    compression: zstd
    timeout: 30s
    tls:
      insecure: true
    sending_queue:
      storage: file_storage
      sizer: bytes
      # 10 GiB of uncompressed spans, or ten minutes at 17 MiB/s. A full queue tells senders to retry, but a full disk can lose spans.
      # The file needs more space than this, and does not shrink.
      queue_size: 10737418240
      batch:
        sizer: bytes
        flush_timeout: 1s
        min_size: 524288 # 512 KiB
        max_size: 33554432 # 32 MiB, half of vt's default request limit
    retry_on_failure:
      initial_interval: 1s
      # Retry forever. By default, the Collector drops a batch after five minutes.
      max_elapsed_time: 0s

service:
  extensions: [file_storage]
  pipelines:
    traces:
      receivers: [otlp]
      processors: [memory_limiter]
      exporters: [otlp_grpc]
