# Names follow the victoria-traces-cluster chart, so that its values files work here.

global:
  # -- Names of the pull secrets of all pods
  imagePullSecrets: []
  image:
    # -- Registry of all images that set none. Without one, `vt/vt` is never pulled, as it could be anybody's: it runs where somebody has loaded it
    # onto the hosts
    registry: ""
  cluster:
    # -- DNS domain of the Kubernetes cluster
    dnsDomain: cluster.local
  # -- Labels for all objects
  extraLabels: {}
  # -- Annotations for all objects
  extraAnnotations: {}

common:
  image:
    # -- Tag of all images that set none. Default: the chart's appVersion
    tag: ""

# -- Name to use instead of the chart's name in the names of objects
nameOverride: ""
# -- Prefix of the names of all objects, instead of the release's and the chart's names
fullnameOverride: ""

serviceAccount:
  # -- Create a service account
  create: true
  # -- Name of the service account. Default: made from the release's name
  name: ""
  annotations: {}
  # -- Mount the account's token into the pods. They do not need it
  automountToken: false

rbac:
  # -- Create a Role that lets storage pods read their own StatefulSet, and nothing else. A surplus pod then moves its spans to the others
  # before it stops, also after `kubectl scale`. With `helm template` and Argo CD, the Job that creates the cluster's secret has a Role, too
  create: true

# -- Number of copies of each span. With 2, reads stay complete and nothing is lost while one storage node is down
replicationFactor: 2

cluster:
  # -- Secret with a key `secret`, which storage nodes require from all other nodes. If empty, one is created and kept: by Helm, or by a Job with
  # `helm template` and Argo CD, unless `rbac.create` is false
  secretName: ""
  # -- Also accept calls without the secret. Needed during the upgrade that introduces it. If empty, that is done by itself
  secretOptional: ""

tls:
  # -- Secret with `tls.crt`, `tls.key` and `ca.crt`, as cert-manager creates it. It turns TLS on for all listeners and between nodes, which show each other this certificate. The certificate must contain the names of the services, and for storage nodes `*.<release>-vt-cluster-vtstorage.<namespace>.svc.<dnsDomain>`. Default: no TLS
  secretName: ""

auth:
  # -- Secret with `auth.toml`, a file with users and their rights (docs/security/users-rbac.md), for all nodes. Its list `open` must contain `health`, and also
  # `metrics` if Prometheus has no credentials. Default: everyone may do everything
  secretName: ""
  # -- Secret with `token`, the token of a user with the right `admin`. Storage nodes are drained as this user. Required with `secretName`, `users`
  # and `providers`
  operatorSecretName: ""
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
  # -- A day is moved so many days after its end, and takes no late spans from then on. Default: `7d`. Set `vtstorage.retentionPeriod` higher:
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

vtinsert:
  # -- Run insert nodes
  enabled: true
  # -- Number of insert nodes, unless an autoscaler sets it
  replicaCount: 2
  image:
    registry: ""
    repository: vt/vt
    tag: ""
    pullPolicy: IfNotPresent
  # -- Further flags, as `name: value`
  extraArgs:
    loggerFormat: json
    http.shutdownDelay: 15s
  # -- Environment variables of the container
  env: []
  envFrom: []
  probe:
    readiness:
      httpGet: {path: /-/ready, port: http}
      periodSeconds: 5
      timeoutSeconds: 5
    liveness:
      tcpSocket: {port: http}
      periodSeconds: 15
      timeoutSeconds: 5
    startup: {}
  resources:
    requests: {cpu: 50m, memory: 128Mi}
    limits: {memory: 1Gi}
  podSecurityContext:
    runAsNonRoot: true
    runAsUser: 1000
    runAsGroup: 1000
    fsGroup: 1000
    seccompProfile: {type: RuntimeDefault}
  securityContext:
    allowPrivilegeEscalation: false
    readOnlyRootFilesystem: true
    capabilities: {drop: [ALL]}
  # -- Additional port for OTLP/gRPC, which the HTTP port accepts, too. 0: none
  otlpGRPCPort: 4317
  service:
    type: ClusterIP
    # -- `None` makes the service headless
    clusterIP: ""
    annotations: {}
    labels: {}
    servicePort: 10481
  ingress:
    enabled: false
    className: ""
    annotations: {}
    # -- List of objects with `name` (a host) and `path` (one or a list)
    hosts: []
    tls: []
    pathType: Prefix
  horizontalPodAutoscaler:
    enabled: false
    minReplicas: 2
    maxReplicas: 10
    # -- Default: 70 % of the requested CPU, or 175m where `resources` are as they come
    metrics: []
    behavior: {}
  podDisruptionBudget:
    enabled: true
    maxUnavailable: 1
  networkPolicy:
    enabled: false
    # -- Who may send spans, as peers of a NetworkPolicy. Default: everyone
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

