{{/* Volumes of pods. Stateful components also pass "live": their running StatefulSet, or an empty object. */}}

{{/* A component's running StatefulSet, as YAML. If it was deleted without its pods to change the volumes (docs/operate/kubernetes.md),
it is reconstructed from the first pod. Empty on the first installation, and where Helm has no cluster access (`helm template`, Argo
CD). Pods are looked up only if some can exist, because the user may lack the permission to read them. */}}
{{- define "vt.live" -}}
{{- $name := include "vt.component" . -}}
{{- $live := lookup "apps/v1" "StatefulSet" .root.Release.Namespace $name -}}
{{- if and (not $live) .root.Release.IsUpgrade (dig "enabled" true (get .root.Values .name)) -}}
{{- with lookup "v1" "Pod" .root.Release.Namespace (printf "%s-0" $name) -}}
{{- if not .metadata.deletionTimestamp -}}
{{- $count := default 1 (get $.root.Values $.name).replicaCount -}}
{{- $live = dict "metadata" (dict) "spec" (dict "replicas" $count "template" (dict "spec" .spec)) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- toYaml $live -}}
{{- end -}}

{{/* The vt container of a running workload, as YAML. */}}
{{- define "vt.liveContainer" -}}
{{- $found := dict -}}
{{- range dig "spec" "template" "spec" "containers" (list) . -}}
{{- if has .name (list "vtinsert" "vtselect" "vtsingle" "vtstorage") }}{{ $found = . }}{{ end -}}
{{- end -}}
{{- toYaml $found -}}
{{- end -}}

{{/* That container's flags, one per line. Searching the whole object would also match scripts, annotations and other containers. */}}
{{- define "vt.liveFlags" -}}
{{- join "\n" (include "vt.liveContainer" . | fromYaml).args -}}
{{- end -}}

{{/* A container's volume mounts. "mounts" adds more. */}}
{{- define "vt.volumeMounts" -}}
{{- $values := get .root.Values .name -}}
{{- $mounts := list -}}
{{- if hasKey . "live" -}}
{{- $mounts = append $mounts (dict "name" (include "vt.volumeName" .) "mountPath" $values.persistentVolume.mountPath) -}}
{{- end -}}
{{- range $folder, $_ := include "vt.secrets" . | fromJson -}}
{{- $mounts = append $mounts (dict "name" (include "vt.secretVolume" $folder) "mountPath" (printf "/etc/vt/%s" $folder) "readOnly" true) -}}
{{- end -}}
{{- range $name, $_ := include "vt.files" . | fromJson -}}
{{- $mounts = append $mounts (dict "name" $name "mountPath" (printf "/etc/vt/%s" $name) "readOnly" true) -}}
{{- end -}}
{{- with concat $mounts (default (list) .mounts) (default (list) $values.extraVolumeMounts) -}}
volumeMounts:
  {{- toYaml . | nindent 2 }}
{{- end -}}
{{- end -}}

{{/* A pod's volumes. "volumes" adds more. */}}
{{- define "vt.volumes" -}}
{{- $values := get .root.Values .name -}}
{{- $volumes := list -}}
{{- if and (hasKey . "live") (not (include "vt.volumeClaims" .)) -}}
{{- $volume := dict "name" (include "vt.volumeName" .) "emptyDir" (default (dict) $values.emptyDir) -}}
{{- if $values.persistentVolume.enabled -}}
{{- $volume = dict "name" $volume.name "persistentVolumeClaim" (dict "claimName" (include "vt.existingClaim" .)) -}}
{{- end -}}
{{- $volumes = list $volume -}}
{{- end -}}
{{- range $folder, $secret := include "vt.secrets" . | fromJson -}}
{{- $source := dict "secretName" $secret -}}
{{- /* The other key is the archive's admin token. */ -}}
{{- if eq $folder "archive-token" }}{{ $_ := set $source "items" (list (dict "key" "live-token" "path" "live-token")) }}{{ end -}}
{{- $volumes = append $volumes (dict "name" (include "vt.secretVolume" $folder) "secret" $source) -}}
{{- end -}}
{{- range $name, $_ := include "vt.files" . | fromJson -}}
{{- $volumes = append $volumes (dict "name" $name "configMap" (dict "name" (include "vt.component" (dict "root" $.root "name" $name)))) -}}
{{- end -}}
{{- with concat $volumes (default (list) .volumes) (default (list) $values.extraVolumes) -}}
volumes:
  {{- toYaml . | nindent 2 }}
{{- end -}}
{{- end -}}

