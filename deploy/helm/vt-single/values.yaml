# Value names follow the victoria-traces-single chart, so that its values files work here.

global:
  # -- Image pull secrets for all pods
  imagePullSecrets: []
  image:
    # -- Default image registry. Without one, `vt/vt` is never pulled, because anyone could own that name on Docker Hub: preload it on the hosts
    registry: ""
  # -- Labels for all objects
  extraLabels: {}
  # -- Annotations for all objects
  extraAnnotations: {}

# -- Replaces the chart name in object names
nameOverride: ""
# -- Replaces the release and chart names in object names
fullnameOverride: ""

serviceAccount:
  create: true
  name: ""
  annotations: {}
  automountToken: false

tls:
  # -- Secret with `tls.crt`, `tls.key` and `ca.crt`, as cert-manager creates it (docs/security/tls.md). Enables TLS on all listeners. Default: no TLS
  secretName: ""
  certManager:
    # -- Enable TLS with a Certificate for cert-manager that contains all required names. It is stored in `secretName`, by default `<fullname>-tls`
    enabled: false
    # -- `name`, `kind` and `group` of an issuer that signs cluster-internal names and provides `ca.crt`. Default: a self-signed CA for this release
    issuerRef: {}
    # -- Additional names in the certificate, such as that of a load balancer
    extraDnsNames: []

auth:
  # -- Secret with the users file `auth.toml` (docs/security/users-rbac.md). Its `open` list must contain `health`, and `metrics` if Prometheus has no
  # credentials. Default: anyone can send spans, queries need the query token, and admin requests need the admin token
  secretName: ""
  # -- Secret with the key `token`: the query token, of at least 16 characters. If empty, Helm generates `<fullname>-query` and keeps it. With
  # `helm template` and Argo CD, a Job does that
  queryTokenSecretName: ""
  # -- Without users, serve queries without the query token. Every pod that can reach the service can then read all spans
  anonymousQueries: false
  # -- Secret with the key `token`: the token of a user with the `admin` permission, which `vtctl` uses in the pod and for scheduled
  # backups. Without users, only scheduled backups use it, and it is a copy of the admin token (docs/operate/kubernetes.md#back-up)
  operatorSecretName: ""
  # -- Users with a password or token, as objects with the keys of `[[user]]` (docs/security/users-rbac.md). An alternative to `secretName`: the chart
  # generates the users file from `users`, `providers` and `grants`. Changes need no restart
  users: []
  # -- OIDC providers for SSO, as objects with the keys of `[[provider]]` (docs/security/sso-providers.md). In addition, `clientSecretRef` gives the
  # `name` and `key` of a Secret with the client secret, and `caCertificate` the provider's CA in PEM
  providers: []
  # -- Mappings from claims to permissions and tenants, as objects with the keys of `[[grant]]` (docs/security/sso.md)
  grants: []
  # -- External URL of the web UI, such as `https://traces.example`. Required for providers with a `client_id`
  publicUrl: ""
  # -- With `users` or `providers`, serve `/metrics` without credentials
  openMetrics: true

audit:
  # -- Destination of the audit log (docs/security/audit.md): `stdout`, or a file on a volume. Default: disabled
  log: ""
  # -- Networks of the ingress and other proxies, such as `10.0.0.0/8`. For their requests, the audit log records the client from `X-Forwarded-For`
  trustedProxies: []

tenants:
  # -- Tenant names and limits in TOML (docs/security/multi-tenancy.md), as in `--set-file tenants.config=tenants.toml`. Quotas are set with
  # `vtctl tenants`. Changes need no restart
  config: ""

prices:
  # -- LLM prices in TOML (docs/query/llm-observability.md). Changes need no restart
  config: ""

notifier:
  # -- Alertmanager URLs to send anomalies to (docs/operate/alerting.md), one for each member of its cluster. Default: no notifications
  urls: []
  # -- External URL of the web UI, for the links in alerts. Default: `auth.publicUrl`
  externalUrl: ""
  # -- Secret with the key `token`, the bearer token for Alertmanager
  bearerTokenSecretName: ""

usage:
  # -- Monthly price of a gigabyte on disk, such as `0.08`, for cost attribution (docs/data/usage.md). Default: show bytes only
  gigabytePrice: ""
  # -- Monthly price of a gigabyte in object storage, such as `0.023`
  bucketGigabytePrice: ""
  # -- Currency of these prices, such as `EUR`. Default: that of `--usage.currency`
  currency: ""

mask:
  # -- Rules in TOML that mask secrets and PII before spans are stored (docs/ingest/masking.md), such as `builtin = "all"`. Changes need no restart.
  # Pass a file with `--set-file mask.rules=mask.toml`. Default: only evident credentials
  rules: ""
  # -- Secret with the key `key`, a string of at least 16 characters. Required for rules that hash
  hashKeySecretName: ""

