# Names follow the victoria-traces-single chart, so that its values files work here.

global:
  # -- Names of the pull secrets of the pod
  imagePullSecrets: []
  image:
    # -- Registry of the image, unless the image sets one. Without one, `vt/vt` is never pulled, as it could be anybody's: it runs where somebody has
    # loaded it onto the host
    registry: ""
  # -- Labels for all objects
  extraLabels: {}
  # -- Annotations for all objects
  extraAnnotations: {}

# -- Name to use instead of the chart's name in the names of objects
nameOverride: ""
# -- Prefix of the names of all objects, instead of the release's and the chart's names
fullnameOverride: ""

serviceAccount:
  create: true
  name: ""
  annotations: {}
  automountToken: false

tls:
  # -- Secret with `tls.crt`, `tls.key` and `ca.crt`, as cert-manager creates it. It turns TLS on for all listeners. Default: no TLS
  secretName: ""

auth:
  # -- Secret with `auth.toml`, a file with users and their rights (docs/security/users-rbac.md). Its list `open` must contain `health`, and also `metrics` if
  # Prometheus has no credentials. Default: everyone may do everything
  secretName: ""
  # -- Users with a password or a token, instead of `secretName`: objects with the keys of `[[user]]` (docs/security/users-rbac.md). The chart writes the file out
  # of these, `providers` and `grants`. A change restarts no pod
  users: []
  # -- Providers of OpenID Connect (docs/security/sso-providers.md): objects with the keys of `[[provider]]`. Beside these, `clientSecretRef` names the `name` and
  # `key` of a Secret with the client secret, and `caCertificate` is the provider's authority in PEM
  providers: []
  # -- Which claims give which rights in which tenants: objects with the keys of `[[grant]]`
  grants: []
  # -- Address at which browsers reach the server, such as `https://traces.example`. Required by providers with a `client_id`
  publicUrl: ""
  # -- With `users` or `providers`: `/metrics` needs no credentials
  openMetrics: true

audit:
  # -- Where the audit log goes (docs/security/audit.md): `stdout`, or a file on a volume. Default: there is none
  log: ""
  # -- Networks of the ingress and other proxies, such as `10.0.0.0/8`. Behind them the log has the client that `X-Forwarded-For` names
  trustedProxies: []

tenants:
  # -- Names and limits of tenants in TOML (docs/security/users-rbac.md). A change restarts no pod
  config: ""

prices:
  # -- Prices of language models in TOML (docs/query/llm-observability.md). A change restarts no pod
  config: ""

usage:
  # -- Price of a gigabyte for a month, by which usage is also shown as money (docs/data/usage.md), such as `0.08`. Default: bytes only
  gigabytePrice: ""
  # -- The same of a gigabyte in the bucket, such as `0.023`
  bucketGigabytePrice: ""
  # -- Its currency, such as `EUR`. Default: that of the flag `--usage.currency`
  currency: ""

mask:
  # -- Rules in TOML that mask secrets and personal data before spans are stored (docs/data/erasure-gdpr.md), such as `builtin = "all"`. A change restarts no
  # pod. Default: nothing is masked
  rules: ""
  # -- Secret with `key`, a text of at least 16 characters. Required by rules that hash
  hashKeySecretName: ""

bucket:
  # -- Old days move to this bucket (docs/data/tiered-storage.md): `s3://BUCKET/PREFIX`, `gs://BUCKET/PREFIX` or `az://CONTAINER/PREFIX`. Default: all days stay on
  # the disks
  url: ""
  # -- A day is moved so many days after its end, and takes no late spans from then on. Default: `7d`. Set `server.retentionPeriod` higher:
  # its default is `7d` too, so days would expire as they become due
  after: ""
  # -- Address of the bucket's server where it is not the cloud's own, such as `https://minio.example.com:9000`
  endpoint: ""
  # -- Region of an S3 bucket
  region: ""
  # -- Secret with the bucket's credentials, under keys such as `AWS_ACCESS_KEY_ID` (docs/data/object-stores.md). Default: the identity of the pod, which
  # `serviceAccount.annotations` give it
  secretName: ""
  # -- Folder in the bucket that a lost installation wrote. Its days are read, and not changed before `vtctl bucket take-over`
  adopt: ""

# -- Further objects to install, as templates
extraObjects: []

server:
  image:
    registry: ""
    repository: vt/vt
    # -- Default: the chart's appVersion
    tag: ""
    pullPolicy: IfNotPresent
  # -- How long spans are kept
  retentionPeriod: 7d
  # -- Delete the oldest day while the spans take more disk space than this: a number of GiB, or with a unit, as in `500GB`
  retentionDiskSpaceUsage: ""
  # -- Delete the oldest day while more than this percentage of the disk is in use. 0: never. Default: 90, unless `retentionDiskSpaceUsage` is
  # set. Where a release began without it and has fuller disks, nothing is deleted until you accept it (`vtctl settings`)
  retentionMaxDiskUsagePercent: ""
  # -- Further flags, as `name: value`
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
    # -- None by default, because Kubernetes must not kill a node that is busy recovering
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
    # -- If false, the spans are lost with the pod
    enabled: true
    name: server-volume
    accessModes: [ReadWriteOnce]
    storageClassName: ""
    annotations: {}
    labels: {}
    mountPath: /storage
    size: 10Gi
  # -- Port for OTLP/gRPC. 0: none
  otlpGRPCPort: 4317
  service:
    type: ClusterIP
    annotations: {}
    labels: {}
    servicePort: 10428
  ingress:
    enabled: false
    className: ""
    annotations: {}
    # -- List of objects with `name` (a host) and `path` (one or a list)
    hosts: []
    tls: []
    pathType: Prefix
  networkPolicy:
    enabled: false
    # -- Who may reach the node, as peers of a NetworkPolicy. Default: everyone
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
