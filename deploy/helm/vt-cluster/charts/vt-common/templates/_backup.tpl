{{/* Scheduled backups and restores. Each template takes "root" and the "name" of the component that stores spans. */}}

{{/* True if a CronJob creates backups. */}}
{{- define "vt.backup.isScheduled" -}}
{{- $backup := .root.Values.backup -}}
{{- if and $backup.url $backup.schedule (dig "enabled" true (get .root.Values .name)) }}true{{ end -}}
{{- end -}}

{{/* The component's flags for backups and restores, as JSON. */}}
{{- define "vt.backup.flags" -}}
{{- $backup := .root.Values.backup -}}
{{- $flags := dict -}}
{{- range $name, $value := pick $backup "url" "endpoint" "region" -}}
{{- with $value }}{{ $_ := set $flags (printf "backup.%s" $name) . }}{{ end -}}
{{- end -}}
{{- if $backup.secretName }}{{ $_ := set $flags "backup.secretsDir" "/etc/vt/backup" }}{{ end -}}
{{- if $backup.restoreFrom -}}
{{- $_ := set $flags "storage.restoreFrom" $backup.restoreFrom -}}
{{- if $backup.restoreSkipDamaged }}{{ $_ := set $flags "storage.restoreSkipDamaged" "true" }}{{ end -}}
{{- if eq .name "vtstorage" }}{{ $_ := set $flags "storage.restoreNode" "$(POD_NAME)" }}{{ end -}}
{{- end -}}
{{- toJson $flags -}}
{{- end -}}

{{/* The CronJob, which calls the node at "addr". The nodes upload their own data, so it gets no credentials for the location. */}}
{{- define "vt.backup.cronJob" -}}
{{- if include "vt.backup.isScheduled" . }}
{{- $backup := .root.Values.backup }}
{{- $own := dict "root" .root "name" "backup" }}
{{- /* A single node has no cluster secret, so without users the Job needs a copy of its admin token. */}}
{{- $access := include "vt.vtctl.access" (merge (dict "needsToken" (eq .name "server")) .) | fromJson }}
{{- $arguments := list "backup" "create" }}
{{- with $backup.keepLast }}{{ $arguments = append $arguments (printf "--keep-last=%d" (int .)) }}{{ end }}
{{- with $backup.keepWithin }}{{ $arguments = append $arguments (printf "--keep-within=%s" .) }}{{ end }}
{{- $pod := merge (dict "root" .root "name" .name "arguments" (concat $arguments $access.flags)) $access }}
---
apiVersion: batch/v1
kind: CronJob
metadata:
  {{- include "vt.metadata" $own | nindent 2 }}
spec:
  schedule: {{ quote $backup.schedule }}
  {{- with $backup.timeZone }}
  timeZone: {{ quote . }}
  {{- end }}
  concurrencyPolicy: Forbid
  jobTemplate:
    metadata:
      labels:
        {{- include "vt.labels" $own | nindent 8 }}
    spec:
      # About ten minutes of retries, which outlast the restart of a storage pod.
      backoffLimit: 6
      # A pod that cannot start would otherwise block all later backups.
      activeDeadlineSeconds: {{ int $backup.timeoutSeconds }}
      template:
        metadata:
          {{- include "vt.vtctl.podMetadata" $own | nindent 10 }}
        spec:
          {{- include "vt.vtctl.pod" $pod | nindent 10 }}
{{- end }}
{{- end -}}

{{/* Errors in the backup values, as a JSON list. */}}
{{- define "vt.backup.errors" -}}
{{- $backup := .root.Values.backup -}}
{{- $errors := list -}}
{{- range $name, $value := pick $backup "endpoint" "region" "secretName" -}}
{{- if and $value (not (or $backup.url $backup.restoreFrom)) -}}
{{- $errors = append $errors (printf "backup.%s has no effect without backup.url or backup.restoreFrom" $name) -}}
{{- end -}}
{{- end -}}
{{- if and $backup.url (not $backup.schedule) (or $backup.keepLast $backup.keepWithin) -}}
{{- $errors = append $errors "backup.keepLast and backup.keepWithin have no effect without backup.schedule" -}}
{{- end -}}
{{- $defaults := (.root.Files.Get "files/values.json" | fromJson).defaults.backup -}}
{{- range $name, $value := pick $backup "schedule" "timeZone" "keepLast" "keepWithin" -}}
{{- /* A restore test unsets only the URL, and keeps the other values of the original. */ -}}
{{- if and $value (ne (toString $value) (toString (get $defaults $name))) (not (or $backup.url $backup.restoreFrom)) -}}
{{- $errors = append $errors (printf "backup.%s has no effect without backup.url" $name) -}}
{{- end -}}
{{- end -}}
{{- if and $backup.restoreSkipDamaged (not $backup.restoreFrom) -}}
{{- $errors = append $errors "backup.restoreSkipDamaged has no effect without backup.restoreFrom" -}}
{{- end -}}
{{- if and $backup.restoreFrom (eq (trimSuffix "/" $backup.restoreFrom) (trimSuffix "/" (default "" $backup.url))) -}}
{{- $errors = append $errors "backup.restoreFrom names no backup: append /NAME or /latest to the location" -}}
{{- end -}}
{{- $secrets := include "vt.secrets" (merge (dict "needsToken" (eq .name "server")) .) | fromJson -}}
{{- if and (include "vt.backup.isScheduled" .) (not (or $secrets.operator $secrets.cluster)) -}}
{{- $remedy := ternary "auth.operatorSecretName" "cluster.secretName" (eq .name "server") -}}
{{- $errors = append $errors (printf "scheduled backups need credentials for vtctl: set %s (docs/operate/kubernetes.md#back-up)" $remedy) -}}
{{- end -}}
{{- toJson $errors -}}
{{- end -}}

{{- define "vt.notes.backup" -}}
{{- if include "vt.backup.isScheduled" . }}

To test the scheduled backup now, run
  kubectl -n {{ .root.Release.Namespace }} create job first-backup --from=cronjob/{{ include "vt.component" (dict "root" .root "name" "backup") }}
{{- end }}
{{- with .root.Values.backup.restoreFrom }}

Pods with empty volumes restore {{ . }}. Pods with data ignore it.
To replace the original, run `vtctl take-over` in a storage pod. Do not run it in a restore test.
{{- if eq $.name "server" }}
WARNING: while backup.restoreFrom is set, a replaced volume restores it again.
{{- end }}
{{- range $name := list "server" "vtinsert" "vtselect" }}
{{- range $kind, $exposure := pick (default (dict) (get $.root.Values $name)) "ingress" "route" }}
{{- if ($exposure).enabled }}
WARNING: {{ $name }}.{{ $kind }} may receive the original's traffic. Disable it for a restore test.
{{- end }}
{{- end }}
{{- end }}
{{- end }}
{{- end -}}
