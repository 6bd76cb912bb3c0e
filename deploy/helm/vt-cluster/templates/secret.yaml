{{- include "vt.init" . }}
{{- $name := include "vt.cluster.ownSecret" . }}
{{- $ctx := dict "root" $ "name" "cluster" }}
{{- if include "vt.cluster.isCreatedByJob" . }}
{{- $storage := include "vt.component" (dict "root" $ "name" "vtstorage") }}
{{- $path := printf "/apis/apps/v1/namespaces/%s/statefulsets/%s" .Release.Namespace $storage }}
{{- $job := dict "podOf" "vtstorage" "script" "secret.sh" "arguments" (list $path (include "vt.cluster.optionalKey" .)) }}
{{- $readSecret := printf `{apiGroups: [""], resources: [secrets], resourceNames: [%s], verbs: [get]}` $name }}
{{- $readStorage := printf "{apiGroups: [apps], resources: [statefulsets], resourceNames: [%s], verbs: [get]}" $storage }}
{{ include "vt.secretJob" (merge (dict "rules" (list $readSecret $readStorage)) $job $ctx) }}
{{- else if and (not .Values.cluster.secretName) (include "vt.cluster.secretName" .) }}
{{- $existing := lookup "v1" "Secret" .Release.Namespace $name }}
apiVersion: v1
kind: Secret
metadata:
  {{- $metadata := include "vt.metadata" (merge (dict "annotations" (dict "helm.sh/resource-policy" "keep")) $ctx) | fromYaml }}
  {{- toYaml (set $metadata "name" $name) | nindent 2 }}
data:
  {{- toYaml (merge (dict) (default (dict) $existing.data) (dict "secret" (randAlphaNum 48 | b64enc))) | nindent 2 }}
{{- end }}
