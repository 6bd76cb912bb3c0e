{{- /* A copy of deploy/helm/shared/_volume.tpl, by document.py: to be changed there. */}}
{{/* Volumes of pods. Components that keep data have "live" beside root and name: their StatefulSet as it runs, or an empty object. */}}

{{/* The StatefulSet of a component as it runs, as YAML; or what its first pod says of it, where somebody has deleted it around its pods to give
them other volumes (docs/operate/kubernetes.md). Nothing in a first installation, and where Helm does not ask the Kubernetes cluster: `helm template` and
Argo CD. Pods are asked for only where there can be some, as not everybody who may install may see them */}}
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

{{/* The container of the program of a running workload, as YAML */}}
{{- define "vt.liveContainer" -}}
{{- $found := dict -}}
{{- range dig "spec" "template" "spec" "containers" (list) . -}}
{{- if has .name (list "vtinsert" "vtselect" "vtsingle" "vtstorage") }}{{ $found = . }}{{ end -}}
{{- end -}}
{{- toYaml $found -}}
{{- end -}}

{{/* Its flags, each in a line of its own. Elsewhere in the object the same words may say something else: in scripts, annotations and other
containers */}}
{{- define "vt.liveFlags" -}}
{{- join "\n" (include "vt.liveContainer" . | fromYaml).args -}}
{{- end -}}

{{/* "mounts" may add some to those of the values */}}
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

{{/* "volumes" may add some to those of the values */}}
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
{{- $volumes = append $volumes (dict "name" (include "vt.secretVolume" $folder) "secret" (dict "secretName" $secret)) -}}
{{- end -}}
{{- range $name, $_ := include "vt.files" . | fromJson -}}
{{- $volumes = append $volumes (dict "name" $name "configMap" (dict "name" (include "vt.component" (dict "root" $.root "name" $name)))) -}}
{{- end -}}
{{- with concat $volumes (default (list) .volumes) (default (list) $values.extraVolumes) -}}
volumes:
  {{- toYaml . | nindent 2 }}
{{- end -}}
{{- end -}}

{{/* The claims that its pods get: those of the running StatefulSet "live", whose form Kubernetes lets nobody change, or as the values say */}}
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

{{/* A claim that is there already: for one pod only, as several cannot share it */}}
{{- define "vt.existingClaim" -}}
{{- $values := get .root.Values .name -}}
{{- if and $values.persistentVolume.existingClaim (or (eq .name "server") (eq (int $values.replicaCount) 1)) -}}
{{- tpl $values.persistentVolume.existingClaim .root -}}
{{- end -}}
{{- end -}}

{{/* What its container mounts */}}
{{- define "vt.volumeName" -}}
{{- $name := default (printf "%s-volume" .name) (get .root.Values .name).persistentVolume.name -}}
{{- range dig "spec" "volumeClaimTemplates" (list) .live }}{{ $name = .metadata.name }}{{ end -}}
{{- $name -}}
{{- end -}}

{{/* How long spans are kept, as flags in JSON, with a bound by the disk, so that it does not fill up before the retention has its effect. Where a node
has not lived with this bound and it would drop days, somebody is asked first. Programs of earlier releases drop them at once: one whose image
stays as it is gets no new bound */}}
{{- define "vt.retentionFlags" -}}
{{- $values := get .root.Values .name -}}
{{- $flags := dict -}}
{{- with $values.retentionPeriod }}{{ $_ := set $flags "retentionPeriod" . }}{{ end -}}
{{- $bounds := dict "space" "retention.maxDiskSpaceUsageBytes" "percent" "retention.maxDiskUsagePercent" -}}
{{- $given := pick (include "vt.extraArgs" . | fromJson) $bounds.space $bounds.percent -}}
{{- $percent := get $values "retentionMaxDiskUsagePercent" | toString -}}
{{- $isSameProgram := eq (include "vt.image" .) (toString (include "vt.liveContainer" .live | fromYaml).image) -}}
{{- if and (eq $percent "") (or (not $isSameProgram) (contains $bounds.percent (include "vt.liveFlags" .live))) -}}
{{- $percent = "90" -}}
{{- end -}}
{{- if $given -}}
{{- /* They exclude each other. */ -}}
{{- else if $values.retentionDiskSpaceUsage -}}
{{- $size := toString $values.retentionDiskSpaceUsage -}}
{{- $_ := set $flags $bounds.space (ternary (printf "%sGiB" $size) $size (regexMatch "^[0-9.]+$" $size)) -}}
{{- else if $percent -}}
{{- $_ := set $flags $bounds.percent $percent -}}
{{- end -}}
{{- toJson $flags -}}
{{- end -}}
