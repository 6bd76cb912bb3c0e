{{/* What concerns storage nodes, and how others reach them. */}}

{{/* Host of all storage nodes: the headless service */}}
{{- define "vt.storage.host" -}}
{{- $component := include "vt.component" (dict "root" . "name" "vtstorage") -}}
{{- printf "%s.%s.svc.%s" $component .Release.Namespace .Values.global.cluster.dnsDomain -}}
{{- end -}}

{{- define "vt.storage.addr" -}}
{{- printf "%s:%s" (include "vt.storage.host" .) (include "vt.port" (dict "root" . "name" "vtstorage")) -}}
{{- end -}}

{{/* Whether storage nodes that run speak TLS and shall not, or the other way round. One alone has nobody to lose. */}}
{{- define "vt.storage.changesTls" -}}
{{- $live := include "vt.live" (dict "root" . "name" "vtstorage") | fromYaml -}}
{{- if gt (dig "spec" "replicas" 0 $live | int) 1 -}}
{{- /* Version 0.1.0 gave the flag without a value. */ -}}
{{- $speaksTls := regexMatch "(?m)^--tls(=true)?$" (include "vt.liveFlags" $live) -}}
{{- if ne $speaksTls (eq "true" (include "vt.hasTls" (dict "root" . "name" "vtstorage"))) }}true{{ end -}}
{{- end -}}
{{- end -}}

{{/* Whether `extraArgs` set up the TLS of storage nodes, with files in their `extraVolumes` */}}
{{- define "vt.storage.hasOwnTls" -}}
{{- if and (not .Values.tls.secretName) (include "vt.hasTls" (dict "root" . "name" "vtstorage")) }}true{{ end -}}
{{- end -}}

{{/* vtctl's flags for storage nodes, as a list in JSON */}}
{{- define "vt.storage.vtctlFlags" -}}
{{- $flags := list -}}
{{- if .Values.tls.secretName -}}
{{- $flags = list "--tlsCAFile=/etc/vt/tls/ca.crt" "--tlsCertFile=/etc/vt/tls/tls.crt" "--tlsKeyFile=/etc/vt/tls/tls.key" -}}
{{- else if include "vt.storage.hasOwnTls" . -}}
{{- $flags = list "--tls" -}}
{{- $args := include "vt.extraArgs" (dict "root" . "name" "vtstorage") | fromJson -}}
{{- range $flag := list "tlsCAFile" "tlsCertFile" "tlsKeyFile" "tlsServerName" -}}
{{- with default (get $args $flag) (get $args (printf "internal.%s" $flag)) }}{{ $flags = append $flags (printf "--%s=%s" $flag .) }}{{ end -}}
{{- end -}}
{{- if eq "true" (toString (get $args "internal.tlsInsecureSkipVerify")) }}{{ $flags = append $flags "--tlsInsecureSkipVerify" }}{{ end -}}
{{- end -}}
{{- if include "vt.users.secretName" . -}}
{{- $flags = append $flags "--bearerTokenFile=/etc/vt/operator/token" -}}
{{- end -}}
{{- toJson $flags -}}
{{- end -}}

{{/* Whether storage pods may ask Kubernetes how many of them there shall be */}}
{{- define "vt.storage.mayAsk" -}}
{{- if dig "rbac" "create" true .Values.AsMap }}true{{ end -}}
{{- end -}}

{{/* What a storage pod does before its process is told to end. Without the right to ask Kubernetes how many pods there shall be, it waits for
other nodes a while only, as it cannot tell whether the whole cluster is being taken away. */}}
{{- define "vt.storage.preStop" -}}
{{- if include "vt.storage.mayAsk" . -}}
{{- $component := include "vt.component" (dict "root" . "name" "vtstorage") -}}
exec:
  command:
    - /bin/bash
    - -uo
    - pipefail
    - -c
    - |
      {{- .Files.Get "files/leave.sh" | nindent 6 }}
    - leave.sh
    - {{ printf "/apis/apps/v1/namespaces/%s/statefulsets/%s" .Release.Namespace $component }}
    - {{ $component }}
    - {{ include "vt.storage.addr" . }}
    - {{ int .Values.vtstorage.drainTimeoutSeconds | quote }}
    {{- range include "vt.storage.vtctlFlags" . | fromJsonArray }}
    - {{ . }}
    {{- end }}
{{- else -}}
httpGet: {path: "/cluster/in_sync?wait=45s", port: http}
{{- end -}}
{{- end -}}

