{{/* vtctl's settings, and pods that run it. */}}

{{/* The flags with which vtctl reaches a component, as JSON. "addr" is its address. By default, it is the pod's own listener. */}}
{{- define "vt.vtctl.flags" -}}
{{- $secrets := include "vt.secrets" . | fromJson -}}
{{- $hasTls := include "vt.hasTls" . -}}
{{- $flags := dict -}}
{{- $host := "127.0.0.1" -}}
{{- if and $hasTls (eq .name "vtstorage") -}}
{{- $host = printf "$(POD_NAME).%s" (include "vt.host" .) -}}
{{- else if and $hasTls (not .addr) -}}
{{- /* The service would not lead to this pod while it is not ready. */ -}}
{{- $_ := set $flags "tlsServerName" (include "vt.host" .) -}}
{{- end -}}
{{- $_ := set $flags "addr" (default (printf "%s:%s%s" $host (include "vt.port" .) (include "vt.pathPrefix" .)) .addr) -}}
{{- if $secrets.tls -}}
{{- $_ := set $flags "tlsCAFile" "/etc/vt/tls/ca.crt" -}}
{{- else if $hasTls -}}
{{- $_ := set $flags "tls" "true" -}}
{{- $args := include "vt.extraArgs" . | fromJson -}}
{{- range $flag := list "tlsCAFile" "tlsServerName" "tlsInsecureSkipVerify" -}}
{{- with default (get $args (printf "storageNode.%s" $flag)) (get $args (printf "internal.%s" $flag)) -}}
{{- $_ := set $flags $flag (toString .) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- if $secrets.operator -}}
{{- $_ := set $flags "bearerTokenFile" "/etc/vt/operator/token" -}}
{{- else if and $secrets.cluster (not $secrets.auth) -}}
{{- $_ := set $flags "cluster.secretFile" "/etc/vt/cluster/secret" -}}
{{- else if and .addr (get $secrets "query-token") -}}
{{- $_ := set $flags "bearerTokenFile" "/etc/vt/query-token/token" -}}
{{- end -}}
{{- toJson $flags -}}
{{- end -}}

{{/* The entries of a server container's `env`: those in the values, and vtctl's flags unless the values set them. Only vtctl reads
VTCTL_ variables. The server would also read VT_ variables. */}}
{{- define "vt.env" -}}
{{- $given := default (list) (get .root.Values .name).env -}}
{{- $names := list -}}
{{- range $given }}{{ $names = append $names (upper .name) }}{{ end -}}
{{- $env := list -}}
{{- range $flag, $value := include "vt.vtctl.flags" . | fromJson -}}
{{- $name := upper $flag | replace "." "_" -}}
{{- if not (or (has (printf "VTCTL_%s" $name) $names) (has (printf "VT_%s" $name) $names)) -}}
{{- $env = append $env (dict "name" (printf "VTCTL_%s" $name) "value" $value) -}}
{{- end -}}
{{- end -}}
{{- range $variable, $_ := include "vt.credentials" . | fromJson -}}
{{- $source := dict "name" (printf "%s-flags" (include "vt.component" $)) "key" $variable -}}
{{- $env = append $env (dict "name" $variable "valueFrom" (dict "secretKeyRef" $source)) -}}
{{- end -}}
{{- concat $env $given | toYaml -}}
{{- end -}}

{{/* The "mounts", "volumes" and "flags" with which another pod sends admin requests to a component at "addr", as JSON. The secrets are
optional, because an Argo CD hook runs before they exist. */}}
{{- define "vt.vtctl.access" -}}
{{- $values := get .root.Values .name -}}
{{- $secrets := include "vt.secrets" . | fromJson -}}
{{- $mounts := list -}}
{{- $volumes := list -}}
{{- $flags := include "vt.vtctl.flags" . | fromJson -}}
{{- $usesQueryToken := eq "/etc/vt/query-token/token" (toString $flags.bearerTokenFile) -}}
{{- range $folder, $secret := pick $secrets "tls" "operator" (ternary "cluster" "" (not $secrets.auth)) (ternary "query-token" "" $usesQueryToken) -}}
{{- $mounts = append $mounts (dict "name" $folder "mountPath" (printf "/etc/vt/%s" $folder) "readOnly" true) -}}
{{- $volumes = append $volumes (dict "name" $folder "secret" (dict "secretName" $secret "optional" true)) -}}
{{- end -}}
{{- if and (include "vt.hasTls" .) (not $secrets.tls) -}}
{{- $mounts = concat $mounts (default (list) $values.extraVolumeMounts) -}}
{{- $volumes = concat $volumes (default (list) $values.extraVolumes) -}}
{{- end -}}
{{- $arguments := list -}}
{{- range $flag, $value := $flags -}}
{{- $arguments = append $arguments (printf "--%s=%s" $flag $value | trimSuffix "=true") -}}
{{- end -}}
{{- toJson (dict "mounts" $mounts "volumes" $volumes "flags" $arguments) -}}
{{- end -}}

