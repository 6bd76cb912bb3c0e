{{/* Jobs that run one of the chart's scripts with vtctl before a release is changed. */}}

{{/* The spec of a Job. Takes the arguments of vt.vtctl.pod, and the deadline in "seconds". */}}
{{- define "vt.job" -}}
backoffLimit: 3
activeDeadlineSeconds: {{ int .seconds }}
# Nothing else deletes the Job after `kubectl apply`, which cannot update an existing Job.
ttlSecondsAfterFinished: 600
# The script exits with 3 if a retry would not help.
podFailurePolicy:
  rules:
    - action: FailJob
      onExitCodes: {containerName: vtctl, operator: In, values: [3]}
template:
  metadata:
    {{- /* Not the labels of storage pods: services must not select this pod. */}}
    {{- include "vt.vtctl.podMetadata" (dict "root" .root "name" "hook") | nindent 4 }}
  spec:
    {{- include "vt.vtctl.pod" . | nindent 4 }}
{{- end -}}

{{/* True if Helm can look up objects in the cluster. Every namespace has this service account, and the `default` namespace exists even
if the release's does not yet. */}}
{{- define "vt.canLookup" -}}
{{- if or (lookup "v1" "ServiceAccount" .Release.Namespace "default") (lookup "v1" "Namespace" "" "default") -}}
true
{{- end -}}
{{- end -}}

{{/* A Job whose "script" creates the Secret of the component "name", if Helm has no cluster access. "podOf" is the component whose image
it runs. "arguments" and "rules" are added to those of the script and its Role. */}}
{{- define "vt.secretJob" -}}
{{- $ctx := pick . "root" "name" }}
{{- $name := include "vt.component" . }}
{{- /* No Helm hooks: Helm creates the Secret itself, and `helm template --no-hooks` must include the Job. */}}
{{- $argo := dict "argocd.argoproj.io/hook" "PreSync" "argocd.argoproj.io/hook-delete-policy" "BeforeHookCreation,HookSucceeded" }}
{{- $_ := set $ctx "annotations" (merge (dict "argocd.argoproj.io/sync-wave" "-1") $argo) }}
{{- $_ := set $ctx "suffix" "-secret" }}
{{- $account := printf "%s-secret" (include "vt.component" $ctx) }}
{{- /* Helm's ownership metadata lets Helm adopt the release later. With the release's labels, Argo CD would prune the Secret. */}}
{{- $kept := dict "helm.sh/resource-policy" "keep" "argocd.argoproj.io/sync-options" "Prune=false" }}
{{- $owner := dict "meta.helm.sh/release-name" .root.Release.Name "meta.helm.sh/release-namespace" .root.Release.Namespace }}
{{- $metadata := dict "name" $name "labels" (dict "app.kubernetes.io/managed-by" "Helm") "annotations" (merge $kept $owner) }}
{{- $arguments := list (printf "/api/v1/namespaces/%s/secrets" .root.Release.Namespace) $name (toJson $metadata) }}
{{- $arguments = concat $arguments (default (list) .arguments) }}
{{- $spec := include "vt.job" (dict "root" .root "name" .podOf "script" .script "arguments" $arguments "account" $account "seconds" 300) -}}
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "vt.metadata" $ctx | nindent 2 }}
automountServiceAccountToken: false
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  {{- include "vt.metadata" $ctx | nindent 2 }}
rules:
  # Kubernetes cannot restrict `create` to a name.
  - {apiGroups: [""], resources: [secrets], verbs: [create]}
  {{- range .rules }}
  - {{ . }}
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  {{- include "vt.metadata" $ctx | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $account }}}
subjects:
  - {kind: ServiceAccount, name: {{ $account }}, namespace: {{ .root.Release.Namespace }}}
---
apiVersion: batch/v1
kind: Job
metadata:
  {{- /* `kubectl apply` cannot update a Job, so a changed Job gets a new name. */}}
  {{- /* That name becomes a label value, which has at most 63 characters. */}}
  {{- $format := ternary "-secret-%s" "-%s" (le (len $name) 47) }}
  {{- include "vt.metadata" (merge (dict "suffix" (printf $format (sha256sum $spec | trunc 8))) $ctx) | nindent 2 }}
spec:
  {{- $spec | nindent 2 }}
{{- end -}}

{{/* The Secret of the component "name", with a random token under each of the "keys", or else the Job that creates it. Existing tokens
are kept. "value" names the chart value for a Secret of the user's. */}}
{{- define "vt.tokenSecret" -}}
{{- $ctx := pick . "root" "name" }}
---
{{- if include "vt.canLookup" .root }}
{{- $data := lookup "v1" "Secret" .root.Release.Namespace (include "vt.component" $ctx) | dig "data" (dict) }}
{{- range .keys }}{{ $data = merge $data (dict . (randAlphaNum 48 | b64enc)) }}{{ end }}
apiVersion: v1
kind: Secret
metadata:
  {{- include "vt.metadata" (merge (dict "annotations" (dict "helm.sh/resource-policy" "keep")) $ctx) | nindent 2 }}
data:
  {{- toYaml $data | nindent 2 }}
{{- else }}
{{ include "vt.secretJob" (merge (dict "podOf" .podOf "script" "tokens.sh" "arguments" (prepend .keys .value)) $ctx) }}
{{- end }}
{{- end -}}
