{{/* Settings and addresses of storage nodes. */}}

{{/* The headless service, which resolves to all storage nodes. */}}
{{- define "vt.storage.addr" -}}
{{- $ctx := dict "root" . "name" "vtstorage" -}}
{{- printf "%s:%s" (include "vt.host" $ctx) (include "vt.port" $ctx) -}}
{{- end -}}

{{/* True if the upgrade turns TLS on or off for running storage nodes. A single node has no peers to lose. */}}
{{- define "vt.storage.changesTls" -}}
{{- $live := include "vt.live" (dict "root" . "name" "vtstorage") | fromYaml -}}
{{- if gt (dig "spec" "replicas" 0 $live | int) 1 -}}
{{- $usesTls := regexMatch "(?m)^--tls=true$" (include "vt.liveFlags" $live) -}}
{{- if ne $usesTls (eq "true" (include "vt.hasTls" (dict "root" . "name" "vtstorage"))) }}true{{ end -}}
{{- end -}}
{{- end -}}

{{/* True if TLS for storage nodes is configured through `extraArgs`, with files in `extraVolumes`. */}}
{{- define "vt.storage.hasOwnTls" -}}
{{- if and (not .Values.tls.secretName) (include "vt.hasTls" (dict "root" . "name" "vtstorage")) }}true{{ end -}}
{{- end -}}

{{/* vtctl's flags for storage nodes, as a JSON list. */}}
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

{{/* True if the chart may create roles, which storage pods need to read their replica count. */}}
{{- define "vt.storage.hasRbac" -}}
{{- if dig "rbac" "create" true .Values.AsMap }}true{{ end -}}
{{- end -}}

{{/* The preStop hook of storage pods. Without the permission to read the replica count, a pod waits only briefly for other nodes,
because it cannot tell whether the whole cluster is being removed. */}}
{{- define "vt.storage.preStop" -}}
{{- if include "vt.storage.hasRbac" . -}}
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
    - {{ sub (max (int (include "vt.storage.grace" .)) (int .Values.vtstorage.terminationGracePeriodSeconds)) 60 | quote }}
    {{- range include "vt.storage.vtctlFlags" . | fromJsonArray }}
    - {{ . }}
    {{- end }}
{{- else -}}
httpGet: {path: "/cluster/in_sync?wait=45s", port: http}
{{- end -}}
{{- end -}}

{{/* The lifecycle hooks of storage pods. A `preStop` that only waits for /cluster/in_sync would not drain, so it is replaced. */}}
{{- define "vt.storage.lifecycle" -}}
{{- $given := default (dict) .Values.vtstorage.lifecycle -}}
{{- $path := dig "preStop" "httpGet" "path" "" $given -}}
{{- if or (not $given.preStop) (hasPrefix "/cluster/in_sync" $path) -}}
{{- $given = set (deepCopy $given) "preStop" (include "vt.storage.preStop" . | fromYaml) -}}
{{- end -}}
{{- toYaml $given -}}
{{- end -}}

{{/* The termination grace period of a storage pod: time to drain or to wait for replicas, plus time to shut down. The default time
limit of a drain applies only to the Job: Karpenter ignores the disruption budget of a pod whose grace period is as long as its host's. */}}
{{- define "vt.storage.grace" -}}
{{- $default := (.Files.Get "files/values.json" | fromJson).defaults.vtstorage.drainTimeoutSeconds -}}
{{- $seconds := int .Values.vtstorage.drainTimeoutSeconds -}}
{{- ternary (add (ternary 3600 $seconds (eq $seconds (int $default))) 60) 90 (eq "true" (include "vt.storage.hasRbac" .)) -}}
{{- end -}}

{{/* True if storage pods share a host, or one is not scheduled yet. Also takes "live", the running StatefulSet. */}}
{{- define "vt.storage.shareHosts" -}}
{{- $hosts := list -}}
{{- range $number := until (int .live.spec.replicas) -}}
{{- with lookup "v1" "Pod" $.root.Release.Namespace (printf "%s-%d" (include "vt.component" $) $number) -}}
{{- $hosts = append $hosts (dig "spec" "nodeName" "" .) -}}
{{- end -}}
{{- end -}}
{{- if or (has "" $hosts) (ne (len $hosts) (len (uniq $hosts))) }}true{{ end -}}
{{- end -}}

