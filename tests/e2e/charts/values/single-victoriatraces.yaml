# All values of the victoria-traces-single chart with their defaults, as `helm show values` prints them.
global:
  imagePullSecrets: []
  image: {registry: ""}
  compatibility: {openshift: {adaptSecurityContext: auto}}
  cluster: {dnsDomain: cluster.local.}
  extraLabels: {}
  extraAnnotations: {}
nameOverride: vt-single
printNotes: true
serviceAccount: {create: false, name: null, extraLabels: {}, annotations: {}, automountToken: true}
podDisruptionBudget: {enabled: false, minAvailable: 0, maxUnavailable: 0, unhealthyPodEvictionPolicy: null, extraLabels: {}}
networkPolicy: {enabled: false, ingress: [], egress: [], labels: {}, annotations: {}}
server:
  enabled: true
  image: {registry: "", repository: victoriametrics/victoria-traces, tag: "", variant: "", pullPolicy: IfNotPresent}
  command: []
  imagePullSecrets: []
  replicaCount: 1
  priorityClassName: ""
  runtimeClassName: ""
  fullnameOverride: ""
  retentionPeriod: 1
  retentionDiskSpaceUsage: ""
  http:
    - name: http
      primary: true
      value: :10428
      tls: false
      tlsCertFile: ""
      tlsKeyFile: ""
      tlsMinVersion: ""
      tlsAutocertHosts: ""
      tlsAutocertEmail: ""
      tlsAutocertCacheDir: ""
      mtls: false
      mtlsCAFile: ""
  extraArgs: {envflag.enable: true, envflag.prefix: VM_, loggerFormat: json, http.shutdownDelay: 15s}
  lifecycle: {}
  extraHostPathMounts: []
  extraVolumes: []
  extraVolumeMounts: []
  extraContainers: []
  initContainers: []
  tolerations: []
  nodeSelector: {}
  topologySpreadConstraints: []
  affinity: {}
  env: []
  envFrom: []
  containerWorkingDir: ""
  schedulerName: ""
  emptyDir: {}
  persistentVolume:
    enabled: true
    extraLabels: {}
    name: ""
    accessModes: [ReadWriteOnce]
    volumeAttributesClassName: null
    annotations: {}
    storageClassName: ""
    existingClaim: ""
    matchLabels: {}
    mountPath: /storage
    subPath: ""
    size: 10Gi
  extraLabels: {}
  podLabels: {}
  podAnnotations: {}
  resources: {}
  probe:
    readiness: {httpGet: {}, initialDelaySeconds: 5, periodSeconds: 5, timeoutSeconds: 5, failureThreshold: 3}
    liveness: {tcpSocket: {}, initialDelaySeconds: 30, periodSeconds: 30, timeoutSeconds: 5, failureThreshold: 10}
    startup: {}
  securityContext: {enabled: true, allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}, readOnlyRootFilesystem: true}
  podSecurityContext: {enabled: true, fsGroup: 2000, runAsNonRoot: true, runAsUser: 1000}
  ingress:
    enabled: false
    annotations: null
    extraLabels: {}
    hosts: [{name: vtraces.local, path: [/], port: http}]
    tls: []
    ingressClassName: ""
    pathType: Prefix
  route:
    enabled: false
    annotations: {}
    extraLabels: {}
    parentRefs: []
    hostnames: []
    extraRules: []
    filters: []
    matches: [{path: {type: PathPrefix, value: '{{ dig "extraArgs" "http.pathPrefix" "/" .Values.server }}'}}]
  service:
    trafficDistribution: ""
    annotations: {}
    labels: {}
    clusterIP: None
    externalIPs: []
    loadBalancerIP: ""
    loadBalancerSourceRanges: []
    servicePort: ""
    type: ClusterIP
    extraPorts: []
    externalTrafficPolicy: ""
    healthCheckNodePort: ""
    ipFamilyPolicy: ""
    ipFamilies: []
  mode: statefulSet
  deployment: {spec: {strategy: {type: Recreate}}}
  statefulSet: {spec: {podManagementPolicy: OrderedReady, updateStrategy: {}}}
  terminationGracePeriodSeconds: 60
  serviceMonitor:
    enabled: false
    extraLabels: {}
    annotations: {}
    basicAuth: {}
    relabelings: []
    metricRelabelings: []
    port: ""
    targetPort: ""
  vmServiceScrape: {enabled: false, extraLabels: {}, annotations: {}, relabelings: [], metricRelabelings: [], port: "", targetPort: ""}
extraObjects: []
