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
