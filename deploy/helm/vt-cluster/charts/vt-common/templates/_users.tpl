{{/* The auth config that the chart generates from auth.users, auth.providers and auth.grants if auth.secretName is not set. */}}

{{- define "vt.users.areInValues" -}}
{{- if or .Values.auth.users .Values.auth.providers .Values.auth.grants }}true{{ end -}}
{{- end -}}

{{/* The name of the Secret with the auth config. Empty if authentication is off. */}}
{{- define "vt.users.secretName" -}}
{{- if include "vt.users.areInValues" . -}}
{{- include "vt.component" (dict "root" . "name" "users") -}}
{{- else -}}
{{- default "" .Values.auth.secretName -}}
{{- end -}}
{{- end -}}

{{/* True if users log in to the web UI through SSO. */}}
{{- define "vt.users.hasSso" -}}
{{- range .Values.auth.providers }}{{ if .client_id }}true{{ end }}{{ end -}}
{{- end -}}

{{/* The keys of that Secret, as JSON. A provider's files are named by its index, because its name may be invalid as a volume name. */}}
{{- define "vt.users.files" -}}
{{- $auth := .Values.auth -}}
{{- $files := dict -}}
{{- $providers := list -}}
{{- range $index, $given := $auth.providers -}}
{{- $provider := omit $given "clientSecretRef" "caCertificate" -}}
{{- with $given.clientSecretRef -}}
{{- $_ := set $provider "client_secret_file" (printf "/etc/vt/client-secret-%d/%s" $index .key) -}}
{{- end -}}
{{- with $given.caCertificate -}}
{{- $_ := set $files (printf "ca-%d.pem" $index) . -}}
{{- $_ := set $provider "ca_file" (printf "/etc/vt/auth/ca-%d.pem" $index) -}}
{{- end -}}
{{- $providers = append $providers $provider -}}
{{- end -}}
{{- /* Probes have no credentials. */ -}}
{{- $file := dict "open" (ternary (list "health" "metrics") (list "health") (ne "false" (toString $auth.openMetrics))) -}}
{{- range $key, $value := dict "public_url" $auth.publicUrl "user" $auth.users "provider" $providers "grant" $auth.grants -}}
{{- if $value }}{{ $_ := set $file $key $value }}{{ end -}}
{{- end -}}
{{- toJson (set $files "auth.toml" (toToml $file)) -}}
{{- end -}}

{{/* Errors in these values, as a JSON list. A running pod would only log them and keep its previous file. */}}
{{- define "vt.users.errors" -}}
{{- $auth := .Values.auth -}}
{{- $errors := list -}}
{{- if not (include "vt.users.areInValues" .) -}}
{{- if or $auth.publicUrl (eq "false" (toString $auth.openMetrics)) -}}
{{- $errors = append $errors "auth.publicUrl and auth.openMetrics have no effect without auth.users or auth.providers" -}}
{{- end -}}
{{- else if $auth.secretName -}}
{{- $errors = append $errors "auth.secretName cannot be combined with auth.users, auth.providers or auth.grants: define all users either in the Secret or in the values" -}}
{{- end -}}
{{- if and (include "vt.users.hasSso" .) (not $auth.publicUrl) -}}
{{- $errors = append $errors "a provider with client_id needs auth.publicUrl: set it to the URL at which browsers reach the web UI's host" -}}
{{- end -}}
{{- $named := list -}}
{{- range $auth.providers }}{{ $named = append $named .name }}{{ end -}}
{{- $granted := list -}}
{{- range $auth.grants }}{{ $granted = append $granted .provider }}{{ end -}}
{{- range uniq (concat $named $granted) -}}
{{- if not (has . $named) -}}
{{- $errors = append $errors (printf "auth.grants refers to the provider %s, which is not in auth.providers: add the provider or correct the name" .) -}}
{{- else if not (has . $granted) -}}
{{- $errors = append $errors (printf "auth.grants has no grant for the provider %s, so its users would have no permissions: add a grant" .) -}}
{{- end -}}
{{- end -}}
{{- toJson $errors -}}
{{- end -}}