{{/* The volume claim templates: those of the running StatefulSet "live", which are immutable, or else those of the values. */}}
{{- define "vt.volumeClaims" -}}
{{- $volume := (get .root.Values .name).persistentVolume -}}
{{- $claims := dig "spec" "volumeClaimTemplates" (list) .live -}}
{{- if $claims -}}
{{- range $claims }}
- {{- toYaml (dict "apiVersion" "v1" "kind" "PersistentVolumeClaim" "metadata" (omit .metadata "creationTimestamp") "spec" .spec) | nindent 2 }}
{{- end }}
{{- else if and $volume.enabled (not (include "vt.existingClaim" .)) -}}
- apiVersion: v1
  kind: PersistentVolumeClaim
  metadata:
    name: {{ include "vt.volumeName" . }}
    {{- with $volume.annotations }}
    annotations:
      {{- toYaml . | nindent 6 }}
    {{- end }}
    {{- with merge (dict) (default (dict) $volume.labels) (default (dict) $volume.extraLabels) }}
    labels:
      {{- toYaml . | nindent 6 }}
    {{- end }}
  spec:
    accessModes:
      {{- toYaml $volume.accessModes | nindent 6 }}
    {{- with $volume.storageClassName }}
    storageClassName: {{ ternary "" . (eq . "-") | quote }}
    {{- end }}
    {{- with $volume.volumeAttributesClassName }}
    volumeAttributesClassName: {{ . }}
    {{- end }}
    {{- with $volume.matchLabels }}
    selector:
      matchLabels:
        {{- toYaml . | nindent 8 }}
    {{- end }}
    resources: {requests: {storage: {{ $volume.size }}}}
{{- end }}
{{- end -}}

{{/* The existing claim, if there is only one pod. Several pods cannot share it. */}}
{{- define "vt.existingClaim" -}}
{{- $values := get .root.Values .name -}}
{{- if and $values.persistentVolume.existingClaim (or (ne .name "vtstorage") (eq (int $values.replicaCount) 1)) -}}
{{- tpl $values.persistentVolume.existingClaim .root -}}
{{- end -}}
{{- end -}}

{{/* The name of the data volume. */}}
{{- define "vt.volumeName" -}}
{{- $name := default (printf "%s-volume" .name) (get .root.Values .name).persistentVolume.name -}}
{{- range dig "spec" "volumeClaimTemplates" (list) .live }}{{ $name = .metadata.name }}{{ end -}}
{{- $name -}}
{{- end -}}

{{/* The retention flags as JSON. A disk limit deletes spans within their retention, so only the user sets one. */}}
{{- define "vt.retentionFlags" -}}
{{- $values := get .root.Values .name -}}
{{- $flags := dict -}}
{{- with $values.retentionPeriod }}{{ $_ := set $flags "retentionPeriod" . }}{{ end -}}
{{- $limits := dict "space" "retention.maxDiskSpaceUsageBytes" "percent" "retention.maxDiskUsagePercent" -}}
{{- $given := pick (include "vt.extraArgs" . | fromJson) $limits.space $limits.percent -}}
{{- $percent := get $values "retentionMaxDiskUsagePercent" | toString -}}
{{- if $given -}}
{{- /* The two limits are mutually exclusive. */ -}}
{{- else if $values.retentionDiskSpaceUsage -}}
{{- $_ := set $flags $limits.space (include "vt.size" (toString $values.retentionDiskSpaceUsage)) -}}
{{- else if $percent -}}
{{- $_ := set $flags $limits.percent $percent -}}
{{- end -}}
{{- toJson $flags -}}
{{- end -}}

{{/* A size with its unit. A plain number means GiB. */}}
{{- define "vt.size" -}}
{{- ternary (printf "%sGiB" .) . (regexMatch "^[0-9.]+$" .) -}}
{{- end -}}