{{/* The hooks of storage pods. A `preStop` that earlier values.yaml had gives way to today's. */}}
{{- define "vt.storage.lifecycle" -}}
{{- $given := default (dict) .Values.vtstorage.lifecycle -}}
{{- $path := dig "preStop" "httpGet" "path" "" $given -}}
{{- if or (not $given.preStop) (hasPrefix "/cluster/in_sync" $path) -}}
{{- $given = set (deepCopy $given) "preStop" (include "vt.storage.preStop" . | fromYaml) -}}
{{- end -}}
{{- toYaml $given -}}
{{- end -}}

{{/* How long a storage pod may take to end: to empty its node, or to wait for others; and then for its process to end */}}
{{- define "vt.storage.grace" -}}
{{- ternary (add .Values.vtstorage.drainTimeoutSeconds 60) 90 (eq "true" (include "vt.storage.mayAsk" .)) -}}
{{- end -}}

{{/* Whether storage pods share a host, or one waits for a host. Takes "live", the running StatefulSet, too */}}
{{- define "vt.storage.shareHosts" -}}
{{- $hosts := list -}}
{{- range $number := until (int .live.spec.replicas) -}}
{{- with lookup "v1" "Pod" $.root.Release.Namespace (printf "%s-%d" (include "vt.component" $) $number) -}}
{{- $hosts = append $hosts (dig "spec" "nodeName" "" .) -}}
{{- end -}}
{{- end -}}
{{- if or (has "" $hosts) (ne (len $hosts) (len (uniq $hosts))) }}true{{ end -}}
{{- end -}}

{{/* The two copies of a span shall not be on one host. So no host gets a second pod while another has none; a single host takes them all.
Kubernetes counts pods for that, and does not ask where their volumes are. Where pods share a host and another host is added, it would forbid a
restarted pod the only host that has its volume. Then the rule becomes a wish. It stays one, since each change restarts all pods.
The pods of a release that began without this may have volumes that no other host can mount. Where the values spread pods by something else, such as
zones, it is new only if Helm sees that the release is. */}}
{{- define "vt.storage.spread" -}}
{{- $running := dict -}}
{{- range dig "spec" "template" "spec" "topologySpreadConstraints" (list) .live -}}
{{- if eq .topologyKey "kubernetes.io/hostname" }}{{ $running = . }}{{ end -}}
{{- end -}}
{{- $isNew := and (not .live) (or (not .root.Values.vtstorage.topologySpreadConstraints) (include "vt.canSee" .root)) -}}
{{- if or $isNew $running -}}
{{- $isStrict := semverCompare ">=1.26-0" .root.Capabilities.KubeVersion.Version -}}
{{- if and $isStrict $running -}}
{{- $isStrict = not (or (eq $running.whenUnsatisfiable "ScheduleAnyway") (include "vt.storage.shareHosts" .)) -}}
{{- end -}}
- maxSkew: 1
  topologyKey: kubernetes.io/hostname
  whenUnsatisfiable: {{ ternary "DoNotSchedule" "ScheduleAnyway" $isStrict }}
  nodeTaintsPolicy: Honor
{{- end -}}
{{- end -}}

{{/* The flags of storage nodes, as JSON */}}
{{- define "vt.storage.flags" -}}
{{- $values := .root.Values.vtstorage -}}
{{- $addr := include "vt.storage.addr" .root -}}
{{- $flags := merge (include "vt.retentionFlags" . | fromJson) (include "vt.secretFlags" . | fromJson) -}}
{{- $_ := set $flags "httpListenAddr" (printf ":%s" (include "vt.port" .)) -}}
{{- $_ := set $flags "storageDataPath" $values.persistentVolume.mountPath -}}
{{- $_ := set $flags "replicationFactor" .root.Values.replicationFactor -}}
{{- $_ := set $flags "cluster.peers" $addr -}}
{{- /* More than half, so that no two clusters can be made; and three do not change as more are added. */ -}}
{{- $replicas := int $values.replicaCount -}}
{{- $founders := max (min 3 $replicas) (add1 (div $replicas 2)) -}}
{{- $_ := set $flags "cluster.bootstrapExpect" (default $founders $values.bootstrapExpect) -}}
{{- $_ := set $flags "cluster.advertiseAddr" (printf "$(POD_NAME).%s" $addr) -}}
{{- if $values.zoneLabel }}{{ $_ := set $flags "cluster.zone" "$(ZONE)" }}{{ end -}}
{{- if include "vt.cluster.secretOptional" . }}{{ $_ := set $flags "cluster.secretOptional" true }}{{ end -}}
{{- if .root.Values.tls.secretName -}}
{{- $_ := set $flags "internal.tls" true -}}
{{- $_ := set $flags "internal.tlsCAFile" "/etc/vt/tls/ca.crt" -}}
{{- end -}}
{{- toJson $flags -}}
{{- end -}}