{{/* Keeps the replicas of a span on different hosts: no host gets a second pod while another has none. A single host runs them all.
Kubernetes counts pods and ignores where their volumes are. If pods share a host and a host is added, it would keep a restarted pod off
the only host that has its volume. So the rule then becomes a preference, and stays one, because each change restarts all pods.
A release that started without the rule does not get it, because its volumes may be bound to their hosts. If the values have other
constraints, such as zones, the rule is added only if Helm can verify that the release is new. */}}
{{- define "vt.storage.spread" -}}
{{- $running := dict -}}
{{- range dig "spec" "template" "spec" "topologySpreadConstraints" (list) .live -}}
{{- if eq .topologyKey "kubernetes.io/hostname" }}{{ $running = . }}{{ end -}}
{{- end -}}
{{- $isNew := and (not .live) (or (not .root.Values.vtstorage.topologySpreadConstraints) (include "vt.canLookup" .root)) -}}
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

{{/* The address at which vtctl in a storage pod reaches the select nodes. Empty if they have no service, or a path prefix, which
--selectNode cannot express. The host is the name that docs/security/tls.md requires in the certificate. */}}
{{- define "vt.storage.selectAddr" -}}
{{- $ctx := dict "root" . "name" "vtselect" -}}
{{- if and (include "vt.hasService" $ctx) (not (include "vt.pathPrefix" $ctx)) -}}
{{- include "vt.serviceAddr" $ctx -}}
{{- end -}}
{{- end -}}

{{/* True if server-side apply, which Helm 4 uses, will reject the new replica count unless it is forced, because `kubectl scale` has
set another one. Also takes "live", the running StatefulSet. */}}
{{- define "vt.storage.hasScaleConflict" -}}
{{- $usesApply := false -}}
{{- $isScaled := false -}}
{{- range dig "metadata" "managedFields" (list) .live -}}
{{- if eq .manager "helm" -}}
{{- $usesApply = or $usesApply (eq .operation "Apply") -}}
{{- else if hasKey (dig "fieldsV1" "f:spec" (dict) .) "f:replicas" -}}
{{- $isScaled = true -}}
{{- end -}}
{{- end -}}
{{- if and $usesApply $isScaled (ne (int .live.spec.replicas) (int .root.Values.vtstorage.replicaCount)) }}true{{ end -}}
{{- end -}}

{{/* The flags of storage nodes, as JSON. */}}
{{- define "vt.storage.flags" -}}
{{- $values := .root.Values.vtstorage -}}
{{- $addr := include "vt.storage.addr" .root -}}
{{- $flags := merge (include "vt.retentionFlags" . | fromJson) (include "vt.confirm.flags" . | fromJson) (include "vt.secretFlags" . | fromJson) -}}
{{- $_ := set $flags "httpListenAddr" (printf ":%s" (include "vt.port" .)) -}}
{{- $_ := set $flags "storageDataPath" $values.persistentVolume.mountPath -}}
{{- $_ := set $flags "replicationFactor" .root.Values.replicationFactor -}}
{{- $_ := set $flags "cluster.peers" $addr -}}
{{- $_ := set $flags "cluster.bootstrapExpect" (default "$(BOOTSTRAP_EXPECT)" $values.bootstrapExpect) -}}
{{- $_ := set $flags "cluster.advertiseAddr" (printf "$(POD_NAME).%s" $addr) -}}
{{- with include "vt.storage.selectAddr" .root }}{{ $_ := set $flags "selectNode" . }}{{ end -}}
{{- if $values.zoneLabel }}{{ $_ := set $flags "cluster.zone" "$(ZONE)" }}{{ end -}}
{{- with $values.weights -}}
{{- $byHost := list -}}
{{- range $number, $weight := initial . -}}
{{- $byHost = append $byHost (printf "%s-%d=%s" (include "vt.component" $) $number (include "vt.flagValue" $weight)) -}}
{{- end -}}
{{- $_ := set $flags "cluster.weightByHost" $byHost -}}
{{- $_ := set $flags "cluster.weight" (last .) -}}
{{- end -}}
{{- if include "vt.cluster.secretOptional" . }}{{ $_ := set $flags "cluster.secretOptional" true }}{{ end -}}
{{- if .root.Values.tls.secretName -}}
{{- $_ := set $flags "internal.tls" true -}}
{{- $_ := set $flags "internal.tlsCAFile" "/etc/vt/tls/ca.crt" -}}
{{- end -}}
{{- toJson $flags -}}
{{- end -}}
