{{- /* Empties storage nodes before their pods are taken away. Pods that are too many do so themselves, too; but here it happens before anything else
changes, and where it cannot be done, nothing does.

An upgrade runs it only where Helm sees that nodes are too many, so that none waits for it in vain. A rollback does in any case, as nobody knows now how
many pods will run then, and so does who cannot look: the script finds out by itself. */}}
{{- include "vt.begin" . }}
{{- $values := .Values.vtstorage }}
{{- $at := dict "root" $ "name" "vtstorage" }}
{{- $live := include "vt.live" $at | fromYaml }}
{{- $before := int (default (dig "spec" "replicas" 0 $live) $values.previousReplicaCount) }}
{{- $isNeeded := or (not (include "vt.canSee" .)) (gt $before (int $values.replicaCount)) }}
{{- if $values.enabled }}
{{- $mounts := list }}
{{- $volumes := list }}
{{- range $folder, $secret := pick (include "vt.secrets" $at | fromJson) "tls" (ternary "operator" "cluster" (ne "" (include "vt.users.secretName" .))) }}
{{- $mounts = append $mounts (dict "name" $folder "mountPath" (printf "/etc/vt/%s" $folder) "readOnly" true) }}
{{- $volumes = append $volumes (dict "name" $folder "secret" (dict "secretName" $secret "optional" true)) }}
{{- end }}
{{- if include "vt.storage.hasOwnTls" . }}
{{- $mounts = concat $mounts (default (list) $values.extraVolumeMounts) }}
{{- $volumes = concat $volumes (default (list) $values.extraVolumes) }}
{{- end }}
{{- $arguments := list (include "vt.component" $at) (include "vt.storage.addr" .) (toString $values.replicaCount) (toString $before) (include "vt.storage.mayAsk" .) }}
{{- $job := dict "root" $ "file" "drain.sh" "mounts" $mounts "volumes" $volumes }}
{{- $_ := set $job "arguments" (concat $arguments (include "vt.storage.vtctlFlags" . | fromJsonArray)) }}
{{- $_ := set $job "seconds" $values.drainTimeoutSeconds }}
{{- /* The image that runs is there, while the new one may be misspelt. Where nobody sees what runs, the Job has to end soon for that. */}}
{{- $running := include "vt.liveContainer" $live | fromYaml }}
{{- if and $isNeeded $running }}
{{- $_ := set $job "image" $running.image }}
{{- $_ := set $job "pull" (ternary "Never" "IfNotPresent" (eq $running.imagePullPolicy "Never")) }}
{{- end }}
{{- if not (include "vt.canSee" .) }}
{{- $_ := set $job "seconds" (min 3600 (int $values.drainTimeoutSeconds)) }}
{{- end }}
apiVersion: batch/v1
kind: Job
metadata:
  {{- $annotations := dict "helm.sh/hook" (ternary "pre-upgrade,pre-rollback" "pre-rollback" $isNeeded) }}
  {{- $_ := set $annotations "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" }}
  {{- $_ := set $annotations "helm.sh/hook-output-log-policy" "hook-failed" }}
  {{- $argo := dict "argocd.argoproj.io/hook" "PreSync" "argocd.argoproj.io/hook-delete-policy" "BeforeHookCreation,HookSucceeded" }}
  {{- include "vt.metadata" (merge (dict "suffix" "-drain" "annotations" (merge $annotations $argo)) $at) | nindent 2 }}
spec:
  {{- include "vt.job" $job | nindent 2 }}
{{- end }}
