{{/* Secrets and configuration files of pods, their mount points, and the flags that refer to them. */}}

{{/* A component's secrets by their directory in /etc/vt, as JSON. "needsToken" adds the token for vtctl even without users. */}}
{{- define "vt.secrets" -}}
{{- $secrets := dict "tls" .root.Values.tls.secretName "auth" (include "vt.users.secretName" .root) -}}
{{- if eq .name "archive" -}}
{{- $secrets = dict "tls" $secrets.tls "operator" (include "vt.archive.secretName" .root) -}}
{{- else if ne .name "server" -}}
{{- $_ := set $secrets "cluster" (include "vt.cluster.secretName" .root) -}}
{{- end -}}
{{- if and (or $secrets.auth .needsToken) (has .name (list "server" "vtstorage")) -}}
{{- $_ := set $secrets "operator" .root.Values.auth.operatorSecretName -}}
{{- end -}}
{{- if has .name (list "server" "vtselect") -}}
{{- $secrets = merge $secrets (include "vt.federation.secrets" .root | fromJson) -}}
{{- if include "vt.query.isSupported" . }}{{ $_ := set $secrets "query-token" (include "vt.query.secretName" .root) }}{{ end -}}
{{- $_ := set $secrets "notifier-token" .root.Values.notifier.bearerTokenSecretName -}}
{{- range $index, $provider := .root.Values.auth.providers -}}
{{- $_ := set $secrets (printf "client-secret-%d" $index) ($provider.clientSecretRef).name -}}
{{- end -}}
{{- end -}}
{{- if hasKey (include "vt.files" . | fromJson) "mask" -}}
{{- $_ := set $secrets "mask-key" .root.Values.mask.hashKeySecretName -}}
{{- end -}}
{{- if has .name (list "server" "vtstorage") -}}
{{- $_ := set $secrets "bucket" .root.Values.bucket.secretName -}}
{{- $_ := set $secrets "backup" .root.Values.backup.secretName -}}
{{- end -}}
{{- $found := dict -}}
{{- range $folder, $secret := $secrets -}}
{{- if $secret }}{{ $_ := set $found $folder $secret }}{{ end -}}
{{- end -}}
{{- toJson $found -}}
{{- end -}}

{{/* Files whose content is in the values, as JSON. The ConfigMap NAME holds NAME.toml and is mounted at /etc/vt/NAME. "readers" are
the cluster components that have the flag. */}}
{{- define "vt.allFiles" -}}
{{- $mask := dict "text" .Values.mask.rules "flag" "mask.config" "readers" (list "vtinsert") -}}
{{- $tenants := dict "text" .Values.tenants.config "flag" "tenant.config" "readers" (list "vtinsert" "vtselect") -}}
{{- $prices := dict "text" .Values.prices.config "flag" "prices.config" "readers" (list "vtselect") -}}
{{- $federation := dict "text" (include "vt.federation.config" .) "flag" "federation.config" "readers" (list "vtselect") -}}
{{- toJson (dict "mask" $mask "tenants" $tenants "prices" $prices "federation" $federation) -}}
{{- end -}}

{{/* A component's files and their flags, as JSON. */}}
{{- define "vt.files" -}}
{{- $found := dict -}}
{{- range $name, $file := include "vt.allFiles" .root | fromJson -}}
{{- if and $file.text (has $.name (append $file.readers "server")) }}{{ $_ := set $found $name $file.flag }}{{ end -}}
{{- end -}}
{{- toJson $found -}}
{{- end -}}

{{- define "vt.secretVolume" -}}
{{- /* `backup` is a common name in `extraVolumes`. */ -}}
{{- get (dict "cluster" "cluster-secret" "backup" "backup-secret") . | default . -}}
{{- end -}}

{{/* A component's flags for TLS, users, files, usage, notifications, object storage, backups, the audit log and the cluster secret, as JSON. */}}
{{- define "vt.secretFlags" -}}
{{- $secrets := include "vt.secrets" . | fromJson -}}
{{- $flags := dict -}}
{{- if $secrets.tls -}}
{{- $flags = dict "tls" true "tlsCertFile" "/etc/vt/tls/tls.crt" "tlsKeyFile" "/etc/vt/tls/tls.key" -}}
{{- end -}}
{{- if $secrets.auth }}{{ $_ := set $flags "auth.config" "/etc/vt/auth/auth.toml" }}{{ end -}}
{{- if $secrets.cluster }}{{ $_ := set $flags "cluster.secretFile" "/etc/vt/cluster/secret" }}{{ end -}}
{{- range $name, $flag := include "vt.files" . | fromJson }}{{ $_ := set $flags $flag (printf "/etc/vt/%s/%s.toml" $name $name) }}{{ end -}}
{{- if has .name (list "server" "vtselect") -}}
{{- range $name, $value := pick .root.Values.usage "gigabytePrice" "bucketGigabytePrice" "currency" }}{{ with $value }}{{ $_ := set $flags (printf "usage.%s" $name) . }}{{ end }}{{ end -}}
{{- if get $secrets "query-token" }}{{ $_ := set $flags "auth.queryTokenFile" "/etc/vt/query-token/token" }}{{ end -}}
{{- if and .root.Values.auth.anonymousQueries (include "vt.query.isSupported" .) }}{{ $_ := set $flags "auth.anonymousQueries" true }}{{ end -}}
{{- $notifier := .root.Values.notifier -}}
{{- with $notifier.urls }}{{ $_ := set $flags "notifier.url" (join "," .) }}{{ end -}}
{{- if get $secrets "notifier-token" }}{{ $_ := set $flags "notifier.bearerTokenFile" "/etc/vt/notifier-token/token" }}{{ end -}}
{{- with default (and $notifier.urls .root.Values.auth.publicUrl) $notifier.externalUrl }}{{ $_ := set $flags "notifier.externalUrl" . }}{{ end -}}
{{- end -}}
{{- if has .name (list "server" "vtstorage") -}}
{{- range $name, $value := omit .root.Values.bucket "secretName" }}{{ with $value }}{{ $_ := set $flags (printf "bucket.%s" $name) . }}{{ end }}{{ end -}}
{{- $flags = merge $flags (include "vt.backup.flags" . | fromJson) -}}
{{- end -}}
{{- if $secrets.bucket }}{{ $_ := set $flags "bucket.secretsDir" "/etc/vt/bucket" }}{{ end -}}
{{- with .root.Values.audit.log }}{{ $_ := set $flags "audit.log" . }}{{ end -}}
{{- with .root.Values.audit.trustedProxies }}{{ $_ := set $flags "audit.trustedProxies" (join "," .) }}{{ end -}}
{{- if get $secrets "mask-key" }}{{ $_ := set $flags "mask.hashKeyFile" "/etc/vt/mask-key/key" }}{{ end -}}
{{- toJson $flags -}}
{{- end -}}
