{{/* Keeps credentials in flags out of pod specs, which many users may read. The flag's value goes into a Secret, and reaches the
command line through an environment variable. */}}

{{/* The name of that variable. Takes the "flag", and the "index" of the value. */}}
{{- define "vt.credentials.variable" -}}
{{- printf "FLAG_%s_%d" (regexReplaceAll "[^A-Za-z0-9]" .flag "_" | upper) (int .index) -}}
{{- end -}}

{{/* A component's flag values that are tokens, headers, or URLs with user info or a secret parameter, by variable, as JSON. A value
that refers to a variable stays in the spec, because Kubernetes would not expand it in a Secret. */}}
{{- define "vt.credentials" -}}
{{- $flags := include "vt.secretFlags" . | fromJson -}}
{{- range $name, $value := include "vt.extraArgs" . | fromJson }}{{ $_ := set $flags $name $value }}{{ end -}}
{{- $found := dict -}}
{{- range $name, $values := $flags -}}
{{- range $index, $value := ternary $values (list $values) (kindIs "slice" $values) -}}
{{- $text := toString $value -}}
{{- $isSecretFlag := and $value (has $name (list "notifier.bearerToken" "notifier.headers")) -}}
{{- $isSecretUrl := regexMatch "(?i)://([^/?#]*@|.*[?&][^=&]*(pass|secret|token|key|sig)[^=&]*=)" $text -}}
{{- if and (or $isSecretFlag $isSecretUrl) (not (contains "$(" $text)) -}}
{{- /* In an argument, Kubernetes reads $$ as $. */ -}}
{{- $_ := set $found (include "vt.credentials.variable" (dict "flag" $name "index" $index)) (replace "$$" "$" $text) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- toJson $found -}}
{{- end -}}

{{/* The component's Secret, if it has credentials. */}}
{{- define "vt.credentials.secret" -}}
{{- with include "vt.credentials" . | fromJson }}
---
apiVersion: v1
kind: Secret
metadata:
  {{- include "vt.metadata" (merge (dict "suffix" "-flags") $) | nindent 2 }}
data:
  {{- range $variable, $value := . }}
  {{ $variable }}: {{ b64enc $value }}
  {{- end }}
{{- end }}
{{- end -}}