vtselect:
  # -- Run select nodes
  enabled: true
  # -- Number of select nodes, unless an autoscaler sets it
  replicaCount: 2
  image:
    registry: ""
    repository: vt/vt
    tag: ""
    pullPolicy: IfNotPresent
  # -- Further flags, as `name: value`
  extraArgs:
    loggerFormat: json
    http.shutdownDelay: 15s
  env: []
  envFrom: []
  probe:
    readiness:
      httpGet: {path: /-/ready, port: http}
      periodSeconds: 5
      timeoutSeconds: 5
    liveness:
      tcpSocket: {port: http}
      periodSeconds: 15
      timeoutSeconds: 5
    startup: {}
  resources:
    requests: {cpu: 50m, memory: 128Mi}
    limits: {memory: 2Gi}
  podSecurityContext:
    runAsNonRoot: true
    runAsUser: 1000
    runAsGroup: 1000
    fsGroup: 1000
    seccompProfile: {type: RuntimeDefault}
  securityContext:
    allowPrivilegeEscalation: false
    readOnlyRootFilesystem: true
    capabilities: {drop: [ALL]}
  service:
    type: ClusterIP
    clusterIP: ""
    annotations: {}
    labels: {}
    servicePort: 10471
  ingress:
    enabled: false
    className: ""
    annotations: {}
    hosts: []
    tls: []
    pathType: Prefix
  horizontalPodAutoscaler:
    enabled: false
    minReplicas: 2
    maxReplicas: 10
    # -- Default: 70 % of the requested CPU, or 175m where `resources` are as they come
    metrics: []
    behavior: {}
  podDisruptionBudget:
    enabled: true
    maxUnavailable: 1
  networkPolicy:
    enabled: false
    # -- Who may query, as peers of a NetworkPolicy. Default: everyone
    from: []
  vmServiceScrape:
    enabled: false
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

vtstorage:
  # -- Run storage nodes
  enabled: true
  # -- Number of storage nodes, at least `replicationFactor`. With 3 or more, the cluster can still be changed while one is down
  replicaCount: 3
  # -- Number of storage nodes before the upgrade. Usually not needed: surplus nodes are found and drained before they are removed
  previousReplicaCount: 0
  # -- How long draining nodes may take, in seconds. With `helm template` and Argo CD, the Job gives up after an hour, and the nodes go on
  drainTimeoutSeconds: 86400
  # -- Number of empty nodes that found the cluster at the first installation. 0: three, or more than half of all
  bootstrapExpect: 0
  image:
    registry: ""
    repository: vt/vt
    tag: ""
    pullPolicy: IfNotPresent
  # -- Label of the pods with the zone of a node. Copies of a span are placed in different zones. Since version 1.35, Kubernetes sets
  # `topology.kubernetes.io/zone` on pods; before, an admission policy must do it. Default: no zones
  zoneLabel: ""
  # -- How long spans are kept
  retentionPeriod: 7d
  # -- Delete the oldest day while the spans of a node take more disk space than this: a number of GiB, or with a unit, as in `500GB`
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
    requests: {cpu: 200m, memory: 512Mi}
    limits: {memory: 4Gi}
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
    name: vtstorage-volume
    accessModes: [ReadWriteOnce]
    storageClassName: ""
    annotations: {}
    labels: {}
    mountPath: /storage
    # -- See docs/operate/sizing.md. To change it later, follow [these steps](../../../docs/operate/kubernetes.md#more-disk)
    size: 10Gi
  service:
    annotations: {}
    labels: {}
    servicePort: 10491
  podDisruptionBudget:
    enabled: true
    maxUnavailable: 1
  networkPolicy:
    # -- Let only the chart's own nodes reach storage nodes
    enabled: false
    # -- Who else may reach storage nodes, as peers of a NetworkPolicy
    from: []
  vmServiceScrape:
    enabled: false
    useServiceMonitor: false
    extraLabels: {}
    interval: 30s
  affinity:
    podAntiAffinity:
      preferredDuringSchedulingIgnoredDuringExecution:
        - weight: 100
          podAffinityTerm:
            topologyKey: kubernetes.io/hostname
            labelSelector:
              matchLabels:
                app.kubernetes.io/component: vtstorage
                app.kubernetes.io/instance: '{{ .Release.Name }}'
  # -- Beside these, no host gets a second storage pod while another has none, unless one of them is about `kubernetes.io/hostname`
  topologySpreadConstraints: []
  tolerations: []
  nodeSelector: {}
  priorityClassName: ""
  # -- Unless `cluster-autoscaler.kubernetes.io/safe-to-evict` is set here, it is `false`: the autoscaler kills pods after ten minutes, and a
  # storage pod may have to wait longer for copies
  podAnnotations: {}
  podLabels: {}
  extraVolumes: []
  extraVolumeMounts: []
  extraContainers: []
  initContainers: []
  # -- A `preStop` here replaces that of the chart, which drains surplus nodes and makes all others wait until every span has all its copies
  lifecycle: {}
  minReadySeconds: 5
  # -- Raised automatically to the time that the chart's `preStop` may take
  terminationGracePeriodSeconds: 90
