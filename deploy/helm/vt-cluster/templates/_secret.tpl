{{/* The cluster secret, by which nodes authenticate each other. It is created once and never changed, which requires cluster access.
`helm template` and Argo CD have none and would generate a new secret each time, so there a Job creates it (files/secret.sh). */}}

{{- define "vt.cluster.ownSecret" -}}
{{- printf "%s-cluster" (include "vt.fullname" .) -}}
{{- end -}}

{{/* The Secret's name, or empty if there is none. None is generated if the components are in different releases, because the others
would not know it, or if it needs a Job and `rbac.create` is false. The result is cached in the root context, which all templates
share. */}}
{{- define "vt.cluster.secretName" -}}
{{- if not (hasKey . "vtClusterSecret") -}}
{{- $name := .Values.cluster.secretName -}}
{{- if and (not $name) (or (include "vt.canLookup" .) (include "vt.storage.hasRbac" .)) -}}
{{- $hasAllComponents := and .Values.vtinsert.enabled .Values.vtstorage.enabled .Values.vtselect.enabled -}}
{{- $own := include "vt.cluster.ownSecret" . -}}
{{- if or $hasAllComponents (lookup "v1" "Secret" .Release.Namespace $own) }}{{ $name = $own }}{{ end -}}
{{- end -}}
{{- $_ := set . "vtClusterSecret" $name -}}
{{- end -}}
{{- .vtClusterSecret -}}
{{- end -}}

{{/* True if a Job creates the Secret. */}}
{{- define "vt.cluster.isCreatedByJob" -}}
{{- if and (not .Values.cluster.secretName) (include "vt.cluster.secretName" .) (not (include "vt.canLookup" .)) }}true{{ end -}}
{{- end -}}

{{/* The key that the Job adds to the Secret of a cluster that ran without one. If it is set, storage nodes accept calls without the
secret. The next chart version looks for another key, and by then all nodes have the secret. */}}
{{- define "vt.cluster.optionalKey" -}}
{{- printf "optional-%s" (include "vt.chartVersion" .) -}}
{{- end -}}

{{/* True if storage nodes accept calls without the secret. That is needed in the upgrade that introduces it, because the old pods have
none. The next upgrade enforces it if all pods were replaced. Also takes "live", the running StatefulSet. */}}
{{- define "vt.cluster.secretOptional" -}}
{{- $given := .root.Values.cluster.secretOptional -}}
{{- if kindIs "bool" $given -}}
{{- if $given }}true{{ end -}}
{{- else if and .live (include "vt.cluster.secretName" .root) -}}
{{- $flags := include "vt.liveFlags" .live -}}
{{- $hasOldPods := not (contains "--cluster.secretFile=" $flags) -}}
{{- if contains "--cluster.secretOptional=true" $flags -}}
{{- $hasOldPods = not (include "vt.allPodsHaveSecret" .live) -}}
{{- range $name := list "vtinsert" "vtselect" -}}
{{- with lookup "apps/v1" "Deployment" $.root.Release.Namespace (include "vt.component" (dict "root" $.root "name" $name)) -}}
{{- if not (include "vt.allPodsHaveSecret" .) }}{{ $hasOldPods = true }}{{ end -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- if $hasOldPods }}true{{ end -}}
{{- end -}}
{{- end -}}

{{/* True if all pods of a running workload were started with the secret. */}}
{{- define "vt.allPodsHaveSecret" -}}
{{- $status := default (dict) .status -}}
{{- $isNew := and (eq (int64 $status.observedGeneration) (int64 .metadata.generation)) (eq (int $status.updatedReplicas) (int $status.replicas)) -}}
{{- if and $isNew (contains "--cluster.secretFile=" (include "vt.liveFlags" .)) -}}
true
{{- end -}}
{{- end -}}

{{/* The secrets in a Secret, which has one per line, as a JSON list. Takes "root" and "name". */}}
{{- define "vt.cluster.secrets" -}}
{{- $content := lookup "v1" "Secret" .root.Release.Namespace .name | dig "data" "secret" "" | b64dec | trim -}}
{{- ternary (list) (regexSplit `\s*\n\s*` $content -1) (empty $content) | toJson -}}
{{- end -}}

{{/* True if the running storage nodes and the new ones would reject each other's secrets. A node sends its first secret and accepts
all of them. A Secret that does not exist yet cannot be checked. */}}
{{- define "vt.cluster.changesSecret" -}}
{{- $live := include "vt.live" (dict "root" . "name" "vtstorage") | fromYaml -}}
{{- $name := include "vt.cluster.secretName" . -}}
{{- range dig "spec" "template" "spec" "volumes" (list) $live -}}
{{- if and $live.spec.replicas (eq .name "cluster-secret") (ne .secret.secretName $name) -}}
{{- $running := include "vt.cluster.secrets" (dict "root" $ "name" .secret.secretName) | fromJsonArray -}}
{{- $next := list -}}
{{- if $name }}{{ $next = include "vt.cluster.secrets" (dict "root" $ "name" $name) | fromJsonArray }}{{ end -}}
{{- $isKnown := and $running (or $next (not $.Values.cluster.secretName)) -}}
{{- if and $isKnown (not (and $next (has (first $running) $next) (has (first $next) $running))) }}true{{ end -}}
{{- end -}}
{{- end -}}
{{- end -}}
