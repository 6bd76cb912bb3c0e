# Values that the VictoriaTraces charts have and our values.yaml files lack, so that their values files work unchanged.
# `taken` values work as they do there. `idle` values have no effect: each is listed with its VictoriaTraces default, and the installation
# notes report any other setting.

# The groups that apply to each chart and component.
charts:
  vt-cluster: {"": [chart], vtinsert: [component, client, front, vtinsert], vtselect: [component, client, front], vtstorage: [component, volume, vtstorage]}
  vt-single: {"": [chart, single], server: [component, client, volume, server]}

groups:
  chart:
    taken: [printNotes, global.compatibility.openshift.adaptSecurityContext, global.cluster.dnsDomain, serviceAccount.extraLabels, vmauth]
  single:
    taken: [networkPolicy, podDisruptionBudget]
  component:
    taken:
      [annotations, command, containerWorkingDir, extraLabels, http, imagePullSecrets, name, networkPolicy.annotations, networkPolicy.egress,
       networkPolicy.ingress, networkPolicy.labels, podDisruptionBudget.labels, podDisruptionBudget.minAvailable,
       podDisruptionBudget.unhealthyPodEvictionPolicy, runtimeClassName, schedulerName, service.extraPorts, service.ipFamilies, serviceMonitor,
       service.ipFamilyPolicy, service.trafficDistribution, verticalPodAutoscaler.recommenders, verticalPodAutoscaler.resourcePolicy,
       verticalPodAutoscaler.updatePolicy, vmServiceScrape.annotations, vmServiceScrape.namespace, vmServiceScrape.spec]
    # The last three occur in values files of earlier versions.
    idle:
      {fullnameOverride: "", image.variant: "", verticalPodAutoscaler.enabled: false, ports: {name: http}, service.targetPort: http,
       verticalPodAutoscaling: {enabled: false}}
  client:
    taken:
      [ingress.extraLabels, ingress.ingressClassName, route, service.clusterIP, service.enabled, service.externalIPs,
       service.externalTrafficPolicy, service.healthCheckNodePort, service.internalTrafficPolicy, service.loadBalancerClass,
       service.loadBalancerIP, service.loadBalancerSourceRanges, service.nodePort, service.publishNotReadyAddresses, service.sessionAffinity]
  front:
    taken: [strategy, suppressStorageFQDNsRender]
  volume:
    taken:
      [emptyDir, persistentVolume.existingClaim, persistentVolume.extraLabels, persistentVolume.matchLabels,
       persistentVolume.volumeAttributesClassName]
    idle: {persistentVolume.subPath: ""}
  vtinsert:
    idle: {excludeStorageIDs: []}
  vtstorage:
    taken:
      [horizontalPodAutoscaler.behavior, horizontalPodAutoscaler.maxReplicas, horizontalPodAutoscaler.metrics,
       horizontalPodAutoscaler.minReplicas]
    idle:
      horizontalPodAutoscaler.enabled: false
      podManagementPolicy: OrderedReady
      service.clusterIP: None
      service.enabled: true
      service.externalTrafficPolicy: ""
      service.healthCheckNodePort: ""
      service.loadBalancerSourceRanges: []
      service.nodePort: ""
      service.publishNotReadyAddresses: true
      service.type: ClusterIP
  server:
    taken:
      [enabled, podDisruptionBudget, vmServiceScrape.basicAuth, vmServiceScrape.metricRelabelings, vmServiceScrape.port,
       vmServiceScrape.relabelings, vmServiceScrape.scheme, vmServiceScrape.scrapeTimeout, vmServiceScrape.targetPort,
       vmServiceScrape.tlsConfig]
    idle: {deployment: {spec: {strategy: {type: Recreate}}}, extraHostPathMounts: [], mode: statefulSet, replicaCount: 1, statefulSet: {spec: {podManagementPolicy: OrderedReady, updateStrategy: {}}}}
