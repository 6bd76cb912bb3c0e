{{- /* Drains storage nodes before their pods are removed. Surplus pods also drain themselves, but this Job runs before anything else
changes, and if it fails, nothing changes.

An upgrade runs it only if Helm sees surplus nodes, or the Job of an upgrade that has failed, so that other upgrades do not wait for it. A
rollback always runs it, because the number of pods at that time is unknown. So does an upgrade without cluster access. The script then finds
the surplus nodes itself. */}}
{{- include "vt.init" . }}
{{- $values := .Values.vtstorage }}
{{- $ctx := dict "root" $ "name" "vtstorage" }}
{{- $live := include "vt.live" $ctx | fromYaml }}
{{- $before := int (default (dig "spec" "replicas" 0 $live) $values.previousReplicaCount) }}
{{- $hasEarlierJob := not (empty (lookup "batch/v1" "Job" .Release.Namespace (printf "%s-drain" (include "vt.component" $ctx)))) }}
{{- $isNeeded := or $hasEarlierJob (not (include "vt.canLookup" .)) (gt $before (int $values.replicaCount)) }}
{{- /* Helm reports a conflict only after the Job, which would leave drained nodes running. If the upgrade is forced instead, the pods
drain themselves. */}}
{{- $podsDrainThemselves := has "leave.sh" (include "vt.liveContainer" $live | fromYaml | dig "lifecycle" "preStop" "exec" "command" (list)) }}
{{- if and $podsDrainThemselves (include "vt.storage.hasRbac" .) (include "vt.storage.hasScaleConflict" (merge (dict "live" $live) $ctx)) }}
{{- $isNeeded = false }}
{{- end }}
{{- if $values.enabled }}
{{- $access := include "vt.vtctl.access" $ctx | fromJson }}
{{- $arguments := list (include "vt.component" $ctx) (include "vt.storage.addr" .) (toString $values.replicaCount) (toString $before) (include "vt.storage.hasRbac" .) }}
{{- $job := dict "root" $ "name" "vtstorage" "script" "drain.sh" "mounts" $access.mounts "volumes" $access.volumes }}
{{- $_ := set $job "arguments" (concat $arguments (include "vt.storage.vtctlFlags" . | fromJsonArray)) }}
{{- $_ := set $job "seconds" $values.drainTimeoutSeconds }}
{{- /* Use the running image, because the new one may be misspelled. Without cluster access that is not possible, so the Job gets a
shorter deadline. */}}
{{- $running := include "vt.liveContainer" $live | fromYaml }}
{{- if and $isNeeded $running }}
{{- $_ := set $job "image" $running.image }}
{{- $_ := set $job "pull" (ternary "Never" "IfNotPresent" (eq $running.imagePullPolicy "Never")) }}
{{- end }}
{{- if not (include "vt.canLookup" .) }}
{{- $_ := set $job "seconds" (min 3600 (int $values.drainTimeoutSeconds)) }}
{{- end }}
apiVersion: batch/v1
kind: Job
metadata:
  {{- $annotations := dict "helm.sh/hook" (ternary "pre-upgrade,pre-rollback" "pre-rollback" $isNeeded) }}
  {{- $_ := set $annotations "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" }}
  {{- $_ := set $annotations "helm.sh/hook-output-log-policy" "hook-failed" }}
  {{- $argo := dict "argocd.argoproj.io/hook" "PreSync" "argocd.argoproj.io/hook-delete-policy" "BeforeHookCreation,HookSucceeded" }}
  {{- include "vt.metadata" (merge (dict "suffix" "-drain" "annotations" (merge $annotations $argo)) $ctx) | nindent 2 }}
spec:
  {{- include "vt.job" $job | nindent 2 }}
{{- end }}
