{{/* Installation notes with the addresses of a component. Empty if it is disabled or has no service. */}}

{{/* Takes the first enabled component. */}}
{{- define "vt.notes.image" -}}
{{- if include "vt.lacksRegistry" . }}
No registry is set, so {{ include "vt.image" . }} is not pulled and must be preloaded on the hosts, for example with `kind load docker-image`.
To pull it, push it to your registry and set global.image.registry.
{{ end }}
{{- end -}}

{{- define "vt.notes.scheme" -}}
{{- ternary "https" "http" (eq (include "vt.hasTls" .) "true") -}}
{{- end -}}

{{- define "vt.notes.host" -}}
{{- printf "%s.%s.svc" (include "vt.component" .) .root.Release.Namespace -}}
{{- end -}}

{{- define "vt.notes.send" -}}
{{- if include "vt.hasService" . }}
Send spans to
{{- with include "vt.grpcPort" . }}
  {{ include "vt.notes.host" $ }}:{{ . }} (OTLP/gRPC)
{{- end }}
{{- with include "vt.otlp.httpPort" . }}
  {{ include "vt.notes.scheme" $ }}://{{ include "vt.notes.host" $ }}:{{ . }} (OTLP/HTTP)
{{- end }}
  {{ include "vt.notes.scheme" . }}://{{ include "vt.notes.host" . }}:{{ include "vt.servicePort" . }}{{ include "vt.pathPrefix" . }}/insert/opentelemetry/v1/traces (OTLP/HTTP)
{{- end }}
{{- end -}}

{{- define "vt.notes.query" -}}
{{- if include "vt.hasService" . }}
{{- $url := printf "%s://%s:%s%s" (include "vt.notes.scheme" .) (include "vt.notes.host" .) (include "vt.servicePort" .) (include "vt.pathPrefix" .) }}
Add Grafana data sources with these URLs
  Tempo:      {{ $url }}/select/tempo
  Jaeger:     {{ $url }}/select/jaeger
  Prometheus: {{ $url }}/select/prometheus
The web UI is at {{ include "vt.notes.scheme" . }}://localhost:{{ include "vt.port" . }}{{ include "vt.pathPrefix" . }}/ui/ while this command runs:
  kubectl -n {{ .root.Release.Namespace }} port-forward svc/{{ include "vt.component" . }} {{ include "vt.port" . }}:{{ include "vt.servicePort" . }}
{{- with include "vt.query.secretName" .root }}
Queries need this token. Enter it in the web UI, and give each data source the header "Authorization: Bearer TOKEN":
  kubectl -n {{ $.root.Release.Namespace }} get secret {{ . }} -o go-template='{{ "{{.data.token | base64decode}}" }}'
{{- end }}
{{- range .root.Values.auth.providers }}
{{- if .client_id }}
Register this redirect URI with the OIDC provider {{ .name }}: {{ trimSuffix "/" $.root.Values.auth.publicUrl }}/select/ui/session/{{ .name }}/done
{{- end }}
{{- end }}
{{- $isOpen := not (or (include "vt.hasTls" .) (include "vt.users.secretName" .root)) }}
{{- if and $isOpen (eq "LoadBalancer" (get .root.Values .name).service.type) (not (hasKey (include "vt.extraArgs" . | fromJson) "http.hostNames")) }}
If browsers use a public host name, set {{ .name }}.extraArgs."http.hostNames" to that name.
{{- end }}
{{- end }}
{{- end -}}

{{/* Unlike an ingress, a route cannot tell its gateway to use TLS for the backend. */}}
{{- define "vt.notes.gateway" -}}
{{- if and (include "vt.hasService" .) ((get .root.Values .name).route).enabled (include "vt.hasTls" .) }}

The gateway must call {{ include "vt.component" . }} over TLS. Create a BackendTLSPolicy for this service.
{{- end }}
{{- end -}}

{{/* Warns of an ingress that exposes every path of a node without users. "path" is the default path of a host. */}}
{{- define "vt.notes.ingress" -}}
{{- $ingress := (get .root.Values .name).ingress -}}
{{- $isOpen := false -}}
{{- range $ingress.hosts -}}
{{- $path := default $.path .path -}}
{{- if has "/" (ternary $path (list $path) (kindIs "slice" $path)) }}{{ $isOpen = true }}{{ end -}}
{{- end -}}
{{- $hasToken := and (ne .name "vtinsert") (include "vt.query.secretName" .root) -}}
{{- if and $isOpen $ingress.enabled (include "vt.hasService" .) (not (or $hasToken (include "vt.users.secretName" .root))) }}

WARNING: {{ .name }}.ingress exposes all paths without authentication, including /internal, /flags and /metrics. Configure users, or list only the paths that clients need.
{{- end }}
{{- end -}}