{{/* The metadata of a Job's pods. "name" is their component label. */}}
{{- define "vt.vtctl.podMetadata" -}}
labels:
  {{- include "vt.labels" (dict "root" .root "name" .name "labels" .root.Values.jobs.podLabels) | nindent 2 }}
{{- with .root.Values.jobs.podAnnotations }}
annotations:
  {{- include "vt.stringMap" . | nindent 2 }}
{{- end }}
{{- end -}}

{{/* The spec of a pod that runs vtctl. Takes "root", the component "name" whose image and scheduling it shares, and:
  script            the file with a script, or empty to run vtctl itself
  arguments
  image, pull       another image and its pull policy
  account           a dedicated service account, whose token is mounted
  mounts, volumes */}}
{{- define "vt.vtctl.pod" -}}
{{- $values := get .root.Values .name -}}
{{- $ctx := dict "root" .root "name" .name -}}
restartPolicy: Never
{{- /* Before the first Argo CD sync, the release's service account does not exist yet. */}}
{{- if .account }}
serviceAccountName: {{ .account }}
{{- else if not .root.Values.serviceAccount.create }}
serviceAccountName: {{ include "vt.serviceAccount" .root }}
{{- end }}
automountServiceAccountToken: {{ not (empty .account) }}
enableServiceLinks: false
{{- with include "vt.pullSecrets" (default .root.Values.global.imagePullSecrets $values.imagePullSecrets) }}
{{- . | nindent 0 }}
{{- end }}
{{- with include "vt.securityContext" (dict "root" .root "context" $values.podSecurityContext) }}
{{- . | nindent 0 }}
{{- end }}
{{- with $values.nodeSelector }}
nodeSelector:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- with $values.tolerations }}
tolerations:
  {{- toYaml . | nindent 2 }}
{{- end }}
# The hosts of these pods already have the image.
affinity:
  podAffinity:
    preferredDuringSchedulingIgnoredDuringExecution:
      - weight: 100
        podAffinityTerm:
          topologyKey: kubernetes.io/hostname
          labelSelector:
            matchLabels:
              {{- include "vt.selector" $ctx | nindent 14 }}
containers:
  - name: vtctl
    {{- if .script }}
    command: ["/bin/bash", "-euo", "pipefail", "-c"]
    {{- else }}
    command: [/usr/local/bin/vtctl]
    {{- end }}
    args:
      {{- with .script }}
      - |
        {{- $.root.Files.Get (printf "files/%s" .) | nindent 8 }}
      - {{ . }}
      {{- end }}
      {{- range .arguments }}
      - {{ . | quote }}
      {{- end }}
    image: {{ default (include "vt.image" $ctx) .image }}
    imagePullPolicy: {{ default (include "vt.pullPolicy" $ctx) .pull }}
    # Shows the last output in `kubectl describe`.
    terminationMessagePolicy: FallbackToLogsOnError
    {{- with include "vt.securityContext" (dict "root" .root "context" $values.securityContext) }}
    {{- . | nindent 4 }}
    {{- end }}
    {{- with .root.Values.jobs.resources }}
    resources:
      {{- toYaml . | nindent 6 }}
    {{- else }}
    # Must fit on a full host, because the upgrade may be what frees resources.
    resources:
      requests: {cpu: 0, memory: 0}
      limits: {memory: 64Mi}
    {{- end }}
    {{- with .mounts }}
    volumeMounts:
      {{- toYaml . | nindent 6 }}
    {{- end }}
{{- with .volumes }}
volumes:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- end -}}
