{{- /* A copy of deploy/helm/shared/_users.tpl, by document.py: to be changed there. */}}
{{/* The file of users that the chart writes out of auth.users, auth.providers and auth.grants, where auth.secretName names none. */}}

{{- define "vt.users.areInValues" -}}
{{- if or .Values.auth.users .Values.auth.providers .Values.auth.grants }}true{{ end -}}
{{- end -}}

{{/* The Secret with the file; nothing where everyone may ask */}}
{{- define "vt.users.secretName" -}}
{{- if include "vt.users.areInValues" . -}}
{{- include "vt.component" (dict "root" . "name" "users") -}}
{{- else -}}
{{- default "" .Values.auth.secretName -}}
{{- end -}}
{{- end -}}

{{/* Whether people sign in to the web interface at a provider */}}
{{- define "vt.users.signIn" -}}
{{- range .Values.auth.providers }}{{ if .client_id }}true{{ end }}{{ end -}}
{{- end -}}

{{/* The keys of that Secret, as JSON. A provider's name may have letters that a volume's may not: so its files go by its place in the list */}}
{{- define "vt.users.files" -}}
{{- $auth := .Values.auth -}}
{{- $files := dict -}}
{{- $providers := list -}}
{{- range $place, $given := $auth.providers -}}
{{- $provider := omit $given "clientSecretRef" "caCertificate" -}}
{{- with $given.clientSecretRef -}}
{{- $_ := set $provider "client_secret_file" (printf "/etc/vt/client-secret-%d/%s" $place .key) -}}
{{- end -}}
{{- with $given.caCertificate -}}
{{- $_ := set $files (printf "ca-%d.pem" $place) . -}}
{{- $_ := set $provider "ca_file" (printf "/etc/vt/auth/ca-%d.pem" $place) -}}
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

{{/* What is wrong in these values, as a list in JSON. A pod that runs would only log it, and go on with the file that it had */}}
{{- define "vt.users.wrong" -}}
{{- $auth := .Values.auth -}}
{{- $wrong := list -}}
{{- if not (include "vt.users.areInValues" .) -}}
{{- if or $auth.publicUrl (eq "false" (toString $auth.openMetrics)) -}}
{{- $wrong = append $wrong "auth.publicUrl and auth.openMetrics have no effect without auth.users or auth.providers" -}}
{{- end -}}
{{- else if $auth.secretName -}}
{{- $wrong = append $wrong "auth.secretName names a file of users, and auth.users, auth.providers or auth.grants make another: keep all in one of them" -}}
{{- end -}}
{{- if and (include "vt.users.signIn" .) (not $auth.publicUrl) -}}
{{- $wrong = append $wrong "a provider with client_id needs auth.publicUrl: the address at which browsers reach the web interface's host" -}}
{{- end -}}
{{- $named := list -}}
{{- range $auth.providers }}{{ $named = append $named .name }}{{ end -}}
{{- $granted := list -}}
{{- range $auth.grants }}{{ $granted = append $granted .provider }}{{ end -}}
{{- range uniq (concat $named $granted) -}}
{{- if not (has . $named) -}}
{{- $wrong = append $wrong (printf "auth.grants name the provider %s, which auth.providers do not have" .) -}}
{{- else if not (has . $granted) -}}
{{- $wrong = append $wrong (printf "auth.grants give nothing to anybody of the provider %s" .) -}}
{{- end -}}
{{- end -}}
{{- toJson $wrong -}}
{{- end -}}
