{{/* The OTLP ports of a component. Each of them accepts both gRPC and HTTP. */}}

{{/* The ports of --otlpGRPCListenAddr that the values set, as a JSON list of strings. `extraArgs` may list several. */}}
{{- define "vt.otlp.givenPorts" -}}
{{- $args := include "vt.extraArgs" . | fromJson -}}
{{- $ports := list -}}
{{- if hasKey $args "otlpGRPCListenAddr" -}}
{{- range get $args "otlpGRPCListenAddr" | join "," | splitList "," -}}
{{- with regexFind "[0-9]+$" (trim .) }}{{ $ports = append $ports . }}{{ end -}}
{{- end -}}
{{- else -}}
{{- with (get .root.Values .name).otlpGRPCPort }}{{ $ports = list (toString .) }}{{ end -}}
{{- end -}}
{{- toJson $ports -}}
{{- end -}}

{{/* The OTLP/gRPC port, or empty if there is none. */}}
{{- define "vt.grpcPort" -}}
{{- with include "vt.otlp.givenPorts" . | fromJsonArray }}{{ first . }}{{ end -}}
{{- end -}}

{{/* The service's port for OTLP/HTTP. Empty without an OTLP/gRPC port, or if the values already use its number or its name. */}}
{{- define "vt.otlp.httpPort" -}}
{{- $values := get .root.Values .name -}}
{{- $used := list (include "vt.grpcPort" .) (include "vt.servicePort" .) -}}
{{- range $values.service.extraPorts }}{{ $used = concat $used (list (toString .port) .name) }}{{ end -}}
{{- $port := toString (int $values.otlpHTTPPort) -}}
{{- if and (include "vt.grpcPort" .) (ne $port "0") (not (has $port $used)) (not (has "otlphttp-tcp" $used)) }}{{ $port }}{{ end -}}
{{- end -}}

{{/* That port, if the pod listens on it too. Otherwise the service forwards it to the OTLP/gRPC port. The chart adds no listener that
could keep a pod from starting: a sidecar or another flag may have the port. */}}
{{- define "vt.otlp.httpContainerPort" -}}
{{- $values := get .root.Values .name -}}
{{- with $port := include "vt.otlp.httpPort" . -}}
{{- $hasSidecars := or $values.extraContainers (contains "restartPolicy" (toJson $values.initContainers)) -}}
{{- $isMentioned := contains $port (toJson (pick $values "env" "extraArgs" "http")) -}}
{{- $hasOwnFlag := hasKey (include "vt.extraArgs" $ | fromJson) "otlpGRPCListenAddr" -}}
{{- $canListen := not (or $hasSidecars $isMentioned $hasOwnFlag) -}}
{{- if or $canListen (has $port (include "vt.otlp.givenPorts" $ | fromJsonArray)) }}{{ $port }}{{ end -}}
{{- end -}}
{{- end -}}

{{/* The value of --otlpGRPCListenAddr. */}}
{{- define "vt.otlp.listenAddr" -}}
{{- with include "vt.grpcPort" . }}:{{ . }}{{ end -}}
{{- with include "vt.otlp.httpContainerPort" . }},:{{ . }}{{ end -}}
{{- end -}}

{{/* The container's ports, including `http`. */}}
{{- define "vt.containerPorts" -}}
- {name: http, containerPort: {{ include "vt.port" . }}}
{{- with include "vt.grpcPort" . }}
- {name: otlpgrpc-tcp, containerPort: {{ . }}}
{{- end }}
{{- with include "vt.otlp.httpContainerPort" . }}
- {name: otlphttp-tcp, containerPort: {{ . }}}
{{- end }}
{{- end -}}
