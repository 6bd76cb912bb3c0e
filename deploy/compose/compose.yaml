# A local cluster with a Collector, Prometheus and Grafana: docker compose -f deploy/compose/compose.yaml up --build
#
#   Grafana      http://localhost:3000      traces, dashboards
#   OTLP         localhost:4317 (gRPC), localhost:4318 (HTTP), of the OpenTelemetry Collector
#   Jaeger API   http://localhost:10471/select/jaeger
#   Prometheus   http://localhost:9090
#
# Queries need the query token, which is also the password of Grafana's user `admin`. This prints it:
#
#   docker compose -f deploy/compose/compose.yaml exec vtselect cat /etc/vt/query/token
name: vt

x-storage: &storage
  image: &image vt/vt:0.8.0
  # Built locally, because anyone could own this name on Docker Hub.
  pull_policy: never
  restart: unless-stopped
  stop_grace_period: 30s
  # Each connection takes a file descriptor, and so does each file of the store.
  ulimits: &limits {nofile: 65536}
  # The command is that of the image.
  healthcheck: &health {interval: 5s, retries: 24}
  environment: &secret {VT_cluster_secretFile: /etc/vt/cluster/secret}
  depends_on: {secrets: {condition: service_completed_successfully}}

services:
  # Generates the cluster secret and the query token once. They last as long as their volumes.
  secrets:
    image: *image
    pull_policy: never
    build: {context: ../.., dockerfile: deploy/docker/Dockerfile}
    # A new volume belongs to root.
    user: "0"
    cap_drop: [ALL]
    network_mode: none
    healthcheck: {disable: true}
    volumes: ["cluster-secret:/etc/vt/cluster", "query-token:/etc/vt/query"]
    command:
      - /bin/bash
      - -euo
      - pipefail
      - -c
      - |
        for file in /etc/vt/cluster/secret /etc/vt/query/token; do
          [ -s "$$file" ] || head -c 33 /dev/urandom | base64 >"$$file"
        done

  vtstorage-1:
    <<: *storage
    volumes: ["storage-1:/storage", "cluster-secret:/etc/vt/cluster:ro"]
    command:
      - /usr/local/bin/vtstorage
      - --storageDataPath=/storage
      - --retentionPeriod=7d
      - --replicationFactor=2
      - --cluster.peers=vtstorage-1:10491,vtstorage-2:10491,vtstorage-3:10491
      - --cluster.advertiseAddr=vtstorage-1:10491
  vtstorage-2:
    <<: *storage
    volumes: ["storage-2:/storage", "cluster-secret:/etc/vt/cluster:ro"]
    command:
      - /usr/local/bin/vtstorage
      - --storageDataPath=/storage
      - --retentionPeriod=7d
      - --replicationFactor=2
      - --cluster.peers=vtstorage-1:10491,vtstorage-2:10491,vtstorage-3:10491
      - --cluster.advertiseAddr=vtstorage-2:10491
  vtstorage-3:
    <<: *storage
    volumes: ["storage-3:/storage", "cluster-secret:/etc/vt/cluster:ro"]
    command:
      - /usr/local/bin/vtstorage
      - --storageDataPath=/storage
      - --retentionPeriod=7d
      - --replicationFactor=2
      - --cluster.peers=vtstorage-1:10491,vtstorage-2:10491,vtstorage-3:10491
      - --cluster.advertiseAddr=vtstorage-3:10491

  vtinsert:
    image: *image
    pull_policy: never
    restart: unless-stopped
    healthcheck: *health
    ulimits: *limits
    environment: *secret
    volumes: ["cluster-secret:/etc/vt/cluster:ro"]
    command:
      - /usr/local/bin/vtinsert
      - --storageNode=vtstorage-1:10491,vtstorage-2:10491,vtstorage-3:10491
      - --otlpGRPCListenAddr=:4317,:4318
    depends_on: [vtstorage-1, vtstorage-2, vtstorage-3]
  vtselect:
    image: *image
    pull_policy: never
    restart: unless-stopped
    healthcheck: *health
    ulimits: *limits
    environment: *secret
    ports: ["10471:10471"]
    volumes: ["cluster-secret:/etc/vt/cluster:ro", "query-token:/etc/vt/query:ro"]
    command:
      - /usr/local/bin/vtselect
      - --auth.queryTokenFile=/etc/vt/query/token
      - --storageNode=vtstorage-1:10491,vtstorage-2:10491,vtstorage-3:10491
    depends_on: [vtstorage-1, vtstorage-2, vtstorage-3]

  otel-collector:
    image: otel/opentelemetry-collector-contrib:0.154.0
    restart: unless-stopped
    command: [--config=/etc/otelcol/gateway.yaml]
    environment: {VT_ENDPOINT: "vtinsert:4317", VT_QUEUE_DIR: /queue}
    # A new volume belongs to root, so the image's own user could not write the queue.
    user: "0"
    cap_drop: [ALL]
    ports: ["4317:4317", "4318:4318"]
    volumes: ["../otel-collector/gateway.yaml:/etc/otelcol/gateway.yaml:ro", "collector-queue:/queue"]
    depends_on: [vtinsert]
  prometheus:
    image: prom/prometheus:v3.7.3
    restart: unless-stopped
    command:
      - --config.file=/etc/prometheus/prometheus.yaml
      - --web.enable-remote-write-receiver
    # It has no authentication, and stores metrics of spans.
    ports: ["127.0.0.1:9090:9090"]
    volumes:
      - ./prometheus.yaml:/etc/prometheus/prometheus.yaml:ro
      - ../alerts/rules.yaml:/etc/prometheus/rules.yaml:ro
      - prometheus:/prometheus
  vmalert:
    image: victoriametrics/vmalert:v1.130.0
    restart: unless-stopped
    command:
      - -rule=/etc/vmalert/rules.yaml
      - -datasource.url=http://vtselect:10471
      - -datasource.bearerTokenFile=/etc/vt/query/token
      - -remoteWrite.url=http://prometheus:9090
      - -notifier.blackhole
    volumes: ["../vmalert/rules.yaml:/etc/vmalert/rules.yaml:ro", "query-token:/etc/vt/query:ro"]
    depends_on: [vtselect, prometheus]
  grafana:
    image: grafana/grafana:12.3.0
    restart: unless-stopped
    environment: {GF_SECURITY_ADMIN_PASSWORD__FILE: /etc/vt/query/token}
    ports: ["3000:3000"]
    volumes:
      - ../grafana/provisioning/datasources.yaml:/etc/grafana/provisioning/datasources/vt.yaml:ro
      - ../grafana/provisioning/dashboards.yaml:/etc/grafana/provisioning/dashboards/vt.yaml:ro
      - ../grafana/dashboards:/var/lib/grafana/dashboards:ro
      - query-token:/etc/vt/query:ro
    depends_on: [vtselect, prometheus]

volumes:
  cluster-secret:
  query-token:
  storage-1:
  storage-2:
  storage-3:
  collector-queue:
  prometheus:
