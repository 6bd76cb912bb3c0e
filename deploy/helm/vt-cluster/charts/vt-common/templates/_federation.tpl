{{/* The federation config of the components that serve queries. All templates take the root context. */}}

{{/* The Secrets that the config refers to, by their directory in /etc/vt, as JSON. A member's name may be invalid as a volume name. */}}
{{- define "vt.federation.secrets" -}}
{{- $secrets := dict "archive-token" (include "vt.archive.secretName" .) -}}
{{- range $index, $member := .Values.federation.members -}}
{{- $_ := set $secrets (printf "member-token-%d" $index) ($member.tokenSecretRef).name -}}
{{- $_ := set $secrets (printf "member-ca-%d" $index) ($member.caSecretRef).name -}}
{{- end -}}
{{- toJson $secrets -}}
{{- end -}}

{{/* The file for --federation.config. Empty without members and archive. */}}
{{- define "vt.federation.config" -}}
{{- $file := dict -}}
{{- $members := list -}}
{{- range $index, $given := .Values.federation.members -}}
{{- $member := omit $given "tokenSecretRef" "caSecretRef" -}}
{{- with $given.tokenSecretRef }}{{ $_ := set $member "token_file" (printf "/etc/vt/member-token-%d/%s" $index .key) }}{{ end -}}
{{- with $given.caSecretRef }}{{ $_ := set $member "tls_ca_file" (printf "/etc/vt/member-ca-%d/%s" $index .key) }}{{ end -}}
{{- $members = append $members $member -}}
{{- end -}}
{{- with $members }}{{ $_ := set $file "member" . }}{{ end -}}
{{- if .Values.archive.enabled -}}
{{- $ctx := dict "root" . "name" "archive" -}}
{{- $url := printf "%s://%s" (include "vt.notes.scheme" $ctx) (include "vt.serviceAddr" $ctx) -}}
{{- $archive := dict "url" $url "token_file" "/etc/vt/archive-token/live-token" -}}
{{- if .Values.tls.secretName }}{{ $_ := set $archive "tls_ca_file" "/etc/vt/tls/ca.crt" }}{{ end -}}
{{- $_ := set $file "archive" $archive -}}
{{- end -}}
{{- with $file }}{{ toToml . }}{{ end -}}
{{- end -}}

{{/* The rules that a network policy with egress rules needs in addition, as a JSON list. */}}
{{- define "vt.federation.egress" -}}
{{- $peers := default (list) .Values.federation.egressTo -}}
{{- if .Values.archive.enabled -}}
{{- $labels := include "vt.selector" (dict "root" . "name" "archive") | fromYaml -}}
{{- $peers = append $peers (dict "podSelector" (dict "matchLabels" $labels)) -}}
{{- end -}}
{{- /* A rule without peers would allow all destinations. */ -}}
{{- ternary (list) (list (dict "to" $peers)) (empty $peers) | toJson -}}
{{- end -}}

{{/* Errors in `federation` and `archive`, as a JSON list. */}}
{{- define "vt.federation.errors" -}}
{{- $errors := list -}}
{{- $names := list -}}
{{- range .Values.federation.members -}}
{{- if has .name $names -}}
{{- $errors = append $errors (printf "federation.members has two members named %s: list mirrors in the urls of one member" .name) -}}
{{- else if ne (eq .name "local") (empty .urls) -}}
{{- $errors = append $errors (printf "federation.members: %s is invalid. Every member needs urls, except local, which is this release and has none" .name) -}}
{{- end -}}
{{- $names = append $names .name -}}
{{- end -}}
{{- if and .Values.archive.enabled (not (dig "vtstorage" "enabled" true .Values.AsMap)) $names -}}
{{- $errors = append $errors "archive.enabled needs vtstorage.enabled: enable the archive in each member instead" -}}
{{- end -}}
{{- if and (include "vt.archive.needsSecretJob" .) (not (dig "rbac" "create" true .Values.AsMap)) -}}
{{- $errors = append $errors "archive.enabled needs archive.secretName here: without cluster access and rbac.create, the chart cannot generate tokens" -}}
{{- end -}}
{{- toJson $errors -}}
{{- end -}}
