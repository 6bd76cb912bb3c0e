{{- /* Optional objects of each component: disruption budget, network policy and scrape configuration. */}}
{{- include "vt.init" . }}
{{- range $name := list "vtinsert" "vtstorage" "vtselect" }}
{{- $values := get $.Values $name }}
{{- $ctx := dict "root" $ "name" $name }}
{{- if $values.enabled }}
{{- /* VictoriaTraces does not replicate, and its chart has no budget by default. vt needs one even with those values: draining two
hosts at once would take all replicas of some spans offline. */}}
{{- $hasUpstreamValues := and (eq $name "vtstorage") (hasKey $values.podDisruptionBudget "minAvailable") }}
{{- if or $values.podDisruptionBudget.enabled $hasUpstreamValues }}
---
{{ include "vt.budget" (merge (dict "budget" $values.podDisruptionBudget) $ctx) }}
{{- end }}
{{- if $values.networkPolicy.enabled }}
{{- $own := omit (include "vt.selector" $ctx | fromYaml) "app.kubernetes.io/component" }}
---
{{ include "vt.networkPolicy" (merge (dict "policy" $values.networkPolicy "callers" (ternary $own (dict) (eq $name "vtstorage")) "callees" $own) $ctx) }}
{{- end }}
{{- include "vt.scrapes" $ctx }}
{{- end }}
{{- end }}
