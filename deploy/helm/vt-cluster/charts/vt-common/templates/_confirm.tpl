{{/* Changes that delete data take effect only after a confirmation. A value in `confirm` gives it by repeating the new setting. */}}

{{/* The settings that can need confirmation, by their key in `confirm`, as JSON. "setting" is the name that --settings.confirm takes. */}}
{{- define "vt.confirm.settings" -}}
{{- $flags := merge (include "vt.extraArgs" . | fromJson) (include "vt.retentionFlags" . | fromJson) -}}
{{- $settings := dict "retentionPeriod" (dict "setting" "retention" "flag" "retentionPeriod") -}}
{{- $_ := set $settings "retentionDiskSpaceUsage" (dict "setting" "max_disk_space_usage_bytes" "flag" "retention.maxDiskSpaceUsageBytes") -}}
{{- $_ := set $settings "retentionMaxDiskUsagePercent" (dict "setting" "max_disk_usage_percent" "flag" "retention.maxDiskUsagePercent") -}}
{{- if eq .name "vtstorage" -}}
{{- $flags = merge $flags (dict "replicationFactor" .root.Values.replicationFactor) -}}
{{- $_ := set $settings "replicationFactor" (dict "setting" "replication_factor" "flag" "replicationFactor") -}}
{{- end -}}
{{- range $key, $setting := $settings -}}
{{- $_ := set $setting "value" (include "vt.flagValue" (get $flags $setting.flag)) -}}
{{- $confirmed := include "vt.flagValue" (default "" (get $.root.Values.confirm $key)) -}}
{{- if and $confirmed (eq $key "retentionDiskSpaceUsage") (ne $confirmed $setting.value) }}{{ $confirmed = include "vt.size" $confirmed }}{{ end -}}
{{- $_ := set $setting "confirmed" $confirmed -}}
{{- end -}}
{{- toJson $settings -}}
{{- end -}}

{{/* --settings.confirm as JSON, if anything is confirmed. */}}
{{- define "vt.confirm.flags" -}}
{{- $confirmed := list -}}
{{- range include "vt.confirm.settings" . | fromJson -}}
{{- if .confirmed }}{{ $confirmed = append $confirmed (printf "%s=%s" .setting .confirmed) }}{{ end -}}
{{- end -}}
{{- ternary (dict) (dict "settings.confirm" (join "," $confirmed)) (empty $confirmed) | toJson -}}
{{- end -}}

{{/* Errors in `confirm`, as a JSON list. A leftover confirmation could approve a later change that nobody has reviewed. */}}
{{- define "vt.confirm.errors" -}}
{{- $errors := list -}}
{{- range $key, $setting := include "vt.confirm.settings" . | fromJson -}}
{{- if and .confirmed (ne .confirmed .value) -}}
{{- $errors = append $errors (printf "confirm.%s is %s, but %s is %s: repeat the new value to confirm it, or remove confirm.%s" $key .confirmed $key (default "not set" .value) $key) -}}
{{- end -}}
{{- end -}}
{{- toJson $errors -}}
{{- end -}}

{{/* Notes about the changes of this upgrade that may need confirmation. Also takes "live", the running StatefulSet. */}}
{{- define "vt.notes.confirm" -}}
{{- $liveFlags := include "vt.liveFlags" .live -}}
{{- range $key, $setting := include "vt.confirm.settings" . | fromJson -}}
{{- $prefix := printf "--%s=" .flag -}}
{{- $before := regexFind (printf "%s.*" (regexQuoteMeta $prefix)) $liveFlags | trimPrefix $prefix -}}
{{- $mayDelete := and $liveFlags .value (ne .value "0") (ne .value $before) (not .confirmed) -}}
{{- $old := include "vt.confirm.magnitude" $before | float64 -}}
{{- $new := include "vt.confirm.magnitude" .value | float64 -}}
{{- if and $mayDelete (not (and $old $new (ge $new $old))) }}

{{ $key }} changes{{ with $before }} from {{ . }}{{ end }} to {{ .value }}. If that deletes data, it is NOT IN EFFECT until you confirm it.
To see what it deletes: kubectl -n {{ $.root.Release.Namespace }} exec {{ include "vt.component" $ }}-0 -- vtctl settings
To confirm it, upgrade with confirm.{{ $key }}={{ .value }}
{{- end }}
{{- end }}
{{- $limit := regexFind "--retention\\.maxDisk\\w+=[1-9].*" $liveFlags -}}
{{- $flags := merge (include "vt.extraArgs" . | fromJson) (include "vt.retentionFlags" . | fromJson) -}}
{{- if and $limit (not (pick $flags "retention.maxDiskUsagePercent" "retention.maxDiskSpaceUsageBytes")) }}

The pods no longer have the disk limit {{ $limit }}, so a full volume now REJECTS NEW SPANS instead of deleting the oldest day.
Check that the volumes fit the retention, or set retentionMaxDiskUsagePercent: see docs/data/retention.md.
{{- end }}
{{- end -}}

{{/* A number by which two values of a setting can be compared, or nothing for an unknown unit. A period without a unit is in months. */}}
{{- define "vt.confirm.magnitude" -}}
{{- $number := regexFind "^[0-9.]+" . -}}
{{- $units := dict "h" 1 "d" 24 "w" 168 "M" 744 "" 744 "y" 8760 -}}
{{- with get $units (trimPrefix $number .) }}{{ mulf (float64 $number) . }}{{ end -}}
{{- end -}}
