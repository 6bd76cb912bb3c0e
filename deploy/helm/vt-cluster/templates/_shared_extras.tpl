{{- /* A copy of deploy/helm/shared/_extras.tpl, by document.py: to be changed there. */}}
{{/* The service account of all pods, the rules for masking, and the objects that the values add */}}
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
{{- with .Values.mask.rules }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "vt.metadata" (dict "root" $ "name" "mask") | nindent 2 }}
data:
  mask.toml: {{ quote . }}
{{- end }}
{{- range .Values.extraObjects }}
---
{{ tpl (ternary . (toYaml .) (kindIs "string" .)) $ }}
{{- end }}
{{- end -}}
