# All values of the victoria-traces-cluster chart (0.2.10) with their defaults, as `helm show values` prints them.
global:
  imagePullSecrets: []
  image: {registry: ""}
  compatibility: {openshift: {adaptSecurityContext: auto}}
  cluster: {dnsDomain: cluster.local.}
  extraLabels: {}
  extraAnnotations: {}
printNotes: true
common: {image: {tag: ""}}
serviceAccount: {create: false, name: null, extraLabels: {}, annotations: {}, automountToken: true}
nameOverride: vt-cluster
extraObjects: []

vtselect: &front
  enabled: true
  name: ""
  strategy: {}
  image: &image {registry: "", repository: victoriametrics/victoria-traces, tag: "", variant: "", pullPolicy: IfNotPresent}
  command: []
  lifecycle: {}
  priorityClassName: ""
  runtimeClassName: ""
  fullnameOverride: ""
  suppressStorageFQDNsRender: false
  http:
    - &listener
      name: http
      primary: true
      value: :10471
      tls: false
      tlsCertFile: ""
      tlsKeyFile: ""
      tlsMinVersion: ""
      tlsAutocertHosts: ""
      tlsAutocertEmail: ""
      tlsAutocertCacheDir: ""
      mtls: false
      mtlsCAFile: ""
  extraArgs: &args {envflag.enable: true, loggerFormat: json, http.shutdownDelay: 15s}
  terminationGracePeriodSeconds: 60
  annotations: {}
  extraLabels: {}
  podLabels: {}
  env: []
  envFrom: []
  probe: &probe
    readiness: &readiness {httpGet: {}, initialDelaySeconds: 5, periodSeconds: 5, timeoutSeconds: 5, failureThreshold: 3}
    liveness: {tcpSocket: {}, initialDelaySeconds: 5, periodSeconds: 15, timeoutSeconds: 5, failureThreshold: 3}
    startup: {}
  verticalPodAutoscaler: {enabled: false}
  horizontalPodAutoscaler: {enabled: false, maxReplicas: 10, minReplicas: 2, metrics: [], behavior: {}}
  extraVolumes: []
  extraVolumeMounts: []
  extraContainers: []
  initContainers: []
  podDisruptionBudget: &budget {enabled: false, minAvailable: 0, maxUnavailable: 0, unhealthyPodEvictionPolicy: null, labels: {}}
  networkPolicy: &policy {enabled: false, ingress: [], egress: [], labels: {}, annotations: {}}
  tolerations: []
  nodeSelector: {}
  affinity: {}
  topologySpreadConstraints: []
  podAnnotations: {}
  replicaCount: 2
  containerWorkingDir: ""
  resources: {}
  podSecurityContext: &pod {enabled: true, fsGroup: 1000}
  securityContext: &container {enabled: true, runAsNonRoot: true, runAsUser: 1000, runAsGroup: 1000}
  service: &service
    trafficDistribution: ""
    enabled: true
    annotations: {}
    labels: {}
    clusterIP: ""
    publishNotReadyAddresses: false
    externalIPs: []
    extraPorts: []
    loadBalancerIP: ""
    loadBalancerSourceRanges: []
    servicePort: ""
    nodePort: ""
    type: ClusterIP
    healthCheckNodePort: ""
    externalTrafficPolicy: ""
    ipFamilyPolicy: ""
    ipFamilies: []
  ingress: &ingress
    enabled: false
    annotations: {}
    extraLabels: {}
    hosts: [{name: vtselect.local, path: [/select], port: http}]
    tls: []
    ingressClassName: ""
    pathType: Prefix
  route: &route
    enabled: false
    annotations: {}
    extraLabels: {}
    parentRefs: []
    hostnames: []
    extraRules: []
    filters: []
    matches: [{path: {type: PathPrefix, value: '{{ dig "extraArgs" "http.pathPrefix" "/select" .Values.vtselect }}'}}]
  vmServiceScrape: &scrape {enabled: false, useServiceMonitor: false, namespace: "", extraLabels: {}, annotations: {}, spec: {endpoints: [{port: http}]}}

vtinsert:
  <<: *front
  http: [{<<: *listener, value: ":10481"}]
  terminationGracePeriodSeconds: 30
  excludeStorageIDs: []
  ingress: {<<: *ingress, hosts: [{name: vtinsert.local, path: [/insert], port: http}]}
  route:
    <<: *route
    matches: [{path: {type: PathPrefix, value: '{{ dig "extraArgs" "http.pathPrefix" "/insert" .Values.vtinsert }}'}}]

vtstorage:
  enabled: true
  name: ""
  image: *image
  command: []
  lifecycle: {}
  priorityClassName: ""
  runtimeClassName: ""
  fullnameOverride: null
  env: []
  envFrom: []
  retentionPeriod: 7d
  retentionDiskSpaceUsage: ""
  http: [{<<: *listener, value: ":10491"}]
  extraArgs: *args
  extraVolumes: []
  extraVolumeMounts: []
  extraContainers: []
  initContainers: []
  podDisruptionBudget: *budget
  networkPolicy: *policy
  tolerations: []
  nodeSelector: {}
  affinity: {}
  topologySpreadConstraints: []
  emptyDir: {}
  persistentVolume:
    enabled: true
    name: vtstorage-volume
    accessModes: [ReadWriteOnce]
    volumeAttributesClassName: null
    annotations: {}
    extraLabels: {}
    storageClassName: ""
    existingClaim: ""
    mountPath: /storage
    size: 10Gi
    subPath: ""
  podAnnotations: {}
  annotations: {}
  extraLabels: {}
  podLabels: {}
  replicaCount: 2
  containerWorkingDir: ""
  podManagementPolicy: OrderedReady
  resources: {}
  podSecurityContext: *pod
  securityContext: *container
  service:
    trafficDistribution: ""
    enabled: true
    annotations: {}
    clusterIP: None
    publishNotReadyAddresses: true
    type: ClusterIP
    labels: {}
    servicePort: ""
    nodePort: ""
    extraPorts: []
    healthCheckNodePort: ""
    externalTrafficPolicy: ""
    ipFamilyPolicy: ""
    ipFamilies: []
  terminationGracePeriodSeconds: 60
  minReadySeconds: 5
  probe: {readiness: *readiness, startup: {}}
  verticalPodAutoscaler: {enabled: false}
  horizontalPodAutoscaler: {enabled: false, maxReplicas: 10, minReplicas: 2, metrics: [], behavior: {scaleDown: {selectPolicy: Disabled}}}
  vmServiceScrape: *scrape

vmauth:
  <<: *front
  enabled: false
  configSecretName: ""
  config: {}
  image: {registry: "", repository: victoriametrics/vmauth, tag: v1.143.0, pullPolicy: IfNotPresent}
  http: [{<<: *listener, value: ":8427"}]
  ingress: {<<: *ingress, hosts: [{name: vmauth.local, path: [/insert], port: http}]}