bucket:
  # -- Object storage for tiered storage (docs/data/tiered-storage.md): `s3://BUCKET/PREFIX`, `gs://BUCKET/PREFIX` or `az://CONTAINER/PREFIX`.
  # Default: all partitions stay on disk
  url: ""
  # -- Time after the end of a day at which its partition becomes read-only and moves to the bucket. Default: `7d`. Set `server.retentionPeriod`
  # higher: it also defaults to `7d`, so partitions would expire instead of moving
  after: ""
  # -- Custom endpoint of the object store, such as `https://minio.example.com:9000`
  endpoint: ""
  # -- Region of an S3 bucket
  region: ""
  # -- Secret with the bucket's credentials, under keys such as `AWS_ACCESS_KEY_ID` (docs/data/object-stores.md). Default: the pod's workload
  # identity, set through `serviceAccount.annotations`
  secretName: ""
  # -- Bucket folder of a lost installation. Its partitions are readable, and stay unchanged until `vtctl take-over`
  adopt: ""

backup:
  # -- Backup location (docs/operate/backup.md): `s3://BUCKET/PREFIX`, `gs://BUCKET/PREFIX` or `az://CONTAINER/PREFIX`. Give each release its own
  # prefix. Default: no backups
  url: ""
  # -- Custom endpoint of the object store, for `url` and `restoreFrom`
  endpoint: ""
  # -- Region of an S3 bucket
  region: ""
  # -- Secret with the object store's credentials, under keys such as `AWS_ACCESS_KEY_ID` (docs/data/object-stores.md). Default: the pod's workload
  # identity, set through `serviceAccount.annotations`
  secretName: ""
  # -- Schedule of the CronJob that creates backups if `url` is set. If empty, there is no CronJob. The CronJob needs `auth.operatorSecretName`
  schedule: "0 3 * * *"
  # -- Time zone of the schedule, such as `Europe/Berlin`. Default: that of the Kubernetes control plane
  timeZone: ""
  # -- Keep this many of the newest backups. A scheduled backup deletes those that neither this nor `keepWithin` keeps. Without both, all are kept
  keepLast: 0
  # -- Keep the backups that are at most this much older than the newest one, in hours, days, weeks or years, such as `30d`
  keepWithin: ""
  # -- Time limit of a scheduled backup, including retries. The next one reuses what was uploaded
  timeoutSeconds: 43200
  # -- Backup that the server restores if its volume is empty: a location followed by `/NAME` or `/latest`.
  # Unset it after the restore
  restoreFrom: ""
  # -- Restore the backup even if some of its objects are missing or corrupt. Their spans are reported as damaged
  restoreSkipDamaged: false

federation:
  # -- Other deployments that queries also read, as objects with the keys of `[[member]]` (docs/reference/federation.md). In addition,
  # `tokenSecretRef` and `caSecretRef` give the `name` and `key` of Secrets with the member's token and CA certificate
  members: []
  # -- NetworkPolicy peers of the members, such as an `ipBlock`. They are allowed if `server.networkPolicy.egress` restricts outgoing traffic
  egressTo: []

archive:
  # -- Deploy an archive (docs/data/archive.md): one `vtsingle` without disk limits, downsampling or tiering. It has the image, security contexts,
  # node selector, tolerations and scrape settings of `server`, and admits the peers of `server.networkPolicy`
  enabled: false
  # -- How long archived traces are kept, from their start. Confirm a shorter period with `vtctl settings` in the archive's pod
  retentionPeriod: 2y
  # -- Secret with two different tokens: `token` for `vtctl` in the archive's pod, and `live-token` for this release. Restart that pod after
  # changing them. If empty, Helm generates one and keeps it. With `helm template` and Argo CD, a Job with its own Role does that
  secretName: ""
  # -- Users who may search or erase in the archive itself, in the format of `auth.users`. Default: `auth.users`
  users: []
  # -- Additional flags, as `name: value` (docs/reference/flags.md)
  extraArgs:
    loggerFormat: json
  env: []
  envFrom: []
  resources:
    requests: {cpu: 50m, memory: 256Mi}
    limits: {memory: 2Gi}
  persistentVolume:
    # -- Default: that of `server`
    storageClassName: ""
    # -- Use this PersistentVolumeClaim instead of creating one
    existingClaim: ""
    # -- A full archive rejects new traces. The volume remains after `helm uninstall`
    size: 10Gi
  service:
    type: ClusterIP
    annotations: {}
    labels: {}
  podAnnotations: {}
  podLabels: {}

jobs:
  # -- Resources of the backup and test pods. They replace the default: requests of 0 and a memory limit of 64Mi
  resources: {}
  # -- Labels of these pods, such as `sidecar.istio.io/inject: "false"`
  podLabels: {}
  # -- Annotations of these pods
  podAnnotations: {}

