{{/* The pods of `helm test`. Each sends one request that changes nothing. */}}

{{/* A pod that requests "path" from a component at "addr". */}}
{{- define "vt.test.pod" -}}
{{- $access := include "vt.vtctl.access" . | fromJson -}}
{{- $annotations := dict "helm.sh/hook" "test" "helm.sh/hook-delete-policy" "before-hook-creation" -}}
{{- $annotations = merge $annotations (default (dict) .root.Values.jobs.podAnnotations) -}}
apiVersion: v1
kind: Pod
metadata:
  {{- /* Not the labels of the component: its service must not select this pod. */}}
  {{- $metadata := include "vt.metadata" (dict "root" .root "name" "hook" "labels" .root.Values.jobs.podLabels "annotations" $annotations) | fromYaml }}
  {{- toYaml (set $metadata "name" (printf "%s-test" (include "vt.component" .))) | nindent 2 }}
spec:
  {{- include "vt.vtctl.pod" (merge (dict "root" .root "name" .name "arguments" (concat (list "get" .path) $access.flags)) $access) | nindent 2 }}
{{- end -}}

{{/* The test of a component that clients call, unless its network "policy" may keep the pod out. Without users, a component that
serves queries must run one. */}}
{{- define "vt.test.service" -}}
{{- if and (include "vt.hasService" .) (not (include "vt.isRestrictive" .policy)) }}
{{- $canQuery := and (ne .name "vtinsert") (not (include "vt.users.secretName" .root)) }}
{{- $path := ternary "/select/jaeger/api/services" "/-/ready" $canQuery }}
---
{{ include "vt.test.pod" (dict "root" .root "name" .name "addr" (include "vt.serviceAddr" .) "path" $path) }}
{{- end }}
{{- end -}}
