{{/* The archive: a vtsingle with a long retention, as the component `archive`. It always requires credentials. */}}

{{/* The Secret with its tokens. Empty without an archive. */}}
{{- define "vt.archive.secretName" -}}
{{- if .Values.archive.enabled -}}
{{- default (include "vt.component" (dict "root" . "name" "archive")) .Values.archive.secretName -}}
{{- end -}}
{{- end -}}

{{/* True if a Job creates that Secret. Without cluster access, Helm would generate new tokens each time. */}}
{{- define "vt.archive.needsSecretJob" -}}
{{- if and .Values.archive.enabled (not .Values.archive.secretName) (not (include "vt.canLookup" .)) }}true{{ end -}}
{{- end -}}

{{/* Takes the archive's context. */}}
{{- define "vt.archive.secret" -}}
{{- if not .root.Values.archive.secretName }}
{{- include "vt.tokenSecret" (merge (dict "podOf" .name "keys" (list "token" "live-token") "value" "archive.secretName") .) }}
{{- end }}
{{- end -}}

{{/* The users file, without the users of the two tokens, which files/archive-users.sh adds. */}}
{{- define "vt.archive.users" -}}
{{- $file := dict "open" (ternary (list "health" "metrics") (list "health") (ne "false" (toString .Values.auth.openMetrics))) -}}
{{- with default .Values.auth.users .Values.archive.users }}{{ $_ := set $file "user" . }}{{ end -}}
{{- toToml $file -}}
{{- end -}}

{{/* All objects of the archive. Takes "root", the names of the "storage" and the "select" component, and the latter's network
"policy". */}}
{{- define "vt.archive" -}}
{{- if .root.Values.archive.enabled }}
{{- $storage := get .root.Values .storage }}
{{- $values := deepCopy .root.Values.archive }}
{{- range $key, $value := pick $storage "image" "imagePullSecrets" "podSecurityContext" "securityContext" "nodeSelector" "tolerations" "priorityClassName" "runtimeClassName" "serviceMonitor" }}
{{- $_ := set $values $key $value }}
{{- end }}
{{- $_ := set $values "vmServiceScrape" (omit $storage.vmServiceScrape "spec") }}
{{- $_ := set $values "probe" (dict "readiness" (dict "httpGet" (dict) "periodSeconds" 5 "timeoutSeconds" 5)) }}
{{- $_ := merge $values.persistentVolume (dict "enabled" true "mountPath" "/storage") (pick $storage.persistentVolume "storageClassName" "accessModes") }}
{{- /* A copy, because other templates validate the values and would reject the added keys. */}}
{{- $root := set (omit .root "Values") "Values" (set (omit .root.Values "archive") "archive" $values) }}
{{- $ctx := dict "root" $root "name" "archive" }}
{{- include "vt.archive.secret" $ctx }}
---
apiVersion: v1
kind: Secret
metadata:
  {{- include "vt.metadata" (merge (dict "suffix" "-users") $ctx) | nindent 2 }}
data:
  users.toml: {{ include "vt.archive.users" $root | b64enc }}
---
{{ include "vt.archive.statefulSet" $ctx }}
---
{{ include "vt.service" $ctx }}
{{- include "vt.credentials.secret" $ctx }}
{{- include "vt.scrapes" $ctx }}
{{- if .policy.enabled }}
{{- $policy := omit .policy "egress" }}
{{- $callers := dict }}
{{- if include "vt.isRestrictive" .policy }}
{{- $callers = include "vt.selector" (dict "root" $root "name" .select) | fromYaml }}
{{- end }}
---
{{ include "vt.networkPolicy" (merge (dict "policy" $policy "callers" $callers) $ctx) }}
{{- end }}
{{- end }}
{{- end -}}

{{/* Kubernetes keeps the claims of a StatefulSet, so the volume outlives the release. Takes the archive's context. */}}
{{- define "vt.archive.statefulSet" -}}
{{- $values := .root.Values.archive }}
{{- $ctx := dict "root" .root "name" .name "grace" 60 "live" (lookup "apps/v1" "StatefulSet" .root.Release.Namespace (include "vt.component" .)) }}
{{- $usersVolume := dict "name" "users" "secret" (dict "secretName" (printf "%s-users" (include "vt.component" .))) }}
{{- $_ := set $ctx "volumes" (list $usersVolume) }}
{{- $_ := set $ctx "mounts" (list (dict "name" "users" "mountPath" "/etc/vt/users" "readOnly" true)) }}
{{- $flags := include "vt.secretFlags" . | fromJson }}
{{- $_ := set $flags "auth.config" "/dev/shm/auth.toml" }}
{{- $_ := set $flags "httpListenAddr" (printf ":%s" (include "vt.port" .)) }}
{{- $_ := set $flags "otlpGRPCListenAddr" "" }}
{{- $_ := set $flags "retentionPeriod" (required "archive.retentionPeriod must be set" $values.retentionPeriod) }}
{{- $_ := set $flags "storageDataPath" $values.persistentVolume.mountPath }}
{{- /* The volumes of the storage pods, which may hold an audit file, are not mounted here. */}}
{{- if .root.Values.audit.log }}{{ $_ := set $flags "audit.log" "stdout" }}{{ end }}
{{- $checksum := dict "checksum/users" (include "vt.archive.users" .root | sha256sum | trunc 8) -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "vt.metadata" . | nindent 2 }}
spec:
  replicas: 1
  serviceName: {{ include "vt.component" . }}
  selector:
    matchLabels:
      {{- include "vt.selector" . | nindent 6 }}
  template:
    metadata:
      {{- include "vt.podMetadata" (merge (dict "annotations" $checksum) .) | nindent 6 }}
    spec:
      {{- include "vt.pod" $ctx | nindent 6 }}
      containers:
        - name: vtsingle
          command:
            - /bin/bash
            - -euo
            - pipefail
            - -c
            - |
              {{- .root.Files.Get "files/archive-users.sh" | trim | nindent 14 }}
            - archive-users.sh
            - /usr/local/bin/vtsingle
          args:
            {{- include "vt.args" (merge (dict "flags" $flags) .) | trim | nindent 12 }}
          env:
            {{- include "vt.env" . | nindent 12 }}
          ports:
            - {name: http, containerPort: {{ include "vt.port" . }}}
          {{- include "vt.container" $ctx | nindent 10 }}
  {{- with include "vt.volumeClaims" $ctx }}
  volumeClaimTemplates:
    {{- trim . | nindent 4 }}
  {{- end }}
{{- end -}}
