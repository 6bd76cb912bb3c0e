{{/* The service account of all pods, the configuration files given in the values, the query token, and extraObjects. */}}
{{- define "vt.extras" -}}
{{- if .Values.serviceAccount.create }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- $metadata := include "vt.metadata" (dict "root" . "name" "account" "labels" .Values.serviceAccount.extraLabels "annotations" .Values.serviceAccount.annotations) | fromYaml }}
  {{- toYaml (set $metadata "name" (include "vt.serviceAccount" .)) | nindent 2 }}
automountServiceAccountToken: {{ .Values.serviceAccount.automountToken }}
{{- end }}
{{- range $name, $file := include "vt.allFiles" . | fromJson }}
{{- with $file.text }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "vt.metadata" (dict "root" $ "name" $name) | nindent 2 }}
data:
  {{ $name }}.toml: {{ quote . }}
{{- end }}
{{- end }}
{{- if include "vt.users.areInValues" . }}
---
apiVersion: v1
kind: Secret
metadata:
  {{- include "vt.metadata" (dict "root" . "name" "users") | nindent 2 }}
data:
  {{- range $key, $text := include "vt.users.files" . | fromJson }}
  {{ $key }}: {{ b64enc $text }}
  {{- end }}
{{- end }}
{{- include "vt.query.secret" . }}
{{- range .Values.extraObjects }}
---
{{ tpl (ternary . (toYaml .) (kindIs "string" .)) $ }}
{{- end }}
{{- end -}}
