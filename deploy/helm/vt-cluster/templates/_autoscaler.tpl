{{/* The default autoscaler metric: CPU utilization relative to the request. The chart's default request is small so that it fits on
small hosts, and does not reflect a pod's capacity, so an absolute target is used with it. */}}
{{- define "vt.cpuMetrics" -}}
{{- $defaults := (.root.Files.Get "files/values.json" | fromJson).defaults -}}
{{- $target := dict "type" "Utilization" "averageUtilization" 70 -}}
{{- if eq (toString (dig "resources" "requests" "cpu" "" (get .root.Values .name))) (dig "resources" "requests" "cpu" "" (get $defaults .name)) -}}
{{- $target = dict "type" "AverageValue" "averageValue" "175m" -}}
{{- end -}}
- type: Resource
  resource: {name: cpu, target: {{ toJson $target }}}
{{- end -}}

{{/* True if an autoscaler sets the number of pods: the chart's, or another one if `replicaCount` is null. */}}
{{- define "vt.isAutoscaled" -}}
{{- $values := get .root.Values .name -}}
{{- if or $values.horizontalPodAutoscaler.enabled (kindIs "invalid" $values.replicaCount) }}true{{ end -}}
{{- end -}}

{{/* The `replicas` of a Deployment, or empty to omit the field.

With an autoscaler it must be omitted, or a rollback would restore an old count. But Kubernetes resets the count to 1 when Helm removes
the field, so a release that has stored a count keeps storing the current one, until removing it is harmless. The annotation
vt/replicas-omitted records that the field is gone. */}}
{{- define "vt.replicas" -}}
{{- if not (include "vt.isAutoscaled" .) -}}
{{- (get .root.Values .name).replicaCount -}}
{{- else if .root.Release.IsUpgrade -}}
{{- with $live := lookup "apps/v1" "Deployment" .root.Release.Namespace (include "vt.component" .) -}}
{{- $ctx := dict "root" $.root "name" $.name "live" $live -}}
{{- $count := dig "spec" "replicas" 1 $live | int -}}
{{- $isOmitted := dig "metadata" "annotations" "vt/replicas-omitted" "" $live -}}
{{- if not (or $isOmitted (eq $count 1) (include "vt.hasOtherReplicasOwner" $ctx)) }}{{ $count }}{{ end -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{/* True if Helm uses server-side apply for the Deployment "live", and another manager owns its count, as the autoscaler does once it has
scaled. The field then keeps its value when Helm omits it. Helm's entries are those that own the chart's label. */}}
{{- define "vt.hasOtherReplicasOwner" -}}
{{- $helmOperations := list -}}
{{- $hasOtherOwner := false -}}
{{- range dig "metadata" "managedFields" (list) .live -}}
{{- if hasKey (dig "fieldsV1" "f:metadata" "f:labels" (dict) .) "f:helm.sh/chart" -}}
{{- $helmOperations = append $helmOperations .operation -}}
{{- else if hasKey (dig "fieldsV1" "f:spec" (dict) .) "f:replicas" -}}
{{- $hasOtherOwner = true -}}
{{- end -}}
{{- end -}}
{{- if and $hasOtherOwner (include "vt.isHelm4" .root) (eq (join "," (uniq $helmOperations)) "Apply") }}true{{ end -}}
{{- end -}}

{{/* True for Helm 4 and later. Tools that embed Helm may report a version that is not valid SemVer. */}}
{{- define "vt.isHelm4" -}}
{{- if ge (regexFind "[0-9]+" .Capabilities.HelmVersion.Version | int) 4 }}true{{ end -}}
{{- end -}}

{{/* Warns that a release with an autoscaler stores a count. */}}
{{- define "vt.notes.replicas" -}}
{{- if and (get .root.Values .name).enabled (include "vt.isAutoscaled" .) -}}
{{- with include "vt.replicas" . }}

This revision stores the current number of {{ $.name }} pods ({{ . }}), and a rollback to it restores that number. To leave the number to the autoscaler, see docs/operate/kubernetes-scaling.md.
{{- end }}
{{- end -}}
{{- end -}}
