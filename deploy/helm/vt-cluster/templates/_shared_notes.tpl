{{- /* A copy of deploy/helm/shared/_notes.tpl, by document.py: to be changed there. */}}
{{/* What is said after an installation about where a component is reached: nothing if it does not run or has no service. */}}

{{- define "vt.notes.isServed" -}}
{{- $values := get .root.Values .name -}}
{{- if and (dig "enabled" true $values) (dig "enabled" true $values.service) }}true{{ end -}}
{{- end -}}

{{/* Takes the first component that runs */}}
{{- define "vt.notes.image" -}}
{{- if include "vt.isNobodysImage" . }}
No registry is named, so pods run {{ include "vt.image" . }} only where somebody has loaded it onto their host, as with `kind load docker-image`.
To have it pulled, push it to a registry of yours, and set global.image.registry.
{{ end }}
{{- end -}}

{{- define "vt.notes.scheme" -}}
{{- ternary "https" "http" (eq (include "vt.hasTls" .) "true") -}}
{{- end -}}

{{- define "vt.notes.host" -}}
{{- printf "%s.%s.svc" (include "vt.component" .) .root.Release.Namespace -}}
{{- end -}}

{{- define "vt.notes.send" -}}
{{- if include "vt.notes.isServed" . }}
Send spans to
{{- with include "vt.grpcPort" . }}
  {{ include "vt.notes.host" $ }}:{{ . }} (OTLP/gRPC)
{{- end }}
  {{ include "vt.notes.scheme" . }}://{{ include "vt.notes.host" . }}:{{ include "vt.servicePort" . }}{{ include "vt.pathPrefix" . }}/insert/opentelemetry/v1/traces (OTLP/HTTP)
{{- end }}
{{- end -}}

{{- define "vt.notes.query" -}}
{{- if include "vt.notes.isServed" . }}
{{- $url := printf "%s://%s:%s%s" (include "vt.notes.scheme" .) (include "vt.notes.host" .) (include "vt.servicePort" .) (include "vt.pathPrefix" .) }}
Query them in Grafana, with a data source of the type
  Tempo: {{ $url }}/select/tempo
  Jaeger: {{ $url }}/select/jaeger
Or look at them at {{ include "vt.notes.scheme" . }}://localhost:{{ include "vt.port" . }}{{ include "vt.pathPrefix" . }}/ui/ while this runs:
  kubectl -n {{ .root.Release.Namespace }} port-forward svc/{{ include "vt.component" . }} {{ include "vt.port" . }}:{{ include "vt.servicePort" . }}
{{- range .root.Values.auth.providers }}
{{- if .client_id }}
At the provider {{ .name }}, register the redirect URI {{ trimSuffix "/" $.root.Values.auth.publicUrl }}/select/ui/session/{{ .name }}/done
{{- end }}
{{- end }}
{{- $isOpen := not (or (include "vt.hasTls" .) (include "vt.users.secretName" .root)) }}
{{- if and $isOpen (eq "LoadBalancer" (get .root.Values .name).service.type) (not (hasKey (include "vt.extraArgs" . | fromJson) "http.hostNames")) }}
If browsers open it by a public name, set {{ .name }}.extraArgs."http.hostNames" to that name.
{{- end }}
{{- end }}
{{- end -}}

{{/* A route says nothing of how its gateway calls the service, where annotations of an ingress do. */}}
{{- define "vt.notes.gateway" -}}
{{- if and (include "vt.notes.isServed" .) ((get .root.Values .name).route).enabled (include "vt.hasTls" .) }}

The gateway has to call {{ include "vt.component" . }} over TLS. It does with a BackendTLSPolicy for this service.
{{- end }}
{{- end -}}
