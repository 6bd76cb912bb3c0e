{{- include "vt.init" . }}
{{- $values := .Values.vtstorage }}
{{- $ctx := dict "root" $ "name" "vtstorage" }}
{{- if $values.enabled }}
{{- $_ := set $ctx "live" (include "vt.live" (dict "root" . "name" "vtstorage") | fromYaml) }}
{{- if include "vt.storage.hasRbac" . }}
{{- /* Only for files/leave.sh. The service account token is mounted nowhere else. */}}
{{- $token := dict "serviceAccountToken" (dict "path" "token") }}
{{- $ca := dict "configMap" (dict "name" "kube-root-ca.crt" "optional" true "items" (list (dict "key" "ca.crt" "path" "ca.crt"))) }}
{{- $_ := set $ctx "volumes" (list (dict "name" "kubernetes" "projected" (dict "sources" (list $token $ca)))) }}
{{- $_ := set $ctx "mounts" (list (dict "name" "kubernetes" "mountPath" "/etc/vt/kubernetes" "readOnly" true)) }}
{{- end }}
{{- if not $values.bootstrapExpect }}
---
# Not in the pod template, where a new replica count would restart all pods.
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "vt.metadata" $ctx | nindent 2 }}
data:
  {{- /* A majority, so that two clusters cannot form. */}}
  {{- $replicas := int $values.replicaCount }}
  bootstrapExpect: {{ max (min 3 $replicas) (add1 (div $replicas 2)) | quote }}
{{- end }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "vt.metadata" (merge (dict "labels" $values.extraLabels "annotations" $values.annotations) $ctx) | nindent 2 }}
spec:
  replicas: {{ $values.replicaCount }}
  serviceName: {{ include "vt.component" $ctx }}
  # Start all pods at once: the nodes of a new cluster wait for each other.
  podManagementPolicy: Parallel
  updateStrategy: {type: RollingUpdate}
  minReadySeconds: {{ $values.minReadySeconds }}
  selector:
    matchLabels:
      {{- include "vt.selector" $ctx | nindent 6 }}
  template:
    metadata:
      {{- include "vt.podMetadata" (merge (dict "annotations" (dict "cluster-autoscaler.kubernetes.io/safe-to-evict" "false")) $ctx) | nindent 6 }}
    spec:
      {{- include "vt.pod" (merge (dict "grace" (include "vt.storage.grace" .) "spread" (include "vt.storage.spread" $ctx | fromYamlArray)) $ctx) | nindent 6 }}
      containers:
        - name: vtstorage
          command: {{ default (list "/usr/local/bin/vtstorage") $values.command | toJson }}
          args:
            {{- include "vt.args" (merge (dict "flags" (include "vt.storage.flags" $ctx | fromJson)) $ctx) | trim | nindent 12 }}
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            {{- if not $values.bootstrapExpect }}
            - name: BOOTSTRAP_EXPECT
              valueFrom: {configMapKeyRef: {name: {{ include "vt.component" $ctx }}, key: bootstrapExpect}}
            {{- end }}
            {{- with $values.zoneLabel }}
            - name: ZONE
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['{{ . }}']"}}
            {{- end }}
            {{- $isSet := or (kindIs "bool" .Values.cluster.secretOptional) (contains "secretoptional" (toJson $values.env | lower)) }}
            {{- if and (include "vt.cluster.isCreatedByJob" .) (not $isSet) }}
            - name: VT_cluster_secretOptional
              valueFrom: {secretKeyRef: {name: {{ include "vt.cluster.secretName" . }}, key: {{ include "vt.cluster.optionalKey" . }}, optional: true}}
            {{- end }}
            {{- include "vt.env" $ctx | nindent 12 }}
          ports:
            - {name: http, containerPort: {{ include "vt.port" $ctx }}}
          {{- include "vt.container" (merge (dict "lifecycle" (include "vt.storage.lifecycle" . | fromYaml)) $ctx) | nindent 10 }}
        {{- with $values.extraContainers }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  {{- with include "vt.volumeClaims" $ctx }}
  volumeClaimTemplates:
    {{- trim . | nindent 4 }}
  {{- end }}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "vt.metadata" (merge (dict "labels" $values.service.labels "annotations" $values.service.annotations) $ctx) | nindent 2 }}
spec:
  clusterIP: None
  # Nodes must find each other even while they are not ready.
  publishNotReadyAddresses: true
  {{- range $field := list "ipFamilies" "ipFamilyPolicy" "trafficDistribution" }}
  {{- with get $values.service $field }}
  {{ $field }}: {{ toJson . }}
  {{- end }}
  {{- end }}
  selector:
    {{- include "vt.selector" $ctx | nindent 4 }}
  ports:
    {{- /* The port also serves gRPC. By its name alone, a service mesh would convert that to HTTP/1.1. */}}
    - {name: http, port: {{ include "vt.port" $ctx }}, targetPort: http, appProtocol: {{ default "tcp" $values.service.appProtocol }}}
    {{- with $values.service.extraPorts }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
{{- if include "vt.storage.hasRbac" . }}
---
# Lets a terminating pod check whether it must drain its node: see files/leave.sh.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  {{- include "vt.metadata" $ctx | nindent 2 }}
rules:
  - {apiGroups: [apps], resources: [statefulsets], resourceNames: [{{ include "vt.component" $ctx }}], verbs: [get]}
  - {apiGroups: [""], resources: [namespaces], resourceNames: [{{ quote .Release.Namespace }}], verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  {{- include "vt.metadata" $ctx | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ include "vt.component" $ctx }}}
subjects:
  - {kind: ServiceAccount, name: {{ include "vt.serviceAccount" . }}, namespace: {{ .Release.Namespace }}}
{{- end }}
{{- end }}