confirm:
  # -- Repeat a shorter `server.retentionPeriod` here to confirm that it deletes spans. Until then, the previous period stays in effect
  retentionPeriod: ""
  # -- The same for a `server.retentionDiskSpaceUsage` that is already exceeded
  retentionDiskSpaceUsage: ""
  # -- The same for a `server.retentionMaxDiskUsagePercent` that is already exceeded
  retentionMaxDiskUsagePercent: ""

alerts:
  # -- Install vt's alerting rules (docs/runbooks.md). They cover all vt releases that a Prometheus scrapes, so enable them in only one
  enabled: false
  # -- `PrometheusRule` for the Prometheus operator, or `VMRule` for the VictoriaMetrics operator
  kind: PrometheusRule
  # -- Labels by which the operator selects rules, such as `release: prometheus`. ServiceMonitors and VMServiceScrapes get them too, even if
  # `enabled` is false
  labels: {}

dashboards:
  # -- Install vt's Grafana dashboard as a ConfigMap, for Grafana's dashboard sidecar
  enabled: false
  # -- Labels by which the sidecar selects ConfigMaps. Default: `grafana_dashboard: "1"`
  labels: {}
  # -- Annotations of the ConfigMap, such as `grafana_folder: Tracing`
  annotations: {}

# -- Additional manifests to install, rendered as templates
extraObjects: []

server:
  image:
    registry: ""
    repository: vt/vt
    # -- Default: the chart's appVersion
    tag: ""
    pullPolicy: IfNotPresent
  # -- How long spans are kept (docs/data/retention.md). Shortening it needs `confirm.retentionPeriod`
  retentionPeriod: 7d
  # -- Delete the oldest partition while a node's spans exceed this size: a number of GiB, or a size such as `500GB`
  retentionDiskSpaceUsage: ""
  # -- Delete the oldest partition, even within the retention, while disk usage exceeds this percentage. Without a limit, a full volume rejects
  # new spans. A new limit that is already exceeded needs confirmation: see `confirm`
  retentionMaxDiskUsagePercent: ""
  # -- Additional flags, as `name: value` (docs/reference/flags.md)
  extraArgs:
    loggerFormat: json
    http.shutdownDelay: 5s
  env: []
  envFrom: []
  probe:
    readiness:
      httpGet: {path: /-/ready, port: http}
      periodSeconds: 5
      timeoutSeconds: 5
    # -- Disabled by default, so that Kubernetes does not kill a node during recovery
    liveness: {}
    startup: {}
  resources:
    requests: {cpu: 250m, memory: 256Mi}
    limits: {memory: 2Gi}
  podSecurityContext:
    runAsNonRoot: true
    runAsUser: 1000
    runAsGroup: 1000
    fsGroup: 1000
    fsGroupChangePolicy: OnRootMismatch
    seccompProfile: {type: RuntimeDefault}
  securityContext:
    allowPrivilegeEscalation: false
    readOnlyRootFilesystem: true
    capabilities: {drop: [ALL]}
  persistentVolume:
    # -- If false, spans are lost when the pod is deleted
    enabled: true
    name: server-volume
    accessModes: [ReadWriteOnce]
    storageClassName: ""
    annotations: {}
    labels: {}
    mountPath: /storage
    size: 10Gi
  # -- Port for OTLP/gRPC. 0 disables it
  otlpGRPCPort: 4317
  # -- Port for OTLP/HTTP, the default of most SDKs. 0 disables it, and so does `otlpGRPCPort: 0`
  otlpHTTPPort: 4318
  service:
    # -- Protocol of the port `http`, for meshes and gateways. Default: `https` with TLS, `http` with `route`, or else `kubernetes.io/h2c`
    appProtocol: ""
    type: ClusterIP
    annotations: {}
    labels: {}
    servicePort: 10428
  ingress:
    enabled: false
    className: ""
    annotations: {}
    # -- Objects with `name` (the host) and `path` (a string or a list)
    hosts: []
    tls: []
    pathType: Prefix
  networkPolicy:
    enabled: false
    # -- NetworkPolicy peers that may reach the server. Default: all
    from: []
  vmServiceScrape:
    enabled: false
    # -- Create a ServiceMonitor (Prometheus operator) instead of a VMServiceScrape
    useServiceMonitor: false
    extraLabels: {}
    interval: 30s
  affinity: {}
  topologySpreadConstraints: []
  tolerations: []
  nodeSelector: {}
  priorityClassName: ""
  podAnnotations: {}
  podLabels: {}
  extraVolumes: []
  extraVolumeMounts: []
  extraContainers: []
  initContainers: []
  lifecycle: {}
  terminationGracePeriodSeconds: 60
